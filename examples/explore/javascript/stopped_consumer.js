// A service that copies orders to invoices, with KafkaJS.

import { kafka, repaired } from "./common.js";

// The default backoff is random, and would outlast a long outage in about half of the runs.
const producer = kafka.producer({ retry: { maxRetryTime: 2000 } });
const consumer = kafka.consumer({
  groupId: "billing",
  retry: { retries: 2, restartOnFailure: async () => false },
});
consumer.on(consumer.events.CRASH, ({ payload }) => {
  // Bug: once the client has given up on a connection, the consumer has stopped for good.
  if (repaired || !/connection/i.test(payload.error.message)) process.exit(1);
});

await producer.connect();
await consumer.connect();
await consumer.subscribe({ topic: "orders", fromBeginning: true });
await consumer.run({
  eachMessage: async ({ message: { key, value } }) => {
    await producer.send({ topic: "invoices", messages: [{ key, value }] });
  },
});
// This stands for a health endpoint.
setInterval(() => {}, 1000);
