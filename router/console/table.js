// Tables, and lists that the router searches, sorts and pages.

import {path, query} from './api.js';
import {h} from './dom.js';
import {count} from './format.js';
import {session} from './session.js';
import {empty, loaded, stepButton} from './widgets.js';

export const SEARCH_DELAY_MS = 250;

const plainHeading = (column) => h('th', {scope: 'col', class: column.kind}, column.title);

/**
 * A column is {title, cell(row), sort, kind}. `sort` is the API's sort key, and `kind` has its CSS
 * classes. A column that is false is left out. `key(row)` returns what identifies a row.
 */
export function table(columns, rows, key, heading = plainHeading) {
  columns = columns.filter(Boolean);
  return h('div.scroll', h('table',
    h('thead', h('tr', columns.map(heading))),
    h('tbody', rows.map((row) => h('tr', {key: JSON.stringify(key(row))},
      columns.map((column) => h('td', {class: column.kind ?? 'name'}, column.cell(row))))))));
}

export const text = (title, cell, sort) => ({title, cell, sort});
export const number = (title, cell, sort) => ({title, cell, sort, kind: 'number'});
export const buttons = (cell) =>
  ({title: h('span.unseen', 'Actions'), cell, kind: 'buttons'});

/** Hides a text column on a phone, to leave room for the counts. */
export const minor = (column) => column && {...column, kind: 'name minor'};

/** The column of a row's virtual host, if there are several. */
export const vhostColumn = (cell = (row) => row.vhost, sort) =>
  session.vhosts.length > 1 && text('Virtual host', cell, sort);

/**
 * Polls a list of the API one page at a time, and returns its view. The options are:
 *
 *   url         the list's path, or a function of the virtual host if one must be chosen
 *   parameters  additional query parameters
 *   seconds     a function of the last answer and the sort key that returns the polling interval
 *   noun        what the list holds, in the plural
 *   hint        shown when the list is empty
 *   columns     a function of the rows that returns the columns
 *   key         see table()
 *   main        whether this is the page's main list, whose state is kept in the address
 *   search      whether to offer a search; only a main list has it with a single page
 *   byVhost     whether to offer a choice of virtual host
 */
export function list(scope, options) {
  const {url, noun, main, search, byVhost} = options;
  const pageSize = main ? 50 : 10;
  const state = Object.fromEntries(new URLSearchParams(main ? location.hash.split('?')[1] : ''));
  const page = () => Math.max(1, parseInt(state.page) || 1);
  const needsVhost = typeof url === 'function';
  if (needsVhost) state.vhost ||= session.vhosts[0];
  let typing;
  scope.onClose(() => clearTimeout(typing));

  const base = needsVhost ? url : (vhost) => url + (vhost ? path`/${vhost}` : '');
  const address = () => `${base(state.vhost)}?` + query({
    page: page(),
    page_size: pageSize,
    name: state.name,
    use_regex: state.name && state.regex,
    sort: state.sort,
    sort_reverse: state.reverse,
    ...options.parameters,
  });
  const seconds = (data) => options.seconds(data, state.sort);
  const poll = scope.poll(address, seconds, (data) => {
    if (!data.items.length && page() > 1) change({page: Math.min(page() - 1, data.page_count)});
  });

  function change(changes, delay = 0) {
    Object.assign(state, {page: null}, changes);
    clearTimeout(typing);
    typing = setTimeout(() => {
      const suffix = query(state) && `?${query(state)}`;
      if (main) history.replaceState(null, '', location.hash.split('?')[0] + suffix);
      poll.refresh();
    }, delay);
    scope.redraw();
  }

  function heading(column) {
    if (!column.sort) return plainHeading(column);
    const active = state.sort === column.sort;
    // The largest numbers are the interesting ones, so they come first.
    const reverse = active ? !state.reverse : column.kind === 'number';
    const onclick = () => change({sort: column.sort, reverse});
    const order = active && (state.reverse ? 'descending' : 'ascending');
    return h('th', {scope: 'col', class: column.kind, 'aria-sort': order},
      h('button', {type: 'button', onclick}, column.title));
  }

  const toolbar = () => h('div.toolbar',
    search && [
      h('input', {
        type: 'search',
        placeholder: `Search ${noun}`,
        'aria-label': `Search ${noun}`,
        'aria-keyshortcuts': '/',
        value: state.name,
        oninput: (event) => change({name: event.target.value}, SEARCH_DELAY_MS),
      }),
      h('label.check', h('input', {
        type: 'checkbox',
        checked: Boolean(state.regex),
        onchange: (event) => change({regex: event.target.checked}),
      }), 'Regular expression'),
    ],
    byVhost && h('select', {
      'aria-label': 'Virtual host',
      value: state.vhost ?? '',
      onchange: (event) => change({vhost: event.target.value}),
    }, !needsVhost && h('option', {value: ''}, 'All virtual hosts'),
    [...new Set([...session.vhosts, state.vhost])].map((name) =>
      name && h('option', {key: name, value: name}, name))));

  function pager(data) {
    const first = (data.page - 1) * pageSize + 1;
    const last = first + data.items.length - 1;
    const step = (label, target) => stepButton(label,
      target !== data.page && target >= 1 && target <= data.page_count &&
        (() => change({page: target})));
    return h('footer.pager',
      h('span.muted', `${count(first)}–${count(last)} of ${count(data.filtered_count)}`),
      data.page_count > 1 && h('nav.actions', {'aria-label': `Pages of ${noun}`},
        step('First', 1), step('Previous', data.page - 1),
        h('span.muted', `Page ${count(data.page)} of ${count(data.page_count)}`),
        step('Next', data.page + 1), step('Last', data.page_count)));
  }

  function body(data) {
    if (data.items.length) {
      return [
        table(options.columns(data.items), data.items, options.key, heading),
        (main || data.page_count > 1) && pager(data),
      ];
    }
    return state.name ? empty(`No ${noun} match`, 'Try a shorter search.')
                      : empty(`No ${noun}`, options.hint);
  }

  const isLong = () => main || 'name' in state || poll.data?.total_count > pageSize;
  return () => [
    (byVhost || search && isLong()) && toolbar(),
    h('div.results', {'aria-busy': poll.outdated}, loaded(poll, body)),
  ];
}
