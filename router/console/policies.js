// Policies.

import {create, path, put, remove} from './api.js';
import {confirmDelete, input, openForm, pairs, select, vhostField} from './dialog.js';
import {h} from './dom.js';
import {POLICY_KEYS} from './queues.js';
import {session} from './session.js';
import {buttons, list, number, text, vhostColumn} from './table.js';
import {button, chips, header, rowButton} from './widgets.js';

/** Adds a policy, or edits `policy`. */
const editPolicy = (policy) => openForm({
  title: policy ? 'Edit a policy' : 'Add a policy',
  text: [
    policy && h('p.subject', policy.name),
    h('p', 'It applies to existing queues at once. A TTL or length limit can delete messages.'),
  ],
  fields: [
    ...(policy ? [] : [input('name', 'Name', {required: true}), vhostField()]),
    input('pattern', 'Pattern',
      {required: true, placeholder: '^orders\\.', value: policy?.pattern}),
    select('apply-to', 'Applies to', ['queues', 'exchanges', 'all'], policy?.['apply-to']),
    input('priority', 'Priority', {type: 'number', required: true, value: policy?.priority ?? 0}),
    pairs('definition', 'Definition', [...POLICY_KEYS, 'alternate-exchange'], policy?.definition),
  ],
  action: policy ? 'Save' : 'Add policy',
  submit: async ({name = policy.name, vhost = policy.vhost, ...settings}) => {
    await (policy ? put : create)(path`policies/${vhost}/${name}`, settings);
    return `${policy ? 'Saved' : 'Added'} policy ${name}.`;
  },
});

const deletePolicy = ({vhost, name}) => confirmDelete('policy', name,
  'The matching queues and exchanges lose its settings.',
  () => remove(path`policies/${vhost}/${name}`));

export function policiesPage(scope) {
  const policies = list(scope, {
    url: 'policies',
    seconds: () => 30,
    noun: 'policies',
    hint: 'Add a policy to set limits or dead-lettering for many queues at once.',
    columns: () => [
      text('Name', ({name}) => h('strong', name), 'name'),
      vhostColumn(undefined, 'vhost'),
      text('Pattern', ({pattern}) => h('code', pattern)),
      text('Applies to', (policy) => policy['apply-to']),
      text('Definition', ({definition}) => chips(definition)),
      number('Priority', ({priority}) => priority, 'priority'),
      session.admin && buttons((policy) => [
        rowButton('Edit', policy.name, () => editPolicy(policy)),
        rowButton('Delete', policy.name, () => deletePolicy(policy)),
      ]),
    ],
    key: (policy) => [policy.vhost, policy.name],
    main: true,
    search: true,
    byVhost: true,
  });
  return () => [
    header('Policies', 'Settings for all queues or exchanges whose names match a pattern.',
      session.admin && button('Add policy', () => editPolicy(), 'primary')),
    h('section.card', policies()),
  ];
}
