// The connections, consumers and publishers of all routers.

import {get, path, remove} from './api.js';
import {input, openForm, select} from './dialog.js';
import {h} from './dom.js';
import {count, dateTime, duration, plural, rate} from './format.js';
import {hasRole, session} from './session.js';
import {buttons, list, number, text, vhostColumn} from './table.js';
import {badge, button, card, chips, exchangeLink, facts, header, loaded, mqttClientLink, muted,
  queueLink, rowButton, tile} from './widgets.js';

// Each router visits every session to build these lists.
const seconds = (data) => Math.max(5, (data?.total_count ?? 0) / 500);

/** Returns `text`, unless the user sees only their own clients. */
const unlessLimited = (text) => (hasRole('monitoring')
  ? text : 'You see only your own clients. The tag monitoring shows all of them.');

/** Returns the id that people see, such as r1/17. See short_connection_id() in listing.h. */
const shortId = (id, router) => `${router}/${BigInt.asUintN(32, BigInt(id))}`;

const closeConnection = (id, router, client) => openForm({
  title: 'Close this connection?',
  text: [
    h('p.subject', client ? `${client} (${shortId(id, router)})` : shortId(id, router)),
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
    return `Closed connection ${shortId(id, router)}.`;
  },
});

/** Shows the API's preview, and then closes the connections in it that are still blocked. */
function closeBlocked() {
  const shown = new Map(); // the connections of the latest preview for each choice
  const find = (vhost) => get(vhost ? path`blocked-connections/${vhost}` : 'blocked-connections');
  const names = ({vhosts}) => vhosts.flatMap(({connections}) => connections.map(({name}) => name));
  // The prefix keeps a virtual host apart from the choice of all.
  const choices = [['*', 'All'], ...session.vhosts.map((name) => [`=${name}`, name])];
  openForm({
    title: 'Close the blocked connections?',
    text: h('p', 'Their unacknowledged messages are requeued, and their exclusive queues are ' +
      'deleted. A client that publishes again is blocked again.'),
    fields: [select('scope', 'Virtual host', choices, '*')],
    action: 'Close connections',
    danger: true,
    preview: async ({scope}, progress) => {
      const preview = await find(scope.slice(1));
      if (progress()) shown.set(scope, new Set(names(preview)));
      return h('pre', preview.text);
    },
    submit: async ({scope}) => {
      const blocked = names(await find(scope.slice(1)));
      const closing = blocked.filter((name) => shown.get(scope)?.has(name));
      for (const name of closing) {
        await remove(path`connections/${name}`, {'X-Reason': 'Closed from the console'})
          .catch((error) => {
            if (error.status !== 404) throw error;
          });
      }
      return `Closed ${plural(closing.length, 'connection')}.`;
    },
  });
}

const mayClose = (user) => session.admin || user === session.user.name;
const closeButton = (id, {node, user}, client) => mayClose(user) &&
  rowButton('Close', `connection ${shortId(id, node)}`, () => closeConnection(id, node, client));

export const connectionLink = (id, name) =>
  h('a.name', {href: path`#/connections/${id}`}, name || id);

const client = (id, router, name) => [
  connectionLink(id, name || shortId(id, router)),
  name && h('div', h('small.muted', shortId(id, router))),
];
const clientName = (connection) => connection.client_properties?.connection_name;

const STATE_TONES = {running: 'good', flow: 'warn', blocked: 'bad'};
/** Shows a connection's state, and why its publishes are slowed down or blocked. */
const connectionState = ({
  state, throttle_reason: reason, throttle_queue: queue, throttle_node: node,
  client_has_left: hasLeft,
}) => [
  badge(state, STATE_TONES[state]),
  reason && h('div', h('small.muted',
    `${reason}${queue ? ` of '${queue}'` : ''}${node ? ` on ${node}` : ''}`)),
  hasLeft && h('div', h('small.muted', 'client has left')),
];

export function connectionsPage(scope) {
  const counter = (title, field) => number(title, (row) => count(row[field]), field);
  const connections = list(scope, {
    url: 'connections',
    seconds,
    noun: 'connections',
    hint: unlessLimited('Clients appear here while they are connected.'),
    columns: () => [
      text('Client', (row) => client(row.name, row.node, clientName(row)),
        'client_properties.connection_name'),
      text('State', connectionState, 'state'),
      text('Address', (row) => row.peer_host, 'peer_host'),
      text('Protocol', (row) => row.protocol, 'protocol'),
      text('Router', (row) => row.node, 'node'),
      text('User', (row) => row.user || muted('anonymous'), 'user'),
      vhostColumn(undefined, 'vhost'),
      counter('Consumers', 'consumers'),
      counter('Published', 'published'),
      counter('Unconfirmed', 'unconfirmed'),
      counter('Delivered', 'delivered'),
      number('Age', (row) => duration(Date.now() - row.connected_at)),
      buttons((row) => closeButton(row.name, row, clientName(row))),
    ],
    key: (row) => row.name,
    main: true,
    search: true,
  });
  return () => [
    header('Connections', unlessLimited('The clients of all routers.'),
      button('Close blocked…', closeBlocked)),
    h('section.card', connections()),
  ];
}

