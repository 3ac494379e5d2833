// What every page knows: the user, the virtual hosts, and the cluster's overview.

import {path} from './api.js';
import {LiveSamples} from './samples.js';

export const session = {
  user: null, // the answer of /api/whoami; the name is empty while the cluster has no users
  admin: false,
  vhosts: [],
  rights: [], // the answer of /api/rights
  // A poll. The alarms, nodes, routers and shards of all pages come from it, so they always agree.
  overview: null,
  wantsShards: false,
  live: null, // the LiveSamples of the overview
};

/** Starts the polls that run on every page, and waits for the virtual hosts. */
export async function startSession(scope, user) {
  const live = new LiveSamples();
  Object.assign(session, {user, admin: user.tags.includes('administrator'), live});
  Object.assign(session, {vhosts: [], rights: []});
  const url = () => `overview?members=true&shards=${session.wantsShards}`;
  const seconds = (data) => (data?.shards?.some((shard) => shard.move) ? 2
    : totalsInterval(data?.object_totals.queues));
  session.overview = scope.poll(url, seconds, (data) => {
    live.add({...data, ...data.queue_totals});
  });
  await scope.poll('rights', 60, (rights) => {
    Object.assign(session, {rights, vhosts: rights.map(({vhost}) => vhost)});
  }).started;
}

export const hasRole = (tag) => session.admin || session.user.tags.includes(tag);

/** Returns the seconds between polls of totals. The router may cache them for half as long. */
export const totalsInterval = (queues = 0) =>
  (hasRole('monitoring') ? 5 : Math.max(5, queues / 1000));

/** Returns the virtual hosts in which the user has `right` on some possible object. */
export const vhostsWith = (right) =>
  session.rights.filter(({rights}) => rights.includes(right)).map(({vhost}) => vhost);

/**
 * Returns may(right, name), which says whether the user has a right on a queue or exchange, or
 * without a name on some possible one. It is false until the router has answered for that name.
 */
export function rightsIn(scope, vhost) {
  const polls = new Map();
  return (right, name) => {
    if (!vhostsWith(right).includes(vhost)) return false;
    if (!name || (session.admin && session.user.is_internal_user)) return true;
    if (!polls.has(name)) polls.set(name, scope.poll(path`rights/${vhost}/${name}`, Infinity));
    return Boolean(polls.get(name).data?.[0].rights.includes(right));
  };
}
