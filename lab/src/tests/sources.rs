//! Recordings that the simulator does not feed itself: traces and live clusters.

use std::io::Read;
use std::ops::Range;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use protocol::{LeaderEpoch, NodeId, Offset, TopicPartition};
use replication::trace::{Event, Why};
use scenarios::file::{Playback, ScenarioFile};
use serde_json::{Value, json};
use testkit::model::Action;
use testkit::sim::Simulation;

use super::{Page, column, find, items, lose_a_write};
use crate::recording::MAX_EVENTS;
use crate::{Lab, LiveCluster, Recording};

#[derive(Clone, Default)]
pub(super) struct Calls(Arc<Mutex<Vec<String>>>);

impl LiveCluster for Calls {
    fn perform(&mut self, actions: Vec<Action>) -> Result<(), String> {
        self.0.lock().extend(actions.iter().map(Action::to_string));
        Ok(())
    }

    fn focus(&mut self, partition: &TopicPartition, offsets: Range<i64>) {
        self.0.lock().push(format!("{partition} {offsets:?}"));
    }
}

pub(super) fn show(recording: Recording, calls: &Calls) -> Page {
    let lab = Lab::live("Live", Arc::new(Mutex::new(recording)), Box::new(calls.clone()));
    let mut page = Page { lab, shown: Value::Null };
    page.go("open", json!({}));
    page
}

pub(super) fn simulate(text: &str) -> Simulation {
    let file = ScenarioFile::parse("test.yaml", text.as_bytes()).unwrap();
    let (mut simulation, mut playback) = (file.simulation(1).unwrap(), Playback::new(&file));
    while playback.step(&mut simulation).unwrap().is_some() {}
    simulation
}

/// Records only the trace. Old traces have no events for responses.
pub(super) fn record_trace(simulation: &Simulation, has_responses: bool) -> Recording {
    let mut recording = Recording::default();
    for (index, entry) in simulation.events_since(0).iter().enumerate() {
        if has_responses || !entry.event.is_request() {
            let (at_us, request) =
                (entry.at.monotonic.0.as_micros() as u64, simulation.request_of_event(index));
            recording.event(at_us, entry.node.get(), &entry.event, request.as_ref());
        }
    }
    recording
}

pub(super) fn lossy_simulation() -> Simulation {
    let mut page = Page::default_run();
    lose_a_write(&mut page, "1");
    simulate(page.call("export", json!({}))["text"].as_str().unwrap())
}

#[test]
fn both_projections_agree_with_the_logs_after_complex_truncations() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../scenarios/library/truncation");
    for name in ["behind-log-start", "kip-279-several-epochs", "missed-epochs", "power-loss"] {
        let path = format!("{directory}/{name}.yaml");
        let text = std::fs::read_to_string(&path).unwrap();
        let mut simulation = simulate(&text);
        let mut recorded = Page::open(json!({ "text": text }));
        recorded.seek(simulation.now().0.as_micros() as u64);
        assert!(recorded.shown["run"]["halted"].is_null(), "{}", recorded.shown["run"]);
        let tally = simulation.engine().clone().tally(&mut simulation.driver()).unwrap();
        for page in [recorded, show(record_trace(&simulation, true), &Calls::default())] {
            let [acknowledged, _, lost, _] = page.counters().map(|count| count as usize);
            assert_eq!((acknowledged, lost), (tally.acknowledged, tally.lost), "{path:?}");
            for replica in items(&page.frame()["partition"]["replicas"])
                .iter()
                .filter(|it| it["stale"] == false)
            {
                let batches =
                    simulation.batches(NodeId(replica["node"].as_i64().unwrap() as i32), "t", 0);
                for cell in items(&replica["cells"]) {
                    let batch = batches
                        .iter()
                        .find(|batch| Some(batch.next.get()) > cell["offset"].as_i64());
                    assert_eq!(cell["epoch"], batch.unwrap().epoch.get(), "{path:?}: {replica}");
                }
                assert_eq!(
                    replica["log_end"],
                    batches.last().map_or(0, |it| it.next.get()),
                    "{path:?}"
                );
            }
        }
    }
}

#[test]
fn a_trace_alone_shows_ghosts_ticks_and_parked_fetches() {
    let simulation = lossy_simulation();
    let mut page = show(record_trace(&simulation, true), &Calls::default());
    page.explains("1 acknowledged record is lost");
    assert_eq!(column(&page.replica(1)["ghosts"], "lost"), json!([true]));
    assert_eq!(page.frame()["partition"]["min_isr"], 2);
    page.seek(page.at_us() - 700_000);
    assert_eq!(page.replica(3)["parked"]["total_ms"], 500);
    assert_eq!((page.rows("purgatory").len(), page.rows("sessions").len()), (2, 2));

    let old = show(record_trace(&simulation, false), &Calls::default());
    assert_eq!(column(&old.replica(1)["ghosts"], "epoch"), json!([0]));
    assert_eq!(old.counters(), [0, 4, 0, 0]);
}

