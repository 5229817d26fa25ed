//! Broker-wide replica metrics: partition counts, ISR changes, truncations, purgatories, fetch
//! sessions, log directories and the log cleaner.

use std::time::Duration;

use replication::time::Instant;

use super::partitions::PartitionSnapshot;
use super::{HistogramSeries, add_histograms};
use crate::core::Broker;
use crate::core::replica_manager::ReplicaManager;
use crate::metrics::recent::RecentQuantiles;
use crate::metrics::syncs;
use crate::metrics::text::{Labels, Page};
use crate::metrics::trace_counts::TraceCounters;

pub(in crate::metrics) fn add(
    page: &mut Page,
    core: &Broker,
    partitions: &[PartitionSnapshot],
    trace: &TraceCounters,
    now: Instant,
) {
    let replicas = &core.replicas;
    add_partition_counts(page, replicas, partitions);
    add_isr_changes(page, trace);
    add_purgatories(page, replicas);
    add_sessions(page, replicas);
    add_dirs(page, replicas);
    add_cleaner(page, replicas, now);
}

fn add_partition_counts(
    page: &mut Page,
    replicas: &ReplicaManager,
    partitions: &[PartitionSnapshot],
) {
    let manager = |name: &str| format!("kafka_server_replicamanager_{name}");
    let count =
        |is: fn(&PartitionSnapshot) -> bool| partitions.iter().filter(|one| is(one)).count();
    let offline = replicas.logs().offline_count();
    let node = replicas.node();
    let metadata = replicas.metadata();
    let reassigning = metadata.image.partitions().filter(|(_, _, image)| {
        let moves = !image.adding_replicas.is_empty() || !image.removing_replicas.is_empty();
        image.leader == node && moves
    });
    for (name, help, number) in [
        ("partitioncount", "Partitions with a replica on this broker.", partitions.len() + offline),
        ("leadercount", "Partitions led by this broker.", count(|one| one.is_leader)),
        ("offlinereplicacount", "Replicas whose log directory failed.", offline),
        (
            "underreplicatedpartitions",
            "Leader partitions whose ISR is smaller than the replica set.",
            count(|one| one.is_under_replicated),
        ),
        (
            "underminisrpartitioncount",
            "Leader partitions whose ISR is smaller than min.insync.replicas.",
            count(|one| one.is_under_min_isr),
        ),
        (
            "atminisrpartitioncount",
            "Leader partitions whose ISR size equals min.insync.replicas.",
            count(|one| one.is_at_min_isr),
        ),
        ("reassigningpartitions", "Leader partitions being reassigned.", reassigning.count()),
        (
            "produceridcount",
            "Producer IDs tracked by the logs on this broker.",
            partitions.iter().map(|one| one.producers).sum(),
        ),
        (
            "partitionswithlatetransactionscount",
            "Partitions with a transaction open 5 minutes past transaction.max.timeout.ms.",
            count(|one| one.has_late_transaction),
        ),
    ] {
        page.gauge(&manager(name), help, number);
    }
}

fn add_isr_changes(page: &mut Page, trace: &TraceCounters) {
    let manager = |name: &str| format!("kafka_server_replicamanager_{name}");
    page.meter(&manager("isrshrinks"), "ISR shrinks.", trace.isr_shrinks.get());
    page.meter(&manager("isrexpands"), "ISR expansions.", trace.isr_expands.get());
    page.meter(
        &manager("failedisrupdates"),
        "ISR changes rejected by the controller.",
        trace.failed_isr_updates.get(),
    );
    let truncations = trace.truncations();
    let samples = truncations.iter().map(|((partition, reason), count)| {
        let index = partition.partition.to_string();
        let labels = [("topic", &*partition.topic), ("partition", &*index), ("reason", *reason)];
        (Labels::of(&labels), *count)
    });
    page.counters(
        "highwater_truncations_total",
        "Follower log truncations, to a diverging epoch, to the leader's log start offset, or to copy a compacted log again.",
        samples,
    );
    page.counter(
        "highwater_records_truncated_total",
        "Divergent records removed by truncation.",
        trace.records_truncated.get(),
    );
}

fn add_purgatories(page: &mut Page, replicas: &ReplicaManager) {
    let purgatories = replicas.purgatories();
    let of = |name: &str| Labels::of(&[("delayedOperation", name)]);
    page.gauges(
        "kafka_server_delayedoperationpurgatory_numdelayedoperations",
        "Delayed operations in the purgatory.",
        purgatories.iter().map(|(name, numbers)| (of(name), numbers.delayed)),
    );
    page.gauges(
        "kafka_server_delayedoperationpurgatory_purgatorysize",
        "Watch list entries, including those of completed operations.",
        purgatories.iter().map(|(name, numbers)| (of(name), numbers.watched)),
    );
    let completed = purgatories.iter().flat_map(|(name, numbers)| {
        let completed = numbers.completed;
        [
            (of(name).and("by", "event"), completed.by_event),
            (of(name).and("by", "timeout"), completed.by_deadline),
            (of(name).and("by", "disconnect"), completed.cancelled),
        ]
    });
    page.counters(
        "highwater_purgatory_completed_total",
        "Completed delayed operations, by cause.",
        completed.collect::<Vec<_>>(),
    );
}

