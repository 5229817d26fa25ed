// KafkaJS through a leader failover. docs/testing/fixtures.md shows how to run it.

import { type Cluster, vitestFixture } from "highwater-testkit";
import { Kafka, logLevel } from "kafkajs";
import { test as base, expect, vi } from "vitest";

const test = base.extend<{ highwater: Cluster }>({ highwater: vitestFixture() });

test("a producer and a consumer survive the leader's crash", async ({ highwater }) => {
  await highwater.createTopic("orders", { config: { "min.insync.replicas": "2" } });
  const retry = { initialRetryTime: 100, maxRetryTime: 500, retries: 50 };
  const kafka = new Kafka({ brokers: highwater.brokers, retry, logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 100, retry });
  const send = (value: string) => producer.send({ topic: "orders", messages: [{ value }] });
  // The consumer reads a record again if the crash interrupts its offset commit.
  const received = new Set<string>();
  try {
    await producer.connect();
    await consumer.connect();
    await consumer.subscribe({ topic: "orders", fromBeginning: true });
    await consumer.run({
      eachMessage: async ({ message }) => void received.add(`${message.value}`),
    });

    await send("before");
    const crashed = await highwater.kill("leader:orders");
    await send("after");

    expect(await highwater.leader("orders")).not.toBe(crashed);
    expect(await highwater.consume("orders")).toEqual(["before", "after"]);
    await vi.waitFor(() => expect([...received]).toEqual(["before", "after"]), 50_000);
  } finally {
    await Promise.all([producer.disconnect(), consumer.disconnect()]);
  }
});
