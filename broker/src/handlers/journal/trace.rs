//! Emits the trace events of an observed request, with the errors that its client got.
//!
//! A connection that a fault closes is reported as `NETWORK_EXCEPTION`, as Kafka's clients do.

use std::collections::BTreeMap;

use protocol::{ErrorCode, NodeId, TopicPartition};
use replication::trace::{Event, RequestInfo, Why};

use crate::core::Broker;
use crate::core::journal::{Applied, EVENT_LOGGER, Request, Summary, clipped};

const CLIENT: NodeId = NodeId::NONE;

/// `is_closed` means that the broker closes the connection instead of responding.
pub(super) fn emit(core: &Broker, summary: &mut Summary, client_id: Option<&str>, is_closed: bool) {
    let mut events = std::mem::take(&mut summary.events);
    let is_hit = !summary.request.faults.is_empty();
    if is_hit {
        log(core, &summary.request, client_id, is_closed);
    }
    if !core.host.trace.traces_requests() {
        return;
    }
    if is_hit {
        apply_faults(&mut events, summary, client_id, is_closed);
    }
    for (event, info) in events {
        core.host.trace.emit_request(core.host.clock.now(), core.node, event, &info);
    }
}

/// Rewrites the handler's events, and adds one for each failed partition that has none.
fn apply_faults(
    events: &mut Vec<(Event, RequestInfo)>,
    summary: &Summary,
    client_id: Option<&str>,
    is_closed: bool,
) {
    let request = &summary.request;
    let closed = is_closed.then_some(ErrorCode::NetworkException);
    let failures =
        request.partitions.iter().zip(&summary.codes).filter_map(|(partition, codes)| {
            let injected = codes.sent.filter(|error| !error.is_none() && codes.own != codes.sent);
            let name = TopicPartition::new(partition.topic.as_str(), partition.partition);
            Some((name, closed.or(injected)?))
        });
    let mut failures: BTreeMap<TopicPartition, ErrorCode> = failures.collect();
    for (event, _) in events.iter_mut() {
        let Some(partition) = event.partition().cloned() else { continue };
        let Some(error) = failures.remove(&partition).or(closed) else { continue };
        match event {
            Event::ProduceAnswered { error_code, why, .. }
            | Event::ProduceRefused { error_code, why, .. }
            | Event::RequestRefused { error_code, why, .. } => {
                if *error_code != error.code() {
                    (*error_code, *why) = (error.code(), Why::FaultInjected);
                }
            }
            _ => *event = rejection(request, partition, error),
        }
    }
    let mut info = RequestInfo::from_client(client_id);
    if request.api == "Fetch" {
        let fetch = info.fetch.get_or_insert_default();
        fetch.read_committed = request.read_committed == Some(true);
        fetch.returned_partitions = failures.len();
    }
    let rest = failures.into_iter().map(|(partition, error)| rejection(request, partition, error));
    events.extend(rest.map(|event| (event, info.clone())));
}

fn rejection(request: &Request, partition: TopicPartition, error: ErrorCode) -> Event {
    let (error_code, why) = (error.code(), Why::FaultInjected);
    match request.acks {
        Some(_) => Event::ProduceRefused { partition, error_code, why },
        None => Event::RequestRefused { partition, requester: CLIENT, error_code, why },
    }
}

/// Logs a request that has failed. Unlike a trace event, the line needs no partition.
fn log(core: &Broker, request: &Request, client_id: Option<&str>, is_closed: bool) {
    let Some(fault) = request.faults.last() else { return };
    let outcome = if is_closed { "no response".to_owned() } else { request.errors.join(", ") };
    if outcome.is_empty() || !core.journal.may_log(fault.id, core.host.clock.now().monotonic) {
        return;
    }
    let (api, client_id) = (&request.api, clipped(client_id.unwrap_or_default()));
    let applied = if request.applied == Applied::Yes { ", although it was applied" } else { "" };
    tracing::info!(
        target: EVENT_LOGGER,
        node = %core.node,
        "{api} from client {client_id:?} got {outcome}{applied}; client fault {} ({})",
        fault.id,
        fault.action
    );
}
