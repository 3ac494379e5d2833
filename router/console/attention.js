// The causes of a backlog, and the queues that need attention.

import {h} from './dom.js';
import {count, plural} from './format.js';
import {minor, number, table, text, vhostColumn} from './table.js';
import {badge, queueLink} from './widgets.js';

export const CAUSES = {
  stopped: 'Publishes stopped',
  paused: 'Paused',
  redelivery_loop: 'Redelivery loop',
  timeout_loop: 'Timeout loop',
  stalled_consumer: 'Stalled consumer',
  no_consumer: 'No consumer',
  resize: 'Resize in progress',
  rate_limit: 'Rate limit',
  prefetch_limit: 'Prefetch limit',
  busy_groups: 'Busy groups',
  growing: 'Consumers are behind',
  draining: 'Catching up',
  keys_full: 'No room for keys',
  router_memory: 'Router memory',
};

export const ATTENTION_PAGE = '#/queues?attention=true';

export const pollAttention = (scope, limit) => scope.poll(`attention?limit=${limit}`, 5);

export const causeBadge = (queue) => badge(CAUSES[queue.cause] ?? queue.cause, 'warn', queue.text);

export const attentionTable = ({items, total_count: total, unavailable, partial}) => [
  items.length > 0 && table([
    text('Queue', (queue) => queueLink(queue.vhost, queue.name)),
    minor(vhostColumn()),
    minor(text('Cause', causeBadge)),
    text('Diagnosis', (queue) => queue.text),
    number('Ready', (queue) => count(queue.messages_ready)),
    number('Unacked', (queue) => count(queue.messages_unacknowledged)),
  ], items, (queue) => [queue.vhost, queue.name]),
  (total === 0 || total > items.length || unavailable > 0 || partial) &&
    h('footer.pager', h('span.muted',
      total === 0 && 'No queue needs attention. ',
      total > items.length && `The ${count(items.length)} most urgent of ${count(total)}. `,
      unavailable > 0 && [
        h('a', {href: '#/queues?state=down'}, plural(unavailable, 'unavailable queue')),
        ' could not be checked. ',
      ],
      partial && 'The check was incomplete, so more queues may need attention.')),
];
