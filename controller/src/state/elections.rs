//! Leader elections: on fencing and controlled shutdown (C03), preferred and on demand (C04),
//! unclean (C05), and from eligible leader replicas (C06).

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use protocol::types::{NodeId, TopicId};
use replication::bugs::{self, HistoricalBug};

use super::eligible::MIN_INSYNC_REPLICAS;
use super::partition_change::{Election, PartitionChangeBuilder};
use super::topics::MAX_NAME_LENGTH;
use super::{ApiError, ControllerState, code_and_message};
use crate::config::{ConfigResource, ConfigValue};
use crate::image::PartitionImage;

impl ControllerState {
    /// Removes a departing broker from every ISR that has another member and moves its leaderships.
    pub(super) fn remove_from_isrs(&mut self, id: NodeId) {
        let is_affected =
            |partition: &PartitionImage| partition.isr.contains(&id) || partition.leader == id;
        for (topic, index) in self.partitions_where(is_affected) {
            self.elect(topic, index, None, |builder| {
                builder.excluded = Some(id);
                builder.target_isr.retain(|member| *member != id);
            });
        }
    }

    /// Removes a broker from every ISR and ELR after an unclean shutdown, because it may have lost
    /// committed records (C06). With ELR disabled, equals [`Self::remove_from_isrs`].
    pub(super) fn handle_unclean_shutdown(&mut self, id: NodeId) {
        if !self.is_elr_enabled() || bugs::is_active(HistoricalBug::UncleanReplicaStaysEligible) {
            return self.remove_from_isrs(id); // With ELR enabled, an injected bug (KIP-966).
        }
        let is_affected = |partition: &PartitionImage| {
            partition.isr.contains(&id) || partition.eligible_leader_replicas.contains(&id)
        };
        for (topic, index) in self.partitions_where(is_affected) {
            self.elect(topic, index, None, |builder| {
                builder.excluded = Some(id);
                builder.unclean_shutdown = Some(id);
                builder.target_isr.retain(|member| *member != id);
            });
        }
    }

    /// Retries elections for leaderless partitions, for example when a broker turns out to send no log reports.
    pub(super) fn elect_for_leaderless_partitions(&mut self) {
        for (topic, index) in self.partitions_where(|partition| !partition.has_leader()) {
            self.elect(topic, index, None, |_| {});
        }
    }

    /// Elects leaders for leaderless partitions whose topics allow unclean election (C05).
    pub(super) fn elect_unclean_leaders(&mut self) {
        self.elect_for_leaderless_partitions();
    }

    /// Moves leadership to preferred replicas that are active and in sync.
    pub(super) fn elect_preferred_leaders(&mut self) {
        for (topic, index) in self.partitions_where(|partition| !partition.has_preferred_leader()) {
            self.elect(topic, index, Some(Election::Preferred), |_| {});
        }
    }

    pub(super) fn partitions_where(
        &self,
        is_affected: impl Fn(&PartitionImage) -> bool,
    ) -> Vec<(TopicId, i32)> {
        let all = self.image.partitions();
        all.filter(|(_, _, partition)| is_affected(partition))
            .map(|(topic, index, _)| (topic.id, index))
            .collect()
    }

