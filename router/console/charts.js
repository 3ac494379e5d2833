// Line charts, drawn by Chart.js, of the history that the nodes keep and of the page's own polls.

import {h} from './dom.js';
import {eventTable} from './events.js';
import {bytes, clock, compact, count, dateTime, plural, rate} from './format.js';
import {LIVE_MS} from './samples.js';
import {card, muted} from './widgets.js';

const MINUTE_MS = 60000;
const GAP_MS = 20000; // Samples further apart, as during an outage, are not joined.
const PERIODS = [['10 minutes', LIVE_MS], ['2 hours', 120 * MINUTE_MS],
  ['24 hours', 1440 * MINUTE_MS]];
const TICK_MINUTES = [0.25, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 180, 360];
const EVENT_COLORS = {alarm: 'red', failover: 'amber'};

// A series that is `rare` appears only if it was above zero in the period.
const DEPTH = {title: 'Queued messages', format: count, series: [
  {label: 'Ready', color: 'blue', field: 'ready'},
  {label: 'Unacknowledged', color: 'amber', field: 'unacked'},
]};
const RATES = {title: 'Message rates', format: rate, series: [
  {label: 'Publish', color: 'blue', field: 'publish_rate'},
  {label: 'Deliver', color: 'amber', field: 'deliver_rate'},
  {label: 'Acknowledge', color: 'green', field: 'ack_rate', dash: [5, 4]},
  {label: 'Redeliver', color: 'violet', field: 'redeliver_rate', dash: [2, 3], rare: true},
  {label: 'Reject', color: 'red', field: 'reject_rate', rare: true},
  {label: 'Discard', color: 'gray', field: 'discard_rate', dash: [5, 4], rare: true},
]};
export const RESOURCES = [
  {title: 'Memory', format: bytes,
    series: [{label: 'In use', color: 'blue', field: 'memory_bytes'}]},
  {title: 'Disk', format: bytes,
    series: [{label: 'Free', color: 'green', field: 'disk_free_bytes'}]},
];

let period = LIVE_MS; // The choice carries over to the next page.

/** Joins the stored points with the live samples, which are finer and more recent. */
function merge({points, step_ms: step}, live) {
  if (period > LIVE_MS) return [...points, ...live.slice(-1)];
  const isCovered = (point) => live.some(({time}) => Math.abs(time - point.time) < step / 2);
  return [...points.filter((point) => !isCovered(point)), ...live].sort((a, b) => a.time - b.time);
}

function options({samples, events, step}, {format, series}, css) {
  const max = samples.at(-1)?.time ?? Date.now();
  const min = Math.min(samples[0]?.time ?? max, max - period / 10);
  const tickMs = MINUTE_MS * (TICK_MINUTES.find((m) => (max - min) / MINUTE_MS / m <= 5) ?? 360);
  const zoneMs = MINUTE_MS * new Date(max).getTimezoneOffset();
  const ticks = {color: css('muted'), font: {family: css('font'), size: 11}};
  const peak = Math.max(4, ...samples.map((sample) => sample[series[0].field] ?? 0));
  const valueTicks = format === bytes
    ? {callback: bytes, stepSize: 2 ** Math.ceil(Math.log2(peak / 4))}
    : {callback: compact, maxTicksLimit: 5, precision: 0};
  const eventsNear = ([item]) => events
    .filter(({time}) => Math.abs(time - item.parsed.x) <= Math.max(step, (max - min) / 100))
    .slice(-5).map(({text}) => (text.length > 60 ? `${text.slice(0, 59)}…` : text));
  return {
    animation: false,
    maintainAspectRatio: false,
    spanGaps: Math.max(GAP_MS, 2.5 * step),
    interaction: {mode: 'index', intersect: false},
    plugins: {
      legend: {display: false},
      tooltip: {
        callbacks: {
          title: ([item]) => dateTime(item.parsed.x),
          label: (item) => ` ${item.dataset.label}: ${format(item.parsed.y)}`,
          afterBody: eventsNear,
        },
      },
    },
    scales: {
      x: {
        type: 'linear',
        min,
        max,
        grid: {display: false, borderColor: css('line')},
        afterBuildTicks: (axis) => {
          axis.ticks = [];
          const first = Math.ceil((min - zoneMs) / tickMs) * tickMs + zoneMs;
          for (let value = first; value <= max; value += tickMs) axis.ticks.push({value});
        },
        ticks: {
          ...ticks,
          callback: (ms) => clock(ms).slice(0, tickMs < MINUTE_MS ? 8 : 5),
          maxRotation: 0,
        },
      },
      y: {
        min: 0,
        suggestedMax: 4,
        grid: {color: css('line'), drawBorder: false, drawTicks: false},
        ticks: {...ticks, ...valueTicks, padding: 8},
      },
    },
  };
}

