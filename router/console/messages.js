// Publishing a message, and browsing a queue's messages.

import {path, post, query} from './api.js';
import {checkbox, input, openForm, pairs, textarea} from './dialog.js';
import {h} from './dom.js';
import {bytes} from './format.js';
import {badge, button, card, chips, empty, exchangeName, facts, loaded, muted, stepButton}
  from './widgets.js';

const PAGE_SIZE = 10;
const MAX_BODY_BYTES = 16384;
const PROPERTIES = [
  'content_type', 'message_id', 'correlation_id', 'reply_to', 'priority', 'expiration', 'type',
];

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
    if (!routed) throw new Error('No queue matched, so the message was discarded.');
    return 'Published the message.';
  },
});

function message(item) {
  const {headers, ...properties} = item.properties;
  const binary = item.payload_encoding === 'base64';
  return h('details.message', {key: item.position},
    h('summary',
      h('span.key', item.routing_key),
      h('code', binary && badge('Base64'), item.payload.slice(0, 200)),
      muted(bytes(item.payload_bytes))),
    h('div.body',
      facts(
        ['Exchange', item.exchange || '(default)'],
        ['Routing key', item.routing_key],
        ['Properties', chips(properties)],
        ['Headers', chips(headers)]),
      h('pre', {tabindex: 0}, item.payload || muted('The body is empty.')),
      item.payload_bytes > MAX_BODY_BYTES &&
        muted(`Only the first ${bytes(MAX_BODY_BYTES)} are shown.`)));
}

/** Shows a page of messages. It reloads only on demand, so that it holds still while being read. */
export function messagesCard(scope, queueUrl) {
  let cursors = []; // of the pages after the first, up to the current one
  const poll = scope.poll(() => `${queueUrl}/messages?` +
    query({after: cursors.at(-1), count: PAGE_SIZE, truncate: MAX_BODY_BYTES}), Infinity);

  const go = (next) => () => {
    cursors = next;
    poll.refresh();
  };

  const body = ({items, more, next}) => [
    items.length ? items.map(message) : empty('No messages to show', 'Reload to look again.'),
    (more || cursors.length > 0) && h('footer.pager',
      muted(`Page ${cursors.length + 1}`),
      h('div.actions',
        stepButton('Previous', cursors.length > 0 && go(cursors.slice(0, -1))),
        stepButton('Next', more && next !== cursors.at(-1) && go([...cursors, next])))),
  ];

  return () => card('Messages', [muted('Browsing changes nothing'), button('Reload', go([]))],
    loaded(poll, body));
}
