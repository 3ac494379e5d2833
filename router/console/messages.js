// Publishing a message, and browsing a queue's messages or MQTT's retained ones.

import {path, post, query, remove} from './api.js';
import {act, checkbox, confirmDelete, input, openForm, pairs, textarea} from './dialog.js';
import {h} from './dom.js';
import {bytes, dateTime, plural, sentence} from './format.js';
import {destinations, explainRoute} from './route.js';
import {REROUTED, deleteMatches, redriveMatches, retryMatches} from './selection.js';
import {SEARCH_DELAY_MS} from './table.js';
import {badge, button, card, chips, empty, exchangeName, facts, loaded, muted, stepButton}
  from './widgets.js';

const PAGE_SIZE = 10;
const MAX_BODY_BYTES = 16384;
const PROPERTIES = [
  'content_type', 'message_id', 'correlation_id', 'reply_to', 'priority', 'expiration', 'type',
];
const DEDUPLICATION_ID = 'x-deduplication-id';
const NOT_TEXT = ['priority', 'delivery_mode', 'timestamp', 'delay_ms', 'headers'];

const REASONS = {
  rejected: 'rejected',
  expired: 'expired',
  maxlen: 'over the length limit',
  delivery_limit: 'over the delivery limit',
};

/** Opens the form that publishes to `exchange`. With `queue`, the routing key is fixed. */
export const publish = (vhost, exchange, queue) => openForm({
  title: 'Publish a message',
  text: h('p.subject', queue ?? exchangeName(exchange)),
  fields: [
    !queue && input('routing_key', 'Routing key'),
    textarea('payload', 'Body', {rows: 6}),
    checkbox('base64', 'The body is Base64'),
    pairs('headers', 'Headers'),
    pairs('properties', 'Properties', PROPERTIES, {}, (name) => !NOT_TEXT.includes(name)),
  ].filter(Boolean),
  action: 'Publish',
  submit: async ({routing_key = queue, payload, base64, headers, properties}) => {
    const url = path`exchanges/${vhost}/${exchangeName(exchange)}/publish?strict=true`;
    const {routed} = await post(url, {
      routing_key,
      payload,
      payload_encoding: base64 ? 'base64' : 'string',
      properties: {delivery_mode: 2, headers, ...properties},
    });
    // Only the wording depends on the route, so its failure is not reported.
    const route = await explainRoute(vhost, exchange, {routing_key, headers}).catch(() => null);
    if (routed) {
      const where = route?.queues ? ` to ${destinations(route)}` : '';
      // A queue confirms a duplicate like any other message.
      return DEDUPLICATION_ID in headers
        ? `Sent the message${where}. A queue discards it if its deduplication window has this id.`
        : `Published the message${where}.`;
    }
    throw new Error(
      `No queue matched, so the message was discarded. ${sentence(route?.steps[0].note ?? '')}`);
  },
});

const STATES = {
  ready: 'Ready',
  unsettled: 'Unsettled',
  backoff: 'In retry backoff',
  delayed: 'Delayed',
};

const cause = (reason) => REASONS[reason] ?? reason;

const deathText = ({reason, queue, time, count, error}) =>
  `${time ? `${dateTime(time)}: ` : ''}${cause(reason)} in queue ${queue}` +
  (count > 1 ? `, ${plural(count, 'time')}` : '') + (error ? `: ${error}` : '');

/** Returns a message's headers without those that deaths() shows. */
const otherHeaders = (headers) => Object.fromEntries(Object.entries(headers)
  .filter(([name]) => !/^x-(death$|first-death-|last-death-)/.test(name)));

/** Lists the entries of the header x-death. */
const deaths = (headers) => h('ul', [headers['x-death']].flat().map((entry) =>
  h('li', deathText({...entry, time: entry?.time?.$timestamp_ms}))));

/** Shows a message, with the buttons in `action` below it. A retained message has a `topic`. */
function message(item, action) {
  const {headers, ...properties} = item.properties;
  const {death} = item;
  const binary = item.payload_encoding === 'base64';
  return h('details.message', {key: item.topic ?? item.id},
    h('summary',
      h('span.key', {class: item.topic && 'topic'}, item.topic ?? item.routing_key),
      h('code', binary && badge('Base64'), item.payload.slice(0, 200)),
      death && [badge(cause(death.reason), 'warn'), h('time.muted', dateTime(death.time))],
      item.state && item.state !== 'ready' && badge(STATES[item.state]),
      item.topic && badge(`QoS ${item.qos}`),
      muted(bytes(item.payload_bytes))),
    h('div.body',
      facts(
        death && ['Dead-lettered', deaths(headers)],
        item.state && ['State', STATES[item.state]],
        item.due_ms && ['Due', dateTime(item.due_ms)],
        item.next_attempt_ms && ['Next attempt', dateTime(item.next_attempt_ms)],
        item.failure_reason && ['Last failure', item.failure_reason],
        'delivery_count' in item && ['Delivery count', String(item.delivery_count)],
        !item.topic && ['Exchange', item.exchange || '(default)'],
        item.topic ? ['Topic', item.topic] : ['Routing key', item.routing_key],
        ['Properties', chips(properties)],
        ['Headers', chips(death ? otherHeaders(headers) : headers)]),
      h('pre', {tabindex: 0}, item.payload || muted('The body is empty.')),
      item.payload_bytes > MAX_BODY_BYTES &&
        muted(`Only the first ${bytes(MAX_BODY_BYTES)} are shown.`),
      action && h('div.actions', action)));
}

