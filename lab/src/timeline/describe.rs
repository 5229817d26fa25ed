//! Says what happened in an event, in one sentence.

use replication::trace::{Event, Nodes, RequestInfo};

use crate::frame::Tone;
use crate::recording::What;
use crate::text::{acks_name, capitalized, count, error_name, offsets, set, shortened};

const MAX_CHARS: usize = 400;

/// Names a node by its role, as in "broker 1".
type NameOf<'a> = &'a dyn Fn(i32) -> String;

pub(super) fn describe(what: &What, name_of: NameOf<'_>) -> (String, Tone) {
    let (text, tone) = match what {
        What::Trace {
            node,
            event: Event::TruncatedFully { to, .. },
            starts_from_tier: true,
            ..
        } => (
            format!(
                "Broker {node} starts from the remote tier, with an empty local log at offset {to}"
            ),
            Tone::Info,
        ),
        What::Trace { node, event, request, .. } => match event.partition() {
            Some(_) => (of_request(*node, event, request.as_deref()))
                .or_else(|| of_replica(*node, event))
                .unwrap_or_else(|| of_assignment(&name_of(*node), event)),
            None => of_cluster(*node, event, name_of),
        },
        What::Action { text, failed } => {
            (text.clone(), if *failed { Tone::Danger } else { Tone::Info })
        }
        What::Gap { node, dropped } => (
            format!(
                "{} of {} did not reach the lab",
                count(*dropped as i64, "event"),
                name_of(*node)
            ),
            Tone::Waiting,
        ),
        What::Violation { id, text } => {
            (format!("Invariant {id} is violated: {text}"), Tone::Danger)
        }
    };
    (shortened(&capitalized(&text), MAX_CHARS), tone)
}

fn ids(nodes: &Nodes) -> String {
    set(&nodes.0.iter().take(32).map(|id| id.get()).collect::<Vec<_>>())
}

fn reader(id: i32) -> String {
    if id < 0 { "a consumer".to_owned() } else { format!("broker {id}") }
}

fn of_request(node: i32, event: &Event, request: Option<&RequestInfo>) -> Option<(String, Tone)> {
    let (text, tone) = match event {
        Event::ProduceRefused { error_code, .. } => {
            (format!("rejects a write with {}", error_name(*error_code)), Tone::Danger)
        }
        Event::ProduceAnswered { base_offset, acks, error_code, .. } => {
            let records =
                offsets(base_offset.get(), request.and_then(|it| it.end_offset).unwrap_or(0));
            match (*error_code, *acks) {
                (0, 0) => (format!("sends no response for {records} (acks=0)"), Tone::Info),
                (0, acks) => (format!("acknowledges {records} ({})", acks_name(acks)), Tone::Ok),
                (code, _) => (
                    format!("fails the write of {records} with {}", error_name(code)),
                    Tone::Danger,
                ),
            }
        }
        Event::FetchServed { reader: id, fetch_offset, end_offset, high_watermark, .. } => {
            let records = match end_offset > fetch_offset {
                true => offsets(fetch_offset.get(), end_offset.get()),
                false => "no records".to_owned(),
            };
            (
                format!(
                    "returns {records} to {}, with high watermark {high_watermark}",
                    reader(id.get())
                ),
                Tone::Info,
            )
        }
        Event::FetchDiverged { reader: id, epoch, end_offset, .. } => {
            let who = reader(id.get());
            (
                format!("finds that {who} has diverged: epoch {epoch} ends at offset {end_offset}"),
                Tone::Waiting,
            )
        }
        Event::RequestRefused { requester, error_code, .. } => {
            let who = reader(requester.get());
            (
                format!("rejects a request from {who} with {}", error_name(*error_code)),
                Tone::Waiting,
            )
        }
        _ => return None,
    };
    Some((format!("Broker {node} {text}"), tone))
}

fn of_replica(node: i32, event: &Event) -> Option<(String, Tone)> {
    let (text, tone) = match event {
        Event::AppendedAsLeader { base_offset, log_end, leader_epoch, .. } => (
            format!(
                "appends {} in epoch {leader_epoch}",
                offsets(base_offset.get(), log_end.get())
            ),
            Tone::Info,
        ),
        Event::AppendedAsFollower { base_offset, log_end, .. } => (
            format!("copies {} from the leader", offsets(base_offset.get(), log_end.get())),
            Tone::Info,
        ),
        Event::FollowerProgressed { replica, to, .. } => {
            (format!("learns that the log of broker {replica} ends at {to}"), Tone::Info)
        }
        Event::HighWatermarkMoved { from, to, .. } if to < from => {
            (format!("lowers its high watermark from {from} to {to}"), Tone::Waiting)
        }
        Event::HighWatermarkMoved { to, .. } => {
            (format!("advances its high watermark to {to}"), Tone::Ok)
        }
        Event::LogStartMoved { to, .. } => {
            (format!("deletes the records below offset {to}"), Tone::Info)
        }
        Event::IsrProposed { to, .. } => (format!("proposes the ISR {}", ids(to)), Tone::Waiting),
        Event::IsrRejected { error_code, proposed, .. } => (
            format!("gets {} for its proposed ISR {}", error_name(*error_code), ids(proposed)),
            Tone::Waiting,
        ),
        Event::BecameLeader { leader_epoch, epoch_start, .. } => {
            (format!("starts to lead in epoch {leader_epoch}, at offset {epoch_start}"), Tone::Ok)
        }
        Event::BecameFollower { leader, leader_epoch, .. } => match leader.get() {
            0.. => (format!("follows broker {leader} in epoch {leader_epoch}"), Tone::Info),
            _ => (format!("has no leader in epoch {leader_epoch}"), Tone::Waiting),
        },
        Event::ReplicaOffline { .. } => ("takes its replica offline".to_owned(), Tone::Danger),
        Event::Truncated { from, to, .. } if to < from => {
            (format!("truncates {} from its log", offsets(to.get(), from.get())), Tone::Danger)
        }
        Event::Truncated { to, .. } => {
            (format!("has nothing to truncate at offset {to}"), Tone::Info)
        }
        Event::TruncatedFully { to, .. } => {
            (format!("discards its log and restarts at offset {to}"), Tone::Waiting)
        }
        Event::FetchAnswerDropped { request_offset, .. } => {
            (format!("discards a stale fetch response for offset {request_offset}"), Tone::Info)
        }
        Event::FetchStopped { error_code, .. } => {
            (format!("stops fetching after {}", error_name(*error_code)), Tone::Waiting)
        }
        Event::FetchDelayed { pause_ms, .. } => {
            (format!("delays its next fetch by {pause_ms} ms"), Tone::Info)
        }
        Event::LogRecovered { log_end, high_watermark, .. } => (
            format!(
                "recovers its log up to offset {log_end}, with high watermark {high_watermark}"
            ),
            Tone::Info,
        ),
        _ => return None,
    };
    Some((format!("Broker {node} {text}"), tone))
}

