export type Payload = string | null | {
    hex: string;
} | {
    base64: string;
};
export type Plane = "data" | "control";
export type ClientFaultAction = "error" | "drop-response" | "delay" | "throttle" | "disconnect" | "black-hole" | "stale-metadata" | "pause" | "unreachable" | "max-version";
export type When = "before" | "after";
export type AcknowledgeType = "accept" | "release" | "reject" | "renew";
export type Role = "leader" | "follower" | "offline";
export type Target = number | string;
export type Endpoint = number | string;
export type Acks = number | "all";
export type OffsetSpec = number | "earliest" | "latest";
export type Who = number | "any" | "none";
export interface Kill {
    node: Target;
}
export interface Stop {
    node: Target;
}
export interface Start {
    node: Target;
}
export interface Freeze {
    node: Target;
}
export interface Thaw {
    node: Target;
}
export type RollingRestart = Record<string, never>;
export interface ChangeAddress {
    node: Target;
}
export interface Campaign {
    node: Target;
}
export interface PowerLoss {
    node: Target;
}
export interface Wipe {
    node: Target;
}
export interface FailDisk {
    node: Target;
    dir?: number;
}
export interface SlowDisk {
    node: Target;
    latency_ms: number;
}
export interface FullDisk {
    node: Target;
}
export interface RepairDisk {
    node: Target;
}
export interface Isolate {
    node: Target;
}
export interface Cut {
    both_ways?: boolean;
    from?: Endpoint;
    name?: string;
    plane?: Plane;
    to?: Endpoint;
}
export interface Slow {
    both_ways?: boolean;
    bytes_per_second?: number;
    from?: Endpoint;
    latency_ms?: number;
    name?: string;
    plane?: Plane;
    to?: Endpoint;
}
export interface Hold {
    message: string;
    from?: Endpoint;
    name?: string;
    plane?: Plane;
    to?: Endpoint;
}
export interface Drop {
    message: string;
    from?: Endpoint;
    name?: string;
    plane?: Plane;
    to?: Endpoint;
}
export interface ClientFault {
    action: ClientFaultAction;
    api?: string;
    client_id?: string;
    count?: number;
    delay_ms?: number;
    error?: string;
    group?: string;
    name?: string;
    node?: Endpoint;
    partition?: number;
    probability?: number;
    seed?: number;
    skip?: number;
    topic?: string;
    transaction?: string;
    version?: number;
    when?: When;
    with_acknowledgements?: boolean;
    with_records?: boolean;
}
export interface Release {
    id?: number;
    lost?: boolean;
    name?: string;
}
export type Heal = Record<string, never>;
export interface CreateTopic {
    topic: string;
    config?: Readonly<Record<string, string | number | boolean>>;
    error?: string;
    node?: Target;
    partitions?: number;
    replicas?: ReadonlyArray<ReadonlyArray<number>>;
    replication_factor?: number;
}
export interface SetConfig {
    topic: string;
    config: Readonly<Record<string, string | number | boolean>>;
}
export interface DeleteTopic {
    topic: string;
}
export interface DeleteRecords {
    topic: string;
    before?: number;
    error?: string;
    log_start?: number;
    node?: Target;
    partition?: number;
}
export interface Compact {
    topic: string;
    offset: number;
    partition?: number;
}
export interface Elect {
    topic: string;
    error?: string;
    partition?: number;
    unclean?: boolean;
}
export interface Reassign {
    topic: string;
    replicas: ReadonlyArray<number>;
    partition?: number;
}
export interface MoveLeader {
    topic: string;
    partition?: number;
    to?: number;
}
export interface LoseRecords {
    topic: string;
    count: number;
    partition?: number;
}
export interface CorruptRecords {
    topic: string;
    offset: number;
    node?: Target;
    partition?: number;
}
export interface SetGroupConfig {
    group: string;
    config: Readonly<Record<string, string | number | boolean>>;
}
export interface MoveCoordinator {
    group?: string;
    partition?: number;
    to?: number;
    topic?: string;
    transaction?: string;
}
export interface ExpireMember {
    group: string;
    client_id?: string;
    member?: string;
}
export interface ExpireTransaction {
    transaction: string;
}
export interface ExpireOffsets {
    group: string;
}
export interface CurrentLeader {
    node: number;
    epoch: number;
}
export interface Header {
    key: string;
    value?: Payload;
}
export interface NewRecord {
    value: Payload;
    headers?: ReadonlyArray<Header>;
    key?: Payload;
}
export interface Produce {
    topic: string;
    acks?: Acks;
    current_leader?: CurrentLeader;
    error?: string;
    headers?: Readonly<Record<string, string | number | boolean>>;
    key?: string | number | boolean;
    node?: Target;
    offset?: number;
    partition?: number;
    pending?: boolean;
    producer?: string;
    producer_epoch?: number;
    records?: ReadonlyArray<NewRecord>;
    sequence?: number;
    timeout_ms?: number;
    timestamp?: number;
    tombstone?: boolean;
    transaction?: string;
    values?: ReadonlyArray<string | number | boolean>;
}
export type AwaitProduce = Record<string, never>;
export interface Commit {
    transaction: string;
}
export interface Abort {
    transaction: string;
}
export interface Poll {
    topic: string;
    consumer?: string;
    error?: string;
    leader_epoch?: number;
    max_wait_ms?: number;
    min_bytes?: number;
    node?: Target;
    pending?: boolean;
    read_committed?: boolean;
    requested_partitions?: number;
    returned_partitions?: number;
    session?: boolean;
    values?: ReadonlyArray<string | number | boolean>;
}
export type AwaitPoll = Record<string, never>;
export interface JoinGroup {
    topic: string;
    group: string;
    consumer: string;
}
export interface CommitOffsets {
    topic: string;
    consumer: string;
    error?: string;
}
export interface ShareFetch {
    topic: string;
    group: string;
    consumer: string;
    delivery_counts?: ReadonlyArray<number>;
    error?: string;
    max_records?: number;
    max_wait_ms?: number;
    node?: Target;
    partition?: number;
    values?: ReadonlyArray<string | number | boolean>;
}
export interface ShareAcknowledge {
    topic: string;
    group: string;
    consumer: string;
    offsets: ReadonlyArray<number>;
    acknowledge_type?: AcknowledgeType;
    error?: string;
    node?: Target;
    partition?: number;
}
export interface EpochOffset {
    epoch: number;
    end_offset: number;
}
export interface Consume {
    topic: string;
    aborted?: ReadonlyArray<number>;
    current_leader?: CurrentLeader;
    diverging?: EpochOffset;
    error?: string;
    high_watermark?: number;
    key?: string | number | boolean;
    last_epoch?: number;
    last_stable_offset?: number;
    leader_epoch?: number;
    log_start?: number;
    node?: Target;
    offset?: number;
    partition?: number;
    pending?: boolean;
    rack?: string;
    read_committed?: boolean;
    redirect?: number;
    replica?: number;
    topic_id?: string;
    values?: ReadonlyArray<string | number | boolean>;
    version?: number;
}
export type AwaitConsume = Record<string, never>;
export interface ListOffsets {
    topic: string;
    at: OffsetSpec;
    error?: string;
    leader_epoch?: number;
    node?: Target;
    offset?: number;
    partition?: number;
    version?: number;
}
export interface EpochEnd {
    topic: string;
    epoch: number;
    error?: string;
    found?: EpochOffset;
    leader_epoch?: number;
    node?: Target;
    partition?: number;
}
export interface ReadReplica {
    topic: string;
    node?: Target;
    partition?: number;
}
export interface Wait {
    after_us?: number;
    committed?: number;
    controller?: Who;
    controller_epoch?: number;
    delayed_fetches?: number;
    duplicated?: ReadonlyArray<string | number | boolean>;
    elr?: ReadonlyArray<number>;
    fault?: string;
    group?: string;
    has_log?: boolean;
    high_watermark?: number;
    hits?: number;
    isr?: ReadonlyArray<number>;
    lag?: number;
    last_known?: ReadonlyArray<number>;
    last_stable_offset?: number;
    leader?: Who;
    leader_epoch?: number;
    live?: ReadonlyArray<number>;
    log_end?: number;
    log_start?: number;
    lost?: ReadonlyArray<string | number | boolean>;
    metadata_brokers?: ReadonlyArray<number>;
    metadata_topics?: ReadonlyArray<string | number | boolean>;
    min_controller_epoch?: number;
    min_duplicated?: number;
    min_high_watermark?: number;
    min_lost?: number;
    node?: Target;
    not_leader?: number;
    own_isr?: ReadonlyArray<number>;
    partition?: number;
    read_committed?: boolean;
    role?: Role;
    timeout_ms?: number;
    topic?: string;
    values?: ReadonlyArray<string | number | boolean>;
}
export interface Expect {
    after_us?: number;
    committed?: number;
    controller?: Who;
    controller_epoch?: number;
    delayed_fetches?: number;
    duplicated?: ReadonlyArray<string | number | boolean>;
    elr?: ReadonlyArray<number>;
    fault?: string;
    group?: string;
    has_log?: boolean;
    high_watermark?: number;
    hits?: number;
    isr?: ReadonlyArray<number>;
    lag?: number;
    last_known?: ReadonlyArray<number>;
    last_stable_offset?: number;
    leader?: Who;
    leader_epoch?: number;
    live?: ReadonlyArray<number>;
    log_end?: number;
    log_start?: number;
    lost?: ReadonlyArray<string | number | boolean>;
    metadata_brokers?: ReadonlyArray<number>;
    metadata_topics?: ReadonlyArray<string | number | boolean>;
    min_controller_epoch?: number;
    min_duplicated?: number;
    min_high_watermark?: number;
    min_lost?: number;
    node?: Target;
    not_leader?: number;
    own_isr?: ReadonlyArray<number>;
    partition?: number;
    read_committed?: boolean;
    role?: Role;
    timeout_ms?: number;
    topic?: string;
    values?: ReadonlyArray<string | number | boolean>;
}
export interface Sleep {
    duration_ms: number;
}
export type Reset = Record<string, never>;
export interface Actions {
    "kill": Kill;
    "stop": Stop;
    "start": Start;
    "freeze": Freeze;
    "thaw": Thaw;
    "rolling-restart": RollingRestart;
    "change-address": ChangeAddress;
    "campaign": Campaign;
    "power-loss": PowerLoss;
    "wipe": Wipe;
    "fail-disk": FailDisk;
    "slow-disk": SlowDisk;
    "full-disk": FullDisk;
    "repair-disk": RepairDisk;
    "isolate": Isolate;
    "cut": Cut;
    "slow": Slow;
    "hold": Hold;
    "drop": Drop;
    "client-fault": ClientFault;
    "release": Release;
    "heal": Heal;
    "create-topic": CreateTopic;
    "set-config": SetConfig;
    "delete-topic": DeleteTopic;
    "delete-records": DeleteRecords;
    "compact": Compact;
    "elect": Elect;
    "reassign": Reassign;
    "move-leader": MoveLeader;
    "lose-records": LoseRecords;
    "corrupt-records": CorruptRecords;
    "set-group-config": SetGroupConfig;
    "move-coordinator": MoveCoordinator;
    "expire-member": ExpireMember;
    "expire-transaction": ExpireTransaction;
    "expire-offsets": ExpireOffsets;
    "produce": Produce;
    "await-produce": AwaitProduce;
    "commit": Commit;
    "abort": Abort;
    "poll": Poll;
    "await-poll": AwaitPoll;
    "join-group": JoinGroup;
    "commit-offsets": CommitOffsets;
    "share-fetch": ShareFetch;
    "share-acknowledge": ShareAcknowledge;
    "consume": Consume;
    "await-consume": AwaitConsume;
    "list-offsets": ListOffsets;
    "epoch-end": EpochEnd;
    "read-replica": ReadReplica;
    "wait": Wait;
    "expect": Expect;
    "sleep": Sleep;
    "reset": Reset;
}
export type Action = {
    [Name in keyof Actions]: Pick<Actions, Name>;
}[keyof Actions];
export declare const actionNames: readonly ["kill", "stop", "start", "freeze", "thaw", "rolling-restart", "change-address", "campaign", "power-loss", "wipe", "fail-disk", "slow-disk", "full-disk", "repair-disk", "isolate", "cut", "slow", "hold", "drop", "client-fault", "release", "heal", "create-topic", "set-config", "delete-topic", "delete-records", "compact", "elect", "reassign", "move-leader", "lose-records", "corrupt-records", "set-group-config", "move-coordinator", "expire-member", "expire-transaction", "expire-offsets", "produce", "await-produce", "commit", "abort", "poll", "await-poll", "join-group", "commit-offsets", "share-fetch", "share-acknowledge", "consume", "await-consume", "list-offsets", "epoch-end", "read-replica", "wait", "expect", "sleep", "reset"];
