//! Reads groups, record contents and compaction gaps from the simulated brokers, without changing the run.

use std::collections::BTreeMap;
use std::ops::Range;

use broker::core::details::{CoordinatorView, RecordContents, read_contents};
use protocol::{NodeId, TopicPartition};
use testkit::sim::Simulation;

/// Gaps are looked for among this many of a log's last batches.
const GAP_SEARCH: usize = 1000;

/// The groups of each broker that would respond to a request.
pub fn coordinators(simulation: &Simulation) -> BTreeMap<i32, CoordinatorView> {
    let (nodes, cluster) = (simulation.node_ids(), simulation.cluster());
    let views = nodes.iter().filter(|id| cluster.broker(**id).is_some()).filter_map(|id| {
        let node = simulation.node(*id);
        let process = node.running().filter(|_| node.is_responsive())?;
        Some((id.get(), CoordinatorView::of(&process.broker)))
    });
    views.collect()
}

/// The records that a leader has just appended. The invariant checker reads them in the same way,
/// with the disk's faults suspended, but does not keep their headers.
pub(super) fn appended(
    simulation: &Simulation,
    leader: NodeId,
    name: &TopicPartition,
    offsets: Range<i64>,
) -> Vec<RecordContents> {
    let node = simulation.node(leader);
    let _inspection = node.disk.inspect();
    node.running().map(|it| read_contents(&it.broker, name, offsets)).unwrap_or_default()
}

/// The offsets without a record in each running node's log.
pub(super) fn gaps(simulation: &Simulation, name: &TopicPartition) -> Vec<(i32, Vec<Range<i64>>)> {
    if simulation.cleaned() == 0 {
        return Vec::new();
    }
    let Ok(id) = simulation.partition_id(&name.topic, name.partition) else { return Vec::new() };
    let of_node = |node: NodeId| {
        let batches = simulation.checker().batches(node, &id);
        let (skipped, batches) = batches.split_at(batches.len().saturating_sub(GAP_SEARCH));
        let present = batches.iter().flat_map(|it| &it.records).map(|record| record.offset.get());
        let ends = present.chain(batches.last().map(|batch| batch.next.get()));
        let mut next = skipped.last().map_or(0, |batch| batch.next.get());
        let gaps = ends.map(|end| std::mem::replace(&mut next, end + 1)..end);
        (node.get(), gaps.filter(|gap| !gap.is_empty()).collect())
    };
    let nodes = simulation.node_ids();
    let running = nodes.iter().filter(|node| simulation.node(**node).running().is_some());
    running.copied().map(of_node).collect()
}
