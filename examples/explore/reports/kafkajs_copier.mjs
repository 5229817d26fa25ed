// A service that copies orders to invoices at least once with KafkaJS, until it gets SIGTERM. It
// exits if KafkaJS gives up after an error.

import process from "node:process";
import kafkajs from "kafkajs";

const kafka = new kafkajs.Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(",") });
const producer = kafka.producer();
const consumer = kafka.consumer({ groupId: "billing" });
consumer.on(consumer.events.CRASH, ({ payload }) => {
  if (!payload.restart) process.exit(1);
});
process.once("SIGTERM", async () => {
  await consumer.disconnect();
  await producer.disconnect();
  process.exit(0);
});
await producer.connect();
await consumer.connect();
await consumer.subscribe({ topic: "orders", fromBeginning: true });
await consumer.run({
  // KafkaJS commits a record's offset only after this function has succeeded.
  eachMessage: async ({ message: { key, value } }) => {
    await producer.send({ topic: "invoices", messages: [{ key, value }] });
  },
});
