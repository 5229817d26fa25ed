import { Cluster, type ClusterOptions } from "./cluster";
interface TestContext {
    task: {
        result?: {
            state: string;
        } | undefined;
    };
    onTestFailed: (handler: () => void) => void;
}
/** Gives each test a new cluster, and prints the cluster's log if the test fails. */
export declare function vitestFixture(options?: ClusterOptions): ({ task, onTestFailed }: TestContext, use: (cluster: Cluster) => Promise<void>) => Promise<void>;
export {};
