// The path that a message would take from an exchange, drawn as a graph.

import {path, post} from './api.js';
import {input, pairs, readFields} from './dialog.js';
import {h} from './dom.js';
import {plural, sentence} from './format.js';
import {banner, card, exchangeLink, exchangeName, muted, queueLink} from './widgets.js';

const EDGES = {
  publish: 'publish',
  binding: 'binding',
  alternate: 'alternate',
  dead_letter: 'if dead-lettered',
};

/** Asks where a message with this routing key and these headers would go. Publishes nothing. */
export const explainRoute = (vhost, exchange, message) =>
  post(path`exchanges/${vhost}/${exchangeName(exchange)}/route`, message);

/** Says which queues `route` reaches, as in "queue orders", and whether no binding matched. */
export function destinations({queues, steps}) {
  // Dead-letter steps come after those of the publish itself.
  const end = steps.findIndex((step) => step.via === 'dead_letter');
  const own = end < 0 ? steps : steps.slice(0, end);
  const only = queues === 1 && own.find((step) => step.type === 'queue' && !step.hidden);
  const alternate = own.find((step) => step.via === 'alternate');
  return (only ? `queue ${only.name}` : plural(queues, 'queue')) +
    (alternate ? `, through the alternate exchange ${alternate.name}`.trimEnd() : '');
}

function branch(vhost, steps, index) {
  const step = steps[index];
  const isQueue = step.type === 'queue';
  const next = [...steps.keys()].filter((i) => steps[i].from === index);
  return h('li', {class: step.via},
    h('div.edge', EDGES[step.via], step.key && h('code', {title: step.key}, step.key)),
    h('div.step', {class: isQueue ? 'good' : step.note && step.note !== 'already shown' && 'warn'},
      step.hidden ? muted('hidden from you')
                  : (isQueue ? queueLink : exchangeLink)(vhost, step.name),
      h('small.muted', isQueue ? 'queue' : `${step.type} exchange`),
      step.note && h('small.name', sentence(step.note))),
    next.length > 0 && h('ul', next.map((i) => branch(vhost, steps, i))));
}

export function routeCard(scope, vhost, exchange) {
  const fields = [input('routing_key', 'Routing key'), pairs('headers', 'Headers')];
  let route, error;

  async function onsubmit(event) {
    event.preventDefault();
    try {
      [route, error] = [await explainRoute(vhost, exchange, readFields(event.target, fields))];
    } catch (failure) {
      [route, error] = [null, failure];
    }
    scope.redraw();
  }

  return () => card('Where would a message go?', muted('Nothing is published'), h('div.body',
    h('form.inline', {onsubmit}, fields.map((field) => field.view), h('button', 'Show route')),
    error && banner('bad', '', error.message),
    route && [
      h('p.name', {role: 'status'}, h('strong', route.queues
        ? `It would reach ${destinations(route)}.` : 'It would reach no queue.'),
      route.truncated && ' Only the first steps are shown.'),
      h('div.scroll', h('ul.route', branch(vhost, route.steps, 0))),
    ]));
}
