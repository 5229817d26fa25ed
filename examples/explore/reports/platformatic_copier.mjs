// A service that copies orders to invoices at least once with @platformatic/kafka, until it gets
// SIGTERM. It exits on any error.

import process from "node:process";
import { Consumer, ProduceAcks, Producer } from "@platformatic/kafka";

const options = {
  clientId: "billing",
  bootstrapBrokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(","),
  autocreateTopics: true,
};
const producer = new Producer(options);
const consumer = new Consumer({ ...options, groupId: "billing" });
const orders = await consumer.consume({
  topics: ["orders"],
  mode: "committed",
  fallbackMode: "earliest",
  autocommit: false, // Automatic commits would cover records that are only fetched.
});
let stopping = false;
process.once("SIGTERM", () => {
  stopping = true;
  orders.close();
});
for await (const order of orders) {
  const invoice = { topic: "invoices", key: order.key, value: order.value };
  await producer.send({ messages: [invoice], acks: ProduceAcks.ALL });
  await order.commit();
  if (stopping) break;
}
await consumer.close(true);
await producer.close();
