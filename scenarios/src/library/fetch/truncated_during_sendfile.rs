//! F08: a consumer stalls in the middle of a response that is far larger than the socket buffers.
//! Meanwhile an unclean election makes the broker truncate those records and replicate others in
//! their place. The new batches have the same sizes, so a response that mixed old and new ones would
//! pass every CRC check. The consumer must receive exactly the old ones.
//!
//! The broker's count of sent bytes proves that the response was still being sent. The simulator has
//! no socket buffers and sends a response at once, so it shows only what the clients observe.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result};
use testkit::harness::{
    CONSUMER, FetchParams, FetchResult, Harness, Host, PendingRequest, Uuid, one_fetch,
};
use testkit::model::action::{Acks, Plane, Produce};
use testkit::model::{Action, BackendKind, ClusterSetup, NodeId};

use crate::ScenarioSpec;
use crate::library::shorthand::{cut, partition, topic};
use crate::runner::{Runner, TOPIC, values};

pub(crate) fn scenario() -> ScenarioSpec {
    let title = "a response in flight keeps its records when the log is truncated under it";
    let mut scenario = ScenarioSpec::new("fetch/truncation-during-sendfile", title, script);
    scenario.rules = &["F08", "T05", "C05"];
    scenario.cluster = ClusterSetup::default()
        .set("unclean.leader.election.enable", true)
        .set("socket.send.buffer.bytes", 65536);
    scenario.fault_model.unclean_elections = true;
    scenario
        .topic(
            topic(&[OLD_LEADER, NEW_LEADER])
                .config("unclean.leader.election.enable", "true")
                .config("min.insync.replicas", "1"),
        )
        .requires("network partitions", &[BackendKind::Simulated, BackendKind::Real])
}

/// Node 1 has no replica and is never isolated, so its metadata stays current.
const OLD_LEADER: NodeId = 3;
const NEW_LEADER: NodeId = 2;
/// The offsets that are truncated and rewritten. Offset 0, in the same segment, is kept.
const REWRITTEN: Range<i64> = 1..9;
const RECORD_BYTES: usize = 512 * 1024;

fn script(runner: &mut Runner<'_>) -> Result<()> {
    runner.wait(partition().leader(OLD_LEADER))?;
    runner.act(Action::produce(TOPIC, &["kept"]))?;
    runner.act(cut(OLD_LEADER, Plane::Data))?;
    let old = write_large(runner, OLD_LEADER, 'a')?;
    runner.wait(partition().isr(&[OLD_LEADER]))?;
    runner.wait(partition().node(OLD_LEADER).high_watermark(REWRITTEN.end))?;
    let stalled = start_stalled_fetch(runner)?;
    let last = FetchParams { offset: REWRITTEN.end - 1, ..CONSUMER };
    let other = runner.fetch(OLD_LEADER, last)?;
    runner.assert("other connections are served", other.records[..] == old[old.len() - 1..])?;

    runner.act(cut(OLD_LEADER, Plane::Control))?;
    runner.wait(partition().leader(NEW_LEADER))?;
    let new = write_large(runner, NEW_LEADER, 'b')?;
    runner.act(Action::Heal)?;
    runner.wait(partition().isr(&[NEW_LEADER, OLD_LEADER]))?;
    runner.wait(partition().node(OLD_LEADER).high_watermark(REWRITTEN.end))?;
    let log = partition().node(OLD_LEADER).values(&[vec!["kept"], values(&new)].concat());
    runner.expect("b3 has replaced the records in its log", log)?;
    let other = runner.fetch(OLD_LEADER, last)?;
    runner.assert(
        "other connections get the new records",
        other.records[..] == new[new.len() - 1..],
    )?;

    let received = finish_stalled_fetch(runner, stalled)?;
    runner.assert("the consumer receives exactly the original records", received == old)?;
    runner.act(Action::produce(TOPIC, &["after"]))?;
    runner.wait(partition().node(OLD_LEADER).log_end(REWRITTEN.end + 1))?;
    runner.expect("b3's log directory is still online", partition().isr(&[NEW_LEADER, OLD_LEADER]))
}

/// Produces one batch per offset in [`REWRITTEN`], and returns their records.
fn write_large(runner: &mut Runner<'_>, node: NodeId, fill: char) -> Result<Vec<(i64, String)>> {
    runner
        .step(&format!("produce large records of '{fill}' at {REWRITTEN:?} to b{node}, acks=1"))?;
    let padding = if runner.cluster.kind() == BackendKind::Simulated { 100 } else { RECORD_BYTES };
    let mut records = Vec::new();
    for offset in REWRITTEN {
        let value = format!("{offset}{}", fill.to_string().repeat(padding));
        let mut produce = Produce::new(TOPIC, &[&value]).acks(Acks::Leader).node(node);
        produce.offset = Some(offset);
        runner.cluster.perform(&produce.into())?;
        records.push((offset, value));
    }
    Ok(records)
}

fn start_stalled_fetch(runner: &mut Runner<'_>) -> Result<PendingRequest> {
    runner.step("a consumer fetches all of them from b3, and does not read the response yet")?;
    let params = FetchParams { offset: REWRITTEN.start, ..CONSUMER };
    let mut request = one_fetch(TOPIC, Uuid::ZERO, params, Duration::ZERO);
    request.max_bytes = i32::MAX;
    request.topics[0].partitions[0].partition_max_bytes = i32::MAX;
    runner.cluster.send(OLD_LEADER, params.version, request)
}

/// Reads the response. On real sockets, also asserts that b3 only now finishes sending it.
fn finish_stalled_fetch(
    runner: &mut Runner<'_>,
    stalled: PendingRequest,
) -> Result<Vec<(i64, String)>> {
    runner.step("the consumer reads its response")?;
    if runner.cluster.kind() == BackendKind::Simulated {
        return Ok(
            FetchResult::of(runner.cluster.receive(stalled)?.try_into()?, REWRITTEN.start)?.records
        );
    }
    // A platform without `sendfile` has not used it for the earlier responses either.
    let way = if sent_bytes(runner.cluster, "sendfile")? > 0.0 { "sendfile" } else { "write" };
    let before = sent_bytes(runner.cluster, way)?;
    let records =
        FetchResult::of(runner.cluster.receive(stalled)?.try_into()?, REWRITTEN.start)?.records;
    // The transcript's own fetches would add to the count, so nothing is printed until here.
    let half = (REWRITTEN.count() * RECORD_BYTES / 2) as f64;
    runner.until(&format!("b3 has finished the {way} calls that were in progress"), |backend| {
        sent_bytes(backend, way).is_ok_and(|after| after - before > half)
    })?;
    Ok(records)
}

fn sent_bytes(backend: &Harness<dyn Host + '_>, way: &str) -> Result<f64> {
    let metrics = backend.host().scrape(OLD_LEADER).context("b3 serves no metrics")?;
    Ok(metrics.sum("highwater_network_sent_bytes_total", &[("way", way)]))
}
