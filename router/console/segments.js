// A queue's segment files as bars. A bar's width is the file's size, and its fill the valid part.

import {gcButtons} from './cluster.js';
import {h} from './dom.js';
import {bytes, clock, count, percent, plural} from './format.js';
import {number, table, text} from './table.js';
import {badge, card, empty, loaded, muted} from './widgets.js';

const MAX_EVENTS = 4;
const LABELLED_BARS = 40; // With more segments, the bars are narrow and have no labels.

const sum = (segments, field) => segments.reduce((total, segment) => total + segment[field], 0);
const id = (segment) => `${segment.priority}:${segment.first}`;
const file = (segment) => `${id(segment)}:${segment.generation}`;
const overlap = (a, b) => a.priority === b.priority && a.first <= b.last && b.first <= a.last;

/** Describes what happened between two complete lists of segments. */
function changes(before, after) {
  const without = (segments, others) => {
    const files = new Set(others.map(file));
    return segments.filter((segment) => !files.has(file(segment)));
  };
  const [removed, added] = [without(before, after), without(after, before)];
  const copies = added.filter((segment) => segment.generation > 0);
  const sources = removed.filter((segment) => copies.some((copy) => overlap(segment, copy)));
  const dropped = without(removed, sources);
  const started = added.length - copies.length;
  const verb = ['Split', 'Compacted', 'Merged'][Math.sign(sources.length - copies.length) + 1];
  return [
    started && `Started ${plural(started, 'new segment')}`,
    dropped.length &&
      `Dropped ${plural(dropped.length, 'segment')} (${bytes(sum(dropped, 'bytes'))})`,
    sources.length && `${verb} ${plural(sources.length, 'segment')} into ${count(copies.length)} ` +
      `(${bytes(sum(sources, 'bytes'))} → ${bytes(sum(copies, 'bytes'))})`,
  ].filter(Boolean);
}

function bar(segment, width) {
  const valid = percent(segment.valid_bytes, segment.bytes);
  return h('li.segment', {
    key: id(segment),
    class: segment.gone ? 'gone' : segment.state,
    style: {width: `${segment.gone ? 0 : width}px`},
    title: `Messages ${count(segment.first)} to ${count(segment.last)}, ${segment.state}: ` +
      `${bytes(segment.valid_bytes)} of ${bytes(segment.bytes)} valid`,
  },
  h('div.file', h('div.valid', {style: {width: valid}})),
  h('strong', bytes(segment.bytes)),
  h('span', segment.state));
}

const COLUMNS = [
  text('Sequence numbers', (segment) => `${count(segment.first)}–${count(segment.last)}`),
  text('State', (segment) => segment.state),
  number('Priority', (segment) => segment.priority),
  number('Generation', (segment) => segment.generation),
  number('Messages', (segment) => count(segment.messages)),
  number('Valid messages', (segment) => count(segment.valid_messages)),
  number('Size', (segment) => bytes(segment.bytes)),
  number('Valid size', (segment) => bytes(segment.valid_bytes)),
];

export function segmentsCard(scope, queueUrl) {
  let previous;
  let bars = [];
  let events = [];
  let largest = 1; // It never decreases, so a compacted segment visibly shrinks.
  let tableOpen = false;

  const seconds = (data) => Math.max(1, (data?.items.length ?? 0) / 100);
  const poll = scope.poll(`${queueUrl}/segments`, seconds, (data) => {
    const ids = new Set(data.items.map(id));
    // A segment that has disappeared stays for one more round, while its bar collapses.
    const gone = (previous?.items ?? []).filter((segment) => !ids.has(id(segment)));
    bars = [...data.items, ...gone.map((segment) => ({...segment, gone: true}))]
      .sort((a, b) => a.priority - b.priority || a.first - b.first);
    largest = Math.max(largest, ...data.items.map((segment) => segment.bytes));
    if (previous && !previous.more && !data.more) {
      const news = changes(previous.items, data.items).map((what) => [Date.now(), what]);
      events = [...news.reverse(), ...events].slice(0, MAX_EVENTS);
    }
    previous = data;
  });

  function ontoggle({target}) {
    tableOpen = target.open;
    scope.redraw();
  }

  function body({items, more}) {
    const dense = items.length > LABELLED_BARS;
    const [narrowest, widest] = dense ? [6, 32] : [20, 128];
    const valid = sum(items, 'valid_bytes');
    const key = (style, label, value) => h('li', h('i', {class: style}), label, h('strong', value));
    return [
      items.length ? h('div.body',
        h('ul.legend',
          key('blue', 'Valid', bytes(valid)),
          key('garbage', 'Garbage', bytes(sum(items, 'bytes') - valid)),
          key('green', 'Receiving messages'),
          key('amber', 'Being compacted or merged'),
          h('li', `${more ? 'The first ' : ''}${plural(items.length, 'file')}`)),
        h('ol.segments', {class: dense && 'dense', 'aria-hidden': true}, bars.map((segment) =>
          bar(segment, Math.max(narrowest, (widest * segment.bytes) / largest)))))
        : empty('No segment files', 'Recent messages stay in memory and in the write-ahead log.'),
      events.length > 0 && h('ol.events', {'aria-label': 'Recent changes'},
        events.map(([time, what]) => h('li', {key: time + what}, muted(clock(time)), what))),
      items.length > 0 && h('details.more', {ontoggle},
        h('summary', 'Show as a table'), tableOpen && table(COLUMNS, items, id)),
    ];
  }

  return () => card('Segment files', poll.data && [
    poll.data.paused && badge('GC paused', 'warn'),
    poll.data.running && badge('collecting', 'info'),
    gcButtons(`${queueUrl}/gc`, poll.data.paused),
  ], loaded(poll, body));
}
