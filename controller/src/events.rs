//! Derives trace events and their causes from committed metadata changes. The real host emits them
//! on the quorum leader; the simulator emits them once per batch.

use protocol::ErrorCode;
use protocol::messages::{RequestBody, ResponseBody};
use protocol::types::{NodeId, PartitionEpoch, TopicPartition};
use replication::trace::{Event, Nodes, Why};

use crate::config::{ConfigResource, ConfigResourceType, HIDDEN, is_printable_key, redact};
use crate::image::{ClusterImage, ConfigMap, ImageDelta, LeaderRecoveryState, PartitionImage};
use crate::records::{Kind, MetadataRecord};

/// Longer configuration values are truncated.
const MAX_VALUE_CHARS: usize = 1000;

/// The events that lead from `before` to `after`.
pub fn between(before: &ClusterImage, after: &ClusterImage, delta: &ImageDelta) -> Vec<Event> {
    of_batch(before, after, delta, &[])
}

/// Like [`between`] for one batch. Its records show a shutdown that began and ended within it.
pub(crate) fn of_batch(
    before: &ClusterImage,
    after: &ClusterImage,
    delta: &ImageDelta,
    records: &[MetadataRecord],
) -> Vec<Event> {
    let shut_down = records.iter().filter_map(|record| match &record.kind {
        Some(Kind::BrokerChange(change)) if change.in_controlled_shutdown == Some(true) => {
            Some(NodeId(change.broker_id))
        }
        _ => None,
    });
    let change = Change { before, after, shut_down: shut_down.collect() };
    let mut events = Vec::new();
    for id in &delta.created_topics {
        if let Some(topic) = after.topic(*id) {
            events.push(Event::TopicCreated {
                topic: topic.name.to_string(),
                topic_id: *id,
                partitions: topic.partitions.len() as i32,
                why: Why::TopicLifecycle,
            });
        }
    }
    for (id, topic) in &delta.deleted_topics {
        events.push(Event::TopicDeleted {
            topic: topic.name.to_string(),
            topic_id: *id,
            why: Why::TopicLifecycle,
        });
    }
    for resource in &delta.changed_configs {
        change.config_events(resource, &mut events);
    }
    for id in &delta.changed_brokers {
        change.broker_events(*id, &mut events);
    }
    for (topic, index) in &delta.changed_partitions {
        let (Some(name), Some(now)) = (after.topic_name(*topic), after.partition(*topic, *index))
        else {
            continue;
        };
        let partition = TopicPartition::new(name.clone(), *index);
        match before.partition(*topic, *index) {
            Some(earlier) => change.partition_events(&partition, earlier, now, &mut events),
            None => events.push(first_leader(partition, now)),
        }
    }
    if delta.voters_changed {
        events.push(voters_changed(before, after));
    }
    events
}

/// The outcome of each ISR change in an AlterPartition request; nothing for other requests. `image`
/// is the state after the request.
pub(crate) fn of_response(
    image: &ClusterImage,
    request: &RequestBody,
    response: &ResponseBody,
) -> Vec<Event> {
    let (RequestBody::AlterPartition(request), ResponseBody::AlterPartition(response)) =
        (request, response)
    else {
        return Vec::new();
    };
    let mut events = Vec::new();
    for (at, topic) in request.topics.iter().enumerate() {
        let Some(name) = image.topic_name(topic.topic_id) else { continue };
        // The results are in request order, and absent after a top-level error.
        let mut results = response.topics.get(at).into_iter().flat_map(|it| &it.partitions);
        for requested in &topic.partitions {
            let error_code = results.next().map_or(response.error_code, |it| it.error_code);
            let index = requested.partition_index;
            let with_epochs = requested.new_isr_with_epochs.iter().map(|member| member.broker_id);
            let members = requested.new_isr.iter().copied().chain(with_epochs);
            let now = image.partition(topic.topic_id, index);
            events.push(Event::AlterPartitionAnswered {
                partition: TopicPartition::new(name.clone(), index),
                sender: NodeId(request.broker_id),
                proposed: Nodes(members.map(NodeId).collect()),
                error_code,
                partition_epoch: now.map_or(PartitionEpoch(-1), |now| now.partition_epoch),
                why: match ErrorCode::from_code(error_code) {
                    ErrorCode::None => Why::IsrConfirmed,
                    error => Why::of_error(error).unwrap_or(Why::ProposalRejected),
                },
            });
        }
    }
    events
}