/** Lists consumers. `options` are those of list(); `within` is what they all belong to. */
export const consumerList = (scope, {within, ...options}) => list(scope, {
  seconds,
  noun: 'consumers',
  hint: unlessLimited('Consumers appear here while they are subscribed.'),
  columns: (rows) => [
    within !== 'queue' &&
      text('Queue', ({queue}) => queueLink(queue.vhost, queue.name), 'queue.name'),
    rows.some((row) => row.destination) &&
      text('Destination', (row) => row.destination && h('code', row.destination)),
    options.main && vhostColumn(({queue}) => queue.vhost),
    within !== 'connection' &&
      text('Client', ({channel_details: channel, client_name: name}) =>
        client(channel.connection_name, channel.node, name)),
    text('State', (row) => [
      row.stalled ? badge('stalled', 'warn', 'It has settled no message for a minute.')
      : row.active ? badge('active', 'good') : badge('waiting'),
      row.exclusive && badge('exclusive'),
      !row.ack_required && badge('auto-ack'),
    ]),
    text('Tag', (row) => h('code.tag', row.consumer_tag)),
    number('Prefetch', (row) => count(row.prefetch_count), 'prefetch_count'),
    number('Unacked', (row) => count(row.unacked), 'unacked'),
    number('Held for', (row) => duration(row.unacked ? row.held_ms : null), 'held_ms'),
    number('Delivered', (row) => count(row.delivered), 'delivered'),
    within !== 'connection' &&
      buttons(({channel_details: channel, client_name: name}) =>
        closeButton(channel.connection_name, channel, name)),
  ],
  key: (row) => [row.channel_details.name, row.consumer_tag],
  ...options,
});

export function consumersPage(scope) {
  const consumers = consumerList(scope,
    {url: 'consumers', main: true, search: true, byVhost: true});
  return () => [
    header('Consumers', unlessLimited('The consumers of all routers.')),
    h('section.card', consumers()),
  ];
}

/** Lists what was published recently, busiest first. `columns` come before the counts. */
const publishList = (scope, url, noun, columns) => list(scope, {
  url,
  seconds: () => 5,
  noun,
  hint: unlessLimited('This lists what clients have published in the last 10 minutes.'),
  columns: () => [
    ...columns,
    number('Rate', (row) => rate(row.rate), 'rate'),
    number('Messages', (row) => count(row.messages), 'messages'),
    number('Last publish', (row) => `${duration(row.idle_ms)} ago`),
  ],
  key: (row) => [row.connection, row.router, row.client_name, row.user, row.peer_host,
    row.destination_type, row.destination],
});

/** Returns a view of the clients that publish to the queue or exchange at `url`. */
export function publishersCard(scope, url) {
  const publishers = publishList(scope, `${url}/publishers`, 'publishers', [
    text('Client', (row) => (row.connection ? client(row.connection, row.router, row.client_name)
      : [row.client_name, ' ', badge('disconnected')])),
    text('Address', (row) => row.peer_host),
    text('Router', (row) => row.router),
    text('User', (row) => row.user || muted('anonymous')),
  ]);
  return () => card('Publishers', null, publishers());
}

export function connectionPage(scope, id) {
  const url = path`connections/${id}`;
  const poll = scope.poll(url, 5);
  const consumers = consumerList(scope, {url: `${url}/consumers`, within: 'connection'});
  const destinations = publishList(scope, `${url}/destinations`, 'destinations', [
    text('Destination', (row) =>
      (row.destination_type === 'queue' ? queueLink : exchangeLink)(row.vhost, row.destination)),
    text('Kind', (row) => row.destination_type),
  ]);
  const heading = ({name, node, ...connection}) =>
    header(clientName(connection) || shortId(name, node), `Connection ${shortId(name, node)}`,
      connection.protocol.includes('MQTT') && clientName(connection) &&
        mqttClientLink(connection.vhost, clientName(connection), 'Show the MQTT client'),
      mayClose(connection.user) &&
        button('Close', () => closeConnection(name, node, clientName(connection)), 'danger'));
  return () => [
    h('a.back', {href: '#/connections'}, 'Connections'),
    poll.data ? heading(poll.data) : header('Connection'),
    loaded(poll, (connection) => [
      h('dl.tiles',
        tile('State', connectionState(connection)),
        tile('Published', count(connection.published),
          `${count(connection.unconfirmed)} unconfirmed`),
        tile('Delivered', count(connection.delivered)),
        tile('Channels', count(connection.channels)),
        tile('Connected for', duration(Date.now() - connection.connected_at),
          `since ${dateTime(connection.connected_at)}`)),
      card('Publishes to', null, destinations()),
      card('Consumers', null, consumers()),
      card('Client', null, h('div.body', facts(
        ['Session id', connection.name],
        ['Address', connection.peer_host],
        ['Protocol', connection.protocol],
        ['User', connection.user || muted('anonymous')],
        ['Virtual host', connection.vhost],
        ['Properties', chips(connection.client_properties)]))),
    ]),
  ];
}
