/** A key, value or header value: text, null or encoded bytes. */
export type Payload = string | null | {
    hex: string;
} | {
    base64: string;
};
/** A kind of traffic between nodes. */
export type Plane = "data" | "control";
/** The effect of a client fault. */
export type ClientFaultAction = "error" | "drop-response" | "delay" | "throttle" | "disconnect" | "black-hole" | "stale-metadata" | "pause" | "unreachable" | "max-version";
/** Whether a fault comes before or after the request takes effect. */
export type When = "before" | "after";
/** What a member does with a record that it has acquired. */
export type AcknowledgeType = "accept" | "release" | "reject" | "renew";
/** Work that a node otherwise does when a timer fires or a request arrives. */
export type Task = "expire-session" | "rebalance" | "end-recovery-wait" | "expire-recovery" | "suspend-maintenance" | "expire-followers" | "checkpoint-epochs" | "checkpoint-log-start" | "checkpoint-high-watermark" | "write-back" | "delete-records" | "retention" | "repeat-alter-partition" | "fail-over" | "reassign" | "cancel-reassignment" | "set-min-isr" | "unregister-broker";
/** The role that a replica believes it has. */
export type Role = "leader" | "follower" | "offline";
/**
 * a node id, controller, leader:TOPIC[:PARTITION], coordinator:GROUP,
 * transaction-coordinator:ID or share-coordinator:TOPIC:PARTITION:GROUP
 */
export type Target = number | string;
/** a node id, a role such as leader:TOPIC, or any */
export type Endpoint = number | string;
/** 0, 1 or all */
export type Acks = number | "all";
/** earliest, latest or a timestamp in milliseconds */
export type OffsetSpec = number | "earliest" | "latest";
/** a node id, any or none */
export type Who = number | "any" | "none";
/**
 * Crashes a node.
 *
 * A process gets SIGKILL, and an in-process node's threads end. Written data survives in the
 * page cache.
 */
export interface Kill {
    /** A node id or role. */
    node: Target;
}
/**
 * Shuts a node down cleanly.
 *
 * The node hands over its leaderships first. Returns when it has stopped.
 */
export interface Stop {
    /** A node id or role. */
    node: Target;
}
/**
 * Starts a node that is down.
 *
 * Returns when the node has opened its logs and ports, which is before it has rejoined the
 * cluster. Fails with the cause if the node exits first, and is rejected if all of its log
 * directories have failed. On Apache Kafka, it returns when the JVM has been launched.
 */
export interface Start {
    /** A node id or role. */
    node: Target;
}
/**
 * Suspends a node, whose sockets stay open.
 *
 * A process gets SIGSTOP. An in-process node's threads stop at their next send, file operation
 * or controller step, as they do for `kill`. A sync or controller step that has begun may still
 * finish, and clients still receive what is already in socket buffers.
 */
export interface Freeze {
    /** A node id or role. */
    node: Target;
}
/** Resumes a frozen node. */
export interface Thaw {
    /** A node id or role. */
    node: Target;
}
/**
 * Restarts the brokers cleanly, one at a time.
 *
 * Each rejoins its ISRs before the next one stops. All brokers must be running.
 */
export type RollingRestart = Record<string, never>;
/**
 * Restarts a broker at another address, as when its pod is rescheduled.
 *
 * The broker stops cleanly if it is running, and returns with the same id and data on new
 * client ports. The old ones refuse connections, so clients need another broker to find it.
 * Returns when it is serving. Its controller and metrics keep their ports. `reset` moves it
 * back, as does starting the cluster again. Rejected for nodes on other hosts, and if
 * `--advertise` or `advertised.listeners` fixes the port.
 */
export interface ChangeAddress {
    /** A node id or role. */
    node: Target;
}
/**
 * Makes a controller the active one.
 *
 * Holds the other controllers' Raft messages to force elections until it wins, so the
 * controller epoch can rise by more than one. Does nothing if it is active already.
 */
export interface Campaign {
    /** A node id or role. */
    node: Target;
}
/**
 * Crashes a node and discards every write that it has not synced.
 *
 * The node stays down until `start`. On Apache Kafka, each log is truncated to its recovery
 * point, which the broker checkpoints five times a second.
 */
export interface PowerLoss {
    /** A node id or role. */
    node: Target;
}
/**
 * Crashes a node if it is running, and replaces its disk with an empty, healthy one.
 *
 * The node stays down until `start`. On Apache Kafka, the new disk is formatted.
 */
export interface Wipe {
    /** A node id or role. */
    node: Target;
}
/**
 * Fails a log directory.
 *
 * On a real node, the directory is renamed and a file takes its path, so open files keep
 * working but nothing new can be opened. The node notices when it opens a log file, as at a
 * segment roll, or checkpoints (`replica.high.watermark.checkpoint.interval.ms`) an offset that
 * has changed, so an idle directory is not noticed. It exits if it has no other log directory.
 */
export interface FailDisk {
    /** A node id or role. */
    node: Target;
    /** The directory's index in `log.dirs`. The default is 0. */
    dir?: number;
}
/**
 * Delays each sync of a node's disk.
 *
 * Produce requests wait for a sync only with `flush.messages`.
 */
export interface SlowDisk {
    /** A node id or role. */
    node: Target;
    /** The delay of each sync, from 1 to 60000. */
    latency_ms: number;
}
/**
 * Fails a node's writes with ENOSPC.
 *
 * A failed write takes its log directory offline. The node exits when it has none left, also
 * after a `start` without `repair-disk`.
 */
export interface FullDisk {
    /** A node id or role. */
    node: Target;
}
/**
 * Repairs a node's failed, slow or full disk.
 *
 * An offline log directory returns at the node's next start.
 */
export interface RepairDisk {
    /** A node id or role. */
    node: Target;
}
/**
 * Delays each access to the remote tier, until `repair-tier`.
 *
 * A fetch that waits for the tier for longer than `remote.fetch.max.wait.ms` returns no
 * records. Local reads and replication are not delayed. Like a disk fault, it lasts through
 * `heal` and restarts. Rejected on a cluster without `remote.log.storage.system.enable`.
 */
export interface SlowTier {
    /** The delay of each access, from 1 to 60000. */
    latency_ms: number;
    /** A broker's id or role. The default is all brokers. */
    node?: Target;
}
/**
 * Makes the remote tier unavailable, until `repair-tier`.
 *
 * A fetch below the local log start offset gets `UNKNOWN_SERVER_ERROR`. No segment is copied,
 * so the local log grows, and a follower that must start from the tier waits. The tier's
 * contents are kept. In other respects, it is like `slow-tier`.
 */
export interface FailTier {
    /** A broker's id or role. The default is all brokers. */
    node?: Target;
}
/** Ends `slow-tier` and `fail-tier`. */
export interface RepairTier {
    /** A broker's id or role. The default is all brokers. */
    node?: Target;
}
/**
 * Partitions a node from all other nodes, but not from clients.
 *
 * This is a `cut` of both planes in both directions.
 */
export interface Isolate {
    /** A node id or role. */
    node: Target;
}
/**
 * Partitions the network between nodes.
 *
 * Connections stall silently, and resume when the fault is removed. Each direction is a fault
 * with its own id.
 */
