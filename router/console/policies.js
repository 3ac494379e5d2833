// Policies and operator policies.

import {create, path, put, remove} from './api.js';
import {checkbox, confirmDelete, input, openForm, pairs, select, vhostField} from './dialog.js';
import {h} from './dom.js';
import {count, plural} from './format.js';
import {POLICY_KEYS} from './queues.js';
import {hasRole, session, vhostsWith} from './session.js';
import {buttons, list, number, text, vhostColumn} from './table.js';
import {button, card, chips, header, rowButton} from './widgets.js';

const ORDINARY = {
  url: 'policies',
  field: 'policy',
  noun: 'policy',
  plural: 'policies',
  hint: 'Add a policy to set limits or dead-lettering for many queues at once.',
  targets: ['queues', 'classic_queues', 'quorum_queues', 'streams', 'exchanges', 'all'],
  keys: [...POLICY_KEYS, 'alternate-exchange'],
};

const OPERATOR = {
  ...ORDINARY,
  url: 'operator-policies',
  field: 'operator_policy',
  noun: 'operator policy',
  plural: 'operator policies',
  hint: 'Add an operator policy to cap the limits that arguments and policies can set.',
  keys: ['message-ttl', 'expires', 'max-length', 'max-length-bytes', 'overflow', 'delivery-limit'],
};

/** Returns the virtual hosts in which the user may change policies of this kind. */
const changeable = (kind) => (session.admin ? session.vhosts
  : kind === ORDINARY && hasRole('policymaker') ? vhostsWith('access') : []);

const address = (kind, vhost, name) => kind.url + path`/${vhost}/${name}`;

async function previewPolicy(url, settings) {
  if (!settings.pattern || !Object.keys(settings.definition).length) return null;
  const {matched, changed, overridden, complete, dropped, uncounted, queues,
    overridden_queues: kept} = await put(`${url}?dry_run=true`, settings);
  const rest = (total, {length}) =>
    total > length && h('li.muted', `and ${count(total - length)} more`);
  return [
    h('strong', `It would apply to ${complete ? '' : 'at least '}${plural(matched, 'queue')}, ` +
      `and change ${count(changed)}.`),
    dropped > 0 && h('p', h('strong',
      `Length limits would remove about ${plural(dropped, 'message')} at once.`)),
    uncounted > 0 && h('p', `${plural(uncounted, 'unavailable queue')} may lose messages too.`),
    h('ul', queues.map((queue) =>
      h('li', queue.name, ' ', h('span.chips', queue.changes.map((change) => h('code', change))),
        queue.dropped > 0 && ` loses ${plural(queue.dropped, 'message')}`)),
    rest(changed, queues)),
    overridden > 0 && h('strong', `Another policy takes precedence in ${
      plural(overridden, 'matching queue')}.`),
    h('ul', kept.map(({name, policy}) => h('li', `${name} keeps policy `, h('code', policy))),
      rest(overridden, kept)),
  ];
}

/** Adds a policy of this kind, or edits `policy`. */
const editPolicy = (kind, policy) => openForm({
  title: `${policy ? 'Edit' : 'Add'} ${kind === OPERATOR ? 'an' : 'a'} ${kind.noun}`,
  text: [
    policy && h('p.subject', policy.name),
    h('p', 'It applies to existing queues at once. A length limit can delete queued messages.'),
  ],
  fields: [
    ...(policy ? [] : [input('name', 'Name', {required: true}), vhostField(changeable(kind))]),
    input('pattern', 'Pattern',
      {required: true, placeholder: '^orders\\.', value: policy?.pattern}),
    select('apply-to', 'Applies to', kind.targets, policy?.['apply-to']),
    input('priority', 'Priority', {type: 'number', required: true, value: policy?.priority ?? 0}),
    pairs('definition', 'Definition', kind.keys, policy?.definition),
    checkbox('inherit', 'Inherit missing keys from the next lower policy', policy?.inherit),
  ],
  preview: ({name = policy.name, vhost = policy.vhost, ...settings}) =>
    previewPolicy(address(kind, vhost, name || 'unnamed'), settings),
  action: policy ? 'Save' : `Add ${kind.noun}`,
  submit: async ({name = policy.name, vhost = policy.vhost, ...settings}) => {
    await (policy ? put : create)(address(kind, vhost, name), settings);
    return `${policy ? 'Saved' : 'Added'} ${kind.noun} ${name}.`;
  },
});

const deletePolicy = (kind, {vhost, name}) => confirmDelete(kind.noun, name,
  'The matching queues and exchanges lose its settings.',
  () => remove(address(kind, vhost, name)));

const policyList = (scope, kind) => list(scope, {
  url: kind.url,
  seconds: () => 30,
  noun: kind.plural,
  hint: kind.hint,
  columns: () => [
    text('Name', ({name}) => h('strong', name), 'name'),
    vhostColumn(undefined, 'vhost'),
    text('Pattern', ({pattern}) => h('code', pattern)),
    text('Applies to', ({vhost, name, 'apply-to': target}) => [
      target, ' ',
      target !== 'exchanges' &&
        h('a', {href: path`#/queues?vhost=${vhost}&${kind.field}=${name}`}, 'Show queues'),
    ]),
    text('Definition', ({definition}) => chips(definition)),
    text('Inherits', ({inherit}) => inherit ? 'yes' : 'no'),
    number('Priority', ({priority}) => priority, 'priority'),
    buttons((policy) => changeable(kind).includes(policy.vhost) && [
      rowButton('Edit', policy.name, () => editPolicy(kind, policy)),
      rowButton('Delete', policy.name, () => deletePolicy(kind, policy)),
    ]),
  ],
  key: (policy) => [policy.vhost, policy.name],
  main: kind === ORDINARY,
  search: kind === ORDINARY,
  byVhost: kind === ORDINARY,
});

export function policiesPage(scope) {
  const policies = policyList(scope, ORDINARY);
  const operatorPolicies = policyList(scope, OPERATOR);
  return () => [
    header('Policies', 'Settings for all queues or exchanges whose names match a pattern.',
      changeable(ORDINARY).length > 0 &&
        button('Add policy', () => editPolicy(ORDINARY), 'primary'),
      session.admin && button('Add operator policy', () => editPolicy(OPERATOR))),
    h('section.card', policies()),
    card('Operator policies', null, operatorPolicies()),
  ];
}
