// Polling. A scope owns the requests and charts of one page, and ends them when the user leaves.

import {get} from './api.js';

const RETRY_SECONDS = 5;

const polls = new Set();

document.addEventListener('visibilitychange', () => polls.forEach((poll) => poll.schedule()));

/** Reloads everything on the screen. Call it after a change. */
export function refreshAll() {
  polls.forEach((poll) => poll.refresh());
}

/** Returns whether the screen may show old data, because the router did not answer a poll. */
export const unreachable = () => [...polls].some((poll) => poll.error?.status === 0);

const evaluate = (value, ...args) => (typeof value === 'function' ? value(...args) : value);

/**
 * One repeated GET request. `data` is the last answer and `error` the last failure, if any.
 * `started` resolves when the first request has ended.
 */
class Poll {
  data;
  error;
  started;
  #answered;
  #timer;
  #finished = -Infinity;
  #running = false;
  #again = false;

  constructor(url, seconds, changed) {
    Object.assign(this, {url, seconds, changed});
  }

  /** Whether `data` belongs to an earlier URL, such as the previous page of a list. */
  get outdated() {
    return this.#answered !== evaluate(this.url);
  }

  /** Requests now, or right after the request in flight. */
  async refresh() {
    this.#again = this.#running;
    if (this.#running || !polls.has(this)) return;
    clearTimeout(this.#timer);
    this.#running = true;
    const url = evaluate(this.url);
    const [data, error] = await get(url).then((body) => [body], (reason) => [undefined, reason]);
    this.#running = false;
    this.#finished = performance.now();
    if (!polls.has(this)) return;
    const current = url === evaluate(this.url);
    if (current) {
      // While the router is unreachable, the last answer stays on the screen, marked as stale.
      if (error?.status !== 0) this.data = data;
      this.error = error;
      this.#answered = url;
    }
    if (this.#again) this.refresh();
    else this.schedule();
    if (current) this.changed(this);
  }

  /** Sets the timer for the next request, or clears it if the tab is hidden or the page closed. */
  schedule() {
    clearTimeout(this.#timer);
    if (document.hidden || this.#running || !polls.has(this)) return;
    const transient = this.error?.status === 0 || this.error?.status >= 500;
    const seconds = transient ? RETRY_SECONDS : evaluate(this.seconds, this.data);
    if (seconds === Infinity || this.error?.forbidden) return;
    const delay = this.#finished + 1000 * seconds - performance.now();
    this.#timer = setTimeout(() => this.refresh(), delay);
  }
}

export class Scope {
  #cleanups = [];

  /** `redraw` renders the console again. */
  constructor(redraw) {
    this.redraw = redraw;
  }

  /**
   * Requests `url` now, and again `seconds` after each answer; Infinity means on demand only.
   * `url` may be a function, and `seconds` a function of the last answer. `received` sees each
   * answer before it is drawn.
   */
  poll(url, seconds, received) {
    const poll = new Poll(url, seconds, ({data, error}) => {
      if (!error) received?.(data);
      this.redraw();
    });
    polls.add(poll);
    this.onClose(() => {
      polls.delete(poll);
      poll.schedule();
    });
    poll.started = poll.refresh();
    return poll;
  }

  onClose(cleanup) {
    this.#cleanups.push(cleanup);
  }

  close() {
    this.#cleanups.splice(0).forEach((cleanup) => cleanup());
  }
}