export interface Cut {
    /** Whether the opposite direction is blocked too. The default is true. */
    both_ways?: boolean;
    /** The sending node. The default is `any`. */
    from?: Endpoint;
    /** A name by which later actions can refer to this fault. */
    name?: string;
    /** `data` (between brokers) or `control` (to and between controllers). The default is both. */
    plane?: Plane;
    /** The receiving node. The default is `any`. */
    to?: Endpoint;
}
/**
 * Adds latency or limits bandwidth between nodes.
 *
 * Requires `latency_ms`, `bytes_per_second` or both. Each direction is a fault with its own id.
 */
export interface Slow {
    /** Whether the opposite direction is slow too. The default is false. */
    both_ways?: boolean;
    /** The bandwidth of each connection. */
    bytes_per_second?: number;
    /** The sending node. The default is `any`. */
    from?: Endpoint;
    /** The added latency, up to 60000. */
    latency_ms?: number;
    /** A name by which later actions can refer to this fault. */
    name?: string;
    /** `data` (between brokers) or `control` (to and between controllers). The default is both. */
    plane?: Plane;
    /** The receiving node. The default is `any`. */
    to?: Endpoint;
}
/**
 * Holds messages of one type between nodes, until `release` or `heal`.
 *
 * Between brokers, later messages on the connection wait too, and the sender blocks once 8 MiB
 * are held. If a controller request or its response is held for longer than
 * `controller.quorum.request.timeout.ms`, the sender retries, and the retry is held too.
 */
export interface Hold {
    /**
     * The requests of a Kafka API (`Fetch`), its responses (`response:Fetch`), committed metadata
     * from a controller (`metadata-stream`), or `raft` between controllers. A response is sent by
     * the node that handled the request. `heartbeat` means `BrokerHeartbeat`. An API that only
     * clients use is rejected; use `client-fault`.
     */
    message: string;
    /** The sending node. The default is `any`. */
    from?: Endpoint;
    /** A name by which later actions can refer to this fault. */
    name?: string;
    /** `data` (between brokers) or `control` (to and between controllers). The default is both. */
    plane?: Plane;
    /** The receiving node. The default is `any`. */
    to?: Endpoint;
}
/**
 * Drops messages of one type between nodes.
 *
 * A connection between brokers closes, and a controller request gets no response. `raft` and
 * `metadata-stream` are streams, which can be held or cut but not dropped.
 */
export interface Drop {
    /**
     * The requests of a Kafka API (`Fetch`), its responses (`response:Fetch`), committed metadata
     * from a controller (`metadata-stream`), or `raft` between controllers. A response is sent by
     * the node that handled the request. `heartbeat` means `BrokerHeartbeat`. An API that only
     * clients use is rejected; use `client-fault`.
     */
    message: string;
    /** The sending node. The default is `any`. */
    from?: Endpoint;
    /** A name by which later actions can refer to this fault. */
    name?: string;
    /** `data` (between brokers) or `control` (to and between controllers). The default is both. */
    plane?: Plane;
    /** The receiving node. The default is `any`. */
    to?: Endpoint;
}
/**
 * Injects an error, delay or disconnect into the requests of clients.
 *
 * The `action` is one of these:
 *
 * - `error` responds with `error`. The request is applied only with `when: after`.
 * - `drop-response` applies the request, and closes the connection once the response is ready:
 *   a lost acknowledgement.
 * - `disconnect` closes the connection without applying the request.
 * - `black-hole` neither applies the request nor responds. Later requests on the connection
 *   wait too.
 * - `delay` responds `delay_ms` late. The request is applied after the delay, even if the
 *   client has disconnected, or before it with `when: after`.
 * - `pause` holds the request, or with `when: after` its response, until `release` or `heal`.
 *   Later requests on the connection wait too. A hit is counted once the request is paused, so
 *   a `wait` for the fault returns at that moment.
 * - `unreachable` resets the open connections of clients, and each new one at its first
 *   request. It takes only `node`, `client_id` and `count`, which counts new connections.
 * - `max-version` advertises and serves `api` only up to `version`, as an older broker does. It
 *   resets open connections, so that clients negotiate again. It also takes `node` and
 *   `client_id`.
 * - `throttle` responds at once with a throttle time of `delay_ms`, and then mutes the
 *   connection for that long (KIP-219). A throttled fetch still returns its records.
 * - `stale-metadata` serves the Metadata and DescribeTopicPartitions responses from when the
 *   fault was injected. With `topic` or `partition`, only those entries are stale, and the old
 *   brokers stay listed; without them, newer topics are unknown. Leader hints in Produce and
 *   Fetch responses (KIP-951) are never stale. Not on Apache Kafka.
 *
 * A request must match every filter that is set: `api`, `topic`, `partition`, `group`,
 * `transaction`, `with_records`, `with_acknowledgements`, `client_id`, `service` and `node`.
 * Without filters, every client request matches, including ApiVersions. Requests between nodes
 * never match, nor do those of `describe`, `check`, `health` and waits. A fault that
 * contradicts itself or can never match is rejected.
 *
 * Hits are counted per request for the whole cluster, before the client sees the effect, and
 * stay exact across leader changes and restarts. A fault that has reached its `count` stays
 * listed until it is removed, and a cluster has at most 100 client faults. A frozen broker
 * learns of a new fault just after it thaws, so queued requests may miss it.
 *
 * Several faults apply oldest first. A part of a request that an `error` or `drop-response` has
 * hit matches only later delays and throttles, so two errors with `count: 1` hit two successive
 * requests. `disconnect` and `black-hole` hide a request from all later faults. `unreachable`
 * and `max-version` come before all others, and a `pause` with `when: after` and faults
 * `with_records` come last.
 */
export interface ClientFault {
    /**
     * `error`, `drop-response`, `disconnect`, `black-hole`, `delay`, `pause`, `throttle`,
     * `stale-metadata`, `unreachable` or `max-version`.
     */
    action: ClientFaultAction;
    /** A Kafka API, such as `Produce`. */
    api?: string;
    /** The client's `client.id`. */
    client_id?: string;
    /** Number of requests to affect. The default is all. */
    count?: number;
    /** The time of a `delay` or `throttle`, from 1 to 60000. For longer, use `black-hole`. */
    delay_ms?: number;
    /** The Kafka error to return, such as `NOT_ENOUGH_REPLICAS`. */
    error?: string;
    /**
     * A group that the request names. Fetch names none; match a consumer's fetches by
     * `client_id`.
     */
    group?: string;
    /** A name by which later actions can refer to this fault. */
    name?: string;
    /** The broker that receives the request. The default is `any`. */
    node?: Endpoint;
    /** A partition that the request names. */
    partition?: number;
    /** The probability that each later match is affected: above 0 and at most 1. */
    probability?: number;
    /** Random seed for `probability`. The same seed affects the same matches. */
    seed?: number;
    /** The `--service` that sends the request. Only a scenario that runs services knows them. */
    service?: string;
    /** Number of matching requests to let through first. */
    skip?: number;
    /** A topic that the request names, by name or id. It need not exist yet. */
    topic?: string;
    /** A `transactional.id` that the request names. */
    transaction?: string;
    /** The highest version of `api` for `max-version`, or -1 for a broker without that API. */
    version?: number;
    /**
     * Whether an `error`, `delay` or `pause` comes `before` (the default) or `after` the request
     * is applied.
     */
    when?: When;
    /**
     * Match only ShareFetch and ShareAcknowledge requests that acknowledge records. An error then
     * fails only the acknowledgements.
     */
    with_acknowledgements?: boolean;
    /** Match only fetches that return records. The fault must come after the request. */
    with_records?: boolean;
}
/**
 * Removes one network or client fault, given either its `name` or its `id`.
 *
 * Its held messages are delivered in order, the connections that it black-holes close, and its
 * delays and pauses end. A muted connection stays muted until its time is up.
 *
 * With `lost`, a paused connection closes instead. A request that was paused before it took
 * effect is then never applied, nor are those behind it.
 */
