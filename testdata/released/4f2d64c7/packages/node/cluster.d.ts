/// <reference lib="esnext.disposable" preserve="true" />
import { type Config } from "./arguments";
import { Control } from "./control";
export interface ClusterOptions {
    /** Number of brokers; the default is 3. Their ids start at 1. */
    brokers?: number;
    /** The default, "fast", has short timeouts and a dedicated controller; `null` keeps Kafka's. */
    preset?: "fast" | null;
    /** Broker configuration, which overrides the preset. An unknown key causes a process warning. */
    config?: Config;
    /** "kafka" for Apache Kafka's replication and group rules. The default is "highwater". */
    rules?: "highwater" | "kafka";
    /** More options for `highwater up`, such as `["--processes"]`. */
    args?: readonly string[];
    /** The `highwater` binary. The default is HIGHWATER_BIN, or else the bundled one. */
    binary?: string;
    /** A token for the control API to require. */
    token?: string;
}
/** A cluster in a child process. It runs until `close`, or until this process ends. */
export declare class Cluster extends Control {
    #private;
    /** The value for a client's `bootstrap.servers`. */
    readonly bootstrap: string;
    /** The same addresses as a list, for clients such as KafkaJS. */
    readonly brokers: string[];
    /** The id of the cluster's process. */
    readonly pid: number;
    /** The rules that the cluster follows. */
    readonly rules: "highwater" | "kafka";
    /** Starts a cluster on free ports, and resolves when it is ready. */
    static start(options?: ClusterOptions): Promise<Cluster>;
    private constructor();
    /** The cluster's log so far: warnings, elections, ISR changes and truncations. */
    get log(): string;
    /** Stops the cluster and deletes its data. Later calls do nothing. */
    close(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
