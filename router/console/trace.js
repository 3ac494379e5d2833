// Follows matching messages through the cluster for a limited time.

import {path, post} from './api.js';
import {connectionLink} from './connections.js';
import {input, readFields, select, vhostField} from './dialog.js';
import {h} from './dom.js';
import {clock, count, duration, plural, sentence} from './format.js';
import {hasRole} from './session.js';
import {table, text} from './table.js';
import {badge, banner, button, card, empty, exchangeLink, failure, header, mqttClientLink, muted,
  queueLink} from './widgets.js';

const COLLECT_MS = 500;
const MAX_ROWS = 500;
const TOPIC_MINUTES = 5;
const TONES = {publish: 'info', ack: 'good', requeue: 'warn', dead_letter: 'bad', discard: 'bad'};

const columns = ({vhost, events}) => [
  text('Time', ({time}) => h('time', `${clock(time)}.${String(time % 1000).padStart(3, '0')}`)),
  text('Event', ({kind}) => badge(kind.replace('_', ' '), TONES[kind])),
  events.some((event) => event.message_id) && text('Message id', (event) => event.message_id),
  text(events.some((event) => event.topic) ? 'Topic or routing key' : 'Routing key',
    (event) => event.topic || event.routing_key),
  text('Where', (event) => [
    !event.queue ? exchangeLink(vhost, event.exchange)
    : event.client_id ? mqttClientLink(vhost, event.client_id) : queueLink(vhost, event.queue),
    h('div', h('small.muted', !event.queue ? 'exchange' : event.client_id ? 'MQTT client' : 'queue',
      `, on ${event.member}`)),
  ]),
  text('Client', (event) => event.connection && connectionLink(event.connection, event.client)),
  text('Detail', (event) => event.detail),
];

/** One trace. It collects events until `endsAt`, and calls `changed` after each answer. */
class Trace {
  events = []; // the latest MAX_ROWS, oldest first
  total = 0;
  dropped = 0;
  unexamined = 0;
  incomplete = new Set();
  running = true;
  error;

  constructor(vhost, terms, endsAt, changed) {
    Object.assign(this, {vhost, endsAt, changed});
    this.#collect(terms).catch((error) => (this.error = error)).finally(() => {
      this.running = false;
      changed();
    });
  }

  stop() {
    this.endsAt = 0;
  }

  async #collect(terms) {
    for (let stop = false; !stop;) {
      stop = Boolean(this.id) && Date.now() >= this.endsAt;
      const answer = await post(path`trace/${this.vhost}`, {...terms, id: this.id, stop});
      this.id = answer.id;
      this.events = [...this.events, ...answer.events.map((e) => ({...e, number: this.total++}))]
        .sort((a, b) => a.time - b.time).slice(-MAX_ROWS);
      this.dropped += answer.dropped;
      this.unexamined += answer.unexamined;
      answer.incomplete.forEach((reason) => this.incomplete.add(reason));
      this.changed();
      if (!stop) await new Promise((resolve) => setTimeout(resolve, COLLECT_MS));
    }
  }
}

const results = (trace) => [
  trace.error && banner('bad', 'The trace has ended.', trace.error.message),
  (trace.dropped > 0 || trace.unexamined > 0) && banner('warn', 'The trace fell behind.',
    `It dropped ${plural(trace.dropped, 'event')} and skipped ${
      plural(trace.unexamined, 'message')}. The traffic was not slowed.`),
  [...trace.incomplete].map((reason) => banner('warn', 'Events may be missing.', sentence(reason))),
  trace.id && card('Trace events', [
    muted(trace.total > MAX_ROWS ? `The latest ${MAX_ROWS} of ${count(trace.total)}`
                                 : plural(trace.total, 'event')),
    trace.running ? badge(`tracing, ${duration(trace.endsAt - Date.now())} left`, 'info')
                  : badge('ended'),
  ], trace.total ? table(columns(trace), trace.events, (event) => event.number)
                 : empty('No matching message', 'A trace sees only what happens while it runs, ' +
                   'in the queues and exchanges that you may read.')),
];

/** Offers a trace of the messages that match an MQTT topic or filter. */
export function topicTraceCard(scope, vhost, topic) {
  let trace;
  scope.onClose(() => trace?.stop());

  function start() {
    trace = new Trace(vhost, {topic}, Date.now() + 60000 * TOPIC_MINUTES, scope.redraw);
    scope.redraw();
  }

  return () => [
    card('What passes through?', trace?.running ? button('Stop', () => trace.stop())
      : button(`Trace for ${plural(TOPIC_MINUTES, 'minute')}`, start)),
    trace && results(trace),
  ];
}

export function tracePage(scope) {
  if (!hasRole('monitoring')) {
    return () => failure({forbidden: true, message: 'Tracing requires the tag monitoring.'});
  }
  const fields = [
    vhostField(),
    input('message_id', 'Message id'),
    input('routing_key', 'Routing key'),
    input('topic', 'MQTT topic'),
    input('header', 'Header'),
    input('header_value', 'Header value'),
    select('minutes', 'For', [[1, '1 minute'], [5, '5 minutes'], [30, '30 minutes']]),
  ];
  let trace;
  scope.onClose(() => trace?.stop());

  function onsubmit(event) {
    event.preventDefault();
    if (trace?.running) return;
    const {vhost, minutes, ...terms} = readFields(event.target, fields);
    trace = new Trace(vhost, Object.fromEntries(Object.entries(terms).filter(([, term]) => term)),
      Date.now() + 60000 * minutes, scope.redraw);
    scope.redraw();
  }

  return () => [
    header('Trace', 'Follow the messages that match everything you fill in.'),
    h('section.card', h('form.inline', {onsubmit}, fields.map((field) => field.view),
      trace?.running ? button('Stop', () => trace.stop())
                     : h('button.primary', {key: 'start'}, 'Start'))),
    trace && results(trace),
  ];
}