export interface Release {
    /** The id that was returned when the fault was injected. */
    id?: number;
    /** Whether held messages and paused requests are discarded instead of delivered. */
    lost?: boolean;
    /** The name that the fault was given, or its id as text. */
    name?: string;
}
/**
 * Removes all network and client faults, and delivers held messages and paused requests.
 *
 * Nodes, disks and the remote tier are not affected.
 */
export type Heal = Record<string, never>;
/** Creates a topic, and waits until every partition has a leader that is serving. */
export interface CreateTopic {
    /** Topic name. */
    topic: string;
    /** Topic configuration. */
    config?: Readonly<Record<string, string | number | boolean>>;
    /** With `node`, the Kafka error that is expected. */
    error?: string;
    /** The broker to send one request to. By default, any broker is tried until one succeeds. */
    node?: Target;
    /** Number of partitions, up to 10,000, if `replicas` is omitted. The default is 1. */
    partitions?: number;
    /** One list of brokers per partition, preferred leader first. */
    replicas?: ReadonlyArray<ReadonlyArray<number>>;
    /** Replicas per partition, if `replicas` is omitted. The default is up to 3. */
    replication_factor?: number;
}
/** Changes a topic's configuration. */
export interface SetConfig {
    /** Topic name. */
    topic: string;
    /** Topic configuration. */
    config: Readonly<Record<string, string | number | boolean>>;
}
/** Deletes a topic. */
export interface DeleteTopic {
    /** Topic name. */
    topic: string;
}
/** Advances a partition's log start offset. */
export interface DeleteRecords {
    /** Topic name. */
    topic: string;
    /** The first offset to keep. The default is the high watermark. */
    before?: number;
    /** The Kafka error that is expected. By default, the request must succeed. */
    error?: string;
    /** The expected log start offset. */
    log_start?: number;
    /** The broker to send to. The default is the leader. */
    node?: Target;
    /** Partition index. The default is 0. */
    partition?: number;
}
/**
 * Waits until the leader's log cleaner has removed a record or transaction marker.
 *
 * The cleaner skips the active segment, so this produces a record with the key `filler` four
 * times a second. The topic needs `cleanup.policy=compact` and a short `segment.ms`. The
 * outcome's `offset` is that of the last filler record.
 */
export interface Compact {
    /** Topic name. */
    topic: string;
    /** The offset of the record or marker that must disappear. */
    offset: number;
    /** Partition index. The default is 0. */
    partition?: number;
}
/** Requests a preferred or unclean leader election. */
export interface Elect {
    /** Topic name. */
    topic: string;
    /** The Kafka error that is expected. By default, the request must succeed. */
    error?: string;
    /** Partition index. The default is 0. */
    partition?: number;
    /** Whether a replica outside the ISR may be elected, instead of the preferred replica. */
    unclean?: boolean;
}
/** Starts to move a partition to other brokers. */
export interface Reassign {
    /** Topic name. */
    topic: string;
    /** The new replicas, preferred leader first. */
    replicas: ReadonlyArray<number>;
    /** Partition index. The default is 0. */
    partition?: number;
}
/** Cancels a partition's reassignment. */
export interface CancelReassignment {
    /** Topic name. */
    topic: string;
    /** Partition index. The default is 0. */
    partition?: number;
}
/**
 * Removes a broker's registration, as when it is decommissioned.
 *
 * A broker that is running registers again.
 */
export interface UnregisterBroker {
    /** A node id or role. */
    node: Target;
}
/** Turns the feature of eligible leader replicas (KIP-966) on or off. */
export interface SetElr {
    /** Whether the feature is on. */
    enabled: boolean;
}
/**
 * Moves a partition's leadership to another in-sync replica.
 *
 * Returns when the new leader is serving. The replica list keeps its order.
 */
export interface MoveLeader {
    /** Topic name. */
    topic: string;
    /** Partition index. The default is 0. */
    partition?: number;
    /** The new leader. The default is the next in-sync replica. */
    to?: number;
}
/**
 * Makes a partition lose its last records through an unclean election.
 *
 * Every replica must be running and in sync, and the action returns when they are again:
 *
 * 1. All replicas but one follower go offline. A broker that is also a controller is fenced
 * instead of stopped, which keeps the quorum but takes `broker.session.timeout.ms`. With one
 * replica, this step is skipped. 2. The remaining replica stops, loses the tail of its log, and
 * restarts as if it had crashed. 3. An unclean election makes it the leader in a new epoch. The
 * others return and truncate to its log.
 *
 * A consumer that had read the lost records then detects the truncation (KIP-320). The topic's
 * configuration does not change. Other partitions on these brokers are briefly unavailable, but
 * lose nothing.
 *
 * If `count` ends inside a batch, the rest of the batch is kept. Transaction markers are not
 * counted, but those after the first lost record are lost too, which can leave a transaction
 * open. If the partition has fewer than `count` records, nothing changes.
 */
export interface LoseRecords {
    /** Topic name. */
    topic: string;
    /** Number of records to lose, up to 100,000. */
    count: number;
    /** Partition index. The default is 0. */
    partition?: number;
}
/**
 * Corrupts the batch that holds an offset, on one replica's disk.
 *
 * The batch's stored checksum is inverted. Brokers do not verify what they serve, so a consumer
 * that fetches the batch gets a checksum error. One that skips the check, as librdkafka does
 * without `check.crcs=true`, reads the records unchanged.
 *
 * - The other replicas stay intact, so `move-leader` lets consumers continue. A follower that
 *   has yet to copy the batch rejects it, and cannot catch up with this leader. - The damage
 *   survives a clean restart. If recovery after a crash rereads the batch, the broker truncates
 *   its log there, and copies the rest from the new leader if there is one.
 * - `consume`, `read-replica` and `highwater check` report the damage. To `values`, `lost` and
 *   a scenario's final count, the segment ends before the batch. A scenario's invariant checks
 *   treat the batch as intact.
 *
 * The outcome's `offset` is the batch's first offset.
 */
export interface CorruptRecords {
    /** Topic name. */
    topic: string;
    /** The offset of any record in the batch. It must be below the high watermark. */
    offset: number;
    /** The replica's broker. The default is the leader. */
    node?: Target;
    /** Partition index. The default is 0. */
    partition?: number;
}
/**
 * Changes a group's configuration.
 *
 * The group need not exist yet. A share group starts at the end of a partition unless
 * `share.auto.offset.reset` is set before its first fetch.
 */
export interface SetGroupConfig {
    /** The group id. */
    group: string;
    /** Group configuration, such as `share.auto.offset.reset`. */
    config: Readonly<Record<string, string | number | boolean>>;
}
/**
 * Moves the coordinator of a group, a transactional id or a share partition to another broker.
 *
 * This is `move-leader` on its partition of the internal topic, so other ids in that partition
 * move too. Returns when the new coordinator has loaded its state. The id need not exist yet.
 */