fn unpack(chunks: &Value) -> Vec<Value> {
    let unpack = |chunk: &Value| {
        let (packed, mut json) = (STANDARD.decode(chunk.as_str().unwrap()).unwrap(), String::new());
        flate2::read::GzDecoder::new(&packed[..]).read_to_string(&mut json).unwrap();
        serde_json::from_str::<Vec<Value>>(&json).unwrap()
    };
    items(chunks).iter().flat_map(unpack).collect()
}

#[test]
fn an_archive_has_a_frame_for_each_major_event_after_the_boot() {
    let archive = record_trace(&lossy_simulation(), true).archive("A <trace>");
    let archive: Value = serde_json::from_str(&archive).unwrap();
    let (partition, events) = (&archive["partitions"][0], unpack(&archive["events"]["chunks"]));
    let frames = Value::from(unpack(&partition["frames"]));
    assert_eq!(column(&frames, "at_us"), partition["at_us"]);
    assert_eq!(
        (&events[0]["kind"], &events[0]["at_us"]),
        (&json!("BecameLeader"), &frames[0]["at_us"])
    );
    for (id, event) in events.iter().enumerate() {
        assert_eq!((&event["id"], &event["at_us"]), (&json!(id), &archive["events"]["at_us"][id]));
        assert!(event["major"] == false || items(&partition["at_us"]).contains(&event["at_us"]));
        assert!(event["rule"].as_str().is_none_or(|rule| archive["rules"][rule].is_object()));
    }
    assert_eq!(items(&frames).last().unwrap()["counters"]["lost"], 1);
    assert_eq!(archive["hello"]["capabilities"]["act"], false);
}

fn appended(from: i64, end: i64) -> Event {
    Event::AppendedAsLeader {
        partition: TopicPartition::new("t", 0),
        base_offset: Offset(from),
        log_end: Offset(end),
        leader_epoch: LeaderEpoch(0),
        why: Why::AppendedByLeader,
    }
}

#[test]
fn a_recording_drops_its_oldest_history() {
    let mut recording = Recording::default();
    let count = MAX_EVENTS as i64 + 1000;
    (0..count)
        .for_each(|offset| recording.event(offset as u64, 1, &appended(offset, offset + 1), None));
    assert!(recording.events.len() <= MAX_EVENTS * 4 / 5);
    let mut page = show(recording, &Calls::default());
    assert_eq!(
        (&page.replica(1)["log_end"], &page.shown["run"]["event_count"]),
        (&json!(count), &json!(count))
    );
    let start_us = page.seek(0).at_us();
    assert!(start_us >= MAX_EVENTS as u64 / 4);
    assert_eq!(page.replica(1)["log_end"], start_us + 1);
}

#[test]
fn absurd_offsets_and_times_in_a_trace_are_harmless() {
    let mut recording = Recording::default();
    recording.event(u64::MAX, 1, &appended(i64::MIN, i64::MAX), None);
    recording.event(0, i32::MIN, &appended(7, -7), None);
    let archive: Value = serde_json::from_str(&recording.archive("")).unwrap();
    let frames = unpack(&archive["partitions"][0]["frames"]);
    assert_eq!(items(&frames[0]["partition"]["replicas"][0]["cells"]).len(), 15);
}

#[test]
fn a_stale_snapshot_does_not_undo_later_events() {
    let simulation =
        simulate("{version: 1, title: t, topics: {t: {replicas: [[1]]}}, steps: [heal]}");
    let (mut recording, snapshot) = (Recording::default(), simulation.snapshot(false));
    recording.snapshot(10, &snapshot);
    recording.event(30, 1, &appended(0, 2), None);
    recording.snapshot(20, &snapshot);
    let page = show(recording, &Calls::default());
    assert_eq!((&page.replica(1)["log_end"], &page.replica(1)["ghosts"]), (&json!(2), &json!([])));
}

#[test]
fn a_live_cluster_gets_actions_and_the_focus_but_cannot_be_forked() {
    let calls = Calls::default();
    let mut page = show(record_trace(&lossy_simulation(), true), &calls);
    page.produce("a", "1");
    let expected =
        ["orders-0 0..16", "produce orders: values [a], acks 1, node 2", "orders-0 0..16"];
    assert_eq!(*calls.0.lock(), expected);
    assert_eq!(
        find(&page.frame()["recent"], "kind", "Action")["text"],
        "Produce \"a\" with acks=1"
    );
    assert_eq!(page.call("fork", json!({}))["error"]["kind"], "unsupported");
    assert_eq!(page.call("hello", json!({}))["capabilities"]["follow"], true);
}

#[test]
fn counters_are_marked_incomplete_from_the_first_dropped_event() {
    let mut recording = record_trace(&lossy_simulation(), true);
    let gap_us = recording.end_us + 1000;
    recording.gap(gap_us, 2, 500);
    recording.advance(gap_us + 1000);
    let mut page = show(recording, &Calls::default());
    assert_eq!(page.frame()["counters"]["incomplete"], true);
    assert_eq!(page.seek(gap_us - 1).frame()["counters"]["incomplete"], false);
}
