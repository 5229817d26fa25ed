//! Describes a path through the states in plain sentences.

use std::collections::BTreeSet;

use protocol::NodeId;
use replication::bugs::HistoricalBug;

use crate::cluster::{BrokerStep, Choice, Ids, State, Step, Stepper};
use crate::log::{Outage, Shutdown};
use crate::messages::Query;
use crate::properties::{Property, Violation};
use crate::records::Records;
use crate::replica::Replica;
use crate::settings::MAX_REPLICAS;

pub(crate) const START: &str = "Broker 1 leads at first, and all replicas are in sync.";
/// Introduces the result of searches under other rules.
pub(crate) const REPEATED: &str = "The search was repeated within the bounds that these steps use.";

/// A step of the search, or one that it forced.
pub(crate) struct Move {
    pub(crate) step: Step,
    pub(crate) is_forced: bool,
    /// The brokers whose messages are late from here on.
    delayed: Ids,
    pub(crate) before: State,
    pub(crate) after: State,
}

/// A path with all its states.
pub(crate) struct Path {
    /// Starts when the topic has been created. The steps before the search's start count as forced.
    pub(crate) moves: Vec<Move>,
    /// Where the partition ends up without further faults, if it does not recover.
    pub(crate) stuck: Option<State>,
    /// The records in the order in which they were written.
    written: Vec<Records>,
    /// Whether the controller compares the logs before it elects the last known leader.
    compares_logs: bool,
}

/// Writes a set of brokers as the lab does: `{1, 2}`, or `empty`.
pub(crate) fn list(ids: impl IntoIterator<Item = NodeId>) -> String {
    let ids = BTreeSet::from_iter(ids.into_iter().map(NodeId::get));
    if ids.is_empty() { "empty".to_owned() } else { format!("{ids:?}") }
}

impl Path {
    pub(crate) fn new(stepper: &mut Stepper<'_>, steps: &[Choice]) -> Self {
        let (mut state, mut moves) = (stepper.created(), Vec::new());
        let prelude = stepper.prelude().into_iter().map(|step| (step, true));
        for (choice, mut is_forced) in prelude.chain(steps.iter().map(|step| (*step, false))) {
            let mut before = state;
            let mut observe = |step, after: &State| {
                moves.push(Move {
                    step,
                    is_forced,
                    delayed: choice.delayed,
                    before,
                    after: *after,
                });
                (before, is_forced) = (*after, true);
            };
            state =
                stepper.advance(&state, choice, &mut observe).expect("the search took this step");
        }
        let written = moves.iter().filter_map(|Move { step, before, after, .. }| {
            let Step::Broker(id, BrokerStep::Produce) = *step else { return None };
            Some(before.node(id).replica.log.lacks(after.node(id).replica.log.contents.records))
        });
        let compares_logs =
            !stepper.model.settings.rules.has(HistoricalBug::LastKnownLeaderTrusted);
        Self {
            written: written.collect(),
            moves,
            stuck: stepper.stuck_state(&state),
            compares_logs,
        }
    }

    /// The numbers of faults and delays that it takes.
    pub(crate) fn faults_and_delays(&self) -> (u8, u8) {
        let (first, last) = (self.moves[0].before, self.end());
        (last.history.faults, first.left.delays - last.left.delays - last.history.faults)
    }

    /// The values of `records`: `a` for the first that was written, and so on.
    pub(crate) fn values(&self, records: Records) -> Vec<String> {
        let named =
            self.written.iter().zip('a'..).filter(|(record, _)| (**record - records).is_empty());
        named.map(|(_, value)| value.to_string()).collect()
    }

    fn names(&self, records: Records) -> String {
        let values = self.values(records);
        format!("record{} {}", if values.len() == 1 { "" } else { "s" }, values.join(" and "))
    }

    /// The outage that the next restart of `id` reveals, from this position on.
    pub(crate) fn outage_after(&self, at: usize, id: NodeId) -> Option<Outage> {
        self.moves[at..].iter().find_map(|it| match it.step {
            Step::Broker(other, BrokerStep::Restart(outage)) if id == other.into() => Some(outage),
            _ => None,
        })
    }

    /// What happens in the move at this position, and in the moves that it forces.
    pub(crate) fn describe(&self, at: usize) -> String {
        let Move { step, delayed, .. } = &self.moves[at];
        let forced = self.moves[at + 1..].iter().take_while(|it| it.is_forced);
        let moves = &self.moves[at..=at + forced.count()];
        let mut sentences = vec![match *step {
            Step::Broker(id, step) => self.describe_broker_step(at, id.into(), step),
            Step::Operation(operation) => format!("Operation: {operation}"),
            Step::Rebalance => "The controller rebalances leadership".to_owned(),
            Step::ExpireRecovery => {
                "The controller stops waiting for the other replicas".to_owned()
            }
        }];
        moves.iter().for_each(|it| self.describe_results(it, &mut sentences));
        let end = &moves[moves.len() - 1].after;
        for id in delayed.iter().filter(|id| end.node(*id).is_waiting()) {
            sentences.push(format!("Messages between broker {id} and the controller are now late"));
        }
        sentences.join(". ") + "."
    }

