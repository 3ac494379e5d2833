// Numbers and times as text. An unknown value is shown as a dash, never as zero.

import {parseTyped} from './json.js';

const known = (format) => (value) => (value == null ? '–' : format(value));
const digits = (value, maximumFractionDigits) =>
  value.toLocaleString('en-US', {maximumFractionDigits});

export const count = known((value) => digits(value, 0));
export const rate = known((value) => `${digits(value, value < 10 ? 1 : 0)}/s`);
export const compact = known((value) =>
  value.toLocaleString('en-US', {notation: 'compact', maximumSignificantDigits: 3}));
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? '' : 's'}`;
export const percent = (part, total) => `${total ? Math.min(100, (100 * part) / total) : 0}%`;
/** Formats a share of a node's time. Most shards have less than a hundredth. */
export const load = known((value) => `${digits(100 * value, value < 0.1 ? 1 : 0)}%`);
export const clock = (ms) => new Date(ms).toLocaleTimeString('en-GB');
export const dateTime = (ms) => `${new Date(ms).toLocaleDateString('sv')} ${clock(ms)}`;

/** Turns one of the router's messages into a sentence. */
export const sentence = (text) =>
  text.replace(/^./, (letter) => letter.toUpperCase()).replace(/[^.]$/, '$&.');

export const bytes = known((value) => {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let unit = 0;
  for (; value >= 1024 && unit < units.length - 1; unit++) value /= 1024;
  return `${digits(value, value < 100 ? 1 : 0)} ${units[unit]}`;
});

export const duration = known((ms) => {
  const seconds = Math.floor(Math.max(0, ms) / 1000);
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  if (hours >= 24) return `${Math.floor(hours / 24)} d ${hours % 24} h`;
  if (hours) return `${hours} h ${minutes % 60} min`;
  if (minutes) return `${minutes} min ${seconds % 60} s`;
  return seconds ? `${seconds} s` : '< 1 s';
});

/** Returns the rate of `counter`, such as publish, of a queue, exchange, node or cluster. */
export const rateOf = (object, counter) => object?.message_stats?.[`${counter}_details`]?.rate;

function parseValue(text) {
  try {
    return parseTyped(text);
  } catch {
    return text;
  }
}

/**
 * Parses lines of NAME=VALUE. A value is a string if it is not valid JSON, or if `isText(name)`.
 */
export function parsePairs(text, isText) {
  const lines = text.split('\n').filter((line) => line.trim());
  return Object.fromEntries(lines.map((line) => {
    const [, name, value] = line.match(/^([^=]+)=(.*\S.*)$/)?.map((part) => part.trim()) ?? [];
    if (!name) throw new Error(`"${line}" must have the form name=value.`);
    const parsed = parseValue(value);
    return [name, typeof parsed !== 'string' && isText?.(name) ? value : parsed];
  }));
}

/** Returns the entries of `object` as lines for parsePairs(). */
export function pairLines(object) {
  return Object.entries(object ?? {}).map(([name, value]) => {
    const plain = typeof value === 'string' && /^\S(.*\S)?$/.test(value);
    return `${name}=${plain && parseValue(value) === value ? value : JSON.stringify(value)}`;
  });
}
