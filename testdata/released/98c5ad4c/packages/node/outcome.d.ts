export interface StoredRecord {
    offset: number;
    leader_epoch: number;
    key: string | null;
    value: string | null;
    key_hex?: string;
    value_hex?: string;
    headers?: {
        key: string;
        value: string | {
            hex: string;
        } | null;
    }[];
}
export interface Outcome {
    summary: string;
    node?: number;
    fault_ids?: number[];
    offset?: number;
    leader_epoch?: number;
    controller_epoch?: number;
    topic_id?: string;
    error?: string;
    records?: StoredRecord[];
    warning?: string;
    expired?: string[];
    fetch?: {
        requested_partitions: number;
        returned_partitions: number;
        waited_ms: number;
    };
}
