//! Test helpers: cluster setup, individual requests and replica queries.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail};
use protocol::messages::fetch_response::PartitionData;
use protocol::records::BatchBuilder;
use protocol::{NodeId, Offset, ResponseBody, Uuid};
use replication::trace::Event;
use testkit::client::{
    elect_leaders_request, epoch_end_request, list_offsets_request, produce_request,
    reassignment_request, responses,
};
use testkit::harness::one_fetch;
use testkit::sim::{SimSetup, Simulation};

pub use testkit::harness::FetchParams;

pub const TOPIC: &str = "t";
const TIMEOUT: Duration = Duration::from_secs(2);

/// The seed range in `HIGHWATER_SEEDS`, if it is set. Panics if it is malformed or empty.
pub fn seeds_from_env() -> Option<Range<u64>> {
    let text = std::env::var_os("HIGHWATER_SEEDS")?;
    let range = text.to_str().and_then(|text| {
        let (from, to) = text.split_once("..")?;
        Some(from.trim().parse().ok()?..to.trim().parse().ok()?)
    });
    let range = range.filter(|range: &Range<u64>| !range.is_empty());
    assert!(range.is_some(), "HIGHWATER_SEEDS={text:?} must be a non-empty range such as 0..100");
    range
}

/// A live cluster of `nodes` nodes with one single-partition topic.
pub fn cluster(
    nodes: i32,
    replicas: &[i32],
    configs: &[(&str, &str)],
    settings: &[(&str, &str)],
) -> Result<Simulation> {
    let mut config = SimSetup::new(11);
    config.cluster.brokers = nodes;
    for (key, value) in settings {
        config = config.set(key, value);
        config.model.unclean_elections |=
            *key == "unclean.leader.election.enable" && *value == "true";
    }
    cluster_of(config, replicas, configs)
}

/// Starts a cluster with dedicated controllers, or with combined nodes if there are none.
pub fn with_controllers(mut setup: SimSetup, controllers: i32) -> Result<Simulation> {
    setup.cluster.controllers = Some(controllers);
    setup.start()
}

/// Like [`cluster`], from an existing configuration. The full check is on, because scripts reach
/// changes that random runs do not, such as topic deletion and moves between log directories.
pub fn cluster_of(
    config: SimSetup,
    replicas: &[i32],
    configs: &[(&str, &str)],
) -> Result<Simulation> {
    let mut simulation = with!(config, full_check = true).start()?;
    simulation.wait_until_all_live()?;
    simulation.create_topic(TOPIC, &[replicas], configs)?;
    simulation.wait_for_isr(TOPIC, 0, replicas)?;
    let replicas = replicas.to_vec();
    simulation.run_until("roles", Duration::from_secs(5), move |simulation| {
        replicas.iter().all(|node| {
            let facts = simulation.replica(NodeId(*node), TOPIC, 0);
            facts.is_some_and(|facts| facts.leader != NodeId::NONE)
        })
    })?;
    Ok(simulation)
}

fn batch(values: &[&str]) -> Result<bytes::Bytes> {
    let mut builder = BatchBuilder::new(Offset::ZERO);
    for value in values {
        builder.append(1_700_000_000_000, None, Some(value.as_bytes()), [])?;
    }
    Ok(builder.build()?)
}

/// Sends a Produce request. [`produced`] waits for the response.
pub fn send(simulation: &mut Simulation, node: i32, acks: i16, values: &[&str]) -> Result<u64> {
    let request = produce_request(TOPIC, 0, acks, batch(values)?, TIMEOUT);
    Ok(simulation.send(NodeId(node), 12, request))
}

/// Waits for a Produce response and returns its error code and base offset.
pub fn produced(simulation: &mut Simulation, sent: u64) -> Result<(i16, i64)> {
    let result = responses::of_produce(simulation.wait_for_response(sent)?)?;
    Ok((result.error_code, result.base_offset))
}

/// Produces one batch and returns the error code and base offset.
pub fn produce(
    simulation: &mut Simulation,
    node: i32,
    acks: i16,
    values: &[&str],
) -> Result<(i16, i64)> {
    let sent = send(simulation, node, acks, values)?;
    produced(simulation, sent)
}

