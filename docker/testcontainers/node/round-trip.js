// Starts the image with the Testcontainers module for Node.js, and reads back what it writes.

import assert from "node:assert/strict";
import console from "node:console";
import process from "node:process";
import { setTimeout } from "node:timers/promises";

import { KafkaContainer } from "@testcontainers/kafka";
import kafkajs from "kafkajs";

const VALUES = ["one", "two", "three"];
const topic = "events";

// The image's tag selects the mode: KRaft from 8.0.0, and ZooKeeper in the container before.
const container = await new KafkaContainer(process.env.HIGHWATER_IMAGE).start();
const kafka = new kafkajs.Kafka({
  brokers: [`${container.getHost()}:${container.getMappedPort(9093)}`],
  logLevel: kafkajs.logLevel.NOTHING,
});
const producer = kafka.producer();
const consumer = kafka.consumer({ groupId: "node", maxWaitTimeInMs: 100 });
try {
  await producer.connect();
  await producer.send({ topic, messages: VALUES.map((value) => ({ value })) });

  const received = [];
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => received.push(String(message.value)) });
  const deadline = Date.now() + 60_000;
  while (received.length < VALUES.length && Date.now() < deadline) {
    await setTimeout(50);
  }
  assert.deepEqual(received, VALUES);
  console.log(`Node.js: read ${received.length} records`);
} finally {
  await Promise.allSettled([producer.disconnect(), consumer.disconnect()]);
  await container.stop();
}
