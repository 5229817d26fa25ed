//! The table of actions.
//!
//! A row is an action's only definition. Its doc comment and those of its arguments become the
//! command line's help, the OpenAPI document, the JSON Schema and docs/reference/actions.md.
//!
//! After its name, a row may have `where` and a function that validates the arguments, and then
//! options, which are methods of [`ActionSpec`].

use super::macros::actions;
use super::*;
use crate::BackendKind::{Kafka, Real, Simulated};
use crate::{ClientFault, Condition, Target};

actions! {
    "Nodes" {
        /// Crashes a node.
        ///
        /// A process gets SIGKILL, and an in-process node's threads end. Written data survives in
        /// the page cache.
        Kill(Target) = "kill";
        /// Shuts a node down cleanly.
        ///
        /// The node hands over its leaderships first. Returns when it has stopped.
        Stop(Target) = "stop";
        /// Starts a node that is down.
        ///
        /// Returns when the node has opened its logs and ports, which is before it has rejoined the
        /// cluster. Fails with the cause if the node exits first, and is rejected if all of its
        /// log directories have failed. On Apache Kafka, it returns when the JVM has been launched.
        Start(Target) = "start";
        /// Suspends a node, whose sockets stay open.
        ///
        /// A process gets SIGSTOP. An in-process node's threads stop at their next send, file
        /// operation or controller step, as they do for `kill`. A sync or controller step that has
        /// begun may still finish, and clients still receive what is already in socket buffers.
        Freeze(Target) = "freeze";
        /// Resumes a frozen node.
        Thaw(Target) = "thaw";
        /// Restarts the brokers cleanly, one at a time.
        ///
        /// Each rejoins its ISRs before the next one stops. All brokers must be running.
        RollingRestart = "rolling-restart";
        /// Restarts a broker at another address, as when its pod is rescheduled.
        ///
        /// The broker stops cleanly if it is running, and returns with the same id and data on new
        /// client ports. The old ones refuse connections, so clients need another broker to find
        /// it. Returns when it is serving. Its controller and metrics keep their ports. `reset`
        /// moves it back, as does starting the cluster again. Rejected for nodes on other hosts,
        /// and if `--advertise` or `advertised.listeners` fixes the port.
        ChangeAddress(Target) = "change-address", not_on(Kafka);
        /// Makes a controller the active one.
        ///
        /// Holds the other controllers' Raft messages to force elections until it wins, so the
        /// controller epoch can rise by more than one. Does nothing if it is active already.
        Campaign(Target) = "campaign", not_on(Kafka);
    }
    "Disks" {
        /// Crashes a node and discards every write that it has not synced.
        ///
        /// The node stays down until `start`. On Apache Kafka, each log is truncated to its
        /// recovery point, which the broker checkpoints five times a second.
        PowerLoss(Target) = "power-loss", edits_logs();
        /// Crashes a node if it is running, and replaces its disk with an empty, healthy one.
        ///
        /// The node stays down until `start`. On Apache Kafka, the new disk is formatted.
        Wipe(Target) = "wipe", edits_logs();
        /// Fails a log directory.
        ///
        /// On a real node, the directory is renamed and a file takes its path, so open files keep
        /// working but nothing new can be opened. The node notices when it opens a log file, as at a
        /// segment roll, or checkpoints (`replica.high.watermark.checkpoint.interval.ms`) an offset that has
        /// changed, so an idle directory is not noticed. It exits if it has no other log directory.
        FailDisk(FailDisk) = "fail-disk", positional(&["node", "dir"]), changes_files();
        /// Delays each sync of a node's disk.
        ///
        /// Produce requests wait for a sync only with `flush.messages`.
        SlowDisk(SlowDisk) = "slow-disk" where SlowDisk::validate,
            positional(&["node"]), changes_files();
        /// Fails a node's writes with ENOSPC.
        ///
        /// A failed write takes its log directory offline. The node exits when it has none left,
        /// also after a `start` without `repair-disk`.
        FullDisk(Target) = "full-disk", changes_files();
        /// Repairs a node's failed, slow or full disk.
        ///
        /// An offline log directory returns at the node's next start.
        RepairDisk(Target) = "repair-disk", alias("mend-disk"), not_on(Kafka);
    }
    "Tiered storage" {
        /// Delays each access to the remote tier, until `repair-tier`.
        ///
        /// A fetch that waits for the tier for longer than `remote.fetch.max.wait.ms` returns no
        /// records. Local reads and replication are not delayed. Like a disk fault, it lasts through
        /// `heal` and restarts. Rejected on a cluster without `remote.log.storage.system.enable`.
        SlowTier(SlowTier) = "slow-tier" where SlowTier::validate,
            positional(&["node"]), not_on(Kafka);
        /// Makes the remote tier unavailable, until `repair-tier`.
        ///
        /// A fetch below the local log start offset gets `UNKNOWN_SERVER_ERROR`. No segment is
        /// copied, so the local log grows, and a follower that must start from the tier waits. The
        /// tier's contents are kept. In other respects, it is like `slow-tier`.
        FailTier(TierScope) = "fail-tier", positional(&["node"]), not_on(Kafka);
        /// Ends `slow-tier` and `fail-tier`.
        RepairTier(TierScope) = "repair-tier", positional(&["node"]), not_on(Kafka);
    }
    "Network and client faults" {
        /// Partitions a node from all other nodes, but not from clients.
        ///
        /// This is a `cut` of both planes in both directions.
        Isolate(Target) = "isolate";
        /// Partitions the network between nodes.
        ///
        /// Connections stall silently, and resume when the fault is removed. Each direction is a
        /// fault with its own id.
        Cut(Cut) = "cut" where Cut::validate,
            positional(&["from", "to"]), switch("one-way", "both_ways", false);
        /// Adds latency or limits bandwidth between nodes.
        ///
        /// Requires `latency_ms`, `bytes_per_second` or both. Each direction is a fault with its
        /// own id.
        Slow(Slow) = "slow" where Slow::validate,
            positional(&["from", "to"]), switch("one-way", "both_ways", false), not_on(Kafka),
            argument_not_on("bytes_per_second", Simulated);
        /// Holds messages of one type between nodes, until `release` or `heal`.
        ///
        /// Between brokers, later messages on the connection wait too, and the sender blocks once
        /// 8 MiB are held. If a controller request or its response is held for longer than
        /// `controller.quorum.request.timeout.ms`, the sender retries, and the retry is held too.
        Hold(Intercept) = "hold" where Intercept::validate_hold,
            positional(&["message"]), not_on(Kafka);
        /// Drops messages of one type between nodes.
        ///
        /// A connection between brokers closes, and a controller request gets no response. `raft`
        /// and `metadata-stream` are streams, which can be held or cut but not dropped.
        Drop(Intercept) = "drop" where Intercept::validate_drop,
            positional(&["message"]), not_on(Kafka);
        /// Injects an error, delay or disconnect into the requests of clients.
        ///
        /// The `action` is one of these:
        ///
        /// - `error` responds with `error`. The request is applied only with `when: after`.
        /// - `drop-response` applies the request, and closes the connection once the response is
        ///   ready: a lost acknowledgement.
        /// - `disconnect` closes the connection without applying the request.
        /// - `black-hole` neither applies the request nor responds. Later requests on the
        ///   connection wait too.
        /// - `delay` responds `delay_ms` late. The request is applied after the delay, even if the
        ///   client has disconnected, or before it with `when: after`.
        /// - `pause` holds the request, or with `when: after` its response, until `release` or
        ///   `heal`. Later requests on the connection wait too. A hit is counted once the request
        ///   is paused, so a `wait` for the fault returns at that moment.
        /// - `unreachable` resets the open connections of clients, and each new one at its first
        ///   request. It takes only `node`, `client_id` and `count`, which counts new connections.
        /// - `max-version` advertises and serves `api` only up to `version`, as an older broker
        ///   does. It resets open connections, so that clients negotiate again. It also takes
        ///   `node` and `client_id`.
        /// - `throttle` responds at once with a throttle time of `delay_ms`, and then mutes the
        ///   connection for that long (KIP-219). A throttled fetch still returns its records.
        /// - `stale-metadata` serves the Metadata and DescribeTopicPartitions responses from when
        ///   the fault was injected. With `topic` or `partition`, only those entries are stale, and
        ///   the old brokers stay listed; without them, newer topics are unknown. Leader hints in
        ///   Produce and Fetch responses (KIP-951) are never stale. On Apache Kafka, only
        ///   Metadata is.
        /// - `hide-broker` leaves `broker` out of Metadata responses, and reports the partitions
        ///   that it leads as `LEADER_NOT_AVAILABLE`.
        /// - `limit-fetch` lowers the size limit of each Fetch to `max_bytes`. A response still has
        ///   one whole batch, and can end in a part of another. The journal shows no fault for it.
        ///
        /// A request must match every filter that is set: `api`, `topic`, `partition`, `group`,
        /// `transaction`, `with_records`, `with_acknowledgements`, `client_id`, `service` and `node`. Without
        /// filters, every client request matches, including ApiVersions. Requests between nodes
        /// never match, nor do those of `describe`, `check`, `health` and waits. A fault that
        /// contradicts itself or can never match is rejected.
        ///
        /// Hits are counted per request for the whole cluster, before the client sees the effect,
        /// and stay exact across leader changes and restarts. A fault that has reached its `count`
        /// stays listed until it is removed, and a cluster has at most 100 client faults. A frozen
        /// broker learns of a new fault just after it thaws, so queued requests may miss it.
        ///
        /// Several faults apply oldest first. A part of a request that an `error` or
        /// `drop-response` has hit matches only later delays and throttles, so two errors with
        /// `count: 1` hit two successive requests. `disconnect` and `black-hole` hide a request
        /// from all later faults. `unreachable` and `max-version` come before all others, and a
        /// `pause` with `when: after` and faults `with_records` come last.
        ClientFault(ClientFault) = "client-fault" where validate::client_fault,
            alias("client"), positional(&["action"]);
        /// Removes one network or client fault, given either its `name` or its `id`.
        ///
        /// Its held messages are delivered in order, the connections that it black-holes close, and
        /// its delays and pauses end. A muted connection stays muted until its time is up.
        ///
        /// With `lost`, a paused connection closes instead. A request that was paused before it
        /// took effect is then never applied, nor are those behind it.
        Release(Release) = "release" where Release::validate,
            positional(&["name"]), switch("discard", "lost", true);
        /// Removes all network and client faults, and delivers held messages and paused requests.
        ///
        /// Nodes, disks and the remote tier are not affected.
        Heal = "heal";
    }
    "Topics and partitions" {
        /// Creates a topic, and waits until every partition has a leader that is serving.
        CreateTopic(CreateTopic) = "create-topic" where CreateTopic::validate,
            positional(&["topic"]);
        /// Changes a topic's configuration.
        SetConfig(SetConfig) = "set-config" where SetConfig::validate,
            positional(&["topic", "config"]);
        /// Deletes a topic.
        DeleteTopic(DeleteTopic) = "delete-topic", positional(&["topic"]);
        /// Advances a partition's log start offset.
        DeleteRecords(DeleteRecords) = "delete-records" where DeleteRecords::validate,
            positional(&["topic"]);
        /// Waits until the leader's log cleaner has removed a record or transaction marker.
        ///
        /// The cleaner skips the active segment, so this produces a record with the key `filler`
        /// four times a second. The topic needs `cleanup.policy=compact` and a short `segment.ms`.
        /// The outcome's `offset` is that of the last filler record.
        Compact(Compact) = "compact", positional(&["topic", "offset"]);
        /// Requests a preferred or unclean leader election.
        Elect(Elect) = "elect", positional(&["topic"]);
        /// Starts to move a partition to other brokers.
        Reassign(Reassign) = "reassign" where Reassign::validate, positional(&["topic"]);
        /// Cancels a partition's reassignment.
        CancelReassignment(CancelReassignment) = "cancel-reassignment", positional(&["topic"]);
        /// Removes a broker's registration, as when it is decommissioned.
        ///
        /// A broker that is running registers again.
        UnregisterBroker(Target) = "unregister-broker";
        /// Turns the feature of eligible leader replicas (KIP-966) on or off.
        SetElr(SetElr) = "set-elr";
        /// Moves a partition's leadership to another in-sync replica.
        ///
        /// Returns when the new leader is serving. The replica list keeps its order.
        MoveLeader(MoveLeader) = "move-leader", positional(&["topic"]);
        /// Makes a partition lose its last records through an unclean election.
        ///
        /// Every replica must be running and in sync, and the action returns when they are again:
        ///
        /// 1. All replicas but one follower go offline. A broker that is also a controller is
        ///    fenced instead of stopped, which keeps the quorum but takes
        ///    `broker.session.timeout.ms`. With one replica, this step is skipped.
        /// 2. The remaining replica stops, loses the tail of its log, and restarts as if it had
        ///    crashed.
        /// 3. An unclean election makes it the leader in a new epoch. The others return and
        ///    truncate to its log.
        ///
        /// A consumer that had read the lost records then detects the truncation (KIP-320). The
        /// topic's configuration does not change. Other partitions on these brokers are briefly
        /// unavailable, but lose nothing.
        ///
        /// If `count` ends inside a batch, the rest of the batch is kept. Transaction markers are
        /// not counted, but those after the first lost record are lost too, which can leave a
        /// transaction open. If the partition has fewer than `count` records, nothing changes.
        LoseRecords(LoseRecords) = "lose-records" where LoseRecords::validate,
            positional(&["topic", "count"]), changes_files();
        /// Corrupts the batch that holds an offset, on one replica's disk.
        ///
        /// The batch's stored checksum is inverted. Brokers do not verify what they serve, so a
        /// consumer that fetches the batch gets a checksum error. One that skips the check, as
        /// librdkafka does without `check.crcs=true`, reads the records unchanged.
        ///
        /// - The other replicas stay intact, so `move-leader` lets consumers continue. A follower
        ///   that has yet to copy the batch rejects it, and cannot catch up with this leader.
        /// - The damage survives a clean restart. If recovery after a crash rereads the batch, the
        ///   broker truncates its log there, and copies the rest from the new leader if there is one.
        /// - With `repair`, only half of the checksum is inverted, and Highwater takes that for real
        ///   damage. It finds it within 20 seconds or at a follower's fetch, gives up the leadership
        ///   and copies the log again. Kafka and Kafka's rules repair nothing.
        /// - `consume`, `read-replica` and `highwater check` report the damage. To `values`, `lost`
        ///   and a scenario's final count, the segment ends before the batch. A scenario's invariant
        ///   checks treat the batch as intact.
        ///
        /// The outcome's `offset` is the batch's first offset.
        CorruptRecords(CorruptRecords) = "corrupt-records",
            positional(&["topic", "offset"]), edits_logs();
    }
    "Groups and transactions" {
        /// Changes a group's configuration.
        ///
        /// The group need not exist yet. A share group starts at the end of a partition unless
        /// `share.auto.offset.reset` is set before its first fetch.
        SetGroupConfig(SetGroupConfig) = "set-group-config" where SetGroupConfig::validate,
            positional(&["group", "config"]);
        /// Moves the coordinator of a group, a transactional id or a share partition to another
        /// broker.
        ///
        /// This is `move-leader` on its partition of the internal topic, so other ids in that
        /// partition move too. Returns when the new coordinator has loaded its state. The id need
        /// not exist yet.
        MoveCoordinator(MoveCoordinator) = "move-coordinator" where MoveCoordinator::validate;
        /// Removes members from a group, as if their sessions had timed out.
        ///
        /// It covers both group protocols, static members, and clients that are still joining. The
        /// remaining members rebalance, and a removed one gets `UNKNOWN_MEMBER_ID`, also for a
        /// JoinGroup or SyncGroup that is waiting. The outcome's `expired` has the member ids, and
        /// the action succeeds if there are none.
        ///
        /// On Apache Kafka, the members' requests are held until their sessions have timed out.
        ExpireMember(ExpireMember) = "expire-member" where ExpireMember::validate,
            positional(&["group"]);
        /// Aborts an open transaction, as if its `transaction.timeout.ms` had passed.
        ///
        /// The coordinator bumps the epoch, which fences the producer. Returns when the markers are
        /// written, or with a `warning` if a partition delays them. The outcome's `expired` has the
        /// id, and the action succeeds without it if no transaction is open.
        ///
        /// On Apache Kafka, EndTxn is held until the transaction has timed out.
        ExpireTransaction(Transaction) = "expire-transaction",
            positional(&["transaction"]);
        /// Deletes a group's committed offsets, as if `offsets.retention.minutes` had passed.
        ///
        /// An empty group is deleted with its last offset. As in Kafka, an offset does not expire
        /// while a member subscribes to its topic, or while an open transaction is committing it.
        /// Such offsets are named in a `warning`, and the action fails if all are kept: stop the
        /// consumers and use `expire-member` first. The outcome's `expired` has the partitions.
        ExpireOffsets(ExpireOffsets) = "expire-offsets" where ExpireOffsets::validate,
            positional(&["group"]);
    }
    "Clients" {
        /// Produces one batch.
        ///
        /// Fails unless the batch is acknowledged, or rejected with `error`. It is sent once, with
        /// the client id `testkit`, and client faults apply to it. A closed connection is reported
        /// as `NETWORK_EXCEPTION`, and no response as `REQUEST_TIMED_OUT`.
        ///
        /// In `records`, a key, value or header value is text, `{hex: ff00}` or `{base64: /wA=}`,
        /// and `value: null` is a tombstone. `headers` is a map, or a list of `{key, value}` where
        /// their order matters or a name repeats. For example:
        /// `records: [{key: a, value: {hex: ff00}, headers: {trace: 7}}, {key: b, value: null}]`.
        Produce(Produce) = "produce" where Produce::validate, positional(&["topic", "values"]);
        /// Waits for the response to the oldest pending `produce`, and checks it.
        AwaitProduce = "await-produce";
        /// Commits a producer's open transaction.
        ///
        /// Returns once the coordinator has decided, which is before the markers are written.
        Commit(Transaction) = "commit", positional(&["transaction"]);
        /// Aborts a producer's open transaction.
        ///
        /// Returns once the coordinator has decided, which is before the markers are written.
        Abort(Transaction) = "abort", positional(&["transaction"]);
        /// Sends one Fetch request as a consumer that keeps its positions, and checks the response.
        ///
        /// The request covers all partitions of the topic that one broker leads. The outcome's
        /// `fetch` has the time waited and the number of partitions in the request and response.
        Poll(Poll) = "poll" where Poll::validate, positional(&["topic"]);
        /// Waits for the response to a pending `poll`, and checks it.
        AwaitPoll = "await-poll";
        /// Adds a `poll` consumer to a group with the classic protocol, and completes the rebalance.
        ///
        /// The earlier members rejoin, and the partitions are assigned round-robin. Each member then
        /// polls only its own, from the group's committed offsets or else the log start. The group
        /// must have no other clients. Members send no heartbeats between actions, and their
        /// sessions last 30 minutes. One that `expire-member` has removed keeps its partitions and
        /// positions until it joins again, like a consumer that has stalled.
        JoinGroup(JoinGroup) = "join-group" where JoinGroup::validate,
            positional(&["topic", "group", "consumer"]);
        /// Commits a group member's positions in the generation that it last joined, and checks the
        /// response.
        ///
        /// The outcome's `offset` is that of its first partition.
        CommitOffsets(CommitOffsets) = "commit-offsets", positional(&["topic", "consumer"]);
        /// Sends one ShareFetch request as a member of a share group, and checks the response.
        ///
        /// The first one joins the group. The member keeps one connection and share session, so its
        /// records stay acquired until it acknowledges them, their locks expire, or it fetches from
        /// another broker. It sends no heartbeats between actions. The acquire mode is
        /// `record_limit`. A closed connection is reported as `NETWORK_EXCEPTION`.
        ShareFetch(ShareFetch) = "share-fetch" where ShareFetch::validate,
            positional(&["topic", "group", "consumer"]);
        /// Sends one ShareAcknowledge request for a `share-fetch` member, and checks the response.
        ShareAcknowledge(ShareAcknowledge) = "share-acknowledge" where ShareAcknowledge::validate,
            positional(&["topic", "group", "consumer", "offsets"]);
        /// Fetches a partition up to its high watermark, and checks the response.
        ///
        /// Reads at most 100,000 records. As for `produce`, `error` can be `NETWORK_EXCEPTION` or
        /// `REQUEST_TIMED_OUT`.
        Consume(Consume) = "consume" where Consume::validate, positional(&["topic"]);
        /// Waits for the response to the oldest pending `consume`, and checks it.
        ///
        /// Fails after 12 seconds, so a fetch passes only if something has completed it.
        AwaitConsume = "await-consume";
        /// Looks up an offset, and checks the response.
        ListOffsets(ListOffsets) = "list-offsets" where ListOffsets::validate,
            positional(&["topic"]);
        /// Looks up where a leader epoch ends, with OffsetForLeaderEpoch, and checks the response.
        EpochEnd(EpochEnd) = "epoch-end" where EpochEnd::validate, positional(&["topic"]);
        /// Waits for a topic's leaders, and reads it as a `read_committed` consumer does.
        ///
        /// A new leader is read once its high watermark has caught up (KIP-207). An open transaction
        /// gets a few seconds to end, and then hides its first record and all that follow. Returns
        /// up to 1,000,000 records. It retries failed requests, and client faults do not apply.
        ReadCommitted(ReadCommitted) = "read-committed", positional(&["topic"]);
        /// Reads one replica's files, including uncommitted and aborted records.
        ///
        /// Returns the offset, leader epoch, key, value and headers of up to 1,000,000 records.
        /// The node may be down or frozen, which causes a `warning`. A damaged batch is an error
        /// that names its offset, file and byte position. If the log only ends in a torn or
        /// unfinished write, the outcome has the records before it and a `warning`. Without `tier`,
        /// records that are only in the remote tier are omitted, also with a `warning`.
        ReadReplica(ReadReplica) = "read-replica", positional(&["topic"]);
    }
    "The order of events" {
        /// Lets the newest held message of one type pass, and keeps the `hold`.
        ///
        /// Waits up to 3 s for such a message, and then lets the cluster run for 10 ms. For
        /// `metadata-stream`, one metadata batch passes.
        Deliver(Deliver) = "deliver" where Deliver::validate,
            positional(&["message"]), not_on(Real), not_on(Kafka);
        /// Makes a node do now what it otherwise does when a timer fires or a request arrives.
        ///
        /// The cluster then runs for 10 ms, or for 150 ms after a task of the controller. These are
        /// the controller's tasks:
        ///
        /// - `expire-session` ends the session of `node`, and fences it.
        /// - `rebalance` elects the preferred replicas that are in sync.
        /// - `end-recovery-wait` and `expire-recovery` end the wait of an intact last leader for
        ///   the brokers that are down, and for any replica (C09).
        /// - `fail-over` makes it forget all that is not in the metadata log, as a new controller would.
        /// - `reassign` to `replicas`, `cancel-reassignment` and `set-min-isr` to `min_isr` alter `topic`,
        ///   and `unregister-broker` removes `node`. They need no running broker, and wait for none.
        ///
        /// `suspend-maintenance` stops `node` from running checkpoints, flushes and retention by
        /// itself, also after a restart. It still flushes for `flush.messages`.
        /// `repeat-alter-partition` makes its held AlterPartition request
        /// time out, so that it sends a copy. The other tasks need `node` and `topic`:
        ///
        /// - `expire-followers` checks the leader's ISR as if `followers` had lagged for
        ///   `replica.lag.time.max.ms`.
        /// - `checkpoint-epochs`, `checkpoint-log-start` and `checkpoint-high-watermark` write one
        ///   checkpoint file.
        /// - `write-back` lets the records below `offset` survive a `power-loss`.
        /// - `delete-records` raises the leader's log start offset to its high watermark, and does
        ///   not wait for the followers.
        /// - `retention` deletes the segments that breach retention.
        RunTask(RunTask) = "run-task" where RunTask::validate,
            positional(&["task"]), not_on(Real), not_on(Kafka);
    }
    "Conditions" {
        /// Waits until a condition holds.
        ///
        /// Every argument that is set must hold. After `timeout_ms`, the action fails and reports
        /// the last state that it observed. `values`, `lost` and `duplicated` read logs as
        /// `read-replica` does, unless `read_committed` is set. They fetch the records that are only
        /// in the remote tier, and do not hold while that fails.
        Wait(Condition) = "wait" where Condition::validate,
            positional(&["topic"]),
            argument_not_on("delayed_fetches", Kafka), argument_not_on("own_isr", Kafka);
        /// Fails unless a condition holds.
        ///
        /// A replica learns of a change a moment after the controller or its leader. Replica state,
        /// records and group offsets are therefore rechecked for up to 2 s, and other conditions for
        /// 250 ms. In the simulator these times are 1 s and zero, and on Apache Kafka both are 3 s.
        /// `timeout_ms` overrides them.
        Expect(Condition) = "expect" where Condition::validate,
            positional(&["topic"]),
            argument_not_on("delayed_fetches", Kafka), argument_not_on("own_isr", Kafka);
    }
    "The whole cluster" {
        /// Lets the cluster run for this many milliseconds.
        Sleep(u64) = "sleep" where validate::sleep;
        /// Removes all faults, starts all nodes, and deletes all topics, groups and transactions.
        ///
        /// Disks and the remote tier are repaired too. `set-group-config` is undone. Other dynamic
        /// configuration and quotas remain, unless at least half of the controllers were wiped: then
        /// all nodes start empty.
        Reset = "reset";
    }
}
