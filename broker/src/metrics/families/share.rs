//! Share group metrics (KIP-932, KIP-1103): sessions, requests, share partitions and the share
//! coordinator. The groups themselves are in `groups.rs`.

use crate::core::Broker;
use crate::metrics::text::{Labels, Page};

pub(in crate::metrics) fn add(page: &mut Page, core: &Broker) {
    add_fetches(page, core);
    add_partitions(page, core);
    add_coordinator(page, core);
}

fn add_fetches(page: &mut Page, core: &Broker) {
    let stats = core.share_fetches.stats();
    let cache = |name: &str| format!("kafka_server_sharesessioncache_{name}");
    page.gauge(&cache("sharesessionscount"), "Share sessions.", stats.sessions);
    page.gauge(&cache("sharepartitionscount"), "Partitions in share sessions.", stats.partitions);
    page.meter(
        &cache("sharesessionevictions"),
        "Share sessions that ended because their connection closed.",
        stats.evictions,
    );
    page.gauge("highwater_share_fetches_delayed", "Share fetches that are waiting.", stats.delayed);
    page.meter(
        "kafka_server_delayedsharefetchmetrics_expires",
        "Share fetches that reached their maximum wait.",
        stats.expired,
    );
    let requests = &core.share_fetches.requests;
    for (name, what, counts) in [
        ("sharefetch", "Share fetches", &requests.fetches),
        ("shareacknowledgement", "Acknowledgements", &requests.acknowledgements),
    ] {
        let name = |prefix: &str| format!("kafka_server_brokertopicmetrics_{prefix}{name}requests");
        page.meter(&name("total"), &format!("{what}, counted per partition."), counts.total.get());
        let help = format!("{what} that failed, counted per partition.");
        page.meter(&name("failed"), &help, counts.failed.get());
    }
}

fn add_partitions(page: &mut Page, core: &Broker) {
    let stats = core.shares.stats();
    let counts = stats.counts;
    let acknowledged = [
        ("Accept", counts.accepted),
        ("Release", counts.released),
        ("Reject", counts.rejected),
        ("Renew", counts.renewed),
    ];
    page.meters(
        "kafka_server_sharegroupmetrics_recordacknowledgements",
        "Records acknowledged, by type.",
        &acknowledged.map(|(kind, records)| (Labels::of(&[("ackType", kind)]), records)),
    );
    page.meter(
        "kafka_server_sharepartitionmetrics_acquisitionlocktimeout",
        "Records whose acquisition lock expired.",
        counts.expired,
    );
    page.counter(
        "highwater_share_delivery_limit_records_total",
        "Records archived because they reached the delivery count limit.",
        counts.archived_at_limit,
    );
    let labelled = stats.partitions.iter().map(|one| {
        let name = &one.partition.topic_partition;
        let index = name.partition.to_string();
        (Labels::of(&[("group", &one.group), ("topic", &name.topic), ("partition", &index)]), one)
    });
    let labelled: Vec<_> = labelled.collect();
    page.gauges(
        "kafka_server_sharepartitionmetrics_inflightmessagecount",
        "Offsets from the share partition's start offset to the last one acquired.",
        labelled.iter().map(|(labels, one)| (labels.clone(), one.in_flight_records)),
    );
    page.gauges(
        "highwater_share_partition_start_offset",
        "The share partition's start offset.",
        labelled.iter().map(|(labels, one)| (labels.clone(), one.start_offset.get())),
    );
    page.gauges(
        "highwater_share_partition_lag",
        "Offsets below the high watermark that are neither acknowledged nor archived.",
        labelled.iter().map(|(labels, one)| (labels.clone(), one.lag)),
    );
}

fn add_coordinator(page: &mut Page, core: &Broker) {
    let stats = core.share_state.stats();
    page.gauges(
        "kafka_server_share_coordinator_metrics_num_partitions",
        "Partitions of __share_group_state led by this broker, by state.",
        [("active", stats.active_partitions), ("loading", stats.loading_partitions)]
            .map(|(state, count)| (Labels::of(&[("state", state)]), count)),
    );
    page.counter(
        "kafka_server_share_coordinator_metrics_write_total",
        "Records written to __share_group_state.",
        stats.records_written,
    );
    page.counter(
        "highwater_share_coordinator_pruned_records_total",
        "Records of __share_group_state deleted because a later snapshot replaces them.",
        stats.records_pruned,
    );
    page.gauge(
        "highwater_share_coordinator_share_partitions",
        "Share partitions whose state this broker stores.",
        stats.share_partitions,
    );
}
