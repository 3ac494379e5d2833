// The cluster map: nodes with their shards, shard moves, replicas, routers and garbage collection.

import {path, post, put, remove} from './api.js';
import {act, input, openForm, select} from './dialog.js';
import {h} from './dom.js';
import {bytes, count, duration, load, percent, plural, rate, rateOf, sentence} from './format.js';
import {session} from './session.js';
import {buttons, number, table, text} from './table.js';
import {badge, banner, button, card, facts, header, loaded, meter, muted, nodeLink, rowButton}
  from './widgets.js';

const LISTED_SHARDS = 10;

export const nodeState = (node) => [
  node.running ? badge('running', 'good') : badge('down', 'bad'),
  node.catalog_leader && badge('catalog leader'),
  node.drain_problem ? badge('drain stopped', 'bad', sentence(node.drain_problem))
    : node.draining && badge(node.drained ? 'drained' : 'draining', 'warn'),
  node.blocked_reason && badge('blocked', 'bad', node.blocked_reason),
  node.quarantined > 0 && badge('damaged data', 'bad'),
  node.etcd_problem && badge('etcd problem', 'bad', node.etcd_problem),
  node.slow_reason && badge('slow', 'warn', node.slow_reason),
];

function moveShard(nodes, shard) {
  const source = shard?.home ?? shard?.node;
  // The shard's own node comes last. Choosing it only pins the shard.
  const targets = nodes.filter((node) => node.running)
    .sort((a, b) => (a.name === source) - (b.name === source));
  openForm({
    title: 'Move a shard',
    text: 'The shard stays in service while it is copied, and pauses briefly at the end. ' +
      'It is then pinned to that node, until it is released or the node is drained.',
    fields: [
      input('shard', 'Shard', {type: 'number', min: 0, required: true, value: shard?.shard}),
      select('target', 'To node', targets.map((node) => node.name)),
      input('limit', 'Rate limit in MiB/s',
        {type: 'number', min: 0.01, step: 'any', placeholder: 'As configured'}),
    ],
    action: 'Move',
    submit: async ({limit, ...move}) => {
      if (limit) move.bytes_per_second = Math.round(limit * 2 ** 20);
      const {moves} = await post('moves', move);
      return `Shard ${move.shard} is ${moves.length ? 'moving to' : 'pinned to'} ${move.target}.`;
    },
  });
}

const releaseShard = ({shard}) => act(async () => {
  await remove(path`shards/${shard}/pin`);
  return `Released shard ${shard}.`;
});

const addShards = (count) => openForm({
  title: 'Add shards',
  text: 'New queues and partitions use the new shards. Shards cannot be removed again.',
  fields: [input('count', 'Total number of shards',
    {type: 'number', min: count + 1, max: 4096, required: true, value: Math.min(2 * count, 4096)})],
  action: 'Add',
  submit: async (wanted) => {
    await put('shards', wanted);
    return `The cluster now has ${plural(wanted.count, 'shard')}.`;
  },
});

const PLANNED_LOAD_COLUMNS = [
  text('Node', ({node}) => h('strong', node)),
  number('Load before', ({before}) => load(before)),
  number('Load after', ({after}) => load(after)),
];

async function rebalance() {
  const {moves, loads} = await post('moves', {rebalance: true, dry_run: true});
  if (!moves.length) return 'No move would improve the balance.';
  const total = moves.reduce((sum, move) => sum + move.bytes, 0);
  openForm({
    title: 'Rebalance the cluster?',
    text: [
      h('p', `This moves ${plural(moves.length, 'shard')} and copies about ${bytes(total)}.`),
      loads.length > 0 && table(PLANNED_LOAD_COLUMNS, loads, ({node}) => node),
    ],
    action: 'Rebalance',
    submit: async () =>
      `Started ${plural((await post('moves', {rebalance: true})).moves.length, 'move')}.`,
  });
}

const cancelMove = ({shard, node}) => openForm({
  title: `Stop moving shard ${shard}?`,
  text: `The shard stays on ${node}, and the partial copy is discarded.`,
  action: 'Stop move',
  danger: true,
  submit: async () => {
    await remove(path`moves/${shard}`);
    return `Stopped moving shard ${shard}.`;
  },
});

function shardCell(shard, node, nodes) {
  const {move} = shard;
  const [style, state] =
    shard.node !== node.name ? ['arriving', `arriving from ${shard.node}`]
    : !shard.available ? ['bad', 'unavailable']
    : move ? ['leaving', `moving to ${move.target}`]
    : shard.blocked_reason ? ['bad', shard.blocked_reason]
    : shard.under_replicated ? ['degraded', 'under-replicated']
    : [shard.queues > 0 && 'used', plural(shard.queues, 'queue')];
  const size = shard.available && shard.bytes != null ? `, ${bytes(shard.bytes)}` : '';
  const busy = shard.load == null ? '' : `, load ${load(shard.load)}`;
  return h('li.shard', {
    key: shard.shard,
    class: [style, session.admin && 'movable'].filter(Boolean).join(' '),
    title: `Shard ${shard.shard}: ${state}${size}${busy}${shard.pinned ? ', pinned' : ''}`,
    // A shortcut for the mouse. A tab stop on each shard would make the page hard to cross.
    onclick: session.admin ? () => moveShard(nodes, shard) : null,
  }, move && h('i', {style: {height: percent(move.copied_bytes, move.total_bytes)}}),
  h('span', shard.shard));
}

