//! Sets up share groups, and feeds the invariant checker with their requests, their responses, and
//! the state of their leaders and coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use broker::core::internal_topics::{GROUP_TOPIC, SHARE_STATE_TOPIC, partition_of};
use broker::core::share::SharePartitionView;
use controller::LeaderRecoveryState;
use coordinator::share_state::{SharePartitionKey, StateSummary};
use protocol::{LeaderEpoch, NodeId, Offset, RequestBody, ResponseBody, TopicId, TopicIdPartition};
use replication::share_partition::RecordState;
use testkit_checker::invariants::{AcknowledgeType, ShareEvent, ShareGroupFacts};
use testkit_client::set_config_request;

use super::network::RpcOutcome;
use super::world::Simulation;

const GROUP_RESOURCE: i8 = 32;
const ALTER_CONFIGS_VERSION: i16 = 1;
const CONFIG_TIMEOUT: Duration = Duration::from_secs(10);
const FINAL_EPOCH: i32 = -1;

/// An observation, with its group and partition.
type Observation = (Arc<str>, TopicIdPartition, ShareEvent);

/// State carried between observations. It is empty in a run without share groups.
#[derive(Debug, Default)]
pub(super) struct ShareObserver {
    /// The partitions of each checked group.
    groups: BTreeMap<Arc<str>, Vec<TopicIdPartition>>,
    /// This step's responses. They are checked once the step's changes to the logs are known.
    responses: Vec<Observation>,
    leaders: BTreeMap<NodeId, Vec<SharePartitionView>>,
    coordinators: BTreeMap<NodeId, Vec<(SharePartitionKey, StateSummary)>>,
    /// The partitions whose unclean leader is recovering, with the leader.
    recovering: BTreeSet<(TopicId, i32, NodeId)>,
}

/// A partition's acknowledgement batches, as each offset and its type.
fn by_offset<'a>(
    batches: impl Iterator<Item = (i64, i64, &'a [i8])>,
    end: Offset,
) -> Vec<(Offset, AcknowledgeType)> {
    let offsets = batches.flat_map(|(first, last, types)| {
        (first.max(0)..=last.min(end.get())).zip(types.iter().cycle())
    });
    offsets
        .filter_map(|(at, code)| Some((Offset(at), AcknowledgeType::from_code(*code)?)))
        .collect()
}

/// The in-flight offsets that will not be delivered again.
fn finished(view: &SharePartitionView) -> impl Iterator<Item = Range<i64>> {
    let ranges = view.in_flight.iter();
    ranges
        .filter(|it| matches!(it.state, RecordState::Acknowledged | RecordState::Archived))
        .map(|it| it.first_offset.get()..it.last_offset.get() + 1)
}

/// Whether both views give the same [`ShareEvent::Leader`] for the same share partition.
fn is_unchanged(old: &SharePartitionView, new: &SharePartitionView) -> bool {
    (&old.group, &old.partition) == (&new.group, &new.partition)
        && (old.leader_epoch, old.start_offset) == (new.leader_epoch, new.start_offset)
        && finished(old).eq(finished(new))
}

/// The entries of a message's topics that are about `$id`.
macro_rules! entries_of {
    ($topics:expr, $id:expr) => {
        $topics
            .iter()
            .filter(|topic| topic.topic_id == $id.topic_id)
            .flat_map(|topic| &topic.partitions)
            .filter(|entry| entry.partition_index == $id.topic_partition.partition)
    };
}

/// The acknowledgements of `$id` in either kind of request, which have distinct generated types.
macro_rules! acknowledgements {
    ($request:expr, $id:expr, $end:expr) => {{
        let batches = entries_of!($request.topics, $id).flat_map(|it| &it.acknowledgement_batches);
        by_offset(batches.map(|it| (it.first_offset, it.last_offset, &*it.acknowledge_types)), $end)
    }};
}

