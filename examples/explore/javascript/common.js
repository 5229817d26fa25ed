// What the JavaScript examples share: their settings and clients.

import kafkajs from "kafkajs";

export const repaired = process.argv.includes("--repaired");

export const kafka = new kafkajs.Kafka({
  brokers: (process.env.KAFKA_BOOTSTRAP_SERVERS ?? "").split(","),
});

/**
 * A member of the group `billing`. The process exits if KafkaJS gives up on it.
 * @param {string} topic
 */
export async function subscribe(topic) {
  const consumer = kafka.consumer({ groupId: "billing" });
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) process.exit(1);
  });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  return consumer;
}
