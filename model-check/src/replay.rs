//! Takes the steps of a path in the whole simulator, and writes them down as a lesson file.
//!
//! The scenario holds each message whose order the search chooses, and sets every timeout out of
//! reach. After each step, the simulator must be in the model's state.

use anyhow::{Context, Result, ensure};
use protocol::NodeId;
use scenarios::file::{Draft, ScenarioFile};
use scenarios::internal::{FailedStep, HOLDS};
use serde_json::{Value, json};
use testkit::harness::Harness;
use testkit::model::action::Acks;
use testkit::model::{Action, BackendKind, ClusterSetup};
use testkit::sim::{SimSetup, Simulation};

use crate::cluster::{BrokerStep, State, Step};
use crate::explain::{Move, Path, START};
use crate::log::{Checkpoint, Shutdown};
use crate::messages::Query;
use crate::properties::{Property, Violation};
use crate::replica::Replica;
use crate::settings::{Settings, TOPIC};

const SEED: u64 = 1;
const CONFIG: [(&str, &str); 11] = [
    ("broker.session.timeout.ms", "240000"),
    ("replica.lag.time.max.ms", "600000"),
    ("replica.socket.timeout.ms", "600000"),
    ("controller.quorum.request.timeout.ms", "600000"),
    ("broker.heartbeat.interval.ms", "50"),
    ("auto.leader.rebalance.enable", "false"),
    ("controlled.shutdown.enable", "false"),
    // A fetch returns at once, with at most one batch.
    ("replica.fetch.min.bytes", "0"),
    ("replica.fetch.max.bytes", "1"),
    ("replica.fetch.backoff.ms", "1"),
    ("max.incremental.fetch.session.cache.slots", "0"),
];
/// Long enough for thousands of fetches and dozens of heartbeats.
const RECOVERY_TIMEOUT_MS: u64 = 3000;
const PRODUCE_TIMEOUT_MS: u64 = 19_000;
/// Most of these parts of the lab's picture would show how the replay orders messages and postpones
/// timeouts. The others play no part in a search.
pub(crate) const HIDDEN: [&str; 8] = [
    HOLDS,
    "messages",
    "lag",
    "purgatory",
    "client-status",
    "producer",
    "consumer",
    "last-stable-offset",
];

pub(crate) struct Replay<'a> {
    settings: &'a Settings,
    path: &'a Path,
    simulation: Simulation,
    draft: Draft,
    /// The brokers whose heartbeats are held.
    silent: Vec<NodeId>,
}

impl<'a> Replay<'a> {
    /// Replays the whole path.
    pub(crate) fn of(settings: &'a Settings, path: &'a Path) -> Result<Self> {
        let mut cluster =
            CONFIG.iter().fold(ClusterSetup::default(), |it, (key, value)| it.set(key, value));
        (cluster.brokers, cluster.controllers) = (settings.brokers.into(), Some(1));
        (cluster.rules, cluster.elr) = (settings.rules, settings.elr);
        let mut simulation =
            SimSetup::of(cluster.clone(), SEED).with_bugs(&settings.bugs).start()?;
        simulation.continue_after_violations();
        simulation.wait_until_all_live()?;
        let mut replay =
            Self { settings, path, simulation, draft: Draft::new("", cluster), silent: Vec::new() };
        replay.draft.script.push(json!({"hide": HIDDEN}));
        replay.set_up()?;
        // A page follows its step and the moves that the step forces, so it is added before the next step.
        let (mut shown, mut number) = (None, 0);
        for (at, Move { step, is_forced, after, .. }) in path.moves.iter().enumerate() {
            if !is_forced {
                shown.replace(at).map_or(Ok(()), |shown| replay.explain(number, shown))?;
                number += 1;
            }
            replay.hold_heartbeats(after)?;
            let taken = replay.take(at).and_then(|()| replay.compare(after));
            taken.with_context(|| {
                format!("{step:?} differs in the simulator, after\n{}", replay.draft.to_yaml())
            })?;
            replay.release_heartbeats(after)?;
        }
        shown.map_or(Ok(()), |shown| replay.explain(number, shown))?;
        Ok(replay)
    }

