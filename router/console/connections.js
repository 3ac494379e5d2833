// The connections and consumers of the router that serves the console.

import {path, remove} from './api.js';
import {input, openForm} from './dialog.js';
import {h} from './dom.js';
import {count, duration} from './format.js';
import {session} from './session.js';
import {buttons, list, number, text, vhostColumn} from './table.js';
import {badge, header, muted, queueLink, rowButton} from './widgets.js';

// The router visits every session to build these lists.
const seconds = (data) => Math.max(5, (data?.total_count ?? 0) / 500);

const closeConnection = (id, client) => openForm({
  title: 'Close this connection?',
  text: [
    h('p.subject', client ? `${client} (${id})` : id),
    h('p', 'All its consumers stop, their unacknowledged messages are requeued, and its ' +
      'exclusive queues are deleted. The client may reconnect.'),
  ],
  fields: [input('reason', 'Reason for the client', {
    value: 'Closed from the console',
    pattern: '[ -~]*', // It travels in an HTTP header.
    title: 'ASCII characters only',
  })],
  action: 'Close connection',
  danger: true,
  submit: async ({reason}) => {
    await remove(path`connections/${id}`, {'X-Reason': reason});
    return `Closed connection ${id}.`;
  },
});

const client = (id, name) => [h('div', name || muted('unnamed')), h('small.muted', id)];
const clientName = (connection) => connection.client_properties?.connection_name;

const subtitle = (noun) =>
  `The ${noun} of router ${session.overview.data?.node ?? ''}. Each router lists its own.`;

export function connectionsPage(scope) {
  const counter = (title, field) => number(title, (row) => count(row[field]), field);
  const connections = list(scope, {
    url: 'connections',
    seconds,
    noun: 'connections',
    hint: 'Clients appear here while they are connected to this router.',
    columns: () => [
      text('Client', (row) => client(row.name, clientName(row)),
        'client_properties.connection_name'),
      text('Address', (row) => row.peer_host, 'peer_host'),
      text('User', (row) => row.user || muted('anonymous'), 'user'),
      vhostColumn(undefined, 'vhost'),
      counter('Consumers', 'consumers'),
      counter('Published', 'published'),
      counter('Unconfirmed', 'unconfirmed'),
      counter('Delivered', 'delivered'),
      number('Age', (row) => duration(Date.now() - row.connected_at)),
      buttons((row) => rowButton('Close', `connection ${row.name}`,
        () => closeConnection(row.name, clientName(row)))),
    ],
    key: (row) => row.name,
    main: true,
    search: true,
  });
  return () => [header('Connections', subtitle('connections')), h('section.card', connections())];
}

/** Lists consumers. `options` are those of list(); a main list also shows the queues. */
export const consumerList = (scope, options) => list(scope, {
  seconds,
  noun: 'consumers',
  hint: 'Consumers appear here while they are subscribed through this router.',
  columns: () => [
    options.main && text('Queue', ({queue}) => queueLink(queue.vhost, queue.name), 'queue.name'),
    options.main && vhostColumn(({queue}) => queue.vhost),
    text('Client', (row) => client(row.channel_details.connection_name, row.client_name)),
    text('Tag', (row) => h('code', row.consumer_tag)),
    text('State', (row) => [
      row.active ? badge('active', 'good') : badge('waiting'),
      row.exclusive && badge('exclusive'),
      !row.ack_required && badge('auto-ack'),
    ]),
    number('Prefetch', (row) => count(row.prefetch_count), 'prefetch_count'),
    number('Unacked', (row) => count(row.unacked), 'unacked'),
    number('Delivered', (row) => count(row.delivered), 'delivered'),
    buttons(({channel_details: {connection_name: id}, client_name: name}) =>
      rowButton('Close', `connection ${id}`, () => closeConnection(id, name))),
  ],
  key: (row) => [row.channel_details.name, row.consumer_tag],
  ...options,
});

export function consumersPage(scope) {
  const consumers = consumerList(scope,
    {url: 'consumers', main: true, search: true, byVhost: true});
  return () => [header('Consumers', subtitle('consumers')), h('section.card', consumers())];
}
