import type * as actions from "./actions";
import type { Action, Target } from "./actions";
import { type Config } from "./arguments";
import { InjectedFault } from "./fault";
import type { Outcome, Snapshot, StoredRecord } from "./outcome";
/** The arguments of the `wait` action. A null `leader` or `controller` means that there is none. */
export type Condition = Omit<actions.Wait, "leader" | "controller"> & {
    leader?: actions.Who | null;
    controller?: actions.Who | null;
};
/**
 * Controls a cluster that was started with `highwater up --control`.
 *
 * A node is an id, or a role such as "leader:orders". Methods that take one return its id.
 */
export declare class Control {
    #private;
    /** The control API's `host:port`. */
    readonly control: string;
    /**
     * `address` is `HOST:PORT`, a port on loopback, or the URL that `up --lab` prints. The default
     * token is that of HIGHWATER_CONTROL_TOKEN or HIGHWATER_CONTROL_TOKEN_FILE.
     */
    constructor(address: string | number | URL, options?: {
        token?: string;
    });
    /** Sends any request and returns the decoded response; see `GET /openapi.json`. */
    request<Result = unknown>(method: string, path: string, body?: unknown): Promise<Result>;
    /** Performs any action, such as `{ "slow-disk": { node: 1, latency_ms: 200 } }`. */
    perform(action: Action): Promise<Outcome>;
    /** Creates a topic, by default of one partition with up to three replicas. */
    createTopic(topic: string, options?: Omit<actions.CreateTopic, "topic" | "config"> & {
        config?: Readonly<Config>;
    }): Promise<void>;
    /**
     * Produces one batch, by default to partition 0 with `acks=all`, and returns its first offset.
     * `options` may be just the partition. A `key` does not choose the partition.
     */
    produce(topic: string, values: readonly string[], options?: number | Omit<actions.Produce, "topic" | "values">): Promise<number>;
    /** Reads the files of one replica, by default the leader, but not the remote tier. */
    readReplica(topic: string, partition?: number, options?: {
        node?: Target;
    }): Promise<StoredRecord[]>;
    /** One partition's values, including uncommitted and tiered ones. See `allValues`. */
    values(topic: string, partition?: number, options?: {
        node?: Target;
    }): Promise<(string | null)[]>;
    /** The `values` of every partition, ordered by partition and then by offset. */
    allValues(topic: string): Promise<(string | null)[]>;
    /** The nodes, faults, topics and replicas, as in `highwater describe --json`. */
    snapshot(options?: {
        internal?: boolean;
    }): Promise<Snapshot>;
    /** The partition's leader according to the controller, if it has one. */
    leader(topic: string, partition?: number): Promise<number | null>;
    /**
     * Waits for a condition such as `{ leader: 2 }`, `{ isr: [1, 2] }` or `{ high_watermark: 5 }`.
     * After `timeout_ms`, the error reports the last observed state.
     */
    wait(topic: string, condition: Omit<Condition, "topic">): Promise<void>;
    wait(condition: Condition): Promise<void>;
    /** Injects a fault into the client requests that match every filter that is given. */
    clientFault(action: actions.ClientFaultAction, options?: Omit<actions.ClientFault, "action">): Promise<InjectedFault>;
    /** Crashes a node. Written data survives in the page cache. */
    kill(node: Target): Promise<number>;
    /** Crashes a node and discards its unsynced writes. */
    powerLoss(node: Target): Promise<number>;
    /** Crashes a node and deletes all its data. */
    wipe(node: Target): Promise<number>;
    /** Shuts a node down cleanly. */
    stop(node: Target): Promise<number>;
    /** Starts a node that is down. */
    start(node: Target): Promise<number>;
    /** Suspends a node. Its connections stay open. */
    freeze(node: Target): Promise<number>;
    /** Resumes a frozen node. */
    thaw(node: Target): Promise<number>;
    /** Partitions a node from the other nodes, but not from clients, until `heal`. */
    isolate(node: Target): Promise<number>;
    /** Moves leadership, by default to the next in-sync replica. Returns the new leader. */
    moveLeader(topic: string, partition?: number, options?: {
        to?: number;
    }): Promise<number>;
    /** Loses a partition's last records through an unclean election, and returns them. */
    loseRecords(topic: string, count: number, options?: {
        partition?: number;
    }): Promise<StoredRecord[]>;
    /** Restarts the brokers cleanly, one at a time. */
    rollingRestart(): Promise<void>;
    /** Removes all network and client faults. */
    heal(): Promise<void>;
    /** Removes all faults, starts all nodes, and deletes all topics and groups. */
    reset(): Promise<void>;
}
