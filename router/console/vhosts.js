// Virtual hosts.

import {create, path, remove} from './api.js';
import {confirmDelete, input, openForm} from './dialog.js';
import {h} from './dom.js';
import {count, plural} from './format.js';
import {session} from './session.js';
import {buttons, list, number, text} from './table.js';
import {button, chips, header, rowButton} from './widgets.js';

const addVhost = () => openForm({
  title: 'Add a virtual host',
  fields: [input('name', 'Name', {required: true})],
  action: 'Add virtual host',
  submit: async ({name}) => {
    await create(path`vhosts/${name}`, {});
    return `Added virtual host ${name}.`;
  },
});

const deleteVhost = ({name, queues}) => confirmDelete('virtual host', name,
  `This permanently deletes its ${plural(queues, 'queue')} with all messages, its exchanges, ` +
    'policies and permissions, and closes its connections.',
  () => remove(path`vhosts/${name}`));

export function vhostsPage(scope) {
  const vhosts = list(scope, {
    url: 'vhosts',
    seconds: () => 30,
    noun: 'virtual hosts',
    hint: 'Ask an administrator for a permission.',
    columns: () => [
      text('Name', ({name}) => h('strong', name), 'name'),
      text('Limits', ({limits}) => chips(limits)),
      number('Queues', ({name, queues}) =>
        h('a', {href: path`#/queues?vhost=${name}`}, count(queues)), 'queues'),
      number('Connections', ({connections}) => count(connections), 'connections'),
      session.admin && buttons((vhost) =>
        vhost.name !== '/' && rowButton('Delete', vhost.name, () => deleteVhost(vhost))),
    ],
    key: (vhost) => vhost.name,
    main: true,
    search: true,
  });
  return () => [
    header('Virtual hosts', 'Separate namespaces for queues, exchanges and policies.',
      session.admin && button('Add virtual host', addVhost, 'primary')),
    h('section.card', vhosts()),
  ];
}
