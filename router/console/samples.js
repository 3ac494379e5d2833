// The recent results of a page's own polls, which continue the charts of the stored history.

import {rateOf} from './format.js';

/** How long a sample is kept. */
export const LIVE_MS = 10 * 60000;

/** The statistics of a queue, a node or the cluster that this tab has polled recently. */
export class LiveSamples {
  samples = [];

  add(object) {
    const time = Date.now();
    this.samples = this.samples.filter((sample) => sample.time > time - LIVE_MS);
    this.samples.push({
      time,
      ready: object.messages_ready,
      unacked: object.messages_unacknowledged,
      deliver_rate: rateOf(object, 'deliver_get'),
      ...Object.fromEntries(['publish', 'ack', 'redeliver', 'reject', 'discard']
        .map((counter) => [`${counter}_rate`, rateOf(object, counter)])),
      memory_bytes: object.mem_used,
      disk_free_bytes: object.disk_free,
    });
  }
}
