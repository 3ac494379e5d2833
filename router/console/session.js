// What every page knows: the user, the virtual hosts, and the cluster's overview and its history.

import {History} from './charts.js';

export const session = {
  user: null, // the answer of /api/whoami; the name is empty while the cluster has no users
  admin: false,
  vhosts: [],
  overview: null, // a poll
  history: null,
};

/** Starts the polls that run on every page, and waits for the virtual hosts. */
export async function startSession(scope, user) {
  const history = new History();
  Object.assign(session, {user, admin: user.tags.includes('administrator'), vhosts: [], history});
  session.overview = scope.poll('overview', 5, (data) => {
    history.add({...data, ...data.queue_totals});
  });
  await scope.poll('vhosts?columns=name', 60, (vhosts) => {
    session.vhosts = vhosts.map((vhost) => vhost.name);
  }).started;
}