export interface MoveCoordinator {
    /** A group id. */
    group?: string;
    /** With `topic`, the partition index. The default is 0. */
    partition?: number;
    /** The new coordinator. The default is the next in-sync replica. */
    to?: number;
    /** With `group`, selects the share coordinator of a partition of this topic instead. */
    topic?: string;
    /** A `transactional.id`. */
    transaction?: string;
}
/**
 * Removes members from a group, as if their sessions had timed out.
 *
 * It covers both group protocols, static members, and clients that are still joining. The
 * remaining members rebalance, and a removed one gets `UNKNOWN_MEMBER_ID`, also for a JoinGroup
 * or SyncGroup that is waiting. The outcome's `expired` has the member ids, and the action
 * succeeds if there are none.
 *
 * On Apache Kafka, the members' requests are held until their sessions have timed out.
 */
export interface ExpireMember {
    /** The group id. */
    group: string;
    /** Selects the members with this `client.id`. The default is all. */
    client_id?: string;
    /** Selects the member with this member id or `group.instance.id`. The default is all. */
    member?: string;
}
/**
 * Aborts an open transaction, as if its `transaction.timeout.ms` had passed.
 *
 * The coordinator bumps the epoch, which fences the producer. Returns when the markers are
 * written, or with a `warning` if a partition delays them. The outcome's `expired` has the id,
 * and the action succeeds without it if no transaction is open.
 *
 * On Apache Kafka, EndTxn is held until the transaction has timed out.
 */
export interface ExpireTransaction {
    /**
     * The producer's `transactional.id`. For `commit` and `abort`, an earlier `produce` must have
     * used it.
     */
    transaction: string;
}
/**
 * Deletes a group's committed offsets, as if `offsets.retention.minutes` had passed.
 *
 * An empty group is deleted with its last offset. As in Kafka, an offset does not expire while
 * a member subscribes to its topic, or while an open transaction is committing it. Such offsets
 * are named in a `warning`, and the action fails if all are kept: stop the consumers and use
 * `expire-member` first. The outcome's `expired` has the partitions.
 */
export interface ExpireOffsets {
    /** The group id. */
    group: string;
}
/** The leader that accompanies a leadership error. */
export interface CurrentLeader {
    /** The leader's id, or -1. */
    node: number;
    /** Its leader epoch, or -1. */
    epoch: number;
}
export interface Header {
    key: string;
    value?: Payload;
}
/** One record of a `produce`. */
export interface NewRecord {
    /** Its value, or null for a tombstone. */
    value: Payload;
    headers?: ReadonlyArray<Header>;
    /** Its key. The default is the `key` of the `produce`. */
    key?: Payload;
}
/**
 * Produces one batch.
 *
 * Fails unless the batch is acknowledged, or rejected with `error`. It is sent once, with the
 * client id `testkit`, and client faults apply to it. A closed connection is reported as
 * `NETWORK_EXCEPTION`, and no response as `REQUEST_TIMED_OUT`.
 *
 * In `records`, a key, value or header value is text, `{hex: ff00}` or `{base64: /wA=}`, and
 * `value: null` is a tombstone. `headers` is a map, or a list of `{key, value}` where their
 * order matters or a name repeats. For example: `records: [{key: a, value: {hex: ff00},
 * headers: {trace: 7}}, {key: b, value: null}]`.
 */
export interface Produce {
    /** Topic name. */
    topic: string;
    /** `0`, `1` or `all`. The default is `all`. */
    acks?: Acks;
    /**
     * The `node` and `epoch` of the leader that the response is expected to name, with its
     * endpoint (KIP-951). Both are -1 for none.
     */
    current_leader?: CurrentLeader;
    /** The Kafka error that is expected instead of an acknowledgement. */
    error?: string;
    /** Headers for every record, which are sent in the order of their names. */
    headers?: Readonly<Record<string, string | number | boolean>>;
    /** The key of every record that has none of its own. By default, they have none. */
    key?: string | number | boolean;
    /** The broker to send to. The default is the leader. */
    node?: Target;
    /** The offset that the first record is expected to get. */
    offset?: number;
    /** Partition index. The default is 0. */
    partition?: number;
    /**
     * Whether to continue without the response. `await-produce` reads and checks it. Up to 500
     * can be pending.
     */
    pending?: boolean;
    /** The name of an idempotent producer, which gets a producer id when it is first used. */
    producer?: string;
    /** The epoch of the `producer` or `transaction`. The default is the one that it was given. */
    producer_epoch?: number;
    /**
     * Instead of `values`, records that each have a `value` and optionally a `key` and `headers`.
     * The same limits apply.
     */
    records?: ReadonlyArray<NewRecord>;
    /** The first record's sequence number. The default follows that producer's last batch. */
    sequence?: number;
    /** The request's timeout. The default is 10 seconds. */
    timeout_ms?: number;
    /** The Unix time of every record, in milliseconds. The default is now. */
    timestamp?: number;
    /** Whether to send one record with `key` and a null value, instead of `values`. */
    tombstone?: boolean;
    /** A `transactional.id`. The batch joins that producer's open transaction, or starts one. */
    transaction?: string;
    /**
     * One value per record: up to 100,000 values and 8 MiB, or 1 MiB over HTTP and on the command
     * line.
     */
    values?: ReadonlyArray<string | number | boolean>;
}
/** Waits for the response to the oldest pending `produce`, and checks it. */
export type AwaitProduce = Record<string, never>;
/**
 * Commits a producer's open transaction.
 *
 * Returns once the coordinator has decided, which is before the markers are written.
 */
export interface Commit {
    /**
     * The producer's `transactional.id`. For `commit` and `abort`, an earlier `produce` must have
     * used it.
     */
    transaction: string;
}
/**
 * Aborts a producer's open transaction.
 *
 * Returns once the coordinator has decided, which is before the markers are written.
 */
export interface Abort {
    /**
     * The producer's `transactional.id`. For `commit` and `abort`, an earlier `produce` must have
     * used it.
     */
    transaction: string;
}
/**
 * Sends one Fetch request as a consumer that keeps its positions, and checks the response.
 *
 * The request covers all partitions of the topic that one broker leads. The outcome's `fetch`
 * has the time waited and the number of partitions in the request and response.
 */
export interface Poll {
    /** Topic name. */
    topic: string;
    /**
     * The consumer's name. Each consumer starts at the log start, and continues where its last
     * poll ended.
     */
    consumer?: string;
    /** The Kafka error that is expected. By default, the request must succeed. */
    error?: string;
    /** The current leader epoch that the client knows, for the broker to validate. */
    leader_epoch?: number;
    /** The consumer's `fetch.max.wait.ms`. The default is 500. */
    max_wait_ms?: number;
    /** The consumer's `fetch.min.bytes`. The default is 1. */
    min_bytes?: number;
    /** The broker to send to. The default is the leader of partition 0. */
    node?: Target;
    /** Whether to continue without the response. `await-poll` reads and checks it. */
    pending?: boolean;
    /** Whether to stop at the last stable offset and drop aborted records. */
    read_committed?: boolean;
    /** The expected number of partitions in the request. */
    requested_partitions?: number;
    /** The expected number of partitions in the response. */
    returned_partitions?: number;
    /**
     * Whether to create or continue a fetch session (KIP-227). It outlasts a partition's error.
     * After any other failure, the next poll creates a new one.
     */
    session?: boolean;
    /** The expected values, ordered by partition. */
    values?: ReadonlyArray<string | number | boolean>;
}
/** Waits for the response to a pending `poll`, and checks it. */
export type AwaitPoll = Record<string, never>;
/**
 * Adds a `poll` consumer to a group with the classic protocol, and completes the rebalance.
 *
 * The earlier members rejoin, and the partitions are assigned round-robin. Each member then
 * polls only its own, from the group's committed offsets or else the log start. The group must
 * have no other clients. Members send no heartbeats between actions, and their sessions last 30
 * minutes. One that `expire-member` has removed keeps its partitions and positions until it
 * joins again, like a consumer that has stalled.
 */
