// The path that a message would take from an exchange or an MQTT topic, drawn as a graph.

import {path, post} from './api.js';
import {input, pairs, readFields} from './dialog.js';
import {h} from './dom.js';
import {plural, sentence} from './format.js';
import {banner, card, exchangeLink, exchangeName, loaded, mqttClientLink, muted, queueLink}
  from './widgets.js';

const EDGES = {
  publish: 'publish',
  binding: 'binding',
  alternate: 'alternate',
  dead_letter: 'if dead-lettered',
};

/** Asks where a message with this routing key and these headers would go. Publishes nothing. */
export const explainRoute = (vhost, exchange, message) =>
  post(path`exchanges/${vhost}/${exchangeName(exchange)}/route`, message);

async function explainTopic(vhost, topic) {
  const route = await post(path`mqtt/${vhost}/route`, {topic});
  route.steps[0].key = topic; // instead of the routing key that it becomes
  return route;
}

/** Says which queues `route` reaches, as in "queue orders", and whether no binding matched. */
export function destinations({queues, steps}) {
  // Dead-letter steps come after those of the publish itself.
  const end = steps.findIndex((step) => step.via === 'dead_letter');
  const own = end < 0 ? steps : steps.slice(0, end);
  const only = queues === 1 && own.find((step) => step.type === 'queue' && !step.hidden);
  const alternate = own.find((step) => step.via === 'alternate');
  const name = only && (only.client_id ? `MQTT client ${only.client_id}` : `queue ${only.name}`);
  return (name || plural(queues, 'queue')) +
    (alternate ? `, through the alternate exchange ${alternate.name}`.trimEnd() : '');
}

function branch(vhost, steps, index) {
  const step = steps[index];
  const isQueue = step.type === 'queue';
  const next = [...steps.keys()].filter((i) => steps[i].from === index);
  const key = step.filter || step.key;
  const edge = step.via === 'binding' && step.filter ? 'subscription' : EDGES[step.via];
  return h('li', {class: step.via},
    h('div.edge', edge, key && h('code', {title: key}, key)),
    h('div.step', {class: step.note && step.note !== 'already shown' ? 'warn' : isQueue && 'good'},
      step.hidden ? muted('hidden from you')
      : step.client_id ? mqttClientLink(vhost, step.client_id)
      : (isQueue ? queueLink : exchangeLink)(vhost, step.name),
      h('small.muted', !isQueue ? `${step.type} exchange`
                                : step.client_id ? 'MQTT client' : 'queue'),
      step.note && h('small.name', sentence(step.note))),
    next.length > 0 && h('ul', next.map((i) => branch(vhost, steps, i))));
}

/** `subject` starts the summary, as in "It would". */
const graph = (vhost, route, subject) => [
  h('p.name', {role: 'status'},
    h('strong', `${subject} reach ${route.queues ? destinations(route) : 'no queue'}.`),
    route.truncated && ' Only the first steps are shown.'),
  h('div.scroll', h('ul.route', branch(vhost, route.steps, 0))),
];

export function routeCard(scope, vhost, exchange) {
  const fields = [input('routing_key', 'Routing key'), pairs('headers', 'Headers')];
  let route, asTopic, error;

  async function onsubmit(event) {
    event.preventDefault();
    try {
      const message = readFields(event.target, fields);
      const answer = await explainRoute(vhost, exchange, message);
      // A key with a slash need not be a valid topic, so that failure is not reported.
      asTopic = answer.may_be_topic &&
        await explainTopic(vhost, message.routing_key).catch(() => null);
      [route, error] = [answer];
    } catch (failure) {
      [route, error] = [null, failure];
    }
    scope.redraw();
  }

  return () => card('Where would a message go?', muted('Nothing is published'), h('div.body',
    h('form.inline', {onsubmit}, fields.map((field) => field.view), h('button', 'Show route')),
    error && banner('bad', '', error.message),
    route && [
      graph(vhost, route, 'It would'),
      asTopic && graph(vhost, asTopic, 'Read as an MQTT topic, it would'),
    ]));
}

/** Shows the route of an MQTT topic, or every route that overlaps a filter. */
export function topicRouteCard(scope, vhost, topic) {
  const answer = {};
  explainTopic(vhost, topic)
    .then((data) => (answer.data = data), (error) => (answer.error = error)).then(scope.redraw);
  const subject = /[+#]/.test(topic) ? 'Matching messages could' : 'It would';
  return () => card('Where would a message go?', muted('Nothing is published'),
    loaded(answer, (route) => h('div.body', graph(vhost, route, subject))));
}
