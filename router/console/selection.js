// Redriving, retrying and deleting the messages of a queue that match a search.

import {post} from './api.js';
import {checkbox, input, openForm} from './dialog.js';
import {h} from './dom.js';
import {count, plural, sentence} from './format.js';

const COUNTERS = [
  'moved', 'removed', 'retried', 'delayed', 'running', 'skipped', 'held', 'unknown', 'rerouted',
];

/**
 * Repeats a request until it has examined the queue or handled `request.count` messages, or until
 * `progress(done)` returns false. Returns the sums of the answers. `done` counts the messages that
 * were moved, removed or retried, and `error` is the failure that ended the work, if any.
 */
async function repeat(url, request, progress) {
  const sum = Object.fromEntries([...COUNTERS, 'done'].map((name) => [name, 0]));
  let answer;
  try {
    do {
      answer = await post(url,
        {...request, count: request.count && request.count - sum.done, after: answer?.next});
      for (const name of COUNTERS) sum[name] += answer[name] ?? 0;
      sum.done = sum.moved + sum.removed + sum.retried;
      sum.needsForce ||= answer.needs_force;
      sum.reason = answer.skipped_reason ?? sum.reason;
    } while (answer.more && !sum.unknown && sum.done < (request.count ?? Infinity) &&
             progress(sum.done));
  } catch (error) {
    sum.error = error;
  }
  return sum;
}

export const REROUTED = 'You may not publish with the original route, so the default exchange ' +
  'replaced it';

/** Describes what happened, or would happen, apart from the number of handled messages. */
const remarks = ({delayed, running, held, skipped, unknown, rerouted, reason, error},
  ifUnknown) => [
  delayed && `That includes ${plural(delayed, 'delayed message')}, which state=delayed lists`,
  running && `That includes ${plural(running, 'running job')}`,
  held && `Left alone, because a client holds them: ${count(held)}`,
  rerouted && `${REROUTED} in ${plural(rerouted, 'message')}`,
  skipped && `${plural(skipped, 'message')} cannot be moved`,
  unknown && `The outcome is unknown for ${plural(unknown, 'message')}. ${ifUnknown}`,
  reason,
  error?.message,
].filter(Boolean).map(sentence);

/** Opens a form that counts the matches of `filter`, and then handles no more than that number. */
function actOnMatches(url, filter, {past, ifUnknown, request = () => ({}), text, ...form}) {
  let counted = 0;
  let needsForce, force;
  const forceBox = () => h('label.check', h('input', {
    type: 'checkbox',
    name: 'force',
    onchange: ({target}) => (force = target.checked),
  }), 'The filter matches every message of the queue. Delete them all.');
  openForm({
    ...form,
    text: [
      filter.length > 0 && h('p.subject.chips', filter.map((one) => h('code', one))),
      h('p', text),
    ],
    preview: async (values, progress) => {
      counted = 0;
      force = false;
      const sum = await repeat(url, {...request(values), filter, dry_run: true},
        (done) => progress(`Counting: ${count(done)} so far…`));
      if (sum.error) throw sum.error;
      if (progress()) ({done: counted, needsForce} = sum);
      return [h('strong', `${plural(sum.done, 'message')} will be ${past.toLowerCase()}.`), ' ',
        remarks(sum, ifUnknown).join(' '), sum.needsForce && forceBox()];
    },
    submit: async (values, progress) => {
      const stated = counted;
      if (!stated) throw new Error(`No message can be ${past.toLowerCase()}.`);
      if (needsForce && !force) {
        throw new Error('Every message matches. Correct the filter, or tick the box to confirm.');
      }
      // The count also ends the work if a consumer rejects redriven messages again.
      const sum = await repeat(url,
        {...request(values), filter, count: stated, force: force || undefined},
        (done) => progress(`${past} ${count(done)} of ${count(stated)}…`));
      // Without an answer of the router, any part of the last request may have been carried out.
      if (sum.error?.status === 0 || sum.error?.status >= 500) {
        throw new Error(`It is unknown how many messages were ${past.toLowerCase()}. ` +
          `${sum.error.message} ${sentence(ifUnknown)}`);
      }
      const part = sum.done < stated ? `${count(sum.done)} of ` : '';
      const outcome =
        [`${past} ${part}${plural(stated, 'message')}.`, ...remarks(sum, ifUnknown)].join(' ');
      if (part || sum.skipped || sum.unknown) throw new Error(outcome);
      return outcome;
    },
  });
}

export const redriveMatches = (queueUrl, filter) => actOnMatches(`${queueUrl}/redrive`, filter, {
  title: filter.length ? 'Redrive the matching dead letters?' : 'Redrive dead letters?',
  text: 'By default, each dead letter returns to the queue that dead-lettered it.',
  fields: [
    input('limit', 'At most', {type: 'number', min: 1, placeholder: 'All'}),
    input('target', 'To another queue instead', {placeholder: 'Optional'}),
  ],
  request: ({limit, target}) => ({count: limit || undefined, to_queue: target || undefined}),
  action: 'Redrive',
  past: 'Moved',
  ifUnknown: 'They may be in both queues, and a repeat may duplicate them',
});

export const deleteMatches = (queueUrl, filter) => actOnMatches(`${queueUrl}/remove`, filter, {
  title: 'Delete the matching messages?',
  text: 'This cannot be undone.',
  fields: [checkbox('running', 'Also cancel the running jobs that consumers hold')],
  request: ({running}) => ({running}),
  action: 'Delete',
  danger: true,
  past: 'Deleted',
  ifUnknown: 'They may still be in the queue',
});

export const retryMatches = (queueUrl, filter) => actOnMatches(`${queueUrl}/retry`, filter, {
  title: 'Retry the matching messages now?',
  text: 'This ends their retry backoff. Messages in other states are not affected.',
  action: 'Retry',
  past: 'Retried',
  ifUnknown: 'They may still be in retry backoff',
});