/// Writes `count` records in batches of one; all must succeed.
pub fn write(simulation: &mut Simulation, node: i32, acks: i16, count: usize) -> Result<()> {
    for at in 0..count {
        let (error, _) = produce(simulation, node, acks, &[&format!("{node}-{at}")])?;
        anyhow::ensure!(error == 0, "write {at} to {node}: error {error}");
    }
    Ok(())
}

pub fn fetch(simulation: &mut Simulation, node: i32, params: FetchParams) -> Result<PartitionData> {
    let by_name = params.version < 13;
    let topic_id = if by_name { Uuid::ZERO } else { simulation.partition_id(TOPIC, 0)?.topic_id };
    let request = one_fetch(TOPIC, topic_id, params, Duration::ZERO);
    let ResponseBody::Fetch(response) = simulation.call(NodeId(node), params.version, request)?
    else {
        bail!("expected a Fetch response");
    };
    responses::fetch_partition(response)
}

/// ListOffsets with this timestamp: error code and offset.
pub fn list_offset(
    simulation: &mut Simulation,
    node: i32,
    version: i16,
    current_epoch: i32,
    timestamp: i64,
) -> Result<(i16, i64)> {
    let request = list_offsets_request(TOPIC, 0, current_epoch, timestamp);
    responses::of_list_offsets(simulation.call(NodeId(node), version, request)?)
}

/// OffsetForLeaderEpoch: error code, epoch and end offset.
pub fn epoch_end(
    simulation: &mut Simulation,
    node: i32,
    current_epoch: i32,
    epoch: i32,
) -> Result<(i16, i32, i64)> {
    let request = epoch_end_request(TOPIC, 0, current_epoch, epoch);
    responses::of_epoch_end(simulation.call(NodeId(node), 4, request)?)
}

/// High watermark and log end of a replica.
pub fn offsets(simulation: &Simulation, node: i32) -> (i64, i64) {
    let facts = simulation.replica(NodeId(node), TOPIC, 0);
    facts.map_or((-1, -1), |facts| (facts.high_watermark.get(), facts.log_end.get()))
}

pub fn until(
    simulation: &mut Simulation,
    what: &str,
    reached: impl FnMut(&Simulation) -> bool,
) -> Result<()> {
    simulation.run_until(what, Duration::from_secs(30), reached)
}

/// A node's trace events from index `from`, filtered and mapped by `pick`.
pub fn events<T>(
    simulation: &Simulation,
    from: usize,
    node: i32,
    pick: impl Fn(&Event) -> Option<T>,
) -> Vec<T> {
    simulation
        .events_since(from)
        .iter()
        .filter(|entry| entry.node == NodeId(node))
        .filter_map(|entry| pick(&entry.event))
        .collect()
}

/// A node's log truncations from trace index `from`.
pub fn truncations(simulation: &Simulation, from: usize, node: i32) -> Vec<(i64, i64)> {
    events(simulation, from, node, |event| match event {
        Event::Truncated { from, to, .. } => Some((from.get(), to.get())),
        _ => None,
    })
}

/// The committed ISR, sorted.
pub fn isr(simulation: &Simulation) -> Vec<i32> {
    let mut isr: Vec<i32> = simulation
        .partition_image(TOPIC, 0)
        .map(|image| image.isr.iter().map(|id| id.get()).collect())
        .unwrap_or_default();
    isr.sort_unstable();
    isr
}

/// Waits until every replica is in sync, then compares the logs.
pub fn healthy(simulation: &mut Simulation) -> Result<()> {
    until(simulation, "a healthy cluster", Simulation::is_healthy)?;
    simulation.check_everything()
}

/// Requests an election (0 preferred, 1 unclean). Returns the partition's error code, or -1 if the
/// response omits the partition.
pub fn elect(simulation: &mut Simulation, kind: i8) -> Result<i16> {
    let request = elect_leaders_request(TOPIC, 0, kind);
    let result = responses::of_elect_leaders(simulation.call_controller(2, request)?)?;
    Ok(result.unwrap_or(-1))
}

/// Requests a reassignment and returns the error code.
pub fn reassign(simulation: &mut Simulation, replicas: &[i32]) -> Result<i16> {
    let request = reassignment_request(TOPIC, 0, replicas);
    responses::of_reassignment(simulation.call_controller(0, request)?)
}