function nodeCard(node, nodes, shards) {
  const own = shards.filter((shard) => [shard.node, shard.move?.target].includes(node.name));
  const replicas = shards.flatMap((shard) => shard.replicas ?? [])
    .filter((replica) => replica.node === node.name);
  // A failed node stays in the in-sync sets until the leaders have removed it.
  const inSync = node.running ? replicas.filter((replica) => replica.in_sync).length : null;
  const memory = bytes(node.mem_used) + (node.mem_limit ? ` of ${bytes(node.mem_limit)}` : '');
  return card(node.name, [nodeState(node), nodeLink(node.name, 'Details')], h('div.body',
    own.length ? h('ul.shards', {'aria-label': `Shards of ${node.name}`},
      own.map((shard) => shardCell(shard, node, nodes))) : muted('This node serves no shards.'),
    facts(
      ['Endpoint', node.endpoint],
      node.zone && ['Zone', node.zone],
      replicas.length > 0 && ['Replicas in sync', `${count(inSync)} of ${count(replicas.length)}`],
      ['Load', load(node.load)],
      ['Queues', count(node.queues)],
      ['Ready messages', count(node.messages_ready)],
      ['Publish rate', rate(rateOf(node, 'publish'))],
      ['Memory', memory],
      ['Free disk', bytes(node.disk_free)],
      ['Write-ahead log', bytes(node.wal_bytes)],
      ['Uptime', duration(node.uptime)])));
}

/** Describes what a move or a replica has yet to receive. */
const left = ({bytes_left: size, seconds_left: seconds}) =>
  (size ? `${bytes(size)} left${seconds ? `, about ${duration(1000 * seconds)}` : ''}` : '');

const moveColumns = () => [
  text('Shard', (shard) => h('strong', shard.shard)),
  text('Route', ({node, move}) => `${node} → ${move.target}`),
  text('Reason', ({move_reason: reason}) => reason && [badge('automatic'), sentence(reason)]),
  text('Phase', ({move}) => [badge(move.phase.replace('_', ' '), 'info'), move.problem]),
  text('Progress', ({move}) => meter('Copied', move.copied_bytes, move.total_bytes, 'wide')),
  number('Copied', ({move}) => `${bytes(move.copied_bytes)} of ${bytes(move.total_bytes)}`),
  text('Remaining', ({move}) => left(move)),
  number('Elapsed', ({move}) => duration(move.elapsed_ms)),
  session.admin && buttons((shard) =>
    rowButton('Stop', `moving shard ${shard.shard}`, () => cancelMove(shard))),
];

function replicaBadge({node, in_sync: inSync, rebuilding}) {
  if (inSync) return badge(node, 'good');
  return badge(`${node} ${rebuilding ? 'rebuilding' : 'out of sync'}`, 'warn');
}

/** The lag of the slowest follower, or undefined if the leader has not reported it. */
function lag({replicas}) {
  const known = replicas.map((replica) => replica.lag_entries).filter(Number.isInteger);
  return known.length ? Math.max(...known) : undefined;
}

const REPLICA_COLUMNS = [
  text('Shard', (shard) => h('strong', shard.shard)),
  text('State', (shard) => (!shard.available ? [badge('unavailable', 'bad'), shard.problem]
    : shard.under_replicated ? badge('under-replicated', 'warn') : badge('in sync', 'good'))),
  text('Leader', (shard) => (shard.available ? shard.node : '–')),
  text('Home', (shard) => shard.home),
  text('Replicas', ({replicas}) => [...replicas]
    .sort((a, b) => a.node.localeCompare(b.node)).map(replicaBadge)),
  text('Recovery', ({replicas}) => replicas.filter(left)
    .map((replica) => `${replica.node}: ${left(replica)}`).join('; ')),
  number('Lag in log entries', (shard) => count(lag(shard))),
  number('Epoch', (shard) => count(shard.epoch)),
];

function replicaTable(shards) {
  const urgency = (shard) => 2 * !shard.available + shard.under_replicated;
  const rows = shards.filter((shard) => shard.replicas).sort((a, b) => urgency(b) - urgency(a));
  return rows.length > 0 &&
    card('Replicas', null, table(REPLICA_COLUMNS, rows, (shard) => shard.shard));
}