export interface JoinGroup {
    /** Topic name. */
    topic: string;
    /** The group id. */
    group: string;
    /** The consumer's name in `poll`, which becomes its `client.id`. */
    consumer: string;
}
/**
 * Commits a group member's positions in the generation that it last joined, and checks the
 * response.
 *
 * The outcome's `offset` is that of its first partition.
 */
export interface CommitOffsets {
    /** Topic name. */
    topic: string;
    /** The consumer's name in `join-group`. */
    consumer: string;
    /** The Kafka error that is expected. By default, the request must succeed. */
    error?: string;
}
/**
 * Sends one ShareFetch request as a member of a share group, and checks the response.
 *
 * The first one joins the group. The member keeps one connection and share session, so its
 * records stay acquired until it acknowledges them, their locks expire, or it fetches from
 * another broker. It sends no heartbeats between actions. The acquire mode is `record_limit`. A
 * closed connection is reported as `NETWORK_EXCEPTION`.
 */
export interface ShareFetch {
    /** Topic name. */
    topic: string;
    /** The share group's id. */
    group: string;
    /** The member's name, which is also its `client.id`. */
    consumer: string;
    /** The expected delivery count of each acquired record. */
    delivery_counts?: ReadonlyArray<number>;
    /** The Kafka error that is expected. By default, the request must succeed. */
    error?: string;
    /** The most records to acquire. The default is 500. */
    max_records?: number;
    /** The consumer's `fetch.max.wait.ms`. The default is 500. */
    max_wait_ms?: number;
    /** The broker to send to. The default is the leader. */
    node?: Target;
    /** Partition index. The default is 0. */
    partition?: number;
    /** The expected values of the acquired records. */
    values?: ReadonlyArray<string | number | boolean>;
}
/** Sends one ShareAcknowledge request for a `share-fetch` member, and checks the response. */
export interface ShareAcknowledge {
    /** Topic name. */
    topic: string;
    /** The share group's id. */
    group: string;
    /** The member's name, as in `share-fetch`. */
    consumer: string;
    /** The records' offsets, in ascending order. */
    offsets: ReadonlyArray<number>;
    /** `accept` (the default), `release`, `reject` or `renew`. */
    acknowledge_type?: AcknowledgeType;
    /** The Kafka error that is expected. By default, the request must succeed. */
    error?: string;
    /** The broker to send to. The default is the one that the member last fetched from. */
    node?: Target;
    /** Partition index. The default is 0. */
    partition?: number;
}
/** A leader epoch and the offset at which it ends. Both are -1 for an unknown epoch. */
export interface EpochOffset {
    /** The leader epoch. */
    epoch: number;
    /** The offset after the epoch's last record. */
    end_offset: number;
}
/**
 * Fetches a partition up to its high watermark, and checks the response.
 *
 * Reads at most 100,000 records. As for `produce`, `error` can be `NETWORK_EXCEPTION` or
 * `REQUEST_TIMED_OUT`.
 */
export interface Consume {
    /** Topic name. */
    topic: string;
    /** With `read_committed`, the expected first offset of each aborted transaction, in order. */
    aborted?: ReadonlyArray<number>;
    /**
     * The `node` and `epoch` of the leader that the response is expected to name, with its
     * endpoint (KIP-951). Both are -1 for none.
     */
    current_leader?: CurrentLeader;
    /**
     * The expected diverging `epoch` and its `end_offset`. By default, the response must have
     * none.
     */
    diverging?: EpochOffset;
    /** The Kafka error that is expected. By default, the request must succeed. */
    error?: string;
    /** The expected high watermark. */
    high_watermark?: number;
    /** Keeps only the records with this key. */
    key?: string | number | boolean;
    /** The epoch of the last record that the consumer has read, to detect truncation. */
    last_epoch?: number;
    /** The expected last stable offset. */
    last_stable_offset?: number;
    /** The current leader epoch that the client knows, for the broker to validate. */
    leader_epoch?: number;
    /** The expected log start offset. */
    log_start?: number;
    /** The broker to send to. The default is the leader. */
    node?: Target;
    /** The first offset. The default is the log start offset. */
    offset?: number;
    /** Partition index. The default is 0. */
    partition?: number;
    /**
     * Whether to long-poll, and continue without the response. `await-consume` reads and checks
     * it. Up to 500 can be pending.
     */
    pending?: boolean;
    /** The consumer's `client.rack`. */
    rack?: string;
    /** Whether to stop at the last stable offset and drop aborted records. */
    read_committed?: boolean;
    /** The expected preferred read replica. By default, the response must have none. */
    redirect?: number;
    /** The broker to pose as. The leader takes the request for that follower's progress. */
    replica?: number;
    /** The topic id to send from version 13 on. The default is the one that the broker knows. */
    topic_id?: string;
    /** The expected values. */
    values?: ReadonlyArray<string | number | boolean>;
    /** The Fetch version, from 4 to 17. The default is 12. */
    version?: number;
}
/**
 * Waits for the response to the oldest pending `consume`, and checks it.
 *
 * Fails after 12 seconds, so a fetch passes only if something has completed it.
 */
export type AwaitConsume = Record<string, never>;
/** Looks up an offset, and checks the response. */
export interface ListOffsets {
    /** Topic name. */
    topic: string;
    /**
     * `earliest`, `latest`, a Unix time in milliseconds, or one of Kafka's special timestamps,
     * such as -3 for the record with the largest timestamp.
     */
    at: OffsetSpec;
    /** The Kafka error that is expected. By default, the request must succeed. */
    error?: string;
    /** The current leader epoch that the client knows, for the broker to validate. */
    leader_epoch?: number;
    /** The broker to send to. The default is the leader. */
    node?: Target;
    /** The expected offset. */
    offset?: number;
    /** Partition index. The default is 0. */
    partition?: number;
    /** The ListOffsets version, from 1 to 9. The default is 7. */
    version?: number;
}
/** Looks up where a leader epoch ends, with OffsetForLeaderEpoch, and checks the response. */
export interface EpochEnd {
    /** Topic name. */
    topic: string;
    /** The epoch to look up. */
    epoch: number;
    /** The Kafka error that is expected. By default, the request must succeed. */
    error?: string;
    /** The expected `epoch` and `end_offset`. Both are -1 for an unknown epoch. */
    found?: EpochOffset;
    /** The current leader epoch that the client knows, for the broker to validate. */
    leader_epoch?: number;
    /** The broker to send to. The default is the leader. */
    node?: Target;
    /** Partition index. The default is 0. */
    partition?: number;
}
/**
 * Reads one replica's files, including uncommitted and aborted records.
 *
 * Returns the offset, leader epoch, key, value and headers of up to 1,000,000 records. The node
 * may be down. A damaged batch is an error that names its offset, file and byte position. If
 * the log only ends in a torn or unfinished write, the outcome has the records before it and a
 * `warning`. Without `tier`, records that are only in the remote tier are omitted, also with a
 * `warning`.
 */
