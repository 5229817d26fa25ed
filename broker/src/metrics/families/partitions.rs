//! Per-partition metrics for every local replica. As in Kafka, the ISR metrics are 0 on followers.
//!
//! Each partition is locked once per scrape, just long enough to copy its values.

use std::time::Duration;

use protocol::NodeId;
use replication::producer_state::ProducerStateManager;
use replication::time::Instant;

use crate::core::Broker;
use crate::core::partition::Partition;
use crate::metrics::text::{Labels, Page, Value};

/// The leader's view of a follower.
struct Follower {
    id: NodeId,
    fetch_offset: i64,
    caught_up_ms_ago: Option<u64>,
}

/// A snapshot of one partition.
pub(in crate::metrics) struct PartitionSnapshot {
    labels: Labels,
    pub(in crate::metrics) is_leader: bool,
    pub(in crate::metrics) is_under_replicated: bool,
    pub(in crate::metrics) is_under_min_isr: bool,
    pub(in crate::metrics) is_at_min_isr: bool,
    pub(in crate::metrics) producers: usize,
    pub(in crate::metrics) has_late_transaction: bool,
    isr: usize,
    replicas: usize,
    isr_is_pending: bool,
    leader_epoch: i32,
    partition_epoch: i32,
    log_start: i64,
    log_end: i64,
    high_watermark: i64,
    last_stable_offset: i64,
    segments: usize,
    size_bytes: u64,
    followers: Vec<Follower>,
    remote_stall: Option<&'static str>,
}

/// A transaction is reported as late once it exceeds the maximum timeout by this much.
const LATE: Duration = Duration::from_secs(5 * 60);

/// Takes a snapshot of every online partition.
pub(in crate::metrics) fn snapshot_all(core: &Broker, now: Instant) -> Vec<PartitionSnapshot> {
    let longest_ms = core.transactions.settings().shard.max_timeout_ms;
    let late = LATE + Duration::from_millis(u64::try_from(longest_ms).unwrap_or(0));
    let wall_clock_ms = core.host.clock.now().wall_clock_ms;
    let has_late =
        |producers: &ProducerStateManager| producers.has_late_transaction(late, wall_clock_ms);
    let partitions = core.replicas.logs().online_partitions();
    partitions.iter().map(|partition| snapshot(partition, now, has_late)).collect()
}

fn snapshot(
    partition: &Partition,
    now: Instant,
    has_late: impl Fn(&ProducerStateManager) -> bool,
) -> PartitionSnapshot {
    let name = &partition.id().topic_partition;
    let index = name.partition.to_string();
    let labels = Labels::of(&[("topic", &name.topic), ("partition", &index)]);
    let replica = partition.lock();
    let (state, log) = (&replica.state, &replica.log);
    let followers = state.followers().map(|(id, follower)| Follower {
        id,
        fetch_offset: follower.log_end.offset.get(),
        caught_up_ms_ago: follower
            .last_caught_up_time
            .map(|at| u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX)),
    });
    let is_leader = state.is_leader();
    PartitionSnapshot {
        labels,
        is_leader,
        is_under_replicated: state.is_under_replicated(),
        is_under_min_isr: state.is_under_min_isr(),
        is_at_min_isr: state.is_at_min_isr(),
        producers: log.producers().len(),
        has_late_transaction: has_late(log.producers()),
        isr: state.isr().map_or(0, |isr| isr.effective().len()),
        replicas: if is_leader { state.replicas().len() } else { 0 },
        isr_is_pending: state.isr().is_some_and(|isr| isr.in_flight().is_some()),
        leader_epoch: state.leader_epoch().get(),
        partition_epoch: state.partition_epoch().get(),
        log_start: log.log_start_offset().get(),
        log_end: log.log_end_offset().get(),
        high_watermark: state.high_watermark().offset.get(),
        last_stable_offset: state.last_stable_offset(&replica.facts()).offset.get(),
        segments: log.segment_count(),
        size_bytes: log.size_bytes(),
        followers: followers.collect(),
        remote_stall: partition.remote().stall(now),
    }
}

