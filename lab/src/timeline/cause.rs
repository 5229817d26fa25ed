//! Says why an event happened, and finds the earlier event that led to it.

use replication::trace::{Event, Why};

use crate::recording::{Recorded, Recording, What};
use crate::text::{capitalized, duration, produce_error_meaning};

/// How far back the event that led to another is looked for.
const MAX_SEARCH: usize = 2000;

/// The reason in a sentence, and the id of the rule behind it.
pub(super) fn explain(what: &What) -> (String, Option<String>) {
    let (event, request) = match what {
        What::Trace { starts_from_tier: true, .. } => {
            let text = "The earlier records are in the remote tier, so it restores only their leader \
                        epochs and producer state.";
            return (text.to_owned(), Some("R04".to_owned()));
        }
        What::Trace { event, request, .. } => (event, request.as_deref()),
        What::Action { failed: false, .. } => {
            return ("A user or a scenario did this.".to_owned(), None);
        }
        What::Action { .. } => return ("An action could not be completed.".to_owned(), None),
        What::Gap { .. } => {
            return (
                "A broker drops events instead of waiting for a slow viewer.".to_owned(),
                None,
            );
        }
        What::Violation { id, .. } => {
            return (
                "The checker found a state that replication must never reach.".to_owned(),
                Some(id.clone()),
            );
        }
    };
    let why = event.why();
    let completion =
        request.and_then(|request| Some((request.fetch?.completion?, request.waited_us)));
    let (text, rule) = match (event, completion) {
        (Event::FetchServed { .. }, Some((reason, waited_us))) => {
            let waited = duration(waited_us.div_ceil(1000));
            (format!("the fetch was parked for {waited}, until {}", reason.text()), Some("F04"))
        }
        (Event::ProduceAnswered { .. }, _) if why == Why::FaultInjected => (
            "the records are in the log, but a client fault replaced the response".to_owned(),
            None,
        ),
        _ if why == Why::FaultInjected && event.is_request() => {
            ("a client fault failed the request".to_owned(), None)
        }
        (
            Event::ProduceRefused { error_code, .. } | Event::ProduceAnswered { error_code, .. },
            _,
        ) if *error_code != 0 => (produce_error_meaning(*error_code).to_owned(), Some("H07")),
        _ if event.is_compaction_discard() => {
            ("compaction has removed records that the old log depends on".to_owned(), Some("T13"))
        }
        (Event::FollowerProgressed { .. }, _) => (
            "a follower fetches from its log end, which shows the leader what it has".to_owned(),
            Some("H01"),
        ),
        _ if matches!(why, Why::FaultInjected | Why::OperatorRequest) => {
            (why.text().to_owned(), None)
        }
        _ => (why.text().to_owned(), Some(why.rule())),
    };
    let keeps_case =
        text.starts_with("acks") || text.split(' ').next().is_some_and(|it| it.contains('.'));
    (format!("{}.", if keeps_case { text } else { capitalized(&text) }), rule.map(String::from))
}

/// The position of the event that led to the one at `position`.
pub(crate) fn caused_by(recording: &Recording, position: usize) -> Option<usize> {
    let effect = &recording.events[position];
    let What::Trace { node, event, .. } = &effect.what else { return None };
    let is_cause = |earlier: &Recorded| match &earlier.what {
        What::Trace { node: emitter, event: cause, .. } => {
            (earlier.partition.is_none() || earlier.partition == effect.partition)
                && leads_to((*emitter, cause), (*node, event))
        }
        What::Action { failed, .. } => {
            !failed && matches!(event.why(), Why::FaultInjected | Why::OperatorRequest)
        }
        _ => false,
    };
    let has_cause = !matches!(event, Event::FetchServed { .. } | Event::AppendedAsLeader { .. });
    let limit = if has_cause { MAX_SEARCH } else { 0 };
    (0..position).rev().take(limit).find(|earlier| is_cause(&recording.events[*earlier]))
}

fn leads_to((emitter, cause): (i32, &Event), (node, effect): (i32, &Event)) -> bool {
    use Event::*;
    let is_own = emitter == node;
    match (cause, effect) {
        (
            AppendedAsLeader { base_offset, log_end, .. },
            AppendedAsFollower { base_offset: first, .. },
        ) => (base_offset..log_end).contains(&first),
        (AppendedAsFollower { log_end, .. }, FollowerProgressed { replica, to, .. }) => {
            emitter == replica.get() && log_end == to
        }
        (
            HighWatermarkMoved { to: known, why, .. },
            HighWatermarkMoved { to, why: Why::LeaderToldUs, .. },
        ) => *why != Why::LeaderToldUs && known >= to,
        (_, HighWatermarkMoved { why: Why::LeaderToldUs, .. }) => false,
        (
            FollowerProgressed { .. }
            | IsrChanged { .. }
            | BecameLeader { .. }
            | AppendedAsLeader { .. }
            | Truncated { .. },
            HighWatermarkMoved { .. },
        )
        | (HighWatermarkMoved { .. }, ProduceAnswered { acks: -1, error_code: 0, .. })
        | (AppendedAsLeader { .. }, ProduceAnswered { acks: 0 | 1, .. })
        | (IsrChanged { .. }, ProduceRefused { why: Why::NotEnoughReplicas, .. })
        | (IsrChanged { .. }, ProduceAnswered { why: Why::NotEnoughReplicas, .. })
        | (IsrProposed { .. }, IsrRejected { .. }) => is_own,
        (FollowerProgressed { replica, .. }, IsrProposed { from, to, .. }) => {
            is_own && from.0.contains(replica) != to.0.contains(replica)
        }
        (
            IsrProposed { to: proposed, .. },
            IsrChanged { to, .. } | AlterPartitionAnswered { proposed: to, .. },
        ) => {
            proposed.0.len() == to.0.len() && to.0.iter().all(|member| proposed.0.contains(member))
        }
        (
            BrokerFenced { broker, .. } | BrokerShuttingDown { broker, .. },
            IsrChanged { from, to, .. },
        ) => from.0.contains(broker) && !to.0.contains(broker),
        (
            BrokerFenced { broker, .. }
            | BrokerShuttingDown { broker, .. }
            | DirectoryLost { broker, .. },
            LeaderElected { from, .. },
        ) => broker == from,
        (BrokerUnfenced { broker, .. }, LeaderElected { from, to, .. }) => {
            from.get() < 0 && broker == to
        }
        (
            LeaderElected { leader_epoch: elected, .. },
            BecameLeader { leader_epoch, .. }
            | BecameFollower { leader_epoch, .. }
            | FetchDiverged { last_fetched_epoch: leader_epoch, .. },
        ) => {
            if matches!(effect, FetchDiverged { .. }) {
                elected > leader_epoch
            } else {
                elected == leader_epoch
            }
        }
        (_, Truncated { why: Why::TruncateByEpochOnly, .. }) => {
            is_own && matches!(cause, BecameFollower { .. })
        }
        (FetchDiverged { reader, .. }, Truncated { .. }) => reader.get() == node,
        (
            NodeCrashed { crashed: gone, .. }
            | BrokerShuttingDown { broker: gone, .. }
            | LinkChanged { from: gone, up: false, .. },
            BrokerFenced { broker, .. },
        ) => gone == broker,
        (BrokerRegistered { broker: registered, .. }, BrokerUnfenced { broker, .. }) => {
            registered == broker
        }
        _ => false,
    }
}
