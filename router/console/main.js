// The frame around the pages: login, navigation, routing and alarms.

import {events, forgetLogin, get} from './api.js';
import {clusterPage} from './cluster.js';
import {connectionPage, connectionsPage, consumersPage} from './connections.js';
import {definitionsPage} from './definitions.js';
import {h, render} from './dom.js';
import {eventsPage} from './events.js';
import {exchangePage, exchangesPage} from './exchanges.js';
import {clock, plural} from './format.js';
import {icon} from './icons.js';
import {loginPage} from './login.js';
import {mqttClientPage, mqttClientsPage, mqttTopicsPage} from './mqtt.js';
import {nodePage} from './node.js';
import {alarmBanner, overviewPage} from './overview.js';
import {policiesPage} from './policies.js';
import {queuePage} from './queue.js';
import {queuesPage} from './queues.js';
import {Scope, unreachable} from './scope.js';
import {hasRole, session, startSession} from './session.js';
import {accessToken, finishSignOn} from './sso.js';
import {otherTheme, toggleTheme} from './theme.js';
import {tracePage} from './trace.js';
import {changePassword, usersPage} from './users.js';
import {vhostsPage} from './vhosts.js';
import {banner, button, empty, failure, loaded} from './widgets.js';

// A page is a function of a Scope that returns a view. `detail` also takes the address's names.
// A section with a `role` is in the menu only for users who have it.
const SECTIONS = [
  {id: 'overview', title: 'Overview', page: overviewPage},
  {id: 'cluster', title: 'Cluster', page: clusterPage, detail: nodePage},
  {id: 'events', title: 'Events', page: eventsPage},
  {id: 'queues', title: 'Queues', page: queuesPage, detail: queuePage, group: 'Messaging'},
  {id: 'exchanges', title: 'Exchanges', page: exchangesPage, detail: exchangePage},
  {id: 'connections', title: 'Connections', page: connectionsPage, detail: connectionPage},
  {id: 'consumers', title: 'Consumers', page: consumersPage},
  {id: 'mqtt-clients', title: 'MQTT clients', page: mqttClientsPage, detail: mqttClientPage},
  {id: 'mqtt-topics', title: 'MQTT topics', page: mqttTopicsPage},
  {id: 'trace', title: 'Trace', page: tracePage, role: 'monitoring'},
  {id: 'users', title: 'Users', page: usersPage, group: 'Administration', role: 'administrator'},
  {id: 'vhosts', title: 'Virtual hosts', page: vhostsPage},
  {id: 'policies', title: 'Policies', page: policiesPage},
  {id: 'definitions', title: 'Definitions', page: definitionsPage, role: 'administrator'},
];
const MAX_ALARMS = 3; // on pages other than the overview

const sessionScope = new Scope(redraw);
const pageScope = new Scope(redraw);
let view;
let menuOpen = false; // on a narrow screen

function redraw() {
  if (view) render(document.getElementById('app'), view());
}

function show(title, next) {
  document.title = `${title} · Segue`;
  view = next;
  redraw();
}

function endSession() {
  session.user = null;
  menuOpen = false;
  sessionScope.close();
  closePage();
}

function closePage() {
  pageScope.close();
  document.querySelectorAll('dialog').forEach((dialog) => dialog.close());
}

async function start() {
  endSession();
  show('Loading', () => h('main.centered', loaded({})));
  try {
    await finishSignOn();
  } catch (error) {
    return askForLogin(error.message);
  }
  const hasToken = await accessToken();
  try {
    enter(await get('whoami'));
  } catch (error) {
    if (error.loginRefused) return hasToken && askForLogin(error.message);
    show('Error', () => h('main.centered', failure(error), button('Try again', start)));
  }
}

async function enter(user) {
  await startSession(sessionScope, user);
  navigate();
}

function askForLogin(notice) {
  endSession();
  forgetLogin();
  show('Sign in', loginPage(pageScope, notice, enter));
  document.querySelector('input').focus();
}

function route() {
  try {
    const [id, ...names] = location.hash.slice(2).split('?')[0].split('/').map(decodeURIComponent);
    const section = SECTIONS.find((candidate) => candidate.id === (id || 'overview'));
    const page = names.length ? section?.detail : section?.page;
    return {section, names, page: page?.length === 1 + names.length ? page : undefined};
  } catch {
    return {names: []}; // invalid percent-encoding
  }
}

function navigate() {
  if (!session.user) return;
  closePage();
  const {section, names, page} = route();
  const content = page?.(pageScope, ...names) ??
    (() => empty('No such page', 'Choose a page from the navigation.'));
  const key = location.hash;
  show(names.at(-1) ?? section?.title ?? 'No such page', () => h('div.shell',
    button('Skip to content', () => document.querySelector('main').focus(), 'skip'),
    sidebar(section),
    h('main', {key, tabindex: -1},
      warnings(section?.id === 'overview' ? Infinity : MAX_ALARMS),
      h('div.page', {class: unreachable() && 'stale'}, content()))));
}

function warnings(limit) {
  const {data, error} = session.overview;
  if (unreachable()) {
    const time = session.live.samples.at(-1)?.time;
    return banner('bad', 'The router is unreachable.',
      time && `Its last status is from ${clock(time)}. `, 'Retrying every few seconds.');
  }
  if (error && !error.forbidden) return banner('bad', 'Alarms are unknown.', error.message);
  const alarms = data?.alarms ?? [];
  return [
    alarms.slice(0, limit).map(alarmBanner),
    data?.silent_routers.map((router) => banner('warn', `Router ${router} does not answer.`,
      'Its connections, consumers and publishers are not shown.')),
    alarms.length > limit &&
      h('a', {href: '#/overview'}, `Show ${plural(alarms.length - limit, 'more alarm')}`),
  ];
}

function toggleMenu() {
  menuOpen = !menuOpen;
  redraw();
}

function sidebar(current) {
  const {name} = session.user;
  return h('aside.sidebar', {class: menuOpen && 'open'},
    h('div.brand', h('img', {src: 'logo.svg', alt: ''}),
      h('div', h('strong', 'Segue'), h('small.muted', session.overview.data?.cluster_name))),
    h('button.menu', {type: 'button', 'aria-expanded': String(menuOpen), onclick: toggleMenu},
      icon('menu'), 'Menu'),
    h('nav', {'aria-label': 'Pages', onclick: menuOpen ? toggleMenu : null},
      SECTIONS.map((section) => [
        section.group && h('span.group', section.group),
        (!section.role || hasRole(section.role)) &&
          h('a', {href: `#/${section.id}`, 'aria-current': section === current && 'page'},
            icon(section.id), section.title),
      ])),
    h('footer',
      button([icon(otherTheme()), `Use ${otherTheme()} theme`], toggleTheme),
      name && session.user.is_internal_user &&
        button([icon('lock'), 'Change password'], changePassword),
      name && button([icon('leave'), 'Sign out'], () => askForLogin()),
      h('small.muted.name', name ? `Signed in as ${name}` : 'No login required')));
}

events.addEventListener('refused', () => {
  if (document.querySelector('form.login')) return;
  askForLogin(session.user && 'The router asks you to sign in again.');
});
addEventListener('themechange', redraw);
addEventListener('hashchange', () => {
  navigate();
  scrollTo(0, 0);
  if (session.user) document.querySelector('main').focus({preventScroll: true});
});
addEventListener('keydown', (event) => {
  const search = document.querySelector('input[type=search]');
  if (event.key !== '/' || !search) return;
  if (event.target.closest('input, textarea, select, dialog')) return;
  event.preventDefault();
  search.focus();
});
start();
