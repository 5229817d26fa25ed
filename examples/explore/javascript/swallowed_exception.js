// A service that copies orders to invoices, with KafkaJS.

import { kafka, repaired, subscribe } from "./common.js";

const producer = kafka.producer();
await producer.connect();
const consumer = await subscribe("orders");

await consumer.run({
  eachMessage: async ({ message: { key, value } }) => {
    try {
      await producer.send({ topic: "invoices", messages: [{ key, value }] });
    } catch (error) {
      // Bug: when eachMessage returns normally, KafkaJS commits the order's offset.
      console.error(`no invoice for order ${value}: ${error}`);
      if (repaired) throw error;
    }
  },
});