export interface ReadReplica {
    /** Topic name. */
    topic: string;
    /** The replica's broker. The default is the leader. */
    node?: Target;
    /** Partition index. The default is 0. */
    partition?: number;
    /** Whether to fetch the records that are only in the remote tier too, or fail. */
    tier?: boolean;
}
/**
 * Lets the newest held message of one type pass, and keeps the `hold`.
 *
 * Waits up to 3 s for such a message, and then lets the cluster run for 10 ms. For
 * `metadata-stream`, one metadata batch passes.
 */
export interface Deliver {
    /** The type of message, as for `hold`. */
    message: string;
    /** Whether to deliver a request that its sender has abandoned. */
    abandoned?: boolean;
    /** The number of messages or metadata batches, from 1 to 1000. The default is 1. */
    count?: number;
    /** The sending node. The default is any. */
    from?: number;
    /** Whether the request times out as it is delivered, so that its response is lost. */
    lose_response?: boolean;
    /** Whether the held request is lost and times out, so that the sender's next one is delivered. */
    next?: boolean;
    /** The receiving node. The default is any. */
    to?: number;
}
/**
 * Makes a node do now what it otherwise does when a timer fires or a request arrives.
 *
 * The cluster then runs for 10 ms, or for 150 ms after a task of the controller. These are the
 * controller's tasks:
 *
 * - `expire-session` ends the session of `node`, and fences it.
 * - `rebalance` elects the preferred replicas that are in sync.
 * - `end-recovery-wait` and `expire-recovery` end the wait of a leaderless partition for the
 *   brokers that are down, and for any replica (C09).
 * - `fail-over` makes it forget all that is not in the metadata log, as a new controller would.
 * - `reassign` to `replicas`, `cancel-reassignment` and `set-min-isr` to `min_isr` alter
 *   `topic`, and `unregister-broker` removes `node`. They need no running broker, and wait for
 *   none.
 *
 * `suspend-maintenance` stops `node` from running checkpoints, flushes and retention by itself,
 * also after a restart. It still flushes for `flush.messages`. `repeat-alter-partition` makes
 * its held AlterPartition request time out, so that it sends a copy. The other tasks need
 * `node` and `topic`:
 *
 * - `expire-followers` checks the leader's ISR as if `followers` had lagged for
 *   `replica.lag.time.max.ms`.
 * - `checkpoint-epochs`, `checkpoint-log-start` and `checkpoint-high-watermark` write one
 *   checkpoint file.
 * - `write-back` lets the records below `offset` survive a `power-loss`.
 * - `delete-records` raises the leader's log start offset to its high watermark, and does not
 *   wait for the followers.
 * - `retention` deletes the segments that breach retention.
 */
export interface RunTask {
    /** The work to do. */
    task: Task;
    /** The lagging followers, for `expire-followers`. */
    followers?: ReadonlyArray<number>;
    /** The new minimum, for `set-min-isr`. */
    min_isr?: number;
    /** The broker, for a task that concerns one. */
    node?: number;
    /** The first offset that stays unsynced, for `write-back`. */
    offset?: number;
    /** Partition index. The default is 0. */
    partition?: number;
    /** The new replicas, for `reassign`. */
    replicas?: ReadonlyArray<number>;
    /** The topic, for a task that concerns one. */
    topic?: string;
}
/**
 * Waits until a condition holds.
 *
 * Every argument that is set must hold. After `timeout_ms`, the action fails and reports the
 * last state that it observed. `values`, `lost` and `duplicated` read logs as `read-replica`
 * does, unless `read_committed` is set. They fetch the records that are only in the remote
 * tier, and do not hold while that fails.
 */
export interface Wait {
    /**
     * Microseconds, at most 999, that pass before the condition is checked. With `sleep`, this
     * places a step at an exact moment of a simulated run.
     */
    after_us?: number;
    /** The offset of the partition that `group` has committed, or -1 for none. */
    committed?: number;
    /** The active controller: a node id, `any` or `none`. */
    controller?: Who;
    /** The epoch in which the active controller was elected. */
    controller_epoch?: number;
    /**
     * Number of fetches that are waiting on `node`, including its followers'. A wait accepts
     * more.
     */
    delayed_fetches?: number;
    /**
     * The values, in any order, that are in the leader's log more than once and more often than
     * `produce` actions had them acknowledged or sent them with `acks=0`. A value that was
     * written twice but acknowledged once thus counts, and so does one that another client wrote
     * twice.
     */
    duplicated?: ReadonlyArray<string | number | boolean>;
    /** The eligible leader replicas, in any order. */
    elr?: ReadonlyArray<number>;
    /** The name or id of the fault that `hits` refers to. */
    fault?: string;
    /** The group that `committed` and `lag` refer to. */
    group?: string;
    /** Whether the replica's broker has a log of the partition on its disk. */
    has_log?: boolean;
    /** The replica's high watermark. */
    high_watermark?: number;
    /** Number of messages that the fault has affected. A wait accepts more. */
    hits?: number;
    /**
     * The ISR according to the controller, in any order. A wait does not count a member that has
     * crashed until it has rejoined.
     */
    isr?: ReadonlyArray<number>;
    /**
     * The high watermarks minus the offsets that `group` has committed, summed over all
     * partitions of `topic`, or else of every topic that it has an offset for. A partition
     * without one counts from its log start. Transaction markers count too, unless
     * `read_committed` is set. For a share group, this is the lag that it reports.
     */
    lag?: number;
    /** The last known leader, or `[]`. A broker must report it, and `elr` if that is set. */
    last_known?: ReadonlyArray<number>;
    /** The replica's last stable offset. */
    last_stable_offset?: number;
    /**
     * The leader according to the controller: a node id, `any` or `none`. A wait also requires it
     * to be serving.
     */
    leader?: Who;
    /** The leader epoch: the controller's, or that of `node` if it is set. */
    leader_epoch?: number;
    /** The unfenced brokers, in any order. */
    live?: ReadonlyArray<number>;
    /**
     * The replica's local log start offset. The records below it are only in the remote tier.
     * Without tiering, it is the log start offset.
     */
    local_log_start?: number;
    /** The replica's log end offset. */
    log_end?: number;
    /** The replica's log start offset. */
    log_start?: number;
    /**
     * The values, in any order, that a `produce` action had acknowledged and that the leader no
     * longer has at their offset. Records below the log start were deleted, not lost. A gap in a
     * compacted log may be listed or omitted, and is reported as not checked. A `pending` produce
     * counts once its acknowledgement has arrived in the simulator, and elsewhere once it has
     * been awaited.
     */
    lost?: ReadonlyArray<string | number | boolean>;
    /** The brokers in a Metadata response, in any order. */
    metadata_brokers?: ReadonlyArray<number>;
    /** The topics in a Metadata response, in any order and without the internal ones. */
    metadata_topics?: ReadonlyArray<string | number | boolean>;
    /** A controller is active in this epoch or a later one. */
    min_controller_epoch?: number;
    /**
     * The `duplicated` values have at least this many surplus copies together. The copy of a
     * produce that is still in flight does not count yet.
     */
    min_duplicated?: number;
    /** The replica's high watermark is at least this. */
    min_high_watermark?: number;
    /** The replica's local log start offset is at least this. */
    min_local_log_start?: number;
    /** At least this many records are `lost`. */
    min_lost?: number;
    /**
     * The replica that `role`, `own_isr`, `has_log`, `leader_epoch`, the offsets and `values`
     * refer to. The default is the leader. Without `topic`, the node whose own view `controller`,
     * its epochs and the metadata conditions refer to.
     */
    node?: Target;
    /** The partition has a leader other than this node. A wait also requires it to be serving. */
    not_leader?: number;
    /** The ISR according to the replica, in any order. It can lag behind the controller's. */
    own_isr?: ReadonlyArray<number>;
    /** Partition index. The default is 0. */
    partition?: number;
    /**
     * Whether to check what a `read_committed` consumer reads. `values` and `duplicated` then
     * omit aborted records and stop at the last stable offset. `lost` omits what `produce` wrote
     * in a transaction that was not committed. `lag` counts the records left to read.
     */
    read_committed?: boolean;
    /** The replica's own role: `leader`, `follower` or `offline`. */
    role?: Role;
    /** The longest time to wait. The default of `wait` is 60 seconds. */
    timeout_ms?: number;
    /** The topic. Every condition on a partition or replica needs it. */
    topic?: string;
    /**
     * The whole log of `node`, in order. Without `node`, the leader's values below its high
     * watermark. A tombstone is the empty string here.
     */
    values?: ReadonlyArray<string | number | boolean>;
}
/**
 * Fails unless a condition holds.
 *
 * A replica learns of a change a moment after the controller or its leader. Replica state,
 * records and group offsets are therefore rechecked for up to 2 s, and other conditions for 250
 * ms. In the simulator these times are 1 s and zero, and on Apache Kafka both are 3 s.
 * `timeout_ms` overrides them.
 */
