// A service that copies orders to invoices exactly once, with KafkaJS. It exits on any error.

import { kafka, subscribe } from "./common.js";

// KafkaJS chooses a new partition when it retries a record without a key, and then reuses a sequence
// number. A fixed partition avoids that.
const anyPartition = process.argv.includes("--any-partition");

const producer = kafka.producer({
  transactionalId: "billing",
  idempotent: true,
  maxInFlightRequests: 1,
});
await producer.connect();
// The first transaction fences the previous instance. That must precede reading the group's offsets.
await (await producer.transaction()).abort();
const consumer = await subscribe("orders");

await consumer.run({
  autoCommit: false,
  eachMessage: async ({ topic, partition, message: { key, value, offset } }) => {
    try {
      const transaction = await producer.transaction();
      const invoice = anyPartition ? { key, value } : { key, value, partition };
      await transaction.send({ topic: "invoices", messages: [invoice] });
      const partitions = [{ partition, offset: `${BigInt(offset) + 1n}` }];
      await transaction.sendOffsets({
        consumerGroupId: "billing",
        topics: [{ topic, partitions }],
      });
      await transaction.commit();
    } catch (error) {
      // The next instance ends the transaction, and resumes at the committed offsets.
      console.error(error);
      process.exit(1);
    }
  },
});
