// An idempotent @platformatic/kafka producer that writes 200 numbers in about 20 s. It stops early
// on SIGTERM, and fails unless every number was acknowledged.

import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Producer, stringSerializers } from "@platformatic/kafka";

const TOTAL = 200;

const producer = new Producer({
  clientId: "billing",
  bootstrapBrokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(","),
  autocreateTopics: true,
  idempotent: true,
  serializers: stringSerializers,
});
let stopping = false;
process.once("SIGTERM", () => (stopping = true));
let sent = 0;
for (; sent < TOTAL && !stopping; sent++) {
  const invoice = { topic: "invoices", key: `customer-${sent % 8}`, value: String(sent) };
  await producer.send({ messages: [invoice] });
  await sleep(100);
}
await producer.close();
if (sent < TOTAL) throw new Error(`stopped after ${sent} of ${TOTAL} records`);