fn add_sessions(page: &mut Page, replicas: &ReplicaManager) {
    let cache = |name: &str| format!("kafka_server_fetchsessioncache_{name}");
    let sessions = replicas.sessions();
    page.gauge(
        &cache("numincrementalfetchsessions"),
        "Cached fetch sessions.",
        sessions.session_count(),
    );
    page.gauge(
        &cache("numincrementalfetchpartitionscached"),
        "Partitions in cached fetch sessions.",
        sessions.partition_count(),
    );
    page.meter(
        &cache("incrementalfetchsessionevictions"),
        "Fetch sessions evicted from the cache.",
        sessions.eviction_count(),
    );
}

fn add_dirs(page: &mut Page, replicas: &ReplicaManager) {
    let dirs = replicas.logs().describe_dirs();
    let offline = dirs.iter().filter(|dir| dir.is_offline).count();
    page.gauge(
        "kafka_log_logmanager_offlinelogdirectorycount",
        "Offline log directories.",
        offline,
    );
    let of = |path: &str| Labels::of(&[("logDirectory", path)]);
    page.gauges(
        "kafka_log_logmanager_logdirectoryoffline",
        "Whether the log directory is offline.",
        dirs.iter().map(|dir| (of(&dir.path), dir.is_offline)),
    );
    page.gauges(
        "highwater_log_directory_usable_bytes",
        "Usable space on the log directory's volume, in bytes.",
        dirs.iter().filter_map(|dir| Some((of(&dir.path), dir.space?.usable_bytes))),
    );
}

/// Exports `fsync` latency.
pub(in crate::metrics) fn add_syncs(
    page: &mut Page,
    recent: &mut RecentQuantiles<()>,
    now: Instant,
) {
    let all = syncs::snapshot();
    let recent = recent.recent((), &all, now);
    add_histograms(
        page,
        "kafka_log_logflushstats_logflushrateandtimems",
        "Latency of fsync across the whole process, in milliseconds.",
        1000.0,
        &[HistogramSeries { labels: Labels::none(), all, recent }],
    );
}

fn add_cleaner(page: &mut Page, replicas: &ReplicaManager, now: Instant) {
    let counts = &replicas.counts().cleaner;
    let manager = |name: &str| format!("kafka_log_logcleanermanager_{name}");
    let uncleanable = replicas.logs().uncleanable();
    let dirs = replicas.logs().describe_dirs();
    let of_dir = dirs.iter().enumerate().map(|(at, dir)| {
        let here = uncleanable.iter().filter(|(in_dir, _)| *in_dir == at).count();
        (Labels::of(&[("logDirectory", &dir.path)]), here)
    });
    page.gauges(
        &manager("uncleanable_partitions_count"),
        "Corrupt logs that the cleaner skips.",
        of_dir.collect::<Vec<_>>(),
    );
    page.gauge(
        &manager("max_dirty_percent"),
        "Highest dirty ratio at the last cleaner run, in percent.",
        counts.max_dirty_percent.get(),
    );
    let ran = Instant(Duration::from_millis(counts.last_run_ms.get()));
    page.gauge(
        &manager("time_since_last_run_ms"),
        "Time since the last cleaner run, in milliseconds.",
        now.since(ran).as_millis() as u64,
    );
    let cleaner = |name: &str| format!("kafka_log_logcleaner_{name}");
    page.gauge(
        &cleaner("cleaner_recopy_percent"),
        "Share of the bytes read that the last cleaning rewrote, in percent.",
        counts.recopy_percent.get(),
    );
    page.gauge(
        &cleaner("max_clean_time_secs"),
        "Duration of the last cleaning, in seconds.",
        counts.last_clean_ms.get() / 1000,
    );
    page.gauge(
        &cleaner("max_compaction_delay_secs"),
        "Longest compaction delay beyond max.compaction.lag.ms, in seconds.",
        counts.max_compaction_delay_ms.get() / 1000,
    );
    page.gauge(
        &cleaner("deadthreadcount"),
        "Cleaner threads that have died. Always 0, because that stops the node.",
        counts.dead.get(),
    );
    page.gauge(
        "highwater_logs_awaiting_followers",
        "Compacted logs that keep expired tombstones and markers until a follower catches up.",
        replicas.counts().logs_awaiting_followers.get(),
    );
    page.gauge(
        "highwater_logs_damaged",
        "Logs that are damaged, and have not been repaired yet.",
        replicas.logs().damaged_partitions().len() as u64,
    );
    page.counter(
        "highwater_log_repairs_total",
        "Damaged logs that were replaced by a copy of their leader's.",
        replicas.counts().log_repairs.get(),
    );
    page.counter("highwater_logs_cleaned_total", "Logs cleaned.", counts.cleaned.get());
}
