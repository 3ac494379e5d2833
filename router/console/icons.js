// Line icons on a grid of 20 by 20.

import {h} from './dom.js';

const circle = (x, y, r) => `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`;

const PATHS = {
  overview: 'M2 11h3.5L8 4l4 12 2.5-5H18',
  cluster: 'M3 3h14v5.5H3zM3 11.5h14V17H3zM6 5.75h1M6 14.25h1',
  queues: 'M3 5v10M7 5v10M11 5v10M14.5 7l3 3-3 3',
  exchanges: 'M2 10h5l4-5h6M7 10l4 5h6M15 3l2 2-2 2M15 13l2 2-2 2',
  connections: 'M7 2v4M13 2v4M5 6h10v3a5 5 0 0 1-10 0zM10 14v4',
  consumers: 'M10 3v9M6.5 8.5L10 12l3.5-3.5M3 12v5h14v-5',
  'mqtt-clients': 'M5 5h10v10H5zM8 2v3M12 2v3M8 15v3M12 15v3M2 8h3M2 12h3M15 8h3M15 12h3',
  'mqtt-topics': 'M8 3L6 17M14 3l-2 14M3.5 7.5H17M3 12.5h13.5',
  users: `${circle(10, 6.5, 3.5)}M3.5 17.5a6.5 5 0 0 1 13 0`,
  vhosts: 'M10 2.5l8 4.5-8 4.5L2 7zM2 12.5l8 4.5 8-4.5',
  policies: `M3 6h2M9 6h8M3 14h8M15 14h2${circle(7, 6, 2)}${circle(13, 14, 2)}`,
  events: `${circle(10, 10, 7)}M10 6v4l3 2`,
  trace: `${circle(8.5, 8.5, 5.5)}M12.5 12.5L17 17`,
  definitions: 'M5 2.5h7l3.5 3.5v11.5H5zM8 10h4.5M8 13.5h4.5',
  dark: 'M16.5 12A7 7 0 1 1 8 3.5a6.2 6.2 0 0 0 8.5 8.5z',
  light: `${circle(10, 10, 3)}M10 2v2M10 16v2M2 10h2M16 10h2M4.5 4.5l1 1M14.5 14.5l1 1` +
    'M4.5 15.5l1-1M14.5 5.5l1-1',
  menu: 'M3 5h14M3 10h14M3 15h14',
  leave: 'M8 3H4v14h4M8 10h9M14 7l3 3-3 3',
  warning: 'M10 3l8 14H2zM10 8.5v3.5M10 14.5v.1',
  lock: 'M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3',
  empty: 'M2.5 11l3-7h9l3 7v5h-15zM2.5 11H7l1 2h4l1-2h4.5',
};

export const icon = (name) =>
  h('svg.icon', {viewBox: '0 0 20 20', 'aria-hidden': true}, h('path', {d: PATHS[name]}));