impl Simulation {
    /// Configures a new share group on every running broker, and checks INV-S1 to INV-S6 for the
    /// partitions of `topics` from then on. The group's offsets must not be altered or deleted.
    ///
    /// # Errors
    /// If the cluster's limits do not allow the configuration, or no controller is active.
    pub fn create_share_group(
        &mut self,
        group: &str,
        topics: &[&str],
        facts: ShareGroupFacts,
    ) -> Result<()> {
        let isolation = if facts.read_committed { "read_committed" } else { "read_uncommitted" };
        let reset = if facts.from_latest { "latest" } else { "earliest" };
        let mut request =
            set_config_request(GROUP_RESOURCE, group, "share.auto.offset.reset", reset);
        for (key, value) in [
            ("share.isolation.level", isolation.to_owned()),
            ("share.record.lock.duration.ms", facts.lock_duration.as_millis().to_string()),
            ("share.delivery.count.limit", facts.delivery_count_limit.to_string()),
        ] {
            let mut one = set_config_request(GROUP_RESOURCE, group, key, &value);
            request.resources[0].configs.append(&mut one.resources[0].configs);
        }
        let response = self.call_controller(ALTER_CONFIGS_VERSION, request)?;
        let ResponseBody::IncrementalAlterConfigs(response) = response else {
            anyhow::bail!("expected an IncrementalAlterConfigs response, got {response:?}");
        };
        let result = response.responses.first().context("no group in the response")?;
        let cause = result.error_message.as_deref().unwrap_or_default();
        anyhow::ensure!(result.error_code == 0, "cannot configure share group {group}: {cause}");
        let offset = self.cluster.offset();
        self.run_until("the share group's configuration", CONFIG_TIMEOUT, |simulation| {
            let brokers = simulation.nodes.values().filter(|node| node.is_broker());
            brokers.filter_map(|node| node.running()).all(|it| it.image.offset() >= offset)
        })?;
        let partitions = Vec::from_iter(topics.iter().flat_map(|topic| self.partition_ids(topic)));
        for partition in &partitions {
            self.checker.watch_share_partition(group, partition, facts);
        }
        self.share_observer.groups.insert(group.into(), partitions);
        Ok(())
    }

    /// Runs until the checked groups have accepted or archived every committed record.
    ///
    /// # Errors
    /// If a step fails, or with a violation of INV-S3 if `limit` elapses first.
    pub fn wait_for_share_groups(&mut self, limit: Duration) -> Result<()> {
        let is_done = |it: &Simulation| it.checker.unfinished_share_partition().is_none();
        if !is_done(self) {
            self.run_to(self.after(limit), is_done)?;
        }
        let Some(mut violation) = self.checker.unfinished_share_partition() else { return Ok(()) };
        violation.what += &format!(", after {limit:?} without faults; {}", self.describe());
        Err(self.failure(violation))
    }

    /// The partition of the state topic that stores a share partition, once that topic exists.
    pub(super) fn share_state_index(&self, group: &str, id: &TopicIdPartition) -> Option<i32> {
        let (topic_id, partition) = (id.topic_id, id.topic_partition.partition);
        let key = SharePartitionKey { group: group.into(), topic_id, partition };
        self.index_of(SHARE_STATE_TOPIC, &key.to_string())
    }

    fn index_of(&self, topic: &str, key: &str) -> Option<i32> {
        partition_of(key, self.cluster.topic_by_name(topic)?.partitions.len().try_into().ok()?)
    }

    /// The event that `observe` returns for each checked partition of `group`, or of every group.
    fn for_share_partitions(
        &self,
        group: Option<&str>,
        observe: impl Fn(&str, &TopicIdPartition) -> Option<ShareEvent>,
    ) -> Vec<Observation> {
        let groups = self.share_observer.groups.iter();
        let groups = groups.filter(|(name, _)| group.is_none_or(|group| group == &***name));
        let all = groups.flat_map(|(group, ids)| ids.iter().map(move |id| (group, id)));
        all.filter_map(|(group, id)| Some((group.clone(), id.clone(), observe(group, id)?)))
            .collect()
    }

    fn check_share_events(&mut self, observations: Vec<Observation>) {
        for (group, partition, event) in observations {
            self.checker.on_share_event(&group, &partition, self.time.now(), event);
        }
    }

    pub(super) fn observe_share_request(&mut self, node: NodeId, rpc: u64, body: &RequestBody) {
        let Some(endpoints) = self.share_connections.endpoints(rpc) else { return };
        let (epoch, is_piggybacked) = match body {
            RequestBody::ShareFetch(request) => {
                let mut partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
                let has_any = partitions.any(|it| !it.acknowledgement_batches.is_empty());
                (request.share_session_epoch, has_any && !request.is_renew_ack)
            }
            RequestBody::ShareAcknowledge(request) => (request.share_session_epoch, false),
            _ => return,
        };
        let events = self.for_share_partitions(Some(&endpoints.group), |_, id| {
            let end = self.checker.true_high_watermark(id);
            let acknowledgements = match body {
                RequestBody::ShareFetch(request) => acknowledgements!(request, id, end),
                RequestBody::ShareAcknowledge(request) => acknowledgements!(request, id, end),
                _ => return None,
            };
            let member = endpoints.member.clone();
            Some(ShareEvent::Request { id: rpc, node, member, is_piggybacked, acknowledgements })
        });
        self.check_share_events(events);
        if epoch == FINAL_EPOCH {
            self.observe_share_session_end(node, rpc);
        }
    }

