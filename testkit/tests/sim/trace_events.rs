//! The trace events that report requests and configuration changes, and a partition's details.

use std::time::Duration;

use anyhow::{Context, Result};
use broker::core::details::{PartitionDetails, RecordKind, read_records};
use protocol::{NodeId, TopicPartition, Uuid};
use replication::trace::{FetchCompletion, RequestInfo};
use testkit::harness::{CONSUMER, one_fetch};
use testkit::sim::{SimSetup, Simulation};

use crate::support::{self, FetchParams, TOPIC, cluster_of, fetch, produce, send, until};

/// The text, without its reason, and the request of each event of one kind since `from`.
fn traced(simulation: &Simulation, from: usize, kind: &str) -> Vec<(String, RequestInfo)> {
    let events = (from..).zip(simulation.events_since(from));
    let events = events.filter(|(_, entry)| entry.event.name() == kind).map(|(index, entry)| {
        let text = entry.event.to_string().split("; ").next().unwrap().to_owned();
        (text, simulation.request_of_event(index).unwrap_or_default())
    });
    events.collect()
}

fn texts(simulation: &Simulation, from: usize, kind: &str) -> Vec<String> {
    traced(simulation, from, kind).into_iter().map(|(text, _)| text).collect()
}

fn three_replicas() -> Result<Simulation> {
    // A frozen follower must leave the ISR by lagging, not by being fenced.
    let mut config = SimSetup::new(11);
    config.cluster.brokers = 4;
    config = config.set("replica.lag.time.max.ms", 4000).set("broker.session.timeout.ms", 60_000);
    cluster_of(config, &[1, 2, 3], &[("min.insync.replicas", "3")])
}

fn long_poll(simulation: &mut Simulation, offset: i64) -> u64 {
    let params = FetchParams { offset, ..CONSUMER };
    let mut request = one_fetch(TOPIC, Uuid::ZERO, params, Duration::from_millis(800));
    request.min_bytes = 1;
    simulation.send(NodeId(1), 12, request)
}

#[test]
fn responses_isr_changes_and_configs_are_traced() -> Result<()> {
    let mut simulation = three_replicas()?;
    let configs = texts(&simulation, 0, "ConfigChanged");
    assert!(configs.contains(&"topic:t min.insync.replicas = 3".to_owned()), "{configs:?}");

    let from = simulation.event_count();
    produce(&mut simulation, 1, -1, &["a", "b"])?;
    let [(text, request)] = &traced(&simulation, from, "ProduceAnswered")[..] else { panic!() };
    assert_eq!(text, "t-0: produce at offset 0 with acks=-1 completed, error NONE");
    assert!(request.waited_us > 0 && request.end_offset == Some(2), "{request:?}");
    let served = texts(&simulation, from, "FetchServed");
    assert!(served.contains(&"t-0: returned [0, 2) to reader 2 with high watermark 0".into()));

    let from = simulation.event_count();
    produce(&mut simulation, 2, 1, &["c"])?;
    fetch(&mut simulation, 1, FetchParams { offset: 9, ..CONSUMER })?;
    support::list_offset(&mut simulation, 2, 7, -1, -1)?;
    let refused = "rejected with NOT_LEADER_OR_FOLLOWER";
    assert_eq!(texts(&simulation, from, "ProduceRefused"), [format!("t-0: produce {refused}")]);
    let expected = [
        "t-0: request from -1 rejected with OFFSET_OUT_OF_RANGE".to_owned(),
        format!("t-0: request from -1 {refused}"),
    ];
    assert_eq!(texts(&simulation, from, "RequestRefused"), expected);

    let from = simulation.event_count();
    simulation.freeze(NodeId(3));
    produce(&mut simulation, 1, -1, &["d"])?;
    until(&mut simulation, "a smaller ISR", |simulation| support::isr(simulation) == [1, 2])?;
    let timed_out = "t-0: produce at offset 2 with acks=-1 completed, error REQUEST_TIMED_OUT";
    assert_eq!(texts(&simulation, from, "ProduceAnswered"), [timed_out]);
    simulation.run_for(Duration::from_millis(100))?;
    let responses = texts(&simulation, from, "AlterPartitionAnswered");
    let expected = "t-0: AlterPartition [1,2] from 1 completed, error NONE";
    assert!(responses.len() == 1 && responses[0].starts_with(expected), "{responses:?}");
    Ok(())
}

