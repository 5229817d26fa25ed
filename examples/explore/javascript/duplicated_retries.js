// A job that publishes payments, each of which must be written once, with KafkaJS.

import { kafka, repaired } from "./common.js";

// Bug: the default producer retries after a lost response, and the broker writes the payment again.
const producer = repaired ? kafka.producer({ idempotent: true }) : kafka.producer();

await producer.connect();
for (let number = 0; number < 6; number++) {
  await producer.send({ topic: "payments", messages: [{ value: `payment-${number}` }] });
}
await producer.disconnect();