    /// Adds the page of the move at `at`. A timeout stands for a network partition, so the links are
    /// cut for as long as that page is shown.
    fn explain(&mut self, number: usize, at: usize) -> Result<()> {
        let cut = |from: NodeId, to: Value, plane: &str| json!({"cut": {"name": format!("cut-{from}"), "from": from.get(), "to": to, "plane": plane}});
        let cuts = match self.path.moves[at].step {
            Step::Broker(id, BrokerStep::Fence) => {
                vec![cut(id.into(), json!("controller"), "control")]
            }
            Step::Broker(id, BrokerStep::ExpireFollowers(followers)) => {
                let leader = json!(NodeId::from(id).get());
                followers.iter().map(|follower| cut(follower, leader.clone(), "data")).collect()
            }
            _ => Vec::new(),
        };
        cuts.iter().try_for_each(|step| self.perform(step.clone()))?;
        let text = self.path.describe(at).replacen(". ", ".\n", 1);
        self.draft.script.push(page(self.settings, number, &text));
        for step in cuts {
            // Without a pause, the lab could not rewind to the page's moment with the cut.
            self.perform(json!({"sleep": 1}))?;
            self.perform(json!({"release": {"name": step["cut"]["name"]}}))?;
        }
        Ok(())
    }

    /// Returns the scenario with a last step that shows `violation`, once it has failed there.
    pub(crate) fn into_scenario(
        mut self,
        violation: Violation,
        title: &str,
        closing: &str,
    ) -> Result<String> {
        let Violation { property, broker, records } = violation;
        let (node, state) = (broker.get(), self.path.end());
        let start = state.node(broker).replica.log.contents.start;
        let committed = self.path.values(state.committed - state.committed.below(start));
        let check = match property {
            Property::Durability => json!({"expect": {"topic": TOPIC, "lost": []}}),
            Property::Monotonicity => {
                json!({"list-offsets": {"topic": TOPIC, "node": node, "at": "latest", "offset": records.end().get()}})
            }
            Property::MaximalIsr => {
                let partition = &state.controller.facts;
                let candidates =
                    Vec::from_iter(partition.isr.union(&partition.eligible).map(|id| id.get()));
                json!({"expect": {"topic": TOPIC, "node": node, "own_isr": candidates}})
            }
            Property::Recovery => {
                let stuck = self.path.stuck.context("the partition recovers")?;
                let target = Vec::from_iter(stuck.controller.target().map(NodeId::get));
                let mut wait =
                    json!({"topic": TOPIC, "isr": target, "timeout_ms": RECOVERY_TIMEOUT_MS});
                if stuck.controller.partition.has_leader() {
                    let end =
                        stuck.node(stuck.controller.partition.leader).replica.facts.log_end.get();
                    (wait["node"], wait["high_watermark"], wait["log_end"]) =
                        (node.into(), end.into(), end.into());
                }
                self.draft.script.push(json!("heal"));
                json!({"wait": wait})
            }
            Property::Agreement | Property::Completeness | Property::Retention => {
                json!({"expect": {"topic": TOPIC, "node": node, "values": committed}})
            }
        };
        let conclusion = self.path.describe_violation(violation);
        let conclusion = format!(
            "{conclusion}\nThat violates {property}, the promise that {}.\n{closing}",
            property.promise()
        );
        self.draft.script.extend([json!({"conclusion": conclusion}), check]);
        (self.draft.title, self.draft.seed) = (title.to_owned(), Some(SEED));
        self.draft.historical_bugs.clone_from(&self.settings.bugs);
        self.draft.only = Some(vec![BackendKind::Simulated]);
        // The run must continue past a violated invariant, to show what follows from it.
        let mut reasons = Vec::new();
        for expect_violation in [false, true] {
            self.draft.expect_violation = expect_violation;
            let text = self.draft.to_yaml();
            let file = ScenarioFile::parse("counterexample.yaml", text.as_bytes())?;
            let mut harness = Harness::new(file.simulation(SEED)?);
            let Err(error) = file.run_on(&mut harness, &Default::default(), &mut |_| ()) else {
                anyhow::bail!("the scenario passes");
            };
            let failed_line = error.downcast_ref::<FailedStep>().map(|step| step.line);
            if failed_line == file.steps.last().map(|step| step.line()) {
                return Ok(text);
            }
            reasons.push(error.root_cause().to_string());
        }
        anyhow::bail!("the scenario does not fail at its last step: {}", reasons.join("; "))
    }

    fn perform(&mut self, step: Value) -> Result<()> {
        self.simulation.perform(&serde_json::from_value::<Action>(step.clone())?)?;
        self.draft.script.push(step);
        Ok(())
    }

    fn set_up(&mut self) -> Result<()> {
        let hold = |message: &str| json!({"hold": {"message": message}});
        for id in self.settings.brokers() {
            self.perform(json!({"run-task": {"task": "suspend-maintenance", "node": id.get()}}))?;
        }
        self.perform(hold("Fetch"))?;
        let replicas = [self.settings.assignment()];
        let config = Value::from_iter(self.settings.topic_config());
        self.perform(
            json!({"create-topic": {"topic": TOPIC, "replicas": replicas, "config": config}}),
        )?;
        let others =
            ["ListOffsets", "AlterPartition", "response:AlterPartition", "metadata-stream"];
        others.into_iter().try_for_each(|message| self.perform(hold(message)))
    }

