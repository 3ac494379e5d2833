// The login form, shown only when the API refuses a request.

import {forgetLogin, get, setLogin} from './api.js';
import {input, readFields} from './dialog.js';
import {h} from './dom.js';
import {beginSignOn} from './sso.js';
import {banner} from './widgets.js';

const FIELDS = [
  input('user', 'User name', {required: true, autocomplete: 'username', autocapitalize: 'none'}),
  input('password', 'Password',
    {required: true, type: 'password', autocomplete: 'current-password'}),
];

/** Calls `enter` with the answer of /api/whoami once a login is accepted. */
export function loginPage(scope, notice, enter) {
  let busy = false;
  const settings = scope.poll('auth', 3600);

  const signOn = () => beginSignOn(settings.data).catch((error) => {
    notice = error.message;
    scope.redraw();
  });

  async function onsubmit(event) {
    event.preventDefault();
    if (busy) return;
    const {user, password} = readFields(event.target, FIELDS);
    [busy, notice] = [true, null];
    scope.redraw();
    setLogin(user, password);
    try {
      enter(await get('whoami'));
    } catch (error) {
      forgetLogin();
      [busy, notice] = [false, error.message];
      scope.redraw();
    }
  }

  return () => h('main.centered', h('form.card.login', {onsubmit},
    h('img', {src: 'logo.svg', alt: ''}),
    h('h1', 'Sign in to Segue'),
    FIELDS.map((field) => field.view),
    notice && banner('bad', '', notice),
    h('button.primary', {'aria-disabled': busy}, 'Sign in'),
    settings.data?.oauth_enabled &&
      h('button', {type: 'button', onclick: signOn}, 'Use single sign-on')));
}