/**
 * Loads the messages at `url` that match the parameters in `filter`, one page at a time. It reloads
 * only on demand, so that a page holds still while being read. `view(action)` shows the page, and
 * `action(item)` returns a message's buttons.
 */
function browser(scope, url, filter) {
  let cursors = []; // of the pages after the first, up to the current one
  const poll = scope.poll(() => `${url}?` +
    query({after: cursors.at(-1), count: PAGE_SIZE, truncate: MAX_BODY_BYTES, ...filter}),
  Infinity);

  const go = (next) => () => {
    cursors = next;
    poll.refresh();
  };

  const nothing = (more) => (query(filter)
    ? empty('No messages match', more && 'The search stopped early. Choose Next to continue it.')
    : empty('No messages to show', 'Reload to look again.'));

  const view = (action) => loaded(poll, ({items, more, next}) => [
    items.length ? items.map((item) => message(item, action(item))) : nothing(more),
    (more || cursors.length > 0) && h('footer.pager',
      muted(`Page ${cursors.length + 1}`),
      h('div.actions',
        stepButton('Previous', cursors.length > 0 && go(cursors.slice(0, -1))),
        stepButton('Next', more && next !== cursors.at(-1) && go([...cursors, next])))),
  ]);

  return {poll, reload: go([]), view};
}

/** Returns the filter expressions of a search. Only the router parses them. */
const expressions = ({search, reason, filter}) => [
  search && `text="${search.replace(/["\\]/g, '\\$&')}"`,
  reason && `last-reason=${reason}`,
  ...filter.split('\n').map((line) => line.trim()),
].filter(Boolean);

/**
 * Shows a queue's messages. Returns `view(mayDelete, mayRedrive)`, and `filter()`, which returns
 * the expressions of the active search.
 */
export function messagesCard(scope, queueUrl) {
  const typed = {search: '', reason: '', filter: ''};
  const active = {filter: []};
  const {poll, reload, view} = browser(scope, `${queueUrl}/messages`, active);
  const redriven = new Set(); // ids, so that a second click is ignored
  let typing;
  scope.onClose(() => clearTimeout(typing));

  function oninput({target}) {
    typed[target.name] = target.value;
    active.filter = expressions(typed);
    clearTimeout(typing);
    typing = setTimeout(reload, SEARCH_DELAY_MS);
    scope.redraw();
  }

  const redrive = (id) => redriven.has(id) || act(async () => {
    redriven.add(id);
    const {queue, rerouted} = await post(`${queueUrl}/redrive`, {id}).catch((error) => {
      redriven.delete(id);
      throw error;
    });
    return `Moved the message to queue ${queue}.${rerouted ? ` ${REROUTED}.` : ''}`;
  });

  const retry = (id) => act(async () => {
    await post(`${queueUrl}/retry`, {id});
    return 'Ended the retry backoff of the message.';
  });

  const deleteOne = ({id, payload}) => openForm({
    title: 'Delete this message?',
    text: [h('p.subject', payload.slice(0, 200) || '(empty)'), h('p', 'This cannot be undone.')],
    action: 'Delete',
    danger: true,
    submit: async () => {
      await post(`${queueUrl}/remove`, {id});
      return 'Deleted the message.';
    },
  });

  const toolbar = () => h('div.toolbar',
    h('input', {
      type: 'search',
      name: 'search',
      value: typed.search,
      oninput,
      placeholder: 'Search bodies, keys, ids and headers',
      'aria-label': 'Search messages',
    }),
    h('textarea', {
      name: 'filter',
      value: typed.filter,
      oninput,
      rows: 1,
      spellcheck: 'false',
      placeholder: 'Filters, one per line: error=Timeout',
      'aria-label': 'Filter expressions, one per line',
    }),
    h('select', {
      name: 'reason',
      value: typed.reason,
      onchange: oninput,
      'aria-label': 'Cause of dead-lettering',
    }, h('option', {value: ''}, 'All messages'), Object.entries(REASONS).map(([value, label]) =>
      h('option', {value}, `Dead letters: ${label}`))));

  const messages = (mayDelete, mayRedrive) => card('Messages',
    [
      active.filter.length === 0 ? muted('Browsing changes nothing') : [
        mayRedrive && button('Redrive matches', () => redriveMatches(queueUrl, active.filter)),
        mayDelete && [
          button('Retry matches', () => retryMatches(queueUrl, active.filter)),
          button('Delete matches', () => deleteMatches(queueUrl, active.filter), 'danger'),
        ],
      ],
      button('Reload', reload),
    ],
    toolbar(),
    h('div.results', {'aria-busy': poll.outdated}, view((item) => mayDelete && [
      mayRedrive && item.death && button('Redrive this message', () => redrive(item.id)),
      item.state === 'backoff' && button('Retry this message', () => retry(item.id)),
      button('Delete this message', () => deleteOne(item), 'danger'),
    ])));

  return {
    filter: () => active.filter,
    view: (...rights) =>
      (poll.error?.forbidden ? card('Messages', null, loaded(poll)) : messages(...rights)),
  };
}

/** Shows the retained MQTT messages whose topics match `filter`. */
export function retainedCard(scope, vhost, filter) {
  const url = path`mqtt/${vhost}/retained`;
  const {reload, view} = browser(scope, url, {filter});
  const removeButton = ({topic}) => button('Remove', () => confirmDelete('retained message', topic,
    'New subscribers no longer receive it.', () => remove(`${url}?${query({topic})}`)), 'danger');
  return () => card('Retained messages', button('Reload', reload), view(removeButton));
}