#[test]
fn each_delayed_fetch_reports_why_it_completed() -> Result<()> {
    let mut simulation = three_replicas()?;
    let completion = |simulation: &mut Simulation, offset, act: fn(&mut Simulation)| {
        let (from, sent) = (simulation.event_count(), long_poll(simulation, offset));
        simulation.run_for(Duration::from_millis(50))?;
        act(simulation);
        simulation.wait_for_response(sent)?;
        let events = ["FetchServed", "RequestRefused"].map(|kind| traced(simulation, from, kind));
        let own = events.concat().into_iter().find(|(text, _)| text.contains(" -1 "));
        let (_, request) = own.context("no event")?;
        anyhow::Ok((request.fetch.context("not a fetch")?.completion, request.waited_us / 100_000))
    };
    assert_eq!(completion(&mut simulation, 0, |_| ())?, (Some(FetchCompletion::MaxWaitElapsed), 8));
    let write = |simulation: &mut Simulation| drop(send(simulation, 1, 1, &["a"]));
    assert_eq!(completion(&mut simulation, 0, write)?, (Some(FetchCompletion::EnoughBytes), 0));
    assert_eq!(completion(&mut simulation, 0, |_| ())?, (None, 0));

    // The followers' sessions are idle, so their responses name no partition.
    simulation.run_for(Duration::from_secs(1))?;
    let from = simulation.event_count();
    simulation.run_for(Duration::from_secs(1))?;
    let idle = traced(&simulation, from, "FetchServed");
    assert!((2..=6).contains(&idle.len()), "{idle:?}");
    for (text, request) in idle {
        let fetch = request.fetch.context("not a fetch")?;
        assert!(
            text.starts_with("t-0: returned [1, 1)") && text.ends_with("watermark 1"),
            "{text}"
        );
        assert_eq!(fetch.completion, Some(FetchCompletion::MaxWaitElapsed));
        assert!(fetch.session_epoch > 0 && fetch.returned_partitions == 0, "{fetch:?}");
    }

    let reassign = |simulation: &mut Simulation| drop(support::reassign(simulation, &[2, 3]));
    assert_eq!(completion(&mut simulation, 1, reassign)?.0, Some(FetchCompletion::ReplicaRemoved));
    Ok(())
}

#[test]
fn details_list_what_waits_for_a_partition() -> Result<()> {
    let mut simulation = three_replicas()?;
    produce(&mut simulation, 1, -1, &["a", &"é".repeat(150)])?;
    simulation.run_for(Duration::from_secs(1))?;
    simulation.freeze(NodeId(3));
    simulation.run_for(Duration::from_secs(1))?;
    send(&mut simulation, 1, -1, &["c"])?;
    long_poll(&mut simulation, 2);
    simulation.run_for(Duration::from_millis(100))?;

    let broker = simulation.node(NodeId(1)).running().context("down")?.broker.clone();
    let name = TopicPartition::new(TOPIC, 0);
    let details = PartitionDetails::of(&broker, &name);
    let replica = details.replica.context("no replica")?;
    assert_eq!((replica.min_isr, replica.lag_time_max_ms), (3, 4000));
    assert_eq!(replica.epochs.iter().map(|it| it.start_offset).collect::<Vec<_>>(), [0]);
    let fetches: Vec<_> = details.fetches.iter().map(|it| (it.reader, it.fetch_offset)).collect();
    assert_eq!(fetches, [(2, 3), (-1, 2)]);
    assert!((700..800).contains(&details.fetches[1].remaining_ms), "{:?}", details.fetches);
    let produces = details.produces.iter().map(|it| (it.acks, it.base_offset, it.required_offset));
    assert_eq!(produces.collect::<Vec<_>>(), [(-1, 2, 3)]);
    let sessions: Vec<_> = details.sessions.iter().map(|it| (it.reader, it.fetch_offset)).collect();
    assert_eq!(sessions, [(2, 3), (3, 2)]);

    let records = read_records(&broker, &name, 1, 10);
    let read: Vec<_> = records.iter().map(|it| (it.offset, it.value.clone(), it.kind)).collect();
    let long = Some("é".repeat(100) + "…");
    assert_eq!(read, [(1, long, RecordKind::Plain), (2, Some("c".into()), RecordKind::Plain)]);
    assert_eq!(read_records(&broker, &name, -5, 1).len(), 1);
    let unknown = TopicPartition::new("unknown", 0);
    assert_eq!(PartitionDetails::of(&broker, &unknown), PartitionDetails::default());
    Ok(())
}
