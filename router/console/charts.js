// Live line charts, drawn by Chart.js. The router keeps no history, so the browser collects it.

import {h} from './dom.js';
import {clock, compact, count, rate, rateOf} from './format.js';
import {card} from './widgets.js';

const MINUTE_MS = 60000;
const HISTORY_MS = 10 * MINUTE_MS;
const GAP_MS = 20000; // Samples further apart, as after a hidden tab, are not joined.

const DEPTH = [
  {label: 'Ready', color: 'blue', value: (sample) => sample.messages_ready},
  {label: 'Unacknowledged', color: 'amber', value: (sample) => sample.messages_unacknowledged},
];
const RATES = [
  {label: 'Publish', color: 'blue', value: (sample) => rateOf(sample, 'publish')},
  {label: 'Deliver', color: 'amber', value: (sample) => rateOf(sample, 'deliver_get')},
  {label: 'Acknowledge', color: 'green', value: (sample) => rateOf(sample, 'ack'), dash: [5, 4]},
];

/** The recent statistics of a queue or the cluster. */
export class History {
  samples = [];

  add({messages_ready, messages_unacknowledged, message_stats}) {
    const time = Date.now();
    this.samples = this.samples.filter((sample) => sample.time > time - HISTORY_MS);
    this.samples.push({time, messages_ready, messages_unacknowledged, message_stats});
  }
}

function options(samples, format, css) {
  const max = samples.at(-1)?.time ?? Date.now();
  const min = Math.min(samples[0]?.time ?? max, max - MINUTE_MS);
  const step = [15000, 30000, MINUTE_MS, 2 * MINUTE_MS].find((ms) => (max - min) / ms <= 5);
  const ticks = {color: css('muted'), font: {family: css('font'), size: 11}};
  return {
    animation: false,
    maintainAspectRatio: false,
    spanGaps: GAP_MS,
    interaction: {mode: 'index', intersect: false},
    plugins: {
      legend: {display: false},
      tooltip: {
        callbacks: {
          title: ([item]) => clock(item.parsed.x),
          label: (item) => ` ${item.dataset.label}: ${format(item.parsed.y)}`,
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
          for (let value = Math.ceil(min / step) * step; value <= max; value += step) {
            axis.ticks.push({value});
          }
        },
        ticks: {...ticks, callback: clock, maxRotation: 0},
      },
      y: {
        min: 0,
        suggestedMax: 4,
        grid: {color: css('line'), drawBorder: false, drawTicks: false},
        ticks: {...ticks, callback: compact, maxTicksLimit: 5, precision: 0, padding: 8},
      },
    },
  };
}

function chart(scope, history, title, series, format) {
  const frame = document.createElement('div');
  frame.className = 'chart';
  const canvas = frame.appendChild(document.createElement('canvas'));
  canvas.setAttribute('role', 'img');
  canvas.setAttribute('aria-label', `Chart: ${title}`);
  let instance, drawnSample, drawnTheme;
  scope.onClose(() => instance?.destroy());

  function draw() {
    const style = getComputedStyle(document.documentElement);
    const css = (name) => style.getPropertyValue(`--${name}`).trim();
    const {samples} = history;
    instance ??= new Chart(canvas, {type: 'line', options: options(samples, format, css)});
    instance.options = options(samples, format, css);
    instance.data.datasets = series.map(({label, color, value, dash}, index) => ({
      label,
      data: samples.map((sample) => ({x: sample.time, y: value(sample) ?? null})),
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

  return () => {
    const latest = history.samples.at(-1);
    const {theme} = document.documentElement.dataset;
    if (latest !== drawnSample || theme !== drawnTheme) draw();
    [drawnSample, drawnTheme] = [latest, theme];
    return card(title, h('ul.legend', series.map(({label, color, value}) =>
      h('li', h('i', {class: color}), label, h('strong', format(latest && value(latest)))))),
    frame);
  };
}

/** Returns a view of the queued messages and message rates in `history`. */
export function trafficCharts(scope, history) {
  const depth = chart(scope, history, 'Queued messages', DEPTH, count);
  const rates = chart(scope, history, 'Message rates', RATES, rate);
  return () => h('div.columns', depth(), rates());
}
