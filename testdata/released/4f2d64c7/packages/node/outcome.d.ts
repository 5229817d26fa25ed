/** A record in a replica's log. Keys and values are decoded as UTF-8. */
export interface StoredRecord {
    offset: number;
    leader_epoch: number;
    key: string | null;
    value: string | null;
    /** "0x" and the hex digits of a key that is not UTF-8. */
    key_hex?: string;
    /** "0x" and the hex digits of a value that is not UTF-8. */
    value_hex?: string;
    headers?: {
        key: string;
        value: string | {
            hex: string;
        } | null;
    }[];
}
/** What an action did. Each action sets only the fields that apply to it. */
export interface Outcome {
    /** One line that describes what happened. */
    summary: string;
    /** The node that the action applied to, or the new leader. */
    node?: number;
    /** The ids of the faults that were injected. */
    fault_ids?: number[];
    /** The offset of the first record that was produced, lost or corrupted. */
    offset?: number;
    leader_epoch?: number;
    controller_epoch?: number;
    topic_id?: string;
    /** The expected Kafka error that the broker returned. */
    error?: string;
    /** The records that were read or lost. */
    records?: StoredRecord[];
    /** What the result leaves out, such as a torn write at the end of a log. */
    warning?: string;
    /** The members, transaction or partitions that were expired. */
    expired?: string[];
    /** The Fetch request of a `poll`. */
    fetch?: {
        requested_partitions: number;
        returned_partitions: number;
        waited_ms: number;
    };
}
/** The nodes, faults, topics and replicas, as in `highwater describe --json`. */
export interface Snapshot {
    nodes: {
        id: number;
        state: string;
        [key: string]: unknown;
    }[];
    topics: {
        name: string;
        partitions: {
            leader: number;
            [key: string]: unknown;
        }[];
    }[];
    [key: string]: unknown;
}
