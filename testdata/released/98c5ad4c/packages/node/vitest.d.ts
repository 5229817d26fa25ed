import { Cluster, type ClusterOptions } from "./cluster";
interface TestContext {
    task: {
        result?: {
            state: string;
        } | undefined;
    };
    onTestFailed: (handler: () => void) => void;
}
export declare function vitestFixture(options?: ClusterOptions): ({ task, onTestFailed }: TestContext, use: (cluster: Cluster) => Promise<void>) => Promise<void>;
export {};
