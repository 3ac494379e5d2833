// The bindings of a queue or exchange.

import {path, post, remove} from './api.js';
import {confirmDelete, input, openForm, pairs, select} from './dialog.js';
import {h} from './dom.js';
import {rightsIn} from './session.js';
import {buttons, list, text} from './table.js';
import {badge, button, card, chips, exchangeLink, muted, queueLink, rowButton} from './widgets.js';

const address = ({vhost, source, destination_type: type, destination}) =>
  path`bindings/${vhost}/e/${source}/${type[0]}/${destination}`;

const describe = ({source, destination, routing_key: key}) =>
  `${source} → ${destination}${key ? ` (${key})` : ''}`;

const addBinding = (fixed) => openForm({
  title: 'Add a binding',
  text: h('p.subject', fixed.source ? `From ${fixed.source}` : `To ${fixed.destination}`),
  fields: [
    ...(fixed.source
      ? [select('destination_type', 'To a', ['queue', 'exchange']),
         input('destination', 'Name', {required: true})]
      : [input('source', 'From exchange', {required: true})]),
    input('routing_key', 'Binding key'),
    pairs('arguments', 'Arguments', ['x-match']),
  ],
  action: 'Add binding',
  submit: async (values) => {
    const binding = {...fixed, ...values};
    await post(address(binding), {routing_key: values.routing_key, arguments: values.arguments});
    return `Added binding ${describe(binding)}.`;
  },
});

const deleteBinding = (binding) => confirmDelete('binding', describe(binding),
  'New messages will no longer take this route.',
  () => remove(address(binding) + path`/${binding.properties_key}`));

function destination({vhost, destination: name, destination_type: type}) {
  return type === 'queue' ? queueLink(vhost, name) : [exchangeLink(vhost, name), badge('exchange')];
}

/** Lists the bindings at `url`. `fixed` has the vhost and the end that they all share. */
export function bindingsCard(scope, title, url, fixed) {
  const may = rightsIn(scope, fixed.vhost);
  const mayChange = (binding) => may('read', binding.source) && may('write', binding.destination);
  const bindings = list(scope, {
    url,
    seconds: () => 60,
    noun: 'bindings',
    search: true,
    hint: 'A binding routes messages from an exchange to a queue or another exchange.',
    key: (binding) => [address(binding), binding.properties_key],
    columns: () => [
      fixed.source ? text('To', destination)
                   : text('From', (binding) => exchangeLink(binding.vhost, binding.source)),
      text('Key', ({routing_key: key}) => (key ? h('code', key) : muted('empty'))),
      text('Arguments', (binding) => chips(binding.arguments)),
      buttons((binding) => binding.source && mayChange(binding) &&
        rowButton('Delete', describe(binding), () => deleteBinding(binding))),
    ],
  });
  return () =>
    card(title, mayChange(fixed) && button('Add binding', () => addBinding(fixed)), bindings());
}
