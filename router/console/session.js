// What every page knows: the user, the virtual hosts, and the cluster's overview.

import {LiveSamples} from './charts.js';

export const session = {
  user: null, // the answer of /api/whoami; the name is empty while the cluster has no users
  admin: false,
  vhosts: [],
  // A poll. The alarms, nodes, routers and shards of all pages come from it, so they always agree.
  overview: null,
  wantsShards: false,
  live: null, // the LiveSamples of the overview
};

/** Starts the polls that run on every page, and waits for the virtual hosts. */
export async function startSession(scope, user) {
  const live = new LiveSamples();
  Object.assign(session, {user, admin: user.tags.includes('administrator'), vhosts: [], live});
  const url = () => `overview?members=true&shards=${session.wantsShards}`;
  const seconds = (data) => (data?.shards?.some((shard) => shard.move) ? 2 : 5);
  session.overview = scope.poll(url, seconds, (data) => {
    live.add({...data, ...data.queue_totals});
  });
  await scope.poll('vhosts?columns=name', 60, (vhosts) => {
    session.vhosts = vhosts.map((vhost) => vhost.name);
  }).started;
}