    /// Emits a change for one partition, or returns false if nothing changes. If `election` is
    /// `None`, the topic config determines whether it may be unclean.
    pub(super) fn elect(
        &mut self,
        topic: TopicId,
        index: i32,
        election: Option<Election>,
        set_targets: impl FnOnce(&mut PartitionChangeBuilder<'_>),
    ) -> bool {
        let Some(partition) = self.image.partition(topic, index).map(Arc::clone) else {
            return false;
        };
        let mut builder = PartitionChangeBuilder::new(&partition, topic, index);
        builder.rules = self.rules;
        builder.election = election.unwrap_or_else(|| self.election_of(topic));
        builder.min_isr = self.is_elr_enabled().then(|| self.min_isr(topic));
        if self.rules.has(HistoricalBug::MinIsrCappedByFirstPartition) {
            builder.min_isr_cap = self.image.partition(topic, 0).map(|first| first.replicas.len());
        }
        builder.trusts_last_known_leader = self.must_trust_last_known_leader(&partition);
        if builder.election == Election::Unclean
            && !self.rules.has(HistoricalBug::UncleanElectionIgnoresLogs)
        {
            builder.unclean_leader = self.unclean_leader(topic, index);
        }
        set_targets(&mut builder);
        match builder.build(&self.image) {
            Some(change) => {
                if let Some(leader) = change.leader.map(NodeId)
                    && leader != NodeId::NONE
                    && !partition.isr.contains(&leader)
                    && !partition.eligible_leader_replicas.contains(&leader)
                {
                    self.on_unsafe_election((topic, index), leader);
                }
                self.emit(change);
                if partition.isr.is_empty()
                    && partition.is_reassigning()
                    && !self.rules.has(HistoricalBug::ReassignmentCompletesEarly)
                {
                    // The new leader may be the whole target, and no ISR change need follow (C07).
                    self.reevaluate(topic, index);
                }
                true
            }
            None => false,
        }
    }

    /// Brings a partition's reassignment and ELR up to date. Returns false if nothing changes.
    pub(super) fn reevaluate(&mut self, topic: TopicId, index: i32) -> bool {
        self.elect(topic, index, Some(Election::Online), |_| {})
    }

    fn election_of(&self, topic: TopicId) -> Election {
        if bugs::is_active(HistoricalBug::UncleanElectionWhenDisabled) {
            return Election::Unclean; // Injected bug (KIP-106): data loss without opting in.
        }
        if self.is_unclean_election_enabled(topic) { Election::Unclean } else { Election::Online }
    }

    /// The topic's effective `unclean.leader.election.enable`.
    pub(super) fn is_unclean_election_enabled(&self, topic: TopicId) -> bool {
        let value = self.topic_value(topic, "unclean.leader.election.enable");
        value.and_then(|value| value.as_bool()).unwrap_or(false)
    }

    /// The topic's effective `min.insync.replicas`.
    pub(super) fn min_isr(&self, topic: TopicId) -> usize {
        let value = self.topic_value(topic, MIN_INSYNC_REPLICAS);
        let value = value.and_then(|value| value.as_i64());
        value.and_then(|value| usize::try_from(value).ok()).unwrap_or(1)
    }

    fn topic_value(&self, topic: TopicId, key: &str) -> Option<ConfigValue> {
        let name = self.image.topic_name(topic)?;
        let own = self.image.configs(&ConfigResource::topic(Arc::clone(name)));
        self.config_layers().topic_value(key, own)
    }

    pub(super) fn on_elect_leaders(
        &mut self,
        api_version: i16,
        request: &ElectLeadersRequest,
    ) -> ElectLeadersResponse {
        let election = match request.election_type {
            _ if api_version < 1 => Election::Preferred,
            0 => Election::Preferred,
            1 => Election::Unclean,
            unknown => return unknown_election(unknown, request.topic_partitions.as_deref()),
        };
        let results = match &request.topic_partitions {
            Some(topics) => {
                let requested =
                    topics.iter().map(|topic| (topic.topic.clone(), topic.partitions.clone()));
                self.elect_each(requested.collect(), election, false)
            }
            None => {
                let all = self.image.topics_by_name().map(|topic| {
                    (topic.name.to_string(), topic.partitions.keys().copied().collect())
                });
                self.elect_each(all.collect(), election, true)
            }
        };
        ElectLeadersResponse { replica_election_results: results, ..Default::default() }
    }

    /// With `omit_unneeded`, the response omits partitions that need no election (C04).
    fn elect_each(
        &mut self,
        requested: Vec<(String, Vec<i32>)>,
        election: Election,
        omit_unneeded: bool,
    ) -> Vec<ReplicaElectionResult> {
        let mut results = Vec::with_capacity(requested.len());
        for (topic, partitions) in requested {
            let mut partition_result = Vec::new();
            for partition_id in partitions {
                let outcome = self.elect_on_demand(&topic, partition_id, election);
                let (error_code, error_message) = code_and_message(outcome);
                if omit_unneeded && error_code == ErrorCode::ElectionNotNeeded.code() {
                    continue;
                }
                partition_result.push(PartitionResult {
                    partition_id,
                    error_code,
                    error_message,
                    ..Default::default()
                });
            }
            results.push(ReplicaElectionResult { topic, partition_result, ..Default::default() });
        }
        results
    }

    fn elect_on_demand(
        &mut self,
        topic: &str,
        index: i32,
        election: Election,
    ) -> Result<(), ApiError> {
        let unknown = |text| ApiError::new(ErrorCode::UnknownTopicOrPartition, text);
        let id = self
            .image
            .topic_id(topic)
            .ok_or_else(|| unknown(format!("No such topic as {topic:.MAX_NAME_LENGTH$}")))?;
        let partition = self
            .image
            .partition(id, index)
            .ok_or_else(|| unknown(format!("No such partition as {topic}-{index}")))?;
        let is_unneeded = match election {
            Election::Preferred => partition.has_preferred_leader(),
            Election::Online | Election::Unclean => partition.has_leader(),
        };
        if is_unneeded {
            return Err(ApiError::new(
                ErrorCode::ElectionNotNeeded,
                "Leader election not needed for topic partition.",
            ));
        }
        if self.elect(id, index, Some(election), |_| {}) {
            return Ok(());
        }
        Err(match election {
            Election::Preferred => ApiError::new(
                ErrorCode::PreferredLeaderNotAvailable,
                "The preferred leader was not available.",
            ),
            Election::Online | Election::Unclean => ApiError::new(
                ErrorCode::EligibleLeadersNotAvailable,
                "Eligible topic partition leaders are not available.",
            ),
        })
    }
}

/// Rejects an unknown election type at the top level and for each partition. An empty request
/// succeeds.
fn unknown_election(
    election_type: i8,
    requested: Option<&[TopicPartitions]>,
) -> ElectLeadersResponse {
    let rejected = |partition_id: &i32| PartitionResult {
        partition_id: *partition_id,
        error_code: ErrorCode::InvalidRequest.code(),
        error_message: Some(format!("Unknown election type {election_type}")),
        ..Default::default()
    };
    let results = requested.unwrap_or_default().iter().map(|topic| ReplicaElectionResult {
        topic: topic.topic.clone(),
        partition_result: topic.partitions.iter().map(rejected).collect(),
        ..Default::default()
    });
    let is_empty_request = requested.is_some_and(<[_]>::is_empty);
    let error = if is_empty_request { ErrorCode::None } else { ErrorCode::InvalidRequest };
    ElectLeadersResponse {
        error_code: error.code(),
        replica_election_results: results.collect(),
        ..Default::default()
    }
}
