//! One broker's replica: the production `PartitionState` and fetcher, and the order in which a host
//! calls them. The `replication` and `fetcher` crates specify that order.

mod describe;
mod follower;

use fetcher::FetcherCore;
use protocol::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicPartition};
use replication::internal::{
    apply_metadata, expire_follower, forget_partition_epoch, reconsider_high_watermark, set_rules,
};
use replication::trace::Why;
use replication::{
    AckStatus, AlterPartitionResponse, BrokerMetadata, BrokerStatus, Effects, FetchIsolation,
    FetchReader, FollowerFetch, IsrProposal, PartitionError, PartitionSettings, PartitionState,
    RoleChange,
};
use testkit::invariants::ReplicaFacts;
use testkit::model::action::Acks;
use testkit::sim::internal::replica_facts;

use crate::cluster::{Ids, Model, NOW};
use crate::log::{Log, Operation, Outage, Shutdown};
use crate::messages::{Heartbeat, Metadata, Query, ReportedLog, Request, Response};
use crate::records::Records;
use crate::settings::TOPIC;
use crate::shared::Shared;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Input {
    Metadata(Shared<Metadata>),
    Produce,
    /// A follower's request arrives.
    Request(Shared<Request>),
    /// The response to the fetcher's request arrives, or the request fails.
    Response(Option<Response>),
    AlterPartition(Shared<AlterPartitionResponse>),
    /// These followers have lagged for too long.
    ExpireFollowers(Ids),
    DeleteRecords,
    Retention,
    Halt,
    /// The broker recovers its log. If the flag is set, its heartbeats report the log as missing.
    Restart(Outage, bool),
    Unfenced,
}

/// The result of an [`Input`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Output {
    pub(crate) response: Option<Response>,
    pub(crate) acknowledged: Records,
    /// The records below a leader's high watermark.
    pub(crate) committed: Records,
    pub(crate) has_truncated: bool,
}

/// The brokers in a leader's metadata.
#[derive(Clone)]
struct Brokers {
    incarnation: BrokerEpoch,
    all: Vec<Option<BrokerStatus>>,
}

impl BrokerMetadata for Brokers {
    fn broker(&self, id: NodeId) -> Option<BrokerStatus> {
        self.all.get(id.get() as usize - 1).copied()?
    }

    fn local_epoch(&self) -> BrokerEpoch {
        self.incarnation
    }
}

#[derive(Clone)]
pub(crate) struct Replica {
    pub(crate) is_running: bool,
    /// If not, the broker has not learned of a replica, and `log` is what it would start with.
    pub(crate) has_log: bool,
    pub(crate) log: Shared<Log>,
    pub(crate) state: PartitionState,
    pub(crate) facts: ReplicaFacts,
    brokers: Brokers,
    fetcher: Option<Box<FetcherCore>>,
    /// The fetcher's request in flight.
    pub(crate) request: Option<Shared<Request>>,
    /// The AlterPartition in flight, as the state knows it and as a message.
    pub(crate) proposal: Option<(IsrProposal, Shared<IsrProposal>)>,
    next_proposal: Option<IsrProposal>,
    /// The records whose producer waits for the ISR.
    unacknowledged: Records,
    pub(crate) heartbeat: Shared<Heartbeat>,
}

impl Replica {
    /// A broker that has no metadata yet.
    pub(crate) fn new(
        model: &Model,
        id: NodeId,
        incarnation: BrokerEpoch,
        log: Shared<Log>,
        high_watermark: Offset,
    ) -> Self {
        let (name, settings) = (TopicPartition::new(TOPIC, 0), PartitionSettings::default());
        let mut state = PartitionState::new(id, name, settings, &log.facts(), Some(high_watermark));
        set_rules(&mut state, model.settings.rules);
        Self {
            is_running: true,
            has_log: false,
            log,
            facts: replica_facts(&state, &log.facts(), &log.contents.epochs),
            state,
            brokers: Brokers { incarnation, all: Vec::new() },
            fetcher: None,
            request: None,
            proposal: None,
            next_proposal: None,
            unacknowledged: Records::default(),
            heartbeat: model.heartbeats.share(Heartbeat::default()),
        }
    }

    pub(crate) fn high_watermark(&self) -> Offset {
        self.state.high_watermark().offset
    }

    /// Whether the state has moved on from the AlterPartition in flight.
    pub(crate) fn ignores_proposal(&self) -> bool {
        self.state.isr().and_then(|isr| isr.in_flight()) != self.proposal.as_ref().map(|it| &it.0)
    }