export interface Expect {
    /**
     * Microseconds, at most 999, that pass before the condition is checked. With `sleep`, this
     * places a step at an exact moment of a simulated run.
     */
    after_us?: number;
    /** The offset of the partition that `group` has committed, or -1 for none. */
    committed?: number;
    /** The active controller: a node id, `any` or `none`. */
    controller?: Who;
    /** The epoch in which the active controller was elected. */
    controller_epoch?: number;
    /**
     * Number of fetches that are waiting on `node`, including its followers'. A wait accepts
     * more.
     */
    delayed_fetches?: number;
    /**
     * The values, in any order, that are in the leader's log more than once and more often than
     * `produce` actions had them acknowledged or sent them with `acks=0`. A value that was
     * written twice but acknowledged once thus counts, and so does one that another client wrote
     * twice.
     */
    duplicated?: ReadonlyArray<string | number | boolean>;
    /** The eligible leader replicas, in any order. */
    elr?: ReadonlyArray<number>;
    /** The name or id of the fault that `hits` refers to. */
    fault?: string;
    /** The group that `committed` and `lag` refer to. */
    group?: string;
    /** Whether the replica's broker has a log of the partition on its disk. */
    has_log?: boolean;
    /** The replica's high watermark. */
    high_watermark?: number;
    /** Number of messages that the fault has affected. A wait accepts more. */
    hits?: number;
    /**
     * The ISR according to the controller, in any order. A wait does not count a member that has
     * crashed until it has rejoined.
     */
    isr?: ReadonlyArray<number>;
    /**
     * The high watermarks minus the offsets that `group` has committed, summed over all
     * partitions of `topic`, or else of every topic that it has an offset for. A partition
     * without one counts from its log start. Transaction markers count too, unless
     * `read_committed` is set. For a share group, this is the lag that it reports.
     */
    lag?: number;
    /** The last known leader, or `[]`. A broker must report it, and `elr` if that is set. */
    last_known?: ReadonlyArray<number>;
    /** The replica's last stable offset. */
    last_stable_offset?: number;
    /**
     * The leader according to the controller: a node id, `any` or `none`. A wait also requires it
     * to be serving.
     */
    leader?: Who;
    /** The leader epoch: the controller's, or that of `node` if it is set. */
    leader_epoch?: number;
    /** The unfenced brokers, in any order. */
    live?: ReadonlyArray<number>;
    /**
     * The replica's local log start offset. The records below it are only in the remote tier.
     * Without tiering, it is the log start offset.
     */
    local_log_start?: number;
    /** The replica's log end offset. */
    log_end?: number;
    /** The replica's log start offset. */
    log_start?: number;
    /**
     * The values, in any order, that a `produce` action had acknowledged and that the leader no
     * longer has at their offset. Records below the log start were deleted, not lost. A gap in a
     * compacted log may be listed or omitted, and is reported as not checked. A `pending` produce
     * counts once its acknowledgement has arrived in the simulator, and elsewhere once it has
     * been awaited.
     */
    lost?: ReadonlyArray<string | number | boolean>;
    /** The brokers in a Metadata response, in any order. */
    metadata_brokers?: ReadonlyArray<number>;
    /** The topics in a Metadata response, in any order and without the internal ones. */
    metadata_topics?: ReadonlyArray<string | number | boolean>;
    /** A controller is active in this epoch or a later one. */
    min_controller_epoch?: number;
    /**
     * The `duplicated` values have at least this many surplus copies together. The copy of a
     * produce that is still in flight does not count yet.
     */
    min_duplicated?: number;
    /** The replica's high watermark is at least this. */
    min_high_watermark?: number;
    /** The replica's local log start offset is at least this. */
    min_local_log_start?: number;
    /** At least this many records are `lost`. */
    min_lost?: number;
    /**
     * The replica that `role`, `own_isr`, `has_log`, `leader_epoch`, the offsets and `values`
     * refer to. The default is the leader. Without `topic`, the node whose own view `controller`,
     * its epochs and the metadata conditions refer to.
     */
    node?: Target;
    /** The partition has a leader other than this node. A wait also requires it to be serving. */
    not_leader?: number;
    /** The ISR according to the replica, in any order. It can lag behind the controller's. */
    own_isr?: ReadonlyArray<number>;
    /** Partition index. The default is 0. */
    partition?: number;
    /**
     * Whether to check what a `read_committed` consumer reads. `values` and `duplicated` then
     * omit aborted records and stop at the last stable offset. `lost` omits what `produce` wrote
     * in a transaction that was not committed. `lag` counts the records left to read.
     */
    read_committed?: boolean;
    /** The replica's own role: `leader`, `follower` or `offline`. */
    role?: Role;
    /** The longest time to wait. The default of `wait` is 60 seconds. */
    timeout_ms?: number;
    /** The topic. Every condition on a partition or replica needs it. */
    topic?: string;
    /**
     * The whole log of `node`, in order. Without `node`, the leader's values below its high
     * watermark. A tombstone is the empty string here.
     */
    values?: ReadonlyArray<string | number | boolean>;
}
/** Lets the cluster run for this many milliseconds. */
export interface Sleep {
    /** The time in milliseconds. */
    duration_ms: number;
}
/**
 * Removes all faults, starts all nodes, and deletes all topics, groups and transactions.
 *
 * Disks and the remote tier are repaired too. `set-group-config` is undone. Other dynamic
 * configuration and quotas remain, unless at least half of the controllers were wiped: then all
 * nodes start empty.
 */
