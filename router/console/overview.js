// The overview: totals, charts, alarms and nodes.

import {ATTENTION_PAGE, attentionTable, pollAttention} from './attention.js';
import {historyCharts} from './charts.js';
import {nodeState} from './cluster.js';
import {h} from './dom.js';
import {bytes, count, duration, load, plural, rate, rateOf, sentence} from './format.js';
import {hasRole, session} from './session.js';
import {number, table, text} from './table.js';
import {badge, banner, card, header, loaded, meter, nodeLink, tile} from './widgets.js';

const ALARMS = {
  node_down: 'Node down',
  router_down: 'Router down',
  router_cut_off: 'Router cut off',
  disk: 'Low disk space',
  queue_stopped: 'Queue stopped',
  memory: 'Low memory',
  catalog: 'Catalog problem',
  quarantine: 'Damaged data',
  copy_set_aside: 'Copy set aside',
  clock_skew: 'Clock skew',
  slow_node: 'Slow node',
  resize_blocked: 'Resize blocked',
  shard_unavailable: 'Shards unavailable',
  under_replicated: 'Under-replicated',
  etcd: 'etcd problem',
  certificate: 'Certificate expiry',
  keys_full: 'No room for keys',
  catalog_full: 'Catalog nearly full',
  etcd_member: 'etcd member down',
  memory_wait: 'Waiting for memory',
};
const WARNINGS = ['catalog_full', 'certificate', 'clock_skew', 'keys_full', 'memory_wait',
  'resize_blocked', 'slow_node', 'under_replicated'];

export const alarmBanner = ({node, resource, reason}) =>
  banner(WARNINGS.includes(resource) ? 'warn' : 'bad',
    `${ALARMS[resource] ?? resource}${node ? `: ${node}` : ''}.`, sentence(reason));

const NODE_COLUMNS = [
  text('Node', (node) => nodeLink(node.name)),
  text('State', nodeState),
  number('Shards', (node) => count(node.shards)),
  number('Queues', (node) => count(node.queues)),
  number('Ready', (node) => count(node.messages_ready)),
  number('Publish', (node) => rate(rateOf(node, 'publish'))),
  number('Deliver', (node) => rate(rateOf(node, 'deliver_get'))),
  number('Load', (node) => [load(node.load), node.running && meter('Load', node.load, 1)]),
  number('Memory', (node) => [
    bytes(node.mem_used),
    node.mem_limit > 0 && meter('Memory', node.mem_used, node.mem_limit, node.mem_alarm && 'bad'),
  ]),
  number('Free disk', (node) => bytes(node.disk_free)),
  number('Uptime', (node) => duration(node.uptime)),
];

function totals(overview) {
  const {queue_totals: messages, object_totals: objects, alarms} = overview;
  const partial = alarms.some((alarm) => alarm.resource === 'node_down');
  const link = (id) => h('a', {href: `#/${id}`}, count(objects[id]));
  return h('dl.tiles',
    tile('Messages', count(messages.messages),
      partial ? 'on running nodes only' : `${count(messages.messages_ready)} ready`),
    tile('Publish rate', rate(rateOf(overview, 'publish')),
      `${rate(rateOf(overview, 'deliver_get'))} delivered`),
    tile('Queues', link('queues'), plural(objects.exchanges, 'exchange')),
    tile('Consumers', link('consumers'),
      `${count(messages.messages_unacknowledged)} unacknowledged`),
    tile('Connections', link('connections'), plural(objects.channels, 'channel')));
}

const health = ({alarms, stalled_consumers: stalled}) => [
  alarms.length > 0 && badge(plural(alarms.length, 'alarm'), 'bad'),
  stalled > 0 && h('a', {href: '#/consumers?sort=held_ms&reverse=true'},
    badge(plural(stalled, 'stalled consumer'), 'warn')),
  !alarms.length && !stalled && badge('No alarms', 'good'),
];

export function overviewPage(scope) {
  const attention = pollAttention(scope, 5);
  const charts = historyCharts(scope, 'history', session.live);
  return () => {
    const {data} = session.overview;
    return [
      header('Overview', data && `Segue ${data.product_version}, router ${data.node}` +
          (hasRole('monitoring') ? '' : '. The counts cover only your virtual hosts.'),
        data && health(data)),
      loaded(session.overview, (overview) => [
        totals(overview),
        card('Queues that need attention',
          attention.data?.total_count > 0 && h('a', {href: ATTENTION_PAGE}, 'Show all'),
          loaded(attention, attentionTable)),
        charts(),
      ]),
      card('Nodes', h('a', {href: '#/cluster'}, 'Cluster map'),
        loaded(session.overview, ({nodes}) => table(NODE_COLUMNS, nodes, (node) => node.name))),
    ];
  };
}