    /// The followers whose lag can shrink the ISR or release the high watermark.
    pub(crate) fn lagging_followers(&self) -> Ids {
        let Some(isr) = self.state.isr() else { return Ids::default() };
        let awaited = self.state.awaited_followers(&self.log.facts(), &self.brokers, NOW.monotonic);
        let behind =
            self.state.followers().filter(|(_, it)| it.log_end.offset != self.log.contents.end);
        let lagging = behind.filter(|(id, _)| isr.is_maximal_member(*id) || awaited.contains(id));
        lagging.fold(Ids::default(), |ids, (id, _)| ids.with(id))
    }

    pub(crate) fn apply(&mut self, model: &Model, input: Input) -> Output {
        let (mut output, before) = (Output::default(), self.log);
        let (facts, now, id) = (self.log.facts(), NOW.monotonic, self.state.node());
        match input {
            Input::Metadata(metadata) => self.on_metadata(model, &metadata),
            Input::Produce => output.acknowledged = self.produce(model),
            Input::Request(request) => {
                let response = self.serve(model, &request);
                output.response =
                    Some(response.unwrap_or_else(|error| Response::Error(error.code())));
            }
            Input::Response(response) => self.on_response(model, response),
            Input::AlterPartition(response) => {
                let (sent, _) = self.proposal.take().expect("a response follows its request");
                let effects = self.state.on_alter_partition_response(
                    &sent,
                    &response,
                    &facts,
                    &self.brokers,
                    now,
                );
                self.apply_effects(model, effects);
            }
            Input::ExpireFollowers(ids) => {
                ids.iter().for_each(|follower| expire_follower(&mut self.state, follower));
                let effects = self.state.maybe_shrink_isr(&facts, &self.brokers, now);
                self.apply_effects(model, effects);
            }
            Input::DeleteRecords => {
                if let Ok(target) = self.state.delete_records_target(Offset::NONE, &facts) {
                    let effects = self.state.delete_records(target, &facts, &self.brokers);
                    self.apply_effects(model, effects);
                }
            }
            Input::Retention => self.change_log(model, Operation::Retain(self.high_watermark())),
            Input::Halt => {
                let halted =
                    Self::new(model, id, self.brokers.incarnation, self.log, self.high_watermark());
                *self = Self { is_running: false, has_log: self.has_log, ..halted };
            }
            Input::Restart(outage, is_log_missing) => {
                let (has_log, mut high_watermark) = (self.has_log, Offset::ZERO);
                if has_log || outage.shutdown == Shutdown::Wipe {
                    self.change_log(model, Operation::Restart(outage, self.high_watermark()));
                    high_watermark = self.log.checkpointed_high_watermark;
                }
                let incarnation = BrokerEpoch(self.brokers.incarnation.get() + 1);
                *self =
                    Self { has_log, ..Self::new(model, id, incarnation, self.log, high_watermark) };
                self.heartbeat = model.heartbeats.share(Heartbeat { log: None, is_log_missing });
            }
            Input::Unfenced => {
                let log = self.heartbeat.log.clone();
                self.heartbeat = model.heartbeats.share(Heartbeat { log, is_log_missing: false });
            }
        }
        output.has_truncated = self.has_log
            && !matches!(input, Input::Restart(..))
            && !self.log.lacks(before.contents.records).is_empty();
        if self.proposal.is_none() {
            self.proposal =
                self.next_proposal.take().map(|it| (it.clone(), model.proposals.share(it)));
        }
        output.acknowledged = output.acknowledged | self.complete_produces();
        if self.state.is_leader() {
            output.committed = self.log.contents.records.below(self.high_watermark());
        }
        forget_partition_epoch(&mut self.state);
        self.facts = replica_facts(&self.state, &self.log.facts(), &self.log.contents.epochs);
        output
    }

    fn change_log(&mut self, model: &Model, operation: Operation) {
        self.log = model.logs.apply(self.log, operation);
    }

    fn apply_effects(&mut self, model: &Model, effects: Effects) {
        if let Some(entry) = effects.assign_epoch {
            self.change_log(model, Operation::StartEpoch(entry.epoch));
        }
        if let Some(start) = effects.raise_log_start {
            self.change_log(model, Operation::RaiseStart(start));
        }
        self.next_proposal =
            effects.propose.or(effects.propose_again).or(self.next_proposal.take());
    }

