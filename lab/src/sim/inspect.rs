//! Reads groups and record contents from the simulated brokers, without changing the run.

use std::collections::BTreeMap;
use std::ops::Range;

use broker::core::details::{CoordinatorView, RecordContents, read_contents};
use protocol::{NodeId, TopicPartition};
use testkit::sim::Simulation;

/// The groups of each broker that would respond to a request.
pub(super) fn coordinators(simulation: &Simulation) -> BTreeMap<i32, CoordinatorView> {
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
