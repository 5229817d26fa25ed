//! Membership of a consumer group, with the classic protocol or that of KIP-848.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::join_group_response::JoinGroupResponseMember;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    MetadataResponse, SyncGroupRequest,
};
use protocol::{ErrorCode, Uuid};

use super::assignment::{
    assign_ranges, decode_assignment, decode_subscription, encode_assignment, encode_subscription,
};
use crate::cluster::{Cluster, Target};
use crate::error::{ApiError, check, check_with, transient};
use crate::offsets::{Partition, leaders};
use crate::settings::Properties;

const ASSIGNOR: &str = "range";
const PROTOCOL_TYPE: &str = "consumer";

pub(super) struct Member {
    pub(super) group: String,
    pub(super) id: String,
    /// The generation or member epoch; 0 while the member is not in the group.
    pub(super) epoch: i32,
    is_classic: bool,
    session_timeout: Duration,
    rebalance_timeout: Duration,
    heartbeat_interval: Duration,
    next_heartbeat: Instant,
    /// Classic: the subscribed partitions at the last join. A change needs a rebalance.
    joined_with: BTreeSet<Partition>,
    /// KIP-848: the latest assignment, by topic id.
    assigned: Vec<TopicPartitions>,
}

impl Member {
    pub(super) fn new(group: &str, properties: &Properties) -> Result<Member> {
        properties.reject(&["group.instance.id"])?;
        let strategies = properties.text("partition.assignment.strategy");
        if strategies.is_some_and(|classes| !classes.contains("RangeAssignor")) {
            return Err(anyhow!("partition.assignment.strategy: only RangeAssignor is supported"));
        }
        let is_classic =
            properties.choice("group.protocol", &["classic", "consumer"])? == "classic";
        Ok(Member {
            group: group.to_owned(),
            id: if is_classic { String::new() } else { Uuid(rand::random()).to_base64() },
            epoch: 0,
            is_classic,
            session_timeout: properties.millis("session.timeout.ms", 45_000)?,
            rebalance_timeout: properties.millis("max.poll.interval.ms", 300_000)?,
            heartbeat_interval: properties.millis("heartbeat.interval.ms", 3000)?,
            next_heartbeat: Instant::now(),
            joined_with: BTreeSet::new(),
            assigned: Vec::new(),
        })
    }

    /// Whether it is time for [`Member::heartbeat`].
    pub(super) fn is_due(&self) -> bool {
        self.epoch == 0 || Instant::now() >= self.next_heartbeat
    }

    /// Sends a heartbeat, joining first if necessary. Returns the partitions that the member owns,
    /// or `None` if a classic member keeps its assignment. The caller commits its offsets before.
    pub(super) fn heartbeat(
        &mut self,
        cluster: &mut Cluster,
        subscribed: &MetadataResponse,
    ) -> Result<Option<BTreeSet<Partition>>> {
        self.next_heartbeat = Instant::now() + self.heartbeat_interval;
        if !self.is_classic {
            return self.consumer_heartbeat(cluster, subscribed).map(Some);
        }
        let partitions: BTreeSet<Partition> = leaders(subscribed).into_keys().collect();
        if self.epoch > 0 && partitions == self.joined_with {
            let request = HeartbeatRequest {
                group_id: self.group.clone(),
                generation_id: self.epoch,
                member_id: self.id.clone(),
                ..Default::default()
            };
            match check(cluster.send(Target::Coordinator(&self.group), request)?.error_code) {
                Ok(()) => return Ok(None),
                Err(error) => return Err(self.on_error(error)),
            }
        }
        self.epoch = 0;
        self.joined_with = partitions;
        self.join(cluster, topic_names(subscribed)).map(Some)
    }

    /// Prepares to rejoin if the error calls for it, and then makes it retriable.
    pub(super) fn on_error(&mut self, error: ApiError) -> anyhow::Error {
        match error.code {
            ErrorCode::UnknownMemberId if self.is_classic => self.id.clear(),
            ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::IllegalGeneration
            | ErrorCode::MemberIdRequired
            | ErrorCode::RebalanceInProgress => {}
            _ => return error.into(),
        }
        self.epoch = 0;
        self.assigned.clear();
        transient(error)
    }

