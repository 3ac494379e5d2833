// What every page knows: the user, the virtual hosts, and the cluster's overview.

import {LiveSamples} from './charts.js';

export const session = {
  user: null, // the answer of /api/whoami; the name is empty while the cluster has no users
  admin: false,
  vhosts: [],
  overview: null, // a poll
  live: null, // the LiveSamples of the overview
};

/** Starts the polls that run on every page, and waits for the virtual hosts. */
export async function startSession(scope, user) {
  const live = new LiveSamples();
  Object.assign(session, {user, admin: user.tags.includes('administrator'), vhosts: [], live});
  session.overview = scope.poll('overview', 5, (data) => {
    live.add({...data, ...data.queue_totals});
  });
  await scope.poll('vhosts?columns=name', 60, (vhosts) => {
    session.vhosts = vhosts.map((vhost) => vhost.name);
  }).started;
}
