// Publishes three messages, and consumes them again: node example.js [ENDPOINT]
import { Client } from "./client.js";

const client = new Client([process.argv[2] ?? "tcp://127.0.0.1:5680"]);
await client.declareQueue("greetings");
await Promise.all(["hello", "bonjour", "hola"].map((text) => client.publish("greetings", text)));
console.log("3 messages are on disk");

// consume() resolves only when the client is closed. Omit `await` to go on with other work.
let received = 0;
await client.consume("greetings", (message) => {
  console.log(`received ${message.body}`);
  message.ack();
  if (++received === 3) client.close();
});