    /// Holds the heartbeats that could change the controller in `state`. The lab shows a broker whose
    /// heartbeats are held as unable to reach the controller, so the others pass.
    fn hold_heartbeats(&mut self, state: &State) -> Result<()> {
        for id in self.settings.brokers().filter(|id| awaits_heartbeat(state, *id)) {
            if !self.silent.contains(&id) {
                self.silent.push(id);
                self.perform(json!({"hold": {"name": format!("heartbeats-{id}"), "message": "heartbeat", "from": id.get()}}))?;
                self.perform(json!({"sleep": 10}))?;
            }
        }
        Ok(())
    }

    fn release_heartbeats(&mut self, state: &State) -> Result<()> {
        let (silent, released): (Vec<_>, _) =
            self.silent.iter().partition(|id| awaits_heartbeat(state, **id));
        self.silent = silent;
        for id in released {
            // The last heartbeat of a broker that has gone down would unfence it.
            let lost = !state.node(id).replica.is_running;
            self.perform(json!({"release": {"name": format!("heartbeats-{id}"), "lost": lost}}))?;
            self.perform(json!({"sleep": 10}))?;
        }
        Ok(())
    }

    fn take(&mut self, at: usize) -> Result<()> {
        let task = match self.path.moves[at].step {
            Step::Broker(id, step) => return self.take_at(at, id.into(), step),
            Step::Operation(operation) => {
                return self.perform(json!({"run-task": operation.task()}));
            }
            Step::Rebalance => "rebalance",
            Step::ExpireRecovery => "expire-recovery",
        };
        self.perform(json!({"run-task": {"task": task}}))
    }

    fn take_at(&mut self, at: usize, id: NodeId, step: BrokerStep) -> Result<()> {
        let Move { before, after, .. } = &self.path.moves[at];
        let (replica, node) = (before.node(id).replica, id.get());
        let task = |task: &str| json!({"run-task": {"task": task, "node": node, "topic": TOPIC}});
        let with = |mut step: Value, key: &str, value: Value| {
            step.as_object_mut().into_iter().flatten().for_each(|(_, it)| it[key] = value.clone());
            step
        };
        let deliver = |message: &str| json!({"deliver": {"message": message, "from": node}});
        let expire_session = json!({"run-task": {"task": "expire-session", "node": node}});
        let steps = match step {
            BrokerStep::Produce => {
                let values = self
                    .path
                    .values(replica.log.lacks(after.node(id).replica.log.contents.records));
                let produce = json!({"produce": {"topic": TOPIC, "node": node, "values": values}});
                match self.settings.acks {
                    Acks::All => {
                        let pending = with(produce, "pending", true.into());
                        vec![
                            with(pending, "timeout_ms", PRODUCE_TIMEOUT_MS.into()),
                            json!({"sleep": 10}),
                        ]
                    }
                    acks => vec![with(produce, "acks", json!(acks))],
                }
            }
            BrokerStep::Fetch => match replica.request.map(|it| it.query) {
                Some(Query::Fetch { .. }) => vec![deliver("Fetch")],
                _ => vec![deliver("ListOffsets")],
            },
            BrokerStep::FetchWithoutResponse => {
                vec![with(deliver("Fetch"), "lose_response", true.into())]
            }
            BrokerStep::AbandonedFetch => {
                let leader = json!(before.node(id).abandoned.map(|it| it.leader.get()));
                vec![with(with(deliver("Fetch"), "to", leader), "abandoned", true.into())]
            }
            BrokerStep::AlterPartitionRequest => vec![deliver("AlterPartition")],
            BrokerStep::AlterPartitionResponse => {
                vec![json!({"deliver": {"message": "response:AlterPartition", "to": node}})]
            }
            BrokerStep::RepeatAlterPartition => {
                vec![json!({"run-task": {"task": "repeat-alter-partition", "node": node}})]
            }
            BrokerStep::AbandonedAlterPartition => {
                vec![with(deliver("AlterPartition"), "abandoned", true.into())]
            }
            BrokerStep::Metadata => {
                return self.deliver_metadata(id, &after.node(id).replica);
            }
            BrokerStep::Heartbeat => vec![with(deliver("heartbeat"), "next", true.into())],
            BrokerStep::DeleteRecords => vec![task("delete-records")],
            BrokerStep::Retention => vec![task("retention")],
            BrokerStep::Restart(_) => {
                self.perform(json!({"start": node}))?;
                self.perform(json!({"sleep": 150}))?;
                return self.deliver_metadata(id, &after.node(id).replica);
            }
            BrokerStep::Halt => {
                let outage = self.path.outage_after(at, id);
                let checkpoints =
                    outage.iter().flat_map(|it| it.checkpoints()).map(|it| match it {
                        Checkpoint::HighWatermark => task("checkpoint-high-watermark"),
                        Checkpoint::Epochs => task("checkpoint-epochs"),
                        Checkpoint::LogStart => task("checkpoint-log-start"),
                    });
                let written_back = outage.map(|it| it.written_back).filter(|offset| *offset > 0);
                let write_back =
                    written_back.map(|offset| with(task("write-back"), "offset", offset.into()));
                let action = match outage.map_or(Shutdown::Crash, |it| it.shutdown) {
                    Shutdown::Crash => "kill",
                    Shutdown::Clean => "stop",
                    Shutdown::PowerLoss => "power-loss",
                    Shutdown::Wipe => "wipe",
                };
                // A heartbeat that is still on its way must arrive before the session expires.
                checkpoints
                    .chain(write_back)
                    .chain([json!({action: node}), json!({"sleep": 10}), expire_session])
                    .collect()
            }
            BrokerStep::Fence => vec![expire_session],
            BrokerStep::ExpireFollowers(ids) => {
                let followers = ids.iter().map(NodeId::get);
                vec![with(task("expire-followers"), "followers", followers.collect())]
            }
        };
        steps.into_iter().try_for_each(|step| self.perform(step))
    }