export type Reset = Record<string, never>;
/** The arguments of each action, by its name. */
export interface Actions {
    /** Crashes a node. */
    "kill": Kill;
    /** Shuts a node down cleanly. */
    "stop": Stop;
    /** Starts a node that is down. */
    "start": Start;
    /** Suspends a node, whose sockets stay open. */
    "freeze": Freeze;
    /** Resumes a frozen node. */
    "thaw": Thaw;
    /** Restarts the brokers cleanly, one at a time. */
    "rolling-restart": RollingRestart;
    /** Restarts a broker at another address, as when its pod is rescheduled. */
    "change-address": ChangeAddress;
    /** Makes a controller the active one. */
    "campaign": Campaign;
    /** Crashes a node and discards every write that it has not synced. */
    "power-loss": PowerLoss;
    /** Crashes a node if it is running, and replaces its disk with an empty, healthy one. */
    "wipe": Wipe;
    /** Fails a log directory. */
    "fail-disk": FailDisk;
    /** Delays each sync of a node's disk. */
    "slow-disk": SlowDisk;
    /** Fails a node's writes with ENOSPC. */
    "full-disk": FullDisk;
    /** Repairs a node's failed, slow or full disk. */
    "repair-disk": RepairDisk;
    /** Delays each access to the remote tier, until `repair-tier`. */
    "slow-tier": SlowTier;
    /** Makes the remote tier unavailable, until `repair-tier`. */
    "fail-tier": FailTier;
    /** Ends `slow-tier` and `fail-tier`. */
    "repair-tier": RepairTier;
    /** Partitions a node from all other nodes, but not from clients. */
    "isolate": Isolate;
    /** Partitions the network between nodes. */
    "cut": Cut;
    /** Adds latency or limits bandwidth between nodes. */
    "slow": Slow;
    /** Holds messages of one type between nodes, until `release` or `heal`. */
    "hold": Hold;
    /** Drops messages of one type between nodes. */
    "drop": Drop;
    /** Injects an error, delay or disconnect into the requests of clients. */
    "client-fault": ClientFault;
    /** Removes one network or client fault, given either its `name` or its `id`. */
    "release": Release;
    /** Removes all network and client faults, and delivers held messages and paused requests. */
    "heal": Heal;
    /** Creates a topic, and waits until every partition has a leader that is serving. */
    "create-topic": CreateTopic;
    /** Changes a topic's configuration. */
    "set-config": SetConfig;
    /** Deletes a topic. */
    "delete-topic": DeleteTopic;
    /** Advances a partition's log start offset. */
    "delete-records": DeleteRecords;
    /** Waits until the leader's log cleaner has removed a record or transaction marker. */
    "compact": Compact;
    /** Requests a preferred or unclean leader election. */
    "elect": Elect;
    /** Starts to move a partition to other brokers. */
    "reassign": Reassign;
    /** Cancels a partition's reassignment. */
    "cancel-reassignment": CancelReassignment;
    /** Removes a broker's registration, as when it is decommissioned. */
    "unregister-broker": UnregisterBroker;
    /** Turns the feature of eligible leader replicas (KIP-966) on or off. */
    "set-elr": SetElr;
    /** Moves a partition's leadership to another in-sync replica. */
    "move-leader": MoveLeader;
    /** Makes a partition lose its last records through an unclean election. */
    "lose-records": LoseRecords;
    /** Corrupts the batch that holds an offset, on one replica's disk. */
    "corrupt-records": CorruptRecords;
    /** Changes a group's configuration. */
    "set-group-config": SetGroupConfig;
    /**
     * Moves the coordinator of a group, a transactional id or a share partition to another
     * broker.
     */
    "move-coordinator": MoveCoordinator;
    /** Removes members from a group, as if their sessions had timed out. */
    "expire-member": ExpireMember;
    /** Aborts an open transaction, as if its `transaction.timeout.ms` had passed. */
    "expire-transaction": ExpireTransaction;
    /** Deletes a group's committed offsets, as if `offsets.retention.minutes` had passed. */
    "expire-offsets": ExpireOffsets;
    /** Produces one batch. */
    "produce": Produce;
    /** Waits for the response to the oldest pending `produce`, and checks it. */
    "await-produce": AwaitProduce;
    /** Commits a producer's open transaction. */
    "commit": Commit;
    /** Aborts a producer's open transaction. */
    "abort": Abort;
    /** Sends one Fetch request as a consumer that keeps its positions, and checks the response. */
    "poll": Poll;
    /** Waits for the response to a pending `poll`, and checks it. */
    "await-poll": AwaitPoll;
    /** Adds a `poll` consumer to a group with the classic protocol, and completes the rebalance. */
    "join-group": JoinGroup;
    /**
     * Commits a group member's positions in the generation that it last joined, and checks the
     * response.
     */
    "commit-offsets": CommitOffsets;
    /** Sends one ShareFetch request as a member of a share group, and checks the response. */
    "share-fetch": ShareFetch;
    /** Sends one ShareAcknowledge request for a `share-fetch` member, and checks the response. */
    "share-acknowledge": ShareAcknowledge;
    /** Fetches a partition up to its high watermark, and checks the response. */
    "consume": Consume;
    /** Waits for the response to the oldest pending `consume`, and checks it. */
    "await-consume": AwaitConsume;
    /** Looks up an offset, and checks the response. */
    "list-offsets": ListOffsets;
    /** Looks up where a leader epoch ends, with OffsetForLeaderEpoch, and checks the response. */
    "epoch-end": EpochEnd;
    /** Reads one replica's files, including uncommitted and aborted records. */
    "read-replica": ReadReplica;
    /** Lets the newest held message of one type pass, and keeps the `hold`. */
    "deliver": Deliver;
    /** Makes a node do now what it otherwise does when a timer fires or a request arrives. */
    "run-task": RunTask;
    /** Waits until a condition holds. */
    "wait": Wait;
    /** Fails unless a condition holds. */
    "expect": Expect;
    /** Lets the cluster run for this many milliseconds. */
    "sleep": Sleep;
    /** Removes all faults, starts all nodes, and deletes all topics, groups and transactions. */
    "reset": Reset;
}
/** One action with its arguments, such as `{ kill: { node: 1 } }`. */
export type Action = {
    [Name in keyof Actions]: Pick<Actions, Name>;
}[keyof Actions];
/** The names of all actions. */
export declare const actionNames: readonly ["kill", "stop", "start", "freeze", "thaw", "rolling-restart", "change-address", "campaign", "power-loss", "wipe", "fail-disk", "slow-disk", "full-disk", "repair-disk", "slow-tier", "fail-tier", "repair-tier", "isolate", "cut", "slow", "hold", "drop", "client-fault", "release", "heal", "create-topic", "set-config", "delete-topic", "delete-records", "compact", "elect", "reassign", "cancel-reassignment", "unregister-broker", "set-elr", "move-leader", "lose-records", "corrupt-records", "set-group-config", "move-coordinator", "expire-member", "expire-transaction", "expire-offsets", "produce", "await-produce", "commit", "abort", "poll", "await-poll", "join-group", "commit-offsets", "share-fetch", "share-acknowledge", "consume", "await-consume", "list-offsets", "epoch-end", "read-replica", "deliver", "run-task", "wait", "expect", "sleep", "reset"];