/** A Chart.js plugin that draws `chart.marks`, each a {time, color}, as flags. */
const EVENT_MARKS = {
  id: 'marks',
  beforeDatasetsDraw({ctx, chartArea: {top, bottom, left, right}, scales, marks = []}) {
    for (const {time, color} of marks) {
      const x = Math.round(scales.x.getPixelForValue(time));
      if (x < left || x > right) continue;
      ctx.fillStyle = `${color}55`;
      ctx.fillRect(x, top, 1, bottom - top);
      ctx.fillStyle = color;
      ctx.fill(new Path2D(`M${x - 3.5} ${top}h8l-4 6z`));
    }
  },
};

function chart(scope, kind) {
  const frame = document.createElement('div');
  frame.className = 'chart';
  const canvas = frame.appendChild(document.createElement('canvas'));
  canvas.setAttribute('role', 'img');
  canvas.setAttribute('aria-label', `Chart: ${kind.title}`);
  let instance, drawnData, drawnTheme;
  scope.onClose(() => instance?.destroy());

  function draw(data, series) {
    const style = getComputedStyle(document.documentElement);
    const css = (name) => style.getPropertyValue(`--${name}`).trim();
    const {samples, events} = data;
    instance ??= new Chart(canvas,
      {type: 'line', options: options(data, kind, css), plugins: [EVENT_MARKS]});
    instance.options = options(data, kind, css);
    instance.marks = events.map((event) =>
      ({time: event.time, color: css(EVENT_COLORS[event.kind] ?? 'gray')}));
    instance.data.datasets = series.map(({label, color, field, dash}, index) => ({
      label,
      data: samples.map((sample) => ({x: sample.time, y: sample[field] ?? null})),
      borderColor: css(color),
      backgroundColor: `${css(color)}1f`,
      borderDash: dash,
      borderWidth: 2,
      cubicInterpolationMode: 'monotone',
      pointRadius: (point) => (point.dataIndex === samples.length - 1 ? 2.5 : 0),
      pointBackgroundColor: css(color),
      fill: index === 0,
      order: -index,
      clip: 4,
    }));
    instance.update();
  }

  return (data) => {
    const series = kind.series.filter(({field, rare}) =>
      !rare || data.samples.some((sample) => sample[field] > 0));
    const {theme} = document.documentElement.dataset;
    if (data !== drawnData || theme !== drawnTheme) draw(data, series);
    [drawnData, drawnTheme] = [data, theme];
    const latest = data.samples.at(-1);
    return card(kind.title, h('ul.legend', series.map(({label, color, field}) =>
      h('li', h('i', {class: color}), label, h('strong', kind.format(latest?.[field]))))), frame);
  };
}

/**
 * Returns a view of the history at `url`, continued by the LiveSamples `live`. It has charts of the
 * queued messages, of the message rates and of the kinds in `more`.
 */
export function historyCharts(scope, url, live, more = []) {
  const poll = scope.poll(() => `${url}?seconds=${period / 1000}`, 15);
  const charts = [DEPTH, RATES, ...more].map((kind) => chart(scope, kind));
  let data, sources = [];

  const choice = ([label, ms]) => h('button', {
    type: 'button',
    'aria-pressed': String(ms === period),
    onclick: () => {
      period = ms;
      poll.refresh();
      scope.redraw();
    },
  }, label);

  return () => {
    const current = [poll.data, live.samples.at(-1)];
    if (!data || current.some((source, i) => source !== sources[i])) {
      const stored = poll.data ?? {points: [], events: [], step_ms: 0};
      data = {samples: merge(stored, live.samples), events: stored.events, step: stored.step_ms};
      sources = current;
    }
    return [
      h('div.periods', poll.error && muted(`No stored history. ${poll.error.message}`),
        h('div', {role: 'group', 'aria-label': 'Period'}, PERIODS.map(choice))),
      h('div.columns', charts.map((view) => view(data))),
      data.events.length > 0 && h('details.card.more.marks',
        h('summary', `${plural(data.events.length, 'event')} in this period`),
        eventTable([...data.events].reverse())),
    ];
  };
}