    fn on_metadata(&mut self, model: &Model, metadata: &Metadata) {
        let (now, id) = (NOW.monotonic, self.state.node());
        if !metadata.partition.replicas.contains(&id) {
            return self.remove(model);
        }
        self.has_log = true;
        if let Some(start) = self.state.prepare_log_restart(&metadata.partition, &self.log.facts())
        {
            self.change_log(model, Operation::Reset(start));
            let effects = self.state.on_truncated(&self.log.facts(), Why::BelowLeaderLogStart);
            self.apply_effects(model, effects);
        }
        let facts = self.log.facts();
        let settings = PartitionSettings {
            min_insync_replicas: metadata.min_isr.into(),
            ..Default::default()
        };
        let may_commit_more =
            self.brokers.all != metadata.brokers || self.state.settings() != settings;
        self.brokers.all.clone_from(&metadata.brokers);
        let update = (&metadata.partition, settings);
        let (role, effects) = apply_metadata(&mut self.state, update, &facts, &self.brokers, now);
        self.apply_effects(model, effects);
        if may_commit_more {
            let effects = reconsider_high_watermark(&mut self.state, &facts, &self.brokers, now);
            self.apply_effects(model, effects);
        }
        if let RoleChange::Leader { newly: true, .. }
        | RoleChange::Follower { restart_fetcher: true } = role
        {
            self.restart_fetcher(model);
        }
        let contents = &self.log.contents;
        let log = metadata.must_report_log.then(|| ReportedLog {
            leader_epoch: self.state.leader_epoch(),
            epochs: contents.epochs.entries().to_vec(),
            high_watermark: self.high_watermark(),
            end: contents.end,
            last_deleted_epoch: contents.last_deleted_epoch,
        });
        self.heartbeat = model.heartbeats.share(Heartbeat { log, ..*self.heartbeat });
    }

    /// Deletes the log, or sets it aside if the replica was removed while the broker was down.
    fn remove(&mut self, model: &Model) {
        let was_down = self.state.leader_epoch() == LeaderEpoch::NONE;
        if was_down && self.has_log {
            self.change_log(model, Operation::SetAside);
        }
        if !was_down || self.log.contents.end == Offset::ZERO {
            self.log = model.logs.empty();
        }
        // The broker's requests to the controller outlive the replica.
        *self = Self {
            proposal: self.proposal.take(),
            next_proposal: self.next_proposal.take(),
            heartbeat: model.heartbeats.share(Heartbeat { log: None, ..*self.heartbeat }),
            ..Self::new(model, self.state.node(), self.brokers.incarnation, self.log, Offset::ZERO)
        };
    }

    /// Returns the record if it is acknowledged without waiting.
    fn produce(&mut self, model: &Model) -> Records {
        let waits = model.settings.acks == Acks::All;
        if self.state.check_produce(if waits { -1 } else { 1 }).is_err() {
            return Records::default();
        }
        let record = Records::one(self.log.contents.end, self.state.leader_epoch());
        self.change_log(model, Operation::Append(self.state.leader_epoch()));
        let effects = self.state.on_leader_append(&self.log.facts(), &self.brokers, NOW.monotonic);
        self.apply_effects(model, effects);
        if waits {
            self.unacknowledged = self.unacknowledged | record;
        }
        record - self.unacknowledged
    }

    fn complete_produces(&mut self) -> Records {
        let with_status = |wanted: AckStatus| -> Records {
            let has_status = |&(offset, epoch): &(Offset, LeaderEpoch)| {
                self.state.check_enough_replicas(epoch, offset.next()) == wanted
            };
            self.unacknowledged.iter().filter(has_status).collect()
        };
        let acknowledged = with_status(AckStatus::Acknowledged);
        self.unacknowledged = with_status(AckStatus::Waiting);
        acknowledged
    }

    /// Responds to a follower without delay, and with at most one record.
    fn serve(&mut self, model: &Model, request: &Request) -> Result<Response, PartitionError> {
        if !self.has_log {
            return Err(PartitionError::NotLeaderOrFollower);
        }
        let (log, facts) = (self.log, self.log.facts());
        let Query::Fetch { offset, last_epoch, log_start } = request.query else {
            self.state.check_current_leader_epoch(request.leader_epoch, true)?;
            return Ok(Response::Offset(match request.query {
                Query::Earliest => facts.log_start,
                _ => self.state.latest_offset(FetchIsolation::LogEnd, &facts)?,
            }));
        };
        self.state.check_fetch(FetchReader::Replica(request.follower), request.leader_epoch)?;
        let diverging = self.state.check_fetch_offset(
            &log.contents.epochs,
            &facts,
            Some(last_epoch),
            offset,
        )?;
        let record = log.contents.records.iter().find(|record| record.0 == offset);
        let response = Response::Fetch {
            diverging: diverging.map(|end| (end.epoch, end.end_offset)),
            record_epoch: record.map(|(_, epoch)| epoch).filter(|_| diverging.is_none()),
            high_watermark: self.high_watermark(),
            log_start: facts.log_start,
        };
        if diverging.is_none() {
            let fetch = FollowerFetch {
                fetch_offset: offset.into(),
                log_start_offset: log_start,
                leader_log_end: facts.log_end.offset,
                broker_epoch: request.broker_epoch,
                at: NOW.monotonic,
            };
            let effects =
                self.state.on_follower_fetch(request.follower, &fetch, &facts, &self.brokers)?;
            self.apply_effects(model, effects);
        }
        Ok(response)
    }
}
