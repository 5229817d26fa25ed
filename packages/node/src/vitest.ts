// A fixture for Vitest's `test.extend`. It needs no import of Vitest.

import { Cluster, type ClusterOptions } from "./cluster";

interface TestContext {
  onTestFailed: (handler: () => void) => void;
}

/** Gives each test a new cluster, and prints the cluster's log if the test fails. */
export function vitestFixture(options?: ClusterOptions) {
  // Vitest reads the destructuring pattern to find what a fixture depends on.
  return async ({ onTestFailed }: TestContext, use: (cluster: Cluster) => Promise<void>) => {
    const cluster = await Cluster.start(options);
    onTestFailed(() => console.error(`Highwater's log:\n${cluster.log}`));
    try {
      await use(cluster);
    } finally {
      await cluster.close();
    }
  };
}