    pub(super) fn observe_share_response(&mut self, rpc: u64, response: &RpcOutcome) {
        let RpcOutcome::Kafka(body) = response else { return };
        let Some(endpoints) = self.share_connections.endpoints(rpc) else { return };
        let events = self.for_share_partitions(Some(&endpoints.group), |_, id| {
            let (mut is_confirmed, mut acquired) = (false, Vec::new());
            match body {
                ResponseBody::ShareFetch(response) if response.error_code == 0 => {
                    for data in entries_of!(response.responses, id) {
                        is_confirmed = data.acknowledge_error_code == 0;
                        let ranges = data.acquired_records.iter();
                        acquired.extend(ranges.map(|it| it.first_offset..it.last_offset + 1));
                    }
                }
                ResponseBody::ShareAcknowledge(response) if response.error_code == 0 => {
                    is_confirmed = entries_of!(response.responses, id).any(|it| it.error_code == 0);
                }
                _ => {}
            }
            Some(ShareEvent::Response { id: rpc, is_confirmed, acquired })
        });
        self.share_observer.responses.extend(events);
    }

    pub(super) fn observe_share_session_end(&mut self, node: NodeId, rpc: u64) {
        let Some(endpoints) = self.share_connections.endpoints(rpc) else { return };
        let events = self.for_share_partitions(Some(&endpoints.group), |_, _| {
            Some(ShareEvent::SessionEnded { node, member: endpoints.member.clone() })
        });
        self.check_share_events(events);
    }

    pub(super) fn observe_share_node_down(&mut self, node: NodeId) {
        let mut events = std::mem::take(&mut self.share_observer.responses);
        events.extend(self.for_share_partitions(None, |_, _| Some(ShareEvent::NodeDown(node))));
        self.check_share_events(events);
        self.share_observer.leaders.remove(&node);
        self.share_observer.coordinators.remove(&node);
    }

    /// Checks a node's responses in this step, and what has changed in its share partitions.
    pub(super) fn observe_share_groups(&mut self, node: NodeId) {
        if self.share_observer.groups.is_empty() {
            return;
        }
        let mut events = std::mem::take(&mut self.share_observer.responses);
        if let Some(broker) = self.nodes[&node].running().map(|process| process.broker.clone()) {
            let views = broker.shares.views();
            let known = self.share_observer.leaders.entry(node).or_default();
            let changed = views.iter().filter(|it| !known.iter().any(|old| is_unchanged(old, it)));
            events.extend(changed.map(|view| {
                let event = ShareEvent::Leader {
                    leader_epoch: view.leader_epoch,
                    start_offset: view.start_offset,
                    finished: finished(view).collect(),
                };
                (view.group.clone(), view.partition.clone(), event)
            }));
            *known = views;
            let states = broker.share_states();
            let known = self.share_observer.coordinators.get(&node).map_or(&[][..], Vec::as_slice);
            let changed = states.iter().filter(|it| !known.contains(it));
            events.extend(changed.filter_map(|(key, state)| self.stored_event(node, key, state)));
            self.share_observer.coordinators.insert(node, states);
        }
        self.check_share_events(events);
    }

    fn stored_event(
        &self,
        node: NodeId,
        key: &SharePartitionKey,
        state: &StateSummary,
    ) -> Option<Observation> {
        let mut ids = self.share_observer.groups.get(&*key.group)?.iter();
        let id = ids.find(|id| {
            (id.topic_id, id.topic_partition.partition) == (key.topic_id, key.partition)
        })?;
        let index = self.share_state_index(&key.group, id)?;
        let coordinator_epoch: LeaderEpoch =
            self.replica(node, SHARE_STATE_TOPIC, index)?.leader_epoch;
        let (leader_epoch, start_offset) = (state.leader_epoch, state.start_offset);
        let event = ShareEvent::Stored { coordinator_epoch, leader_epoch, start_offset };
        Some((key.group.clone(), id.clone(), event))
    }

    /// Reports each new unclean election to the share partitions that it affects.
    pub(super) fn observe_unclean_elections(&mut self) {
        // A leader also recovers after a comparison of logs (C09), which must lose nothing.
        if self.share_observer.groups.is_empty() || !self.checker.model().unclean_elections {
            return;
        }
        let known = std::mem::take(&mut self.share_observer.recovering);
        let (mut recovering, mut events) = (BTreeSet::new(), Vec::new());
        for (topic, index, image) in self.cluster.partitions() {
            if image.leader_recovery_state != LeaderRecoveryState::Recovering {
                continue;
            }
            let key = (topic.id, index, image.leader);
            recovering.insert(key);
            if known.contains(&key) || image.leader == NodeId::NONE {
                continue;
            }
            let epoch = image.leader_epoch;
            events.extend(self.for_share_partitions(None, |group, id| {
                let (own, event) = match &*topic.name {
                    GROUP_TOPIC => (self.index_of(GROUP_TOPIC, group)?, ShareEvent::GroupLost),
                    SHARE_STATE_TOPIC => {
                        (self.share_state_index(group, id)?, ShareEvent::StateLost(epoch))
                    }
                    _ if topic.id != id.topic_id => return None,
                    _ => (id.topic_partition.partition, ShareEvent::UncleanElection(epoch)),
                };
                (own == index).then_some(event)
            }));
        }
        self.share_observer.recovering = recovering;
        self.check_share_events(events);
    }
}