fn voters_changed(before: &ClusterImage, after: &ClusterImage) -> Event {
    let voters = |image: &ClusterImage| Nodes(image.voters().voters().map(|v| v.node_id).collect());
    let learner = after.voters().learner().map(|voter| voter.node_id);
    Event::VotersChanged {
        from: voters(before),
        to: voters(after),
        catching_up: Nodes(learner.into_iter().collect()),
        why: Why::VotersComeAndGo,
    }
}

/// The initial election of a new partition.
fn first_leader(partition: TopicPartition, now: &PartitionImage) -> Event {
    Event::LeaderElected {
        partition,
        from: NodeId::NONE,
        to: now.leader,
        leader_epoch: now.leader_epoch,
        partition_epoch: now.partition_epoch,
        isr: now.isr.iter().collect(),
        clean: true,
        why: match now.leader {
            NodeId::NONE => Why::NoLeaderAvailable,
            _ => Why::LeaderChosenByController,
        },
    }
}

struct Change<'a> {
    before: &'a ClusterImage,
    after: &'a ClusterImage,
    /// Brokers that began a controlled shutdown in this batch.
    shut_down: Vec<NodeId>,
}

impl Change<'_> {
    fn config_events(&self, resource: &ConfigResource, events: &mut Vec<Event>) {
        let name = &resource.name;
        let label = match resource.kind {
            ConfigResourceType::Topic if self.after.topic_by_name(name).is_none() => return,
            ConfigResourceType::Broker if *resource == crate::remote_writers::resource() => return,
            ConfigResourceType::Broker if name.is_empty() => "broker:default".to_owned(),
            kind => format!("{}:{name}", kind.to_string().to_lowercase()),
        };
        let none = ConfigMap::new();
        let earlier = self.before.configs(resource).unwrap_or(&none);
        let now = self.after.configs(resource).unwrap_or(&none);
        let set = now.iter().filter(|(key, value)| earlier.get(*key) != Some(*value));
        let set = set.map(|(key, value)| match is_printable_key(key, value) {
            true => (key.as_str(), redact(key, value)),
            false => (HIDDEN, HIDDEN),
        });
        let removed = earlier.iter().filter(|(key, _)| !now.contains_key(*key));
        let removed = removed.map(|(key, value)| match is_printable_key(key, value) {
            true => (key.as_str(), ""),
            false => (HIDDEN, ""),
        });
        events.extend(set.chain(removed).map(|(key, value)| Event::ConfigChanged {
            resource: label.clone(),
            key: key.to_owned(),
            value: value.chars().take(MAX_VALUE_CHARS).collect(),
            why: Why::OperatorRequest,
        }));
    }

    fn broker_events(&self, id: NodeId, events: &mut Vec<Event>) {
        let Some(now) = self.after.broker(id) else {
            return;
        };
        let broker_epoch = now.epoch;
        let Some(earlier) = self.before.broker(id).filter(|earlier| earlier.epoch == now.epoch)
        else {
            let why = Why::Registration;
            events.push(Event::BrokerRegistered { broker: id, broker_epoch, why });
            return;
        };
        let directories = now.log_dirs.len() as i32;
        if now.log_dirs.len() < earlier.log_dirs.len() {
            let why = Why::LogDirectoryFailed;
            events.push(Event::DirectoryLost { broker: id, broker_epoch, directories, why });
        }
        if !earlier.fenced && now.fenced {
            let why = match earlier.in_controlled_shutdown || self.shut_down.contains(&id) {
                true => Why::ControlledShutdown,
                false => Why::HeartbeatTimeout,
            };
            events.push(Event::BrokerFenced { broker: id, broker_epoch, why });
        }
        if earlier.fenced && !now.fenced {
            let why = Why::HeartbeatCaughtUp;
            events.push(Event::BrokerUnfenced { broker: id, broker_epoch, why });
        }
        if !earlier.in_controlled_shutdown && now.in_controlled_shutdown {
            let why = Why::ControlledShutdown;
            events.push(Event::BrokerShuttingDown { broker: id, broker_epoch, why });
        }
    }

    fn partition_events(
        &self,
        partition: &TopicPartition,
        earlier: &PartitionImage,
        now: &PartitionImage,
        events: &mut Vec<Event>,
    ) {
        if earlier.replicas != now.replicas {
            events.push(Event::ReplicasChanged {
                partition: partition.clone(),
                from: earlier.replicas.iter().collect(),
                to: now.replicas.iter().collect(),
                partition_epoch: now.partition_epoch,
                why: Why::Reassignment,
            });
        }
        if earlier.leader_epoch != now.leader_epoch {
            events.push(Event::LeaderElected {
                partition: partition.clone(),
                from: earlier.leader,
                to: now.leader,
                leader_epoch: now.leader_epoch,
                partition_epoch: now.partition_epoch,
                isr: now.isr.iter().collect::<Nodes>(),
                clean: now.leader_recovery_state == LeaderRecoveryState::Recovered,
                why: self.election_reason(earlier, now),
            });
        } else if earlier.isr != now.isr {
            let gone = earlier.isr.iter().filter(|member| !now.isr.contains(member));
            let why = gone.copied().find_map(|member| self.removal_reason(member, now));
            events.push(Event::IsrChanged {
                partition: partition.clone(),
                partition_epoch: now.partition_epoch,
                from: earlier.isr.iter().collect(),
                to: now.isr.iter().collect(),
                why: why.unwrap_or(Why::IsrConfirmed),
            });
        }
    }

    fn election_reason(&self, earlier: &PartitionImage, now: &PartitionImage) -> Why {
        if now.leader == NodeId::NONE {
            return Why::NoLeaderAvailable;
        }
        if now.leader_recovery_state == LeaderRecoveryState::Recovering {
            let listed = &earlier.last_known_elr;
            let was_last = *listed == [now.leader];
            // Only a comparison of logs passes over a last known leader that could lead.
            let is_passed_over = !was_last && listed.iter().any(|id| self.after.is_active(*id));
            let is_compared = listed.len() > 1 || is_passed_over;
            // The last eligible replica may have re-registered after a crash in this same batch.
            let is_back = |id: &NodeId| {
                self.after.may_lead(*id, now)
                    || self.removal_reason(*id, now) == Some(Why::Registration)
            };
            let has_intact =
                earlier.intact_last_leader().is_some_and(|id| self.after.is_active(id));
            let is_all = earlier.isr.is_empty()
                && (has_intact || earlier.eligible_leader_replicas.iter().all(is_back));
            return match is_all {
                true if was_last => Why::LastKnownLeader,
                true if is_compared => Why::MostCompleteLog,
                _ => Why::UncleanElection,
            };
        }
        if !earlier.isr.contains(&now.leader)
            && (earlier.isr.is_empty() || earlier.eligible_leader_replicas.contains(&now.leader))
        {
            return Why::EligibleLeader;
        }
        if earlier.replicas != now.replicas {
            return Why::Reassignment;
        }
        match self.removal_reason(earlier.leader, now) {
            Some(why) => why,
            None if earlier.has_leader() && now.has_preferred_leader() => Why::PreferredElection,
            None => Why::LeaderChosenByController,
        }
    }

    /// Why a broker can no longer lead the partition or be in its ISR, if the records show a
    /// reason.
    fn removal_reason(&self, id: NodeId, partition: &PartitionImage) -> Option<Why> {
        let earlier = self.before.broker(id)?;
        let Some(now) = self.after.broker(id) else {
            return Some(Why::OperatorRequest);
        };
        if earlier.epoch != now.epoch {
            return Some(Why::Registration);
        }
        if now.in_controlled_shutdown || self.shut_down.contains(&id) {
            return Some(Why::ControlledShutdown);
        }
        if now.fenced {
            return Some(Why::HeartbeatTimeout);
        }
        (!now.has_online_dir(partition.directory_of(id))).then_some(Why::LogDirectoryFailed)
    }
}
