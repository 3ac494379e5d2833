// Publishing a message, and browsing a queue's messages.

import {path, post, query} from './api.js';
import {act, checkbox, input, openForm, pairs, textarea} from './dialog.js';
import {h} from './dom.js';
import {bytes, dateTime, plural, sentence} from './format.js';
import {destinations, explainRoute} from './route.js';
import {badge, button, card, chips, empty, exchangeName, facts, loaded, muted, stepButton}
  from './widgets.js';

const PAGE_SIZE = 10;
const MAX_BODY_BYTES = 16384;
const PROPERTIES = [
  'content_type', 'message_id', 'correlation_id', 'reply_to', 'priority', 'expiration', 'type',
];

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
    pairs('properties', 'Properties', PROPERTIES),
  ].filter(Boolean),
  action: 'Publish',
  submit: async ({routing_key = queue, payload, base64, headers, properties}) => {
    // These properties are strings even if they look like numbers.
    for (const name of PROPERTIES) {
      if (name in properties && name !== 'priority') properties[name] = String(properties[name]);
    }
    const {routed} = await post(path`exchanges/${vhost}/${exchangeName(exchange)}/publish`, {
      routing_key,
      payload,
      payload_encoding: base64 ? 'base64' : 'string',
      properties: {delivery_mode: 2, headers, ...properties},
    });
    // Only the wording depends on the route, so its failure is not reported.
    const route = await explainRoute(vhost, exchange, {routing_key, headers}).catch(() => null);
    if (routed) return `Published the message${route?.queues ? ` to ${destinations(route)}` : ''}.`;
    throw new Error(
      `No queue matched, so the message was discarded. ${sentence(route?.steps[0].note ?? '')}`);
  },
});

const cause = (reason) => REASONS[reason] ?? reason;

const deathText = ({reason, queue, time, count}) =>
  `${time ? `${dateTime(time)}: ` : ''}${cause(reason)} in queue ${queue}` +
  (count > 1 ? `, ${plural(count, 'time')}` : '');

/** Returns a message's headers without those that deaths() shows. */
const otherHeaders = (headers) => Object.fromEntries(Object.entries(headers)
  .filter(([name]) => !/^x-(death$|first-death-|last-death-)/.test(name)));

/** Lists the entries of the header x-death. */
const deaths = (headers) => h('ul', [headers['x-death']].flat().map((entry) =>
  h('li', deathText({...entry, time: entry?.time?.$timestamp_ms}))));

/** `redrive(item)` is false if the message cannot be removed from its queue. */
function message(item, redrive) {
  const {headers, ...properties} = item.properties;
  const {death} = item;
  const binary = item.payload_encoding === 'base64';
  return h('details.message', {key: item.id},
    h('summary',
      h('span.key', item.routing_key),
      h('code', binary && badge('Base64'), item.payload.slice(0, 200)),
      death && [badge(cause(death.reason), 'warn'), h('time.muted', dateTime(death.time))],
      muted(bytes(item.payload_bytes))),
    h('div.body',
      facts(
        death && ['Dead-lettered', deaths(headers)],
        ['Exchange', item.exchange || '(default)'],
        ['Routing key', item.routing_key],
        ['Properties', chips(properties)],
        ['Headers', chips(death ? otherHeaders(headers) : headers)]),
      h('pre', {tabindex: 0}, item.payload || muted('The body is empty.')),
      item.payload_bytes > MAX_BODY_BYTES &&
        muted(`Only the first ${bytes(MAX_BODY_BYTES)} are shown.`),
      death && redrive && h('div.actions', button('Redrive this message', () => redrive(item)))));
}

/**
 * Shows a page of messages. It reloads only on demand, so that it holds still while being read.
 * The view's argument says whether messages can be redriven.
 */
export function messagesCard(scope, queueUrl) {
  let cursors = []; // of the pages after the first, up to the current one
  const filter = {};
  const poll = scope.poll(() => `${queueUrl}/messages?` +
    query({after: cursors.at(-1), count: PAGE_SIZE, truncate: MAX_BODY_BYTES, ...filter}),
  Infinity);

  const go = (next) => () => {
    cursors = next;
    poll.refresh();
  };

  function onchange({target}) {
    filter[target.name] = target.value;
    go([])();
  }

  const redrive = ({id}) => act(async () =>
    `Moved the message to queue ${(await post(`${queueUrl}/redrive`, {id})).queue}.`);

  const nothing = (more) => (query(filter)
    ? empty('No messages match', more && 'The search stopped early. Choose Next to continue it.')
    : empty('No messages to show', 'Reload to look again.'));

  const body = ({items, more, next}, canRedrive) => [
    items.length ? items.map((item) => message(item, canRedrive && redrive)) : nothing(more),
    (more || cursors.length > 0) && h('footer.pager',
      muted(`Page ${cursors.length + 1}`),
      h('div.actions',
        stepButton('Previous', cursors.length > 0 && go(cursors.slice(0, -1))),
        stepButton('Next', more && next !== cursors.at(-1) && go([...cursors, next])))),
  ];

  return (canRedrive) => (poll.error?.forbidden ? card('Messages', null, loaded(poll)) :
    card('Messages', [muted('Browsing changes nothing'), button('Reload', go([]))],
      h('div.toolbar', {onchange},
        h('input', {
          type: 'search',
          name: 'search',
          placeholder: 'Search bodies, keys, ids and headers',
          'aria-label': 'Search messages',
        }),
        h('select', {name: 'reason', 'aria-label': 'Cause of dead-lettering'},
          h('option', {value: ''}, 'All messages'), Object.entries(REASONS).map(([value, label]) =>
            h('option', {value}, `Dead letters: ${label}`)))),
      loaded(poll, (page) => body(page, canRedrive))));
}
