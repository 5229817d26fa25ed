//! A consumer that is assigned every partition of a cluster, of which one is busy.
//!
//! Like the Java consumer, it has one incremental fetch session with each leader and one long poll
//! in flight on each. A request names only the partition whose offset has changed.

use std::cell::Cell;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use protocol::Uuid;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, FetchResponse};

use super::NODES;
use super::requests::records_in;
use crate::load::{self, Connection, OnResponse};
use crate::system::System;

/// A version with topic ids, as current consumers use.
const VERSION: i16 = 17;
const OPENING_EPOCH: i32 = 0;
const CLOSING_EPOCH: i32 = -1;

pub struct Consumer {
    /// The node and id of each session.
    sessions: Vec<(usize, i32)>,
    first_offset: i64,
    /// The next offset of the busy partition.
    position: Rc<Cell<i64>>,
}

impl Consumer {
    /// Opens the sessions, at the end of each log, and adds their connections to `connections`.
    pub fn assign_all(
        system: &System,
        busy_topic: &str,
        busy_leader: usize,
        connections: &mut Vec<Connection>,
    ) -> Result<Consumer> {
        let mut client = system.client(busy_leader)?;
        let (error, first_offset) = client.list_offset(busy_topic, 0, -1)?;
        ensure!(error == 0, "ListOffsets failed with error {error}");
        let topics = client.metadata()?.topics;
        let busy = topics.iter().find(|topic| topic.name.as_deref() == Some(busy_topic));
        let busy = busy.context("the busy topic is missing")?.topic_id;
        let position = Rc::new(Cell::new(first_offset));
        let mut sessions = Vec::new();
        for node in 1..=NODES {
            let mut assigned = Vec::new();
            for topic in &topics {
                let led = topic.partitions.iter().filter(|it| it.leader_id == node as i32);
                let offset = if topic.topic_id == busy { first_offset } else { 0 };
                assigned.push(fetch_topic(
                    topic.topic_id,
                    led.map(|it| it.partition_index),
                    offset,
                ));
            }
            assigned.retain(|topic| !topic.partitions.is_empty());
            if assigned.is_empty() {
                continue;
            }
            let opening = FetchRequest { max_wait_ms: 0, ..request(0, OPENING_EPOCH, assigned) };
            let response = system.client(node)?.call(VERSION, opening)?;
            let id = response.session_id;
            read(response)?;
            ensure!(id != 0, "node {node} opened no fetch session");
            sessions.push((node, id));
            let first = request(id, 1, Vec::new()).into();
            let on_response = poll_again(id, busy, Rc::clone(&position));
            let address = system.address(node);
            connections.push(Connection::connect(&address, VERSION, &first, 1, on_response)?);
        }
        Ok(Consumer { sessions, first_offset, position })
    }

    /// Closes the sessions and returns the number of records read.
    pub fn close(self, system: &System) -> Result<u64> {
        for (node, id) in self.sessions {
            let closing = FetchRequest { max_wait_ms: 0, ..request(id, CLOSING_EPOCH, Vec::new()) };
            system.client(node)?.call(VERSION, closing)?;
        }
        Ok(u64::try_from(self.position.get() - self.first_offset)?)
    }
}

fn poll_again(session_id: i32, busy: Uuid, position: Rc<Cell<i64>>) -> OnResponse {
    let mut epoch = 1;
    Box::new(move |response, frame| {
        let mut changed = Vec::new();
        if let Some(next) = read(FetchResponse::try_from(response)?)? {
            position.set(next);
            changed.push(fetch_topic(busy, 0..1, next));
        }
        epoch += 1;
        *frame = load::frame(VERSION, &request(session_id, epoch, changed).into())?;
        Ok(0)
    })
}

/// Checks a response and returns the offset after its records, which are all the busy partition's.
fn read(response: FetchResponse) -> Result<Option<i64>> {
    ensure!(response.error_code == 0, "fetch failed with {}", response.error_code);
    let mut next = None;
    for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
        next = next.or(records_in(data)?.1);
    }
    Ok(next)
}

fn fetch_topic(id: Uuid, partitions: impl Iterator<Item = i32>, fetch_offset: i64) -> FetchTopic {
    let partitions = partitions.map(|partition| FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    });
    FetchTopic { topic_id: id, partitions: partitions.collect(), ..FetchTopic::default() }
}

/// A request with the Java consumer's default limits.
fn request(session_id: i32, session_epoch: i32, topics: Vec<FetchTopic>) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 50 << 20,
        session_id,
        session_epoch,
        topics,
        ..FetchRequest::default()
    }
}
