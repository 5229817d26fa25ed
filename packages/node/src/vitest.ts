// A fixture for Vitest's `test.extend`. It needs no import of Vitest.

import { setTimeout } from "node:timers/promises";

import { Cluster, type ClusterOptions } from "./cluster";

/** A node collects events for 100 ms before it logs them. */
const LOG_DELAY_MS = 300;

interface TestContext {
  task: { result?: { state: string } | undefined };
  onTestFailed: (handler: () => void) => void;
}

/** Gives each test a new cluster, and prints the cluster's log if the test fails. */
export function vitestFixture(options?: ClusterOptions) {
  // Vitest reads the destructuring pattern to find what a fixture depends on.
  return async ({ task, onTestFailed }: TestContext, use: (cluster: Cluster) => Promise<void>) => {
    const cluster = await Cluster.start(options);
    onTestFailed(() => console.error(`Highwater's log:\n${cluster.log}`));
    try {
      await use(cluster);
    } finally {
      if (task.result?.state === "fail") await setTimeout(LOG_DELAY_MS);
      await cluster.close();
    }
  };
}
