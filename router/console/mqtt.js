// MQTT in its own terms: the clients with their sessions, and the topics.

import {path, query, remove} from './api.js';
import {connectionLink} from './connections.js';
import {confirmDelete, input, readFields, vhostField} from './dialog.js';
import {h} from './dom.js';
import {bytes, count, dateTime, duration} from './format.js';
import {retainedCard} from './messages.js';
import {topicRouteCard} from './route.js';
import {Scope} from './scope.js';
import {hasRole, rightsIn, session} from './session.js';
import {list, number, table, text} from './table.js';
import {topicTraceCard} from './trace.js';
import {badge, button, card, empty, facts, header, loaded, mqttClientLink, muted, queueLink, tile,
  topicLink} from './widgets.js';

const state = ({connected}) => (connected ? badge('connected', 'good') : badge('offline'));

function expiry({kept, expires_in_ms: left, session_expiry_seconds: seconds}) {
  if (!kept) return 'not kept';
  if (seconds == null) return 'never';
  return left == null ? duration(1000 * seconds) : `${duration(left)} left`;
}

export function mqttClientsPage(scope) {
  const clients = session.vhosts.length === 0 ? () => empty('No virtual hosts') : list(scope, {
    url: (vhost) => path`mqtt/${vhost}/clients`,
    seconds: (data) => Math.max(5, (data?.total_count ?? 0) / 500),
    noun: 'clients',
    hint: 'A client appears here while it is connected or has a session.',
    columns: () => [
      text('Client id', (row) => mqttClientLink(row.vhost, row.client_id)),
      text('State', state),
      text('User', (row) => row.user),
      text('Address', (row) => row.peer_host),
      number('Backlog', (row) => count(row.messages)),
      number('Subscriptions', (row) => count(row.subscription_count)),
      number('Expiry', expiry),
    ],
    key: (row) => [row.vhost, row.client_id],
    main: true,
    search: true,
    byVhost: true,
  });
  return () => [
    header('MQTT clients', 'The connected clients, and the sessions of those that are offline.'),
    h('section.card', clients()),
  ];
}

const subscriptions = ({vhost, subscriptions: rows, subscription_count: total}) =>
  card('Subscriptions',
    total > rows.length && muted(`The first ${count(rows.length)} of ${count(total)}`),
    rows.length === 0 ? empty('No subscriptions') : table([
      text('Filter', (row) => [
        topicLink(vhost, row.filter),
        row.suspended &&
          [badge('suspended', 'warn'), h('div.prose', h('small.muted', row.suspended))],
      ]),
      text('QoS', (row) => row.qos),
      text('Options', (row) => [
        row.no_local && badge('no local'),
        row.retain_as_published && badge('retain as published'),
      ]),
    ], rows, (row) => row.filter));

const connection = (client) => card('Connection', null, h('div.body', facts(
  ['Connected since', connectionLink(client.connection, dateTime(client.connected_at))],
  ['Address', client.peer_host],
  ['Protocol', client.protocol],
  ['User', client.user || muted('anonymous')],
  ['Keep alive',
    client.keep_alive_seconds ? duration(1000 * client.keep_alive_seconds) : muted('none')])));

const will = ({vhost, will}) => card('Will', null, !will ? empty('No will') : h('div.body', facts(
  ['Topic', topicLink(vhost, will.topic)],
  ['QoS', will.qos],
  ['Retain', will.retain ? 'yes' : 'no'],
  ['Delay', will.delay_seconds ? duration(1000 * will.delay_seconds) : muted('none')],
  ['Payload', bytes(will.payload_bytes)])));

export function mqttClientPage(scope, vhost, id) {
  const url = path`mqtt/${vhost}/clients/${id}`;
  const listPage = path`#/mqtt-clients?vhost=${vhost}`;
  const poll = scope.poll(url, 5);
  const may = rightsIn(scope, vhost);

  const deleteSession = () => confirmDelete('session', id,
    'This permanently deletes its subscriptions and its backlog, and closes its connection. ' +
    'The client may reconnect.', async () => {
      await remove(url);
      location.hash = listPage;
    });

  return () => [
    h('a.back', {href: listPage}, 'MQTT clients'),
    header(id, [`Virtual host ${vhost}`, poll.data && state(poll.data)],
      (poll.data?.queue || poll.data?.connection) && may('configure', `mqtt-subscription-${id}qos1`) &&
        button('Delete session', deleteSession, 'danger')),
    loaded(poll, (client) => [
      h('div.banner.diagnosis', {class: client.diagnosis.cause === 'none' ? 'info' : 'warn'},
        h('p.name', client.diagnosis.text)),
      h('dl.tiles',
        tile('Backlog', count(client.messages),
          client.queue && ['in queue ', queueLink(vhost, client.queue)]),
        tile('Unacknowledged', count(client.messages_unacknowledged)),
        tile('Session expiry', expiry(client),
          client.kept ? 'counted while offline' : 'it ends with the connection')),
      subscriptions(client),
      client.connection && h('div.columns', connection(client), will(client)),
    ]),
  ];
}

export function mqttTopicsPage(scope) {
  const asked = Object.fromEntries(new URLSearchParams(location.hash.split('?')[1]));
  const fields = [
    input('topic', 'Topic or filter', {required: true, value: asked.topic, placeholder: 'plant/#'}),
    vhostField(),
  ];
  const answers = new Scope(scope.redraw); // closed by each new question
  let cards = [];
  scope.onClose(() => answers.close());

  function ask({vhost = session.vhosts[0], topic}) {
    answers.close();
    cards = [
      session.admin && retainedCard,
      hasRole('monitoring') && topicTraceCard,
      topicRouteCard,
    ].filter(Boolean).map((make) => make(answers, vhost, topic));
    history.replaceState(null, '', `#/mqtt-topics?${query({vhost, topic})}`);
  }

  function onsubmit(event) {
    event.preventDefault();
    ask(readFields(event.target, fields));
    scope.redraw();
  }

  if (asked.topic) {
    ask(asked);
  } else if (session.admin && session.vhosts.length > 0) {
    cards = [retainedCard(answers, asked.vhost ?? session.vhosts[0], '#')];
  }
  return () => [
    header('MQTT topics', 'The retained messages, the traffic and the routes of a topic.'),
    h('section.card', h('form.inline', {onsubmit},
      fields.map((field) => field.view), h('button.primary', 'Show'))),
    cards.map((view) => view()),
  ];
}
