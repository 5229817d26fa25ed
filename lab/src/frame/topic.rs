//! Draws a whole topic: the overview, with each partition's replicas and last records.

use serde::Serialize;

use super::overview::overview;
use super::scene::{Moment, Scene};
use crate::overview::Overview;
use crate::recording::Recording;

/// The partitions that a picture of a topic shows.
pub const MAX_PARTITIONS: usize = 8;
/// The records that it shows of each.
pub const MAX_RECORDS: usize = 4;

#[derive(Debug, Serialize)]
pub(crate) struct TopicView {
    name: String,
    partition_count: usize,
    logs: Vec<Log>,
    overview: Overview,
}

#[derive(Debug, Serialize)]
struct Log {
    name: String,
    index: i32,
    replicas: Vec<i32>,
    has_older: bool,
    records: Vec<KeyedRecord>,
}

#[derive(Debug, Serialize)]
struct KeyedRecord {
    offset: i64,
    key: Option<String>,
    value: Option<String>,
    committed: bool,
}

/// The topic `name` at `at_us`, which must be a recorded moment.
pub(crate) fn topic(recording: &Recording, at_us: u64, name: &str) -> TopicView {
    let moment = Moment::at(recording, at_us);
    let partitions = recording.names.iter().filter(|(partition, _)| &*partition.topic == name);
    let scenes: Vec<Scene> =
        partitions.filter_map(|(_, index)| Scene::of(moment, *index)).collect();
    TopicView {
        name: name.to_owned(),
        partition_count: scenes.len(),
        logs: scenes.iter().take(MAX_PARTITIONS).filter_map(log).collect(),
        overview: overview(recording, at_us),
    }
}

/// The end of the leader's log, or of the longest one if there is no leader.
fn log(scene: &Scene) -> Option<Log> {
    let (name, decided) = (&scene.history.name, scene.decided);
    let replicas = scene.replicas.iter();
    let (_, log) = replicas.max_by_key(|(node, it)| (decided.leader == Some(*node), it.log_end))?;
    let from = (log.log_end - MAX_RECORDS as i64).max(log.log_start);
    let records = scene.records(log, from, log.log_end).map(|(offset, _, record)| KeyedRecord {
        offset,
        key: record.key.clone(),
        value: record.value.clone(),
        committed: offset < log.high_watermark,
    });
    Some(Log {
        name: name.to_string(),
        index: name.partition,
        replicas: decided.replicas.clone(),
        has_older: from > log.log_start,
        records: records.collect(),
    })
}
