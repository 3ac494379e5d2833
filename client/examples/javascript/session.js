// One session with one router: the socket, the frames, the heartbeats and the requests.
import { randomInt } from "node:crypto";
import { fileURLToPath } from "node:url";
import protobuf from "protobufjs";
import zmq from "zeromq";

const schema = new protobuf.Root();
schema.resolvePath = (_, file) => fileURLToPath(new URL(`../../../common/proto/${file}`, import.meta.url));
schema.loadSync("segue/v1/client.proto");
const ClientFrame = schema.lookupType("segue.v1.ClientFrame");
const RouterFrame = schema.lookupType("segue.v1.RouterFrame");

export const DISCONNECTED = 802;

/** An error with one of the protocol's codes, or DISCONNECTED. */
export class SegueError extends Error {
  constructor({ code, text }) {
    super(`${text} (${code})`);
    this.code = code;
  }
}

export class Session {
  // Without a high-water mark, send() never waits. Without lingering, no frame can reach a later connection.
  #socket = new zmq.Dealer({ sendHighWaterMark: 0, sendTimeout: 0, linger: 0, receiveTimeout: 5000 });
  #epoch = randomInt(1, 2 ** 48);
  #sent = 0;
  #received = 0;
  #lastId = 0;
  #waiting = new Map(); // the promises of requests and consumers, by id
  #heartbeats;

  constructor(endpoint, hello) {
    // ZeroMQ would reconnect silently, but a session ends with its connection. The delay lets run() read a last Close.
    for (const event of ["disconnect", "connect:retry"]) {
      this.#socket.events.on(event, () => setTimeout(() => this.close(), 50));
    }
    this.#socket.connect(endpoint);
    this.send({ hello: { protocolVersion: 1, acceptsLoginHeartbeats: true, ...hello } });
  }

  /** Sends a ClientFrame, followed by the bodies if there are any. Does nothing once the session has ended. */
  send(frame, ...bodies) {
    if (this.#socket.closed) return;
    const link = { epoch: this.#epoch, sequence: ++this.#sent };
    const encoded = ClientFrame.encode(ClientFrame.fromObject({ link, ...frame })).finish();
    this.#socket.send([encoded, ...bodies]).catch(() => this.close());
  }

  newId() {
    return ++this.#lastId;
  }

  /** Returns a promise that finish() settles. It is rejected if the session ends first. */
  waitFor(id) {
    return new Promise((resolve, reject) => {
      this.#waiting.set(id, { resolve, reject });
      if (this.#socket.closed) this.close();
    });
  }

  finish(id, error, result) {
    if (error) this.#waiting.get(id)?.reject(new SegueError(error));
    else this.#waiting.get(id)?.resolve(result);
    this.#waiting.delete(id);
  }

  /** Sends a Request, and resolves to its Reply. */
  request(operation) {
    const requestId = this.newId();
    this.send({ request: { requestId, ...operation } });
    return this.waitFor(requestId);
  }

  /** Calls onFrame(frame, bodies) for each RouterFrame. Always ends by throwing the reason why the session ended. */
  async run(onFrame) {
    try {
      while (true) {
        const [encoded, bodies] = await this.#socket.receive().catch(() => {
          const text = "the router is unreachable or silent, or this is not its ZeroMQ port (5680 by default)";
          throw new SegueError({ code: DISCONNECTED, text });
        });
        const frame = RouterFrame.toObject(RouterFrame.decode(encoded), { longs: Number, defaults: true });
        if (frame.link?.epoch !== this.#epoch) continue;
        if (frame.close) throw new SegueError(frame.close);
        if (frame.link.sequence !== ++this.#received) {
          throw new SegueError({ code: DISCONNECTED, text: "frames from the router were lost" });
        }
        if (frame.helloOk) this.#startHeartbeats(frame.helloOk.heartbeatMs);
        if (frame.reply) this.finish(frame.reply.requestId, frame.reply.error, frame.reply);
        if (frame.settleOk) this.finish(frame.settleOk.confirmId, frame.settleOk.error);
        onFrame(frame, bodies);
      }
    } finally {
      this.close();
    }
  }

  close() {
    clearInterval(this.#heartbeats);
    this.#socket.close();
    for (const id of this.#waiting.keys()) this.finish(id, { code: DISCONNECTED, text: "the session has ended" });
  }

  #startHeartbeats(intervalMs) {
    this.#socket.receiveTimeout = 2 * intervalMs;
    this.#heartbeats = setInterval(() => this.send({ heartbeat: {} }), intervalMs / 2);
  }
}
