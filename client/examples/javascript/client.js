// A client that outlives its sessions: it reconnects, resends unconfirmed messages and resumes consumers.
import { randomBytes, randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { DISCONNECTED, SegueError, Session } from "./session.js";

const RECONNECT_AFTER = [320, 506, 602, 603, 604, DISCONNECTED];
const RETRY_AFTER = [600, 604, 605, 606, DISCONNECTED];
const MESSAGE_COST = 64; // the credit that a message costs in addition to its body

export class Client {
  #hello;
  #session; // the current session or connection attempt
  #limits; // its HelloOk, once it is open
  #error; // set once the client has ended for good
  #handlers = new Map(); // by consumer number
  #unconfirmed = new Map(); // by seq, in ascending order
  #nextSeq = 1;
  #flow; // how far the current session has got with publishing

  /** Connects in the background. `hello` may hold other fields of Hello, such as user, password and vhost. */
  constructor(endpoints, hello = {}) {
    this.#hello = { clientName: "segue-javascript", producerId: randomBytes(16), catalogIndex: 0, ...hello };
    this.#stayConnected(endpoints.map((endpoint) => (endpoint.includes("://") ? endpoint : `tcp://${endpoint}`)));
  }

  /** Creates a durable queue unless it exists. */
  async declareQueue(name) {
    const reply = await this.#retry((session) => session.request({ queueDeclare: { name, durable: true } }));
    this.#hello.catalogIndex = Math.max(this.#hello.catalogIndex, reply.catalogIndex);
  }

  /** Resolves once the queue has stored the message. Until then it stays in memory, so limit the pending calls. */
  publish(queue, body) {
    if (this.#error) return Promise.reject(this.#error);
    const message = { queue, body: Buffer.from(body) };
    message.confirmed = new Promise((resolve, reject) => Object.assign(message, { resolve, reject }));
    this.#unconfirmed.set(this.#nextSeq++, message);
    this.#sendMessages();
    return message.confirmed;
  }

  /** Calls handler({body, redelivered, ack, requeue}) for each message. Resolves when the client is closed. */
  async consume(queue, handler, prefetchCount = 100) {
    try {
      await this.#retry(async (session) => {
        const consumer = session.newId();
        this.#handlers.set(consumer, handler);
        const cancelled = session.waitFor(consumer);
        await Promise.all([session.request({ consume: { queue, consumer, prefetchCount } }), cancelled]);
      });
    } catch (error) {
      if (error.code !== DISCONNECTED) throw error;
    }
  }

  /** Waits for the outstanding confirms, and until the router has read all acknowledgements. Then disconnects. */
  async close() {
    await Promise.allSettled([...this.#unconfirmed.values()].map((message) => message.confirmed));
    if (this.#limits) {
      const confirmId = this.#session.newId();
      this.#session.send({ settle: { confirmId } });
      await this.#session.waitFor(confirmId).catch(() => {}); // at worst, the messages are redelivered
    }
    this.#end(new SegueError({ code: DISCONNECTED, text: "the client is closed" }));
  }

  #end(error) {
    this.#error ??= error;
    this.#session?.close();
    for (const seq of this.#unconfirmed.keys()) this.#finishPublish(seq, this.#error);
  }

  async #stayConnected(endpoints) {
    let delayMs = 50;
    // A random start spreads the clients over the routers.
    for (let index = randomInt(endpoints.length); !this.#error; index = (index + 1) % endpoints.length) {
      try {
        this.#session = new Session(endpoints[index], this.#hello);
        await this.#session.run((frame, bodies) => this.#onFrame(frame, bodies));
      } catch (error) {
        if (!RECONNECT_AFTER.includes(error.code)) this.#end(error);
        if (!this.#error) console.warn(`${endpoints[index]}: ${error.message}; reconnecting`);
      }
      delayMs = this.#limits ? 50 : Math.min(2 * delayMs, 2000);
      this.#limits = undefined;
      this.#handlers.clear();
      await sleep(delayMs);
    }
  }

  /** Calls operation(session) in an open session, and repeats it after temporary failures. */
  async #retry(operation) {
    while (!this.#error) {
      try {
        if (this.#limits) return await operation(this.#session);
      } catch (error) {
        if (!RETRY_AFTER.includes(error.code)) throw error;
      }
      await sleep(100);
    }
    throw this.#error;
  }

  #onFrame({ helloOk, confirm, credit, deliver, consumerCancelled }, bodies) {
    if (helloOk) {
      this.#limits = helloOk;
      // Each session starts with fresh credit, and with the oldest unconfirmed message.
      this.#flow = { seq: this.#oldestSeq(), inFlight: 0, spent: 0, granted: helloOk.publishCredit };
    }
    if (confirm) this.#onConfirm(confirm);
    if (confirm || credit) this.#flow.granted = Math.max(this.#flow.granted, (confirm ?? credit).grantedBytes);
    if (deliver) this.#onDeliver(deliver, bodies);
    if (consumerCancelled) this.#session.finish(consumerCancelled.consumer, consumerCancelled.reason);
    this.#sendMessages();
  }

  /** Sends messages in order while the credit lasts. Batches would be faster than one frame per message. */
  #sendMessages() {
    const flow = this.#flow;
    for (; this.#limits && flow.seq < this.#nextSeq; flow.seq++) {
      if (!this.#unconfirmed.has(flow.seq)) continue;
      const { queue, body } = this.#unconfirmed.get(flow.seq);
      if (body.length > this.#limits.maxMessageBytes) {
        this.#finishPublish(flow.seq, new SegueError({ code: 311, text: "the body exceeds limits.max_message_bytes" }));
        continue;
      }
      const cost = body.length + MESSAGE_COST;
      if (flow.spent + cost > flow.granted || flow.inFlight >= this.#limits.maxUnconfirmed) return;
      flow.spent += cost;
      flow.inFlight++;
      const batch = { headers: [{ routingKey: queue }], sizes: [body.length] };
      this.#session.send({ publish: { firstSeq: flow.seq, settledBelow: this.#oldestSeq(), batch } }, body);
    }
  }

  #oldestSeq() {
    return this.#unconfirmed.keys().next().value ?? this.#nextSeq;
  }

  #onConfirm({ confirmed, unroutable, rejected }) {
    const finishRange = ({ first, last }, error) => {
      for (let seq = first; seq <= last; seq++) {
        if (this.#finishPublish(seq, error)) this.#flow.inFlight--;
      }
    };
    // An unroutable message is also listed as confirmed, so it must fail first.
    for (const seqs of unroutable) finishRange(seqs, new SegueError({ code: 312, text: "the queue does not exist" }));
    for (const seqs of confirmed) finishRange(seqs);
    for (const { seqs, error } of rejected) finishRange(seqs, new SegueError(error));
  }

  /** Settles the promise of publish(). Returns false if it was already settled. */
  #finishPublish(seq, error) {
    if (error) this.#unconfirmed.get(seq)?.reject(error);
    else this.#unconfirmed.get(seq)?.resolve();
    return this.#unconfirmed.delete(seq);
  }

  #onDeliver({ consumer, firstTag, batch }, bodies) {
    // Tags are valid only in this session. Once it has ended, settling does nothing, and the broker redelivers.
    const session = this.#session;
    const sizes = batch.messages.sizes;
    session.send({ received: { consumer, tag: firstTag + sizes.length - 1 } });
    let offset = 0;
    for (const [index, size] of sizes.entries()) {
      const tags = { first: firstTag + index, last: firstTag + index };
      const settle = (outcome) => session.send({ settle: { consumer, settled: [{ tags, outcome }] } });
      this.#handlers.get(consumer)({
        body: bodies.subarray(offset, offset + size),
        redelivered: batch.redelivered[index] ?? false,
        ack: () => settle("OUTCOME_ACK"),
        requeue: () => settle("OUTCOME_REQUEUE"),
      });
      offset += size;
    }
  }
}