type Number = fn(&PartitionSnapshot) -> Value;

const GAUGES: [(&str, &str, Number); 16] = [
    (
        "kafka_cluster_partition_underreplicated",
        "Whether the ISR is smaller than the replica set.",
        |snapshot| snapshot.is_under_replicated.into(),
    ),
    (
        "kafka_cluster_partition_underminisr",
        "Whether the ISR is smaller than min.insync.replicas.",
        |snapshot| snapshot.is_under_min_isr.into(),
    ),
    (
        "kafka_cluster_partition_atminisr",
        "Whether the ISR is exactly min.insync.replicas.",
        |snapshot| snapshot.is_at_min_isr.into(),
    ),
    ("kafka_cluster_partition_insyncreplicascount", "Size of the ISR.", |snapshot| {
        snapshot.isr.into()
    }),
    ("kafka_cluster_partition_replicascount", "Number of assigned replicas.", |snapshot| {
        snapshot.replicas.into()
    }),
    (
        "kafka_cluster_partition_laststableoffsetlag",
        "How far the last stable offset is behind the high watermark.",
        |snapshot| (snapshot.high_watermark - snapshot.last_stable_offset).into(),
    ),
    ("kafka_log_log_logstartoffset", "Log start offset.", |snapshot| snapshot.log_start.into()),
    ("kafka_log_log_logendoffset", "Log end offset.", |snapshot| snapshot.log_end.into()),
    ("kafka_log_log_numlogsegments", "Number of log segments.", |snapshot| {
        snapshot.segments.into()
    }),
    ("kafka_log_log_size", "Size of the log, in bytes.", |snapshot| snapshot.size_bytes.into()),
    ("highwater_replica_high_watermark", "High watermark of this replica.", |snapshot| {
        snapshot.high_watermark.into()
    }),
    ("highwater_replica_last_stable_offset", "Last stable offset of this replica.", |snapshot| {
        snapshot.last_stable_offset.into()
    }),
    ("highwater_replica_leader_epoch", "Leader epoch known to this replica.", |snapshot| {
        snapshot.leader_epoch.into()
    }),
    ("highwater_partition_epoch", "Partition epoch known to this replica.", |snapshot| {
        snapshot.partition_epoch.into()
    }),
    ("highwater_partition_is_leader", "Whether this broker is the leader.", |snapshot| {
        snapshot.is_leader.into()
    }),
    (
        "highwater_partition_isr_pending",
        "Whether an AlterPartition request is in flight.",
        |snapshot| snapshot.isr_is_pending.into(),
    ),
];

pub(in crate::metrics) fn add(page: &mut Page, all: &[PartitionSnapshot]) {
    for (name, help, number) in GAUGES {
        page.gauges(
            name,
            help,
            all.iter().map(|snapshot| (snapshot.labels.clone(), number(snapshot))),
        );
    }
    page.gauges(
        "highwater_remote_log_stalled",
        "1 while a replica's tiered storage cannot make progress, with the reason.",
        all.iter().filter_map(|snapshot| {
            Some((snapshot.labels.and("reason", snapshot.remote_stall?), true))
        }),
    );
    let followers = || {
        all.iter().flat_map(|snapshot| {
            let labels =
                |follower: &Follower| snapshot.labels.and("replica", &follower.id.to_string());
            snapshot.followers.iter().map(move |follower| (labels(follower), follower))
        })
    };
    page.gauges(
        "highwater_follower_fetch_offset",
        "Log end offset of a follower, as known to the leader.",
        followers().map(|(labels, follower)| (labels, follower.fetch_offset)),
    );
    page.gauges(
        "highwater_follower_caught_up_ms_ago",
        "Time since a follower was last caught up, in milliseconds.",
        followers().filter_map(|(labels, follower)| Some((labels, follower.caught_up_ms_ago?))),
    );
}
