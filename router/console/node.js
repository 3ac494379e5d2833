// The page of one node.

import {path, put, remove} from './api.js';
import {RESOURCES, historyCharts} from './charts.js';
import {nodeState} from './cluster.js';
import {act, openForm} from './dialog.js';
import {h} from './dom.js';
import {bytes, count, duration, load, plural} from './format.js';
import {nodeQueues} from './queues.js';
import {LiveSamples} from './samples.js';
import {session, totalsInterval} from './session.js';
import {button, card, header, loaded, tile} from './widgets.js';

const drain = (url, node) => openForm({
  title: 'Drain this node?',
  text: [
    h('p.subject', node.name),
    h('p', 'Its shards and replicas move to the other nodes, and stay in service meanwhile.'),
  ],
  action: 'Drain',
  submit: async () => {
    await put(`${url}/draining`);
    return `Draining node ${node.name}.`;
  },
});

const cancelDrain = (url, node) => act(async () => {
  await remove(`${url}/draining`);
  return `Node ${node.name} is active again. ${session.overview.data?.balances_automatically
    ? 'The cluster will give it shards.' : 'Rebalance the cluster to give it shards.'}`;
});

export function nodePage(scope, name) {
  const url = path`nodes/${name}`;
  const live = new LiveSamples();
  const poll = scope.poll(url, (node) => totalsInterval(node?.queues), (node) => live.add(node));
  const charts = historyCharts(scope, `${url}/history`, live, RESOURCES);
  const queues = nodeQueues(scope, name);
  const state = () =>
    nodeState(session.overview.data?.nodes.find((node) => node.name === name) ?? poll.data);
  return () => [
    h('a.back', {href: '#/cluster'}, 'Cluster'),
    header(name, poll.data && [poll.data.endpoint, state()],
      session.admin && poll.data && (poll.data.draining
        ? button('Cancel drain', () => cancelDrain(url, poll.data))
        : button('Drain', () => drain(url, poll.data)))),
    loaded(poll, (node) => [
      h('dl.tiles',
        tile('Shards', count(node.shards), node.running && plural(node.queues, 'queue')),
        tile('Load', load(node.load)),
        tile('Memory', bytes(node.mem_used), node.mem_limit > 0 && `of ${bytes(node.mem_limit)}`),
        tile('Free disk', bytes(node.disk_free)),
        tile('Uptime', duration(node.uptime))),
      card('Queues', null, queues()),
      charts(),
    ]),
  ];
}