const loadColumns = (isReplicated) => [
  text('Shard', (shard) => h('strong', shard.shard)),
  text('Node', (shard) => shard.node),
  text('Placement', (shard) => shard.pinned && badge('pinned')),
  number('Queues', (shard) => count(shard.queues)),
  number('Load', (shard) => load(shard.load)),
  isReplicated && number('Follower load', (shard) => load(shard.follower_load)),
  session.admin && buttons((shard) =>
    shard.pinned && rowButton('Release', `shard ${shard.shard}`, () => releaseShard(shard))),
];

/** Shows the planner's advice, the busiest shards and all pinned ones. */
function balanceCard({shards, balance_advice: advice, balances_automatically: isAutomatic}) {
  const rows = shards.toSorted((a, b) => (b.load ?? 0) - (a.load ?? 0))
    .filter((shard, rank) => shard.pinned || (rank < LISTED_SHARDS && shard.load > 0));
  return card('Balance', badge(isAutomatic ? 'automatic' : 'manual', null, 'moves.automatic'),
    advice && h('div.body', h('p', advice)),
    rows.length ? table(loadColumns(Boolean(shards[0].replicas)), rows, (shard) => shard.shard)
      : h('div.body', muted('No shard has a measured load or is pinned.')));
}

function map(nodes, shards) {
  const moving = shards.filter((shard) => shard.move);
  const key = (style, label) => h('li', h('i.shard', {class: style}), label);
  return [
    shards.filter((shard) => shard.move_failure && !shard.move).map((shard) =>
      banner('warn', `The last move of shard ${shard.shard} failed.`,
        sentence(shard.move_failure))),
    nodes.filter((node) => node.drain_problem).map((node) =>
      banner('warn', `Node ${node.name}:`, node.drain_problem)),
    h('ul.legend', key('used', 'Shard with queues'), key('', 'Empty'), key('leaving', 'Leaving'),
      key('arriving', 'Arriving'), shards[0]?.replicas && key('degraded', 'Under-replicated'),
      key('bad', 'Unavailable or blocked')),
    h('div.nodes', nodes.map((node) => nodeCard(node, nodes, shards))),
    moving.length > 0 &&
      card('Shard moves', null, table(moveColumns(), moving, (shard) => shard.shard)),
  ];
}

const ROUTER_COLUMNS = [
  text('Router', (router) => h('strong', router.name)),
  text('State', (router) => [
    router.running ? badge('running', 'good') : badge('down', 'bad'),
    router.self && badge('serves this console'),
  ]),
  text('Endpoint', (router) => router.endpoint),
  number('Connections', (router) => count(router.connections)),
  number('Messages', (router) => rate(router.message_rate)),
  number('Memory', (router) => bytes(router.mem_used)),
  number('Uptime', (router) => duration(router.uptime)),
];

const GC_COLUMNS = [
  text('Node', (gc) => h('strong', gc.node)),
  text('State', (gc) => (gc.error ? badge('unknown', 'bad', gc.error)
    : gc.paused ? badge('paused', 'warn')
    : gc.running ? badge('collecting', 'info') : badge('automatic', 'good'))),
  number('Debt', (gc) => bytes(gc.debt_bytes)),
  number('Compactions', (gc) => count(gc.copies)),
  number('Freed by compacting', (gc) => bytes(gc.reclaimed_bytes)),
  number('Freed by dropping', (gc) => bytes(gc.dropped_bytes)),
];

/** The buttons that control garbage collection at `url`. */
export function gcButtons(url, paused) {
  const control = (label, action, outcome) => button(label, () => act(async () => {
    await post(url, {action});
    return `Garbage collection ${outcome}.`;
  }));
  return session.admin && [
    control('Run GC', 'run', 'started'),
    paused ? control('Resume GC', 'resume', 'resumed') : control('Pause GC', 'pause', 'paused'),
  ];
}

export function clusterPage(scope) {
  session.wantsShards = true;
  scope.onClose(() => (session.wantsShards = false));
  session.overview.refresh();
  const gc = session.admin && scope.poll('gc', 10);
  const view = ({nodes, routers, shards}) => [
    header('Cluster',
      shards && `${plural(shards.length, 'shard')} on ${plural(nodes.length, 'node')}`,
      session.admin && shards && [
        button('Move a shard', () => moveShard(nodes)),
        button('Add shards', () => addShards(shards.length)),
        button('Rebalance', () => act(rebalance)),
      ]),
    loaded({data: shards, error: session.overview.error}, () => map(nodes, shards)),
    shards && balanceCard(session.overview.data),
    shards && replicaTable(shards),
    card('Routers', null,
      loaded(session.overview, () => table(ROUTER_COLUMNS, routers, (router) => router.name))),
    gc && card('Garbage collection', gcButtons('gc', gc.data?.some((node) => node.paused)),
      loaded(gc, (rows) => table(GC_COLUMNS, rows, (row) => row.node))),
  ];
  return () => view(session.overview.data ?? {});
}