fn of_assignment(node: &str, event: &Event) -> (String, Tone) {
    match event {
        Event::IsrChanged { from, to, .. } => {
            let (verb, tone) = if to.0.len() < from.0.len() {
                ("shrinks", Tone::Waiting)
            } else {
                ("grows", Tone::Ok)
            };
            (format!("The ISR {verb} to {} on {node}", ids(to)), tone)
        }
        Event::LeaderElected { to, leader_epoch, .. } if to.get() < 0 => {
            (format!("The controller finds no leader for epoch {leader_epoch}"), Tone::Danger)
        }
        Event::LeaderElected { to, leader_epoch, clean: false, .. } => (
            format!(
                "The controller elects broker {to} for epoch {leader_epoch}, from outside the ISR"
            ),
            Tone::Danger,
        ),
        Event::LeaderElected { to, leader_epoch, isr, .. } => (
            format!(
                "The controller elects broker {to} for epoch {leader_epoch}, with ISR {}",
                ids(isr)
            ),
            Tone::Ok,
        ),
        Event::AlterPartitionAnswered { proposed, error_code: 0, .. } => {
            (format!("The controller accepts the ISR {}", ids(proposed)), Tone::Info)
        }
        Event::AlterPartitionAnswered { proposed, error_code, .. } => (
            format!(
                "The controller rejects the ISR {} with {}",
                ids(proposed),
                error_name(*error_code)
            ),
            Tone::Waiting,
        ),
        Event::ReplicasChanged { to, .. } => {
            (format!("The controller assigns the replicas {}", ids(to)), Tone::Info)
        }
        other => (other.to_string(), Tone::Info),
    }
}

fn of_cluster(node: i32, event: &Event, name_of: NameOf<'_>) -> (String, Tone) {
    match event {
        Event::NodeStarted { started, .. } => {
            (format!("{} starts", name_of(started.get())), Tone::Ok)
        }
        Event::NodeStopped { stopped, .. } => {
            (format!("{} has shut down", name_of(stopped.get())), Tone::Waiting)
        }
        Event::NodeCrashed { crashed, loses_unsynced: true, .. } => (
            format!("{} crashes and loses its unsynced writes", name_of(crashed.get())),
            Tone::Danger,
        ),
        Event::NodeCrashed { crashed, .. } => {
            (format!("{} crashes", name_of(crashed.get())), Tone::Danger)
        }
        Event::LinkChanged { from, to, up: true, .. } => {
            (format!("The link from {from} to {to} is restored"), Tone::Ok)
        }
        Event::LinkChanged { from, to, .. } => {
            (format!("The link from {from} to {to} is cut"), Tone::Danger)
        }
        Event::ControllerElected { controller, term, .. } => (
            format!("Node {controller} becomes the active controller in quorum epoch {term}"),
            Tone::Ok,
        ),
        Event::VotersChanged { to, .. } => {
            (format!("The quorum's voters are {}", ids(to)), Tone::Info)
        }
        Event::BrokerRegistered { broker, .. } => {
            (format!("Broker {broker} registers with the controller"), Tone::Info)
        }
        Event::DirectoryLost { broker, .. } => {
            (format!("Broker {broker} reports a failed log directory"), Tone::Danger)
        }
        Event::FetcherBackedOff { leader, pause_ms, .. } => {
            (format!("Broker {node} retries broker {leader} in {pause_ms} ms"), Tone::Info)
        }
        Event::BrokerFenced { broker, .. } => {
            (format!("The controller fences broker {broker}"), Tone::Waiting)
        }
        Event::BrokerUnfenced { broker, .. } => {
            (format!("The controller unfences broker {broker}"), Tone::Ok)
        }
        Event::BrokerShuttingDown { broker, .. } => {
            (format!("Broker {broker} begins to shut down"), Tone::Waiting)
        }
        Event::TopicCreated { topic, partitions, .. } => (
            format!("Topic {topic} is created with {}", count((*partitions).into(), "partition")),
            Tone::Info,
        ),
        Event::TopicDeleted { topic, .. } => (format!("Topic {topic} is deleted"), Tone::Waiting),
        Event::ConfigChanged { resource, key, value, .. } => {
            let (resource, value) = (
                resource.replacen(':', " ", 1),
                if value.is_empty() { "its default" } else { value },
            );
            (format!("The controller sets {key} to {value} for {resource}"), Tone::Info)
        }
        other => (other.to_string(), Tone::Info),
    }
}
