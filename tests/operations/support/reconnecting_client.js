// Usage: node reconnecting_client.js KIND PORT
//
// Sends the time to itself five times a second, and prints what it receives. Every library keeps its default settings,
// and has only the error handlers that its own introduction shows. See reconnecting_clients.py.

const fs = require('fs');
const net = require('net');

const [kind, port] = [process.argv[2], Number(process.argv[3])];
const host = '127.0.0.1';
const repeat = (send) => setInterval(() => send(String(Date.now())), 200);

function mqttJs(options) {
  // This bundle has the library's dependencies, but is built for browsers, and cannot open a TCP socket itself.
  const bundle = fs.readFileSync(`${__dirname}/node_modules/mqtt/dist/mqtt.min.js`, 'utf8');
  globalThis.self = globalThis;
  const {MqttClient} = new Function('navigator', `${bundle}; return mqtt;`)({userAgent: ''});
  const client = new MqttClient(() => net.connect(port, host), {clientId: kind, ...options});
  client.on('error', (error) => console.error(error.message));
  client.on('message', (topic, payload) => console.log(String(payload)));
  client.once('connect', () => client.subscribe(kind, {qos: 1}));
  repeat((time) => client.publish(kind, time, {qos: 1}));
}

function stompit(destination) {
  const {Channel, ConnectFailover} = require('stompit');
  const failover = new ConnectFailover([{host, port, connectHeaders: {host: '/', login: 'guest', passcode: 'guest'}}]);
  failover.on('error', (error) => console.error(error.message));
  const channel = new Channel(failover);
  channel.subscribe({destination}, (error, message) => {
    if (error) throw error;
    message.readString('utf8', (_, body) => console.log(body));
  });
  repeat((time) => channel.send({destination}, time));
}

function rhea() {
  const connection = require('rhea').connect({host, port, username: 'guest', password: 'guest'});
  connection.open_receiver(`/queues/${kind}`).on('message', ({message}) => console.log(message.body));
  const sender = connection.open_sender(`/queues/${kind}`);
  repeat((time) => sender.sendable() && sender.send({body: time}));
}

({
  mqtt_js: () => mqttJs({}),
  mqtt_js_5: () => mqttJs({protocolVersion: 5}),
  mqtt_js_kept: () => mqttJs({clean: false}),
  stompit_queue: () => stompit(`/queue/${kind}`),
  stompit_topic: () => stompit(`/topic/${kind}`),
  rhea,
})[kind]();