    fn describe_results(&self, Move { before, after, .. }: &Move, sentences: &mut Vec<String>) {
        let (old, new) = (&before.controller.partition, &after.controller.partition);
        if after.controller.facts.replicas != before.controller.facts.replicas {
            sentences.push(format!("The replicas are now {}", list(new.replicas.clone())));
        }
        if new.leader_epoch != old.leader_epoch {
            let (leader, epoch) = (new.leader, new.leader_epoch);
            let is_clean =
                old.isr.contains(&leader) || old.eligible_leader_replicas.contains(&leader);
            let outside = match is_clean {
                true => "",
                false if old.last_known_elr[..] == [leader] => ", as the last known leader",
                false => ", from outside the ISR and the ELR",
            };
            sentences.push(match new.has_leader() {
                true => format!("The controller elects broker {leader} in epoch {epoch}{outside}"),
                false => format!("The partition has no leader in epoch {epoch}"),
            });
        }
        if (&new.isr, &new.eligible_leader_replicas) != (&old.isr, &old.eligible_leader_replicas) {
            let has_elr = !new.eligible_leader_replicas.is_empty()
                || !old.eligible_leader_replicas.is_empty();
            let elr = format!(", and the ELR is {}", list(new.eligible_leader_replicas.clone()));
            sentences.push(format!(
                "The ISR is now {}{}",
                list(new.isr.clone()),
                if has_elr { &elr } else { "" }
            ));
        }
        for id in (1..=MAX_REPLICAS as i32).map(NodeId) {
            self.describe_changes(&before.node(id).replica, &after.node(id).replica, sentences);
        }
        let acknowledged = after.acknowledged - before.acknowledged;
        if !acknowledged.is_empty() {
            sentences.push(format!(
                "The producer gets the acknowledgement of {}",
                self.names(acknowledged)
            ));
        }
    }

    fn describe_broker_step(&self, at: usize, id: NodeId, step: BrokerStep) -> String {
        let Move { before, after, .. } = &self.moves[at];
        let (node, log) = (before.node(id), after.node(id).replica.log);
        let request =
            if step == BrokerStep::AbandonedFetch { node.abandoned } else { node.replica.request };
        let request = request.map_or(String::new(), |it| match it.query {
            Query::Fetch { offset, .. } => format!("offset {offset} from broker {}", it.leader),
            Query::Latest => format!("the log end offset from broker {}", it.leader),
            Query::Earliest => format!("the log start offset from broker {}", it.leader),
        });
        match step {
            BrokerStep::Produce => {
                let record = self.names(node.replica.log.lacks(log.contents.records));
                let is_deposed =
                    node.replica.state.leader_epoch() < before.controller.partition.leader_epoch;
                let (offset, deposed) = (
                    node.replica.log.contents.end,
                    if is_deposed { ", which still acts as the leader" } else { "" },
                );
                format!("A producer writes {record} at offset {offset} to broker {id}{deposed}")
            }
            BrokerStep::Fetch => format!("Broker {id} fetches {request}"),
            BrokerStep::FetchWithoutResponse => {
                format!("Broker {id} fetches {request}, but gets no response")
            }
            BrokerStep::AbandonedFetch => {
                format!("An earlier fetch of broker {id}, for {request}, arrives late")
            }
            BrokerStep::AlterPartitionRequest => {
                format!("The controller receives the proposal of broker {id}")
            }
            BrokerStep::AlterPartitionResponse => match node.response.as_deref() {
                Some(replication::AlterPartitionResponse::Error(error)) => {
                    format!("Broker {id} learns that its proposal failed with {error}")
                }
                _ => format!("Broker {id} learns that its proposal was accepted"),
            },
            BrokerStep::RepeatAlterPartition => {
                format!("The proposal of broker {id} times out, and is sent again")
            }
            BrokerStep::AbandonedAlterPartition => {
                format!("The first copy of the proposal of broker {id} arrives late")
            }
            BrokerStep::Metadata => format!("Broker {id} applies the next metadata change"),
            BrokerStep::Heartbeat => {
                let reports = if node.replica.heartbeat.log.is_some() && self.compares_logs {
                    " that describes its log"
                } else {
                    ""
                };
                let unfenced =
                    if before.controller.is_active(id) { "" } else { ", and is unfenced" };
                format!("Broker {id} sends a heartbeat{reports}{unfenced}")
            }
            BrokerStep::DeleteRecords => format!("A client sends DeleteRecords to broker {id}"),
            BrokerStep::Retention => format!("Retention runs on broker {id}"),
            BrokerStep::Restart(outage) => {
                let unclean = if outage.shutdown == Shutdown::Clean {
                    ""
                } else {
                    " after an unclean shutdown"
                };
                let lost = log.lacks(node.replica.log.contents.records);
                let without = if lost.is_empty() || !after.node(id).replica.has_log {
                    String::new()
                } else {
                    format!(" without {}", self.names(lost))
                };
                format!(
                    "Broker {id} restarts{unclean}{without}, with high watermark {}",
                    after.node(id).replica.high_watermark()
                )
            }
            BrokerStep::Halt => {
                let fault =
                    match self.outage_after(at, id).map_or(Shutdown::Crash, |it| it.shutdown) {
                        Shutdown::Crash => "crashes",
                        Shutdown::Clean => "stops cleanly",
                        Shutdown::PowerLoss => "loses power, so that unsynced records may be gone",
                        Shutdown::Wipe => "crashes and loses its volume",
                    };
                format!("Fault: broker {id} {fault}, and is fenced")
            }
            BrokerStep::Fence => {
                format!("Fault: broker {id} cannot reach the controller, and is fenced")
            }
            BrokerStep::ExpireFollowers(ids) => {
                let followers =
                    Vec::from_iter(ids.iter().map(|it| format!("broker {it}"))).join(" and ");
                format!("Fault: {followers} cannot reach broker {id} for replica.lag.time.max.ms")
            }
        }
    }