    /// Delivers one batch, and then those that the model skips, until the broker has `replica`'s role.
    fn deliver_metadata(&mut self, id: NodeId, replica: &Replica) -> Result<()> {
        let mut step = json!({"deliver": {"message": "metadata-stream", "to": id.get()}});
        let action: Action = serde_json::from_value(step.clone())?;
        for count in 1.. {
            self.simulation.perform(&action)?;
            let process = self.simulation.node(id).running().context("the broker is down")?;
            let has_role = match self.simulation.replica(id, TOPIC, 0) {
                Some(actual) => {
                    replica.has_log && actual.leader_epoch >= replica.facts.leader_epoch
                }
                None => !replica.has_log,
            };
            if has_role && process.broker.lifecycle.has_caught_up() {
                break;
            }
            step["deliver"]["count"] = json!(count + 1);
        }
        self.draft.script.push(step);
        Ok(())
    }

    /// Compares the controller's partition, and each replica's role, ISR, log and high watermark.
    fn compare(&self, state: &State) -> Result<()> {
        let mut partition = self.simulation.partition_image(TOPIC, 0).context("no topic")?.clone();
        let expected = &state.controller.partition;
        partition.directories.clone_from(&expected.directories);
        ensure!(partition == *expected, "the controller has {partition:?}, the model {expected:?}");
        for id in self.settings.brokers() {
            let actual = self.simulation.replica(id, TOPIC, 0).map(|it| {
                let batches = self
                    .simulation
                    .batches(id, TOPIC, 0)
                    .into_iter()
                    .filter(|batch| batch.base >= it.log_start);
                let role = (
                    it.leader,
                    it.leader_epoch,
                    it.is_leader.then_some((it.effective_isr, it.maximal_isr)),
                );
                let records = Vec::from_iter(batches.map(|batch| (batch.base, batch.epoch)));
                (role, (it.log_start, it.high_watermark, it.log_end), records, it.epochs)
            });
            let replica = state.node(id).replica;
            let expected = (replica.is_running && replica.has_log).then(|| {
                let (it, log) = (&replica.state, &replica.log.contents);
                let role = (
                    it.leader(),
                    it.leader_epoch(),
                    it.isr().map(|isr| (isr.effective().clone(), isr.maximal())),
                );
                let epochs = Vec::from_iter(
                    log.epochs.entries().iter().map(|it| (it.epoch, it.start_offset)),
                );
                (
                    role,
                    (log.start, replica.high_watermark(), log.end),
                    Vec::from_iter(log.records.iter()),
                    epochs,
                )
            });
            ensure!(actual == expected, "broker {id} has {actual:?}, the model {expected:?}");
        }
        Ok(())
    }
}

/// The page of a step. The first also introduces the cluster, so that each page has its step's number.
pub(crate) fn page(settings: &Settings, number: usize, text: &str) -> Value {
    let [cluster, partition] = settings.describe();
    let cluster = cluster.replace("the ELR", "eligible leader replicas (ELR)");
    let introduction = format!("Cluster: {cluster}. Partition: {partition}. {START}\n");
    json!({"explain": format!("{}{number}. {text}", if number == 1 { &introduction } else { "" })})
}

fn awaits_heartbeat(state: &State, id: NodeId) -> bool {
    state.node(id).replica.is_running && state.controller.awaits_heartbeat(id)
}