    fn join(&mut self, cluster: &mut Cluster, topics: Vec<String>) -> Result<BTreeSet<Partition>> {
        let protocol = JoinGroupRequestProtocol {
            name: ASSIGNOR.into(),
            metadata: encode_subscription(topics)?,
            ..Default::default()
        };
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: self.session_timeout.as_millis() as i32,
            rebalance_timeout_ms: self.rebalance_timeout.as_millis() as i32,
            member_id: self.id.clone(),
            protocol_type: PROTOCOL_TYPE.into(),
            protocols: vec![protocol],
            ..Default::default()
        };
        let mut joined = cluster.send(Target::Coordinator(&self.group), request.clone())?;
        if joined.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = joined.member_id;
            let request = JoinGroupRequest { member_id: self.id.clone(), ..request };
            joined = cluster.send(Target::Coordinator(&self.group), request)?;
        }
        check(joined.error_code).map_err(|error| self.on_error(error))?;
        self.id = joined.member_id;
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: joined.generation_id,
            member_id: self.id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: joined.protocol_name,
            assignments: assign(cluster, joined.members)?,
            ..Default::default()
        };
        let synced = cluster.send(Target::Coordinator(&self.group), request)?;
        check(synced.error_code).map_err(|error| self.on_error(error))?;
        self.epoch = joined.generation_id;
        decode_assignment(synced.assignment)
    }

    fn consumer_heartbeat(
        &mut self,
        cluster: &mut Cluster,
        subscribed: &MetadataResponse,
    ) -> Result<BTreeSet<Partition>> {
        let request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: self.rebalance_timeout.as_millis() as i32,
            subscribed_topic_names: Some(topic_names(subscribed)),
            topic_partitions: Some(self.assigned.clone()),
            ..self.consumer_request(self.epoch)
        };
        let response = cluster.send(Target::Coordinator(&self.group), request)?;
        check_with(response.error_code, &response.error_message).map_err(|e| self.on_error(e))?;
        self.epoch = response.member_epoch;
        let interval = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
        self.next_heartbeat = Instant::now() + Duration::from_millis(interval);
        if let Some(assignment) = response.assignment {
            let assigned = assignment.topic_partitions.into_iter().map(|topic| TopicPartitions {
                topic_id: topic.topic_id,
                partitions: topic.partitions,
                ..Default::default()
            });
            let assigned: Vec<_> = assigned.collect();
            if assigned != self.assigned {
                // The next heartbeat acknowledges the change, and other members wait for it.
                self.next_heartbeat = Instant::now();
            }
            self.assigned = assigned;
        }
        let mut owned = BTreeSet::new();
        for topic in &subscribed.topics {
            let assigned = self.assigned.iter().filter(|one| one.topic_id == topic.topic_id);
            let name = topic.name.clone().unwrap_or_default();
            owned.extend(assigned.flat_map(|one| &one.partitions).map(|at| (name.clone(), *at)));
        }
        Ok(owned)
    }

    fn consumer_request(&self, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch,
            ..Default::default()
        }
    }

    /// Leaves the group, so that the others need not wait for the session to expire.
    pub(super) fn leave(&self, cluster: &mut Cluster) -> Result<()> {
        let coordinator = Target::Coordinator(&self.group);
        if !self.is_classic {
            return cluster.send(coordinator, self.consumer_request(-1)).map(drop);
        }
        let members = vec![MemberIdentity { member_id: self.id.clone(), ..Default::default() }];
        let request =
            LeaveGroupRequest { group_id: self.group.clone(), members, ..Default::default() };
        cluster.send(coordinator, request).map(drop)
    }
}

fn topic_names(metadata: &MetadataResponse) -> Vec<String> {
    metadata.topics.iter().filter_map(|topic| topic.name.clone()).collect()
}

/// Computes the group's assignment. Only the group leader is given the members.
fn assign(
    cluster: &mut Cluster,
    members: Vec<JoinGroupResponseMember>,
) -> Result<Vec<SyncGroupRequestAssignment>> {
    let mut subscriptions = BTreeMap::new();
    for member in members {
        subscriptions.insert(member.member_id, decode_subscription(member.metadata)?);
    }
    let topics: BTreeSet<&str> = subscriptions.values().flatten().map(String::as_str).collect();
    let metadata = cluster.metadata(Some(&Vec::from_iter(topics)))?;
    let shares = assign_ranges(&subscriptions, &leaders(&metadata).into_keys().collect());
    let assignments = shares.into_iter().map(|(member_id, partitions)| {
        let assignment = encode_assignment(&partitions)?;
        Ok(SyncGroupRequestAssignment { member_id, assignment, ..Default::default() })
    });
    assignments.collect()
}