    fn describe_changes(&self, old: &Replica, new: &Replica, sentences: &mut Vec<String>) {
        let (id, state, start) = (new.state.node(), &new.state, new.log.contents.start);
        let mut add = |is_true: bool, what: String| {
            sentences.extend(is_true.then(|| format!("Broker {id} {what}")))
        };
        let (was_leader, epoch) = (old.state.is_leader(), state.leader_epoch());
        add(
            state.is_leader() && epoch != old.state.leader_epoch(),
            format!("starts to lead in epoch {epoch}"),
        );
        add(old.has_log && !new.has_log, "removes its log".to_owned());
        if !old.is_running || !new.is_running || !new.has_log {
            return;
        }
        add(was_leader && !state.is_leader(), "stops leading".to_owned());
        let (added, removed) =
            (old.log.lacks(new.log.contents.records), new.log.lacks(old.log.contents.records));
        add(!removed.is_empty(), format!("truncates {}", self.names(removed)));
        add(!added.is_empty() && !was_leader, format!("copies {}", self.names(added)));
        add(start != old.log.contents.start, format!("now starts its log at offset {start}"));
        add(
            new.high_watermark() > old.high_watermark(),
            format!("raises its high watermark to {}", new.high_watermark()),
        );
        let proposal = |replica: &Replica| Some(replica.state.isr()?.in_flight()?.member_ids());
        if let Some(isr) = proposal(new).filter(|isr| proposal(old).as_ref() != Some(isr)) {
            add(true, format!("proposes the ISR {}", list(isr)));
        }
    }

    /// What is wrong at the end of the path.
    pub(crate) fn describe_violation(
        &self,
        Violation { property, broker, records }: Violation,
    ) -> String {
        let high_watermark = self.end().node(broker).replica.high_watermark();
        let is_in_isr = self.end().controller.partition.isr.contains(&broker);
        let (names, set) = (self.names(records), if is_in_isr { "ISR" } else { "ELR" });
        match property {
            Property::Durability => {
                format!("The leader, broker {broker}, lacks the acknowledged {names}.")
            }
            Property::Agreement => format!(
                "Broker {broker} has the uncommitted {names} below its high watermark, {high_watermark}."
            ),
            Property::Completeness => {
                format!("Broker {broker} is in the {set}, but lacks the committed {names}.")
            }
            Property::Retention => format!("No assigned replica has the committed {names}."),
            Property::MaximalIsr => {
                let (partition, leader) =
                    (&self.end().controller.facts, &self.end().node(broker).replica.facts);
                let others = list(&(&partition.isr | &partition.eligible) - &leader.maximal_isr);
                format!(
                    "The leader, broker {broker}, does not wait for {others}, which the controller may elect."
                )
            }
            Property::Recovery => {
                let partition = &self.stuck.as_ref().unwrap_or(self.end()).controller.partition;
                let problem = match partition.has_leader() {
                    false => "the partition gets no leader",
                    true if partition.is_reassigning() => "the reassignment does not complete",
                    true => "the replicas do not get in sync",
                };
                format!("All replicas are up and all messages arrive, but {problem}.")
            }
            Property::Monotonicity => {
                let seen = records.end();
                format!(
                    "The leader, broker {broker}, reports the latest offset {high_watermark} to a consumer that has read up to {seen}."
                )
            }
        }
    }

    pub(crate) fn end(&self) -> &State {
        &self.moves.last().expect("a violation needs a step").after
    }
}
