//! Online migration between group protocols (KIP-848), subject to
//! `group.consumer.migration.policy`.
//!
//! A classic group is upgraded when a KIP-848 member joins. Its members keep their partitions, and
//! the generation becomes the epoch. A consumer group is downgraded when its last KIP-848 member
//! leaves; the classic members keep their partitions and rebalance.
//!
//! Both directions write the old group's tombstones and the new group's records in one batch.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use protocol::budget::DEFAULT_BUDGET_BYTES;
use protocol::messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use protocol::messages::consumer_protocol_assignment::TopicPartition;
use protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, ResponseBody};
use protocol::{Decoder, ErrorCode, Message};

use super::base;
use super::draft::Draft;
use super::error::ApiError;
use super::group::ConsumerGroup;
use super::member::{Member, Owned, owned_since};
use super::records::Records;
use super::{Continuation, subscription, timers};
use crate::assignor::Partitions;
use crate::classic::{self, ClassicGroup, NewMember, SupportedProtocol};
use crate::record::Record;
use crate::shard::{Context, Token, Topics};

/// Adds the records that convert a classic group into a consumer group.
pub(super) fn upgrade(
    draft: &mut Draft<'_>,
    classic: &ClassicGroup,
    context: &Context<'_>,
    group_id: &Arc<str>,
) -> Result<(), ApiError> {
    let rejected = |reason: &str| {
        ApiError::new(
            ErrorCode::GroupIdNotFound,
            format!("Cannot upgrade classic group {group_id} to consumer group because {reason}."),
        )
    };
    if !context.config.migration_policy.upgrades() {
        return Err(rejected("online upgrade is disabled"));
    }
    if !classic.is_consumer() {
        return Err(rejected("the group does not use the consumer embedded protocol"));
    }
    if classic.size() > context.config.consumer_max_size {
        return Err(rejected("the group size exceeds the consumer group maximum size"));
    }
    let mut members: Vec<(Arc<str>, Member, Partitions)> = Vec::new();
    for member in classic.members() {
        let (converted, owned) =
            upgraded(member, classic, context.topics).map_err(|error| rejected(error.reason()))?;
        members.push((member.id.clone(), converted, owned));
    }
    let epoch = classic.generation;
    let records = Records::of(group_id);
    draft.extend(classic.tombstones(group_id));
    draft.extend(members.iter().map(|(id, member, _)| records.member(id, member)));
    let names = draft.group().subscribed_topics();
    let hash = subscription::metadata_hash(names.iter().map(String::as_str), context.topics);
    draft.push(records.epoch(epoch, hash));
    draft.extend(members.iter().map(|(id, _, owned)| records.target(id, owned)));
    draft.push(records.target_epoch(epoch, 0));
    draft.extend(members.iter().map(|(id, member, _)| records.current(id, member)));
    Ok(())
}

/// The reason a classic member cannot be converted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum UpgradeError {
    Malformed,
    CustomAssignor,
}

impl UpgradeError {
    fn reason(self) -> &'static str {
        match self {
            UpgradeError::Malformed => "the embedded consumer protocol is malformed",
            UpgradeError::CustomAssignor => {
                "an unsupported custom assignor is in use. Please refer to the documentation or \
                 switch to a default assignor before re-attempting the upgrade"
            }
        }
    }
}

fn upgraded(
    member: &classic::Member,
    group: &ClassicGroup,
    topics: &dyn Topics,
) -> Result<(Member, Partitions), UpgradeError> {
    let chosen = group.protocol.as_deref();
    let supported = member
        .protocols
        .iter()
        .find(|supported| Some(supported.name.as_str()) == chosen)
        .or(member.protocols.first())
        .ok_or(UpgradeError::Malformed)?;
    let subscribed = read_subscription(&supported.metadata).ok_or(UpgradeError::Malformed)?;
    let owned = read_assignment(&member.assignment, topics)?;
    let epoch = group.generation;
    let converted = Member {
        epoch,
        previous_epoch: epoch,
        instance_id: member.instance_id.clone(),
        rack_id: subscribed.rack_id,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topics: subscribed.topics.into_iter().collect(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(classic_metadata(
            member.session_timeout_ms,
            member
                .protocols
                .iter()
                .map(|supported| (supported.name.clone(), supported.metadata.clone())),
        )),
        assigned: owned_since(&owned, epoch),
        ..Member::default()
    };
    Ok((converted, owned))
}

/// Builds the metadata stored only for classic members.
pub(super) fn classic_metadata(
    session_timeout_ms: i32,
    protocols: impl Iterator<Item = (String, Bytes)>,
) -> ClassicMemberMetadata {
    let supported_protocols = protocols
        .map(|(name, metadata)| ClassicProtocol { name, metadata, ..Default::default() })
        .collect();
    ClassicMemberMetadata { session_timeout_ms, supported_protocols, ..Default::default() }
}

/// Decodes a subscription prefixed with an int16 version. Newer versions are decoded as the latest
/// known one, ignoring trailing bytes.
pub(super) fn read_subscription(bytes: &Bytes) -> Option<ConsumerProtocolSubscription> {
    let (version, mut decoder) = versioned(bytes)?;
    let version = version.min(*ConsumerProtocolSubscription::VERSIONS.end());
    ConsumerProtocolSubscription::decode(&mut decoder, version).ok()
}

fn versioned(bytes: &Bytes) -> Option<(i16, Decoder)> {
    let mut rest = bytes.clone();
    if rest.len() < 2 {
        return None;
    }
    let version = rest.get_i16();
    (version >= 0).then(|| (version, Decoder::new(rest).with_budget(DEFAULT_BUDGET_BYTES)))
}

/// Decodes a classic assignment. Empty input is an empty assignment.
pub(crate) fn decode_assignment(bytes: &Bytes) -> Option<ConsumerProtocolAssignment> {
    if bytes.is_empty() {
        return Some(ConsumerProtocolAssignment::default());
    }
    let (version, mut decoder) = versioned(bytes)?;
    let version = version.min(*ConsumerProtocolAssignment::VERSIONS.end());
    ConsumerProtocolAssignment::decode(&mut decoder, version).ok()
}

/// The partitions of a classic assignment, dropping unknown topics.
fn read_assignment(bytes: &Bytes, topics: &dyn Topics) -> Result<Partitions, UpgradeError> {
    let assignment = decode_assignment(bytes).ok_or(UpgradeError::Malformed)?;
    if assignment.user_data.is_some_and(|data| !data.is_empty()) {
        return Err(UpgradeError::CustomAssignor);
    }
    let mut partitions = Partitions::new();
    for topic in assignment.assigned_partitions {
        if let Some(id) = topics.topic_id(&topic.topic).filter(|_| !topic.partitions.is_empty()) {
            partitions.entry(id).or_default().extend(topic.partitions);
        }
    }
    Ok(partitions)
}

/// Encodes a member's assignment in the consumer protocol version that its client uses.
pub(super) fn write_assignment(member: &Member, topics: &dyn Topics) -> Bytes {
    let version = member
        .classic
        .as_ref()
        .and_then(|classic| classic.supported_protocols.first())
        .and_then(|protocol| versioned(&protocol.metadata))
        .map_or(0, |(version, _)| version.min(*ConsumerProtocolAssignment::VERSIONS.end()));
    let mut assigned_partitions: Vec<TopicPartition> = member
        .assigned
        .iter()
        .filter_map(|(topic, partitions)| {
            let topic = topics.topic_name(*topic)?;
            Some(TopicPartition { topic, partitions: partitions.keys().copied().collect() })
        })
        .collect();
    assigned_partitions.sort_by(|one, other| one.topic.cmp(&other.topic));
    let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
    let mut bytes = BytesMut::new();
    bytes.put_i16(version);
    // Encoding cannot fail: all versions have these fields, and valid topic names fit.
    bytes.put(assignment.to_bytes(version).unwrap_or_default());
    bytes.freeze()
}

/// Returns the downgrade records if removing `leaving` makes the group eligible.
pub(super) fn downgrade_without(
    group: &ConsumerGroup,
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    leaving: &[&str],
) -> Option<Vec<Record>> {
    let leaving: BTreeSet<&str> = leaving.iter().copied().collect();
    let left = || group.members().iter().filter(|(id, _)| !leaving.contains(&***id));
    let size = left().count();
    let all_classic = left().all(|(_, member)| member.is_classic());
    if size == 0 || !all_classic || !may_downgrade(context, size) {
        return None;
    }
    let mut records = group.tombstones(group_id);
    records.push(classic_record(left(), group.epoch, context, group_id));
    for id in group.members().keys() {
        timers::cancel(context, group_id, id);
    }
    Some(records)
}

/// Whether replacing this static member with a classic one removes the last KIP-848 member and
/// downgrades the group.
pub(super) fn downgrades_when_replaced(
    group: &ConsumerGroup,
    context: &Context<'_>,
    replaced: &Member,
) -> bool {
    !replaced.is_classic()
        && group.classic_members() + 1 == group.members().len()
        && may_downgrade(context, group.members().len())
}

fn may_downgrade(context: &Context<'_>, size: usize) -> bool {
    context.config.migration_policy.downgrades() && size <= context.config.max_size
}

/// The record of a classic group with these members.
pub(super) fn classic_record<'m>(
    members: impl Iterator<Item = (&'m Arc<str>, &'m Member)>,
    generation: i32,
    context: &Context<'_>,
    group_id: &Arc<str>,
) -> Record {
    let mut group = ClassicGroup { generation, ..ClassicGroup::default() };
    for (id, member) in members {
        let Some(classic) = &member.classic else { continue };
        let protocols = classic
            .supported_protocols
            .iter()
            .map(|protocol| SupportedProtocol {
                name: protocol.name.clone(),
                metadata: protocol.metadata.clone(),
            })
            .collect();
        let new = NewMember {
            id: id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: classic.session_timeout_ms,
            protocols,
            assignment: write_assignment(member, context.topics),
        };
        group.add(new, classic::CONSUMER, None);
    }
    group.move_to(classic::State::Stable, context.now.wall_clock_ms);
    group.protocol = group.select_protocol();
    classic::of_group(group_id, &group)
}

/// Writes a downgrade; the classic group then rebalances.
pub(super) fn write_downgrade(
    context: &mut Context<'_>,
    group_id: &Arc<str>,
    records: Vec<Record>,
    responses: Vec<(Token, ResponseBody)>,
) {
    let then = Continuation::Downgraded { group: group_id.clone(), rebalance: true };
    base::write_then(context, records, responses, then);
}

/// The partitions that a classic client reports as owned.
pub(super) fn owned_of(
    subscription: &ConsumerProtocolSubscription,
    topics: &dyn Topics,
) -> Partitions {
    let mut owned = Partitions::new();
    for topic in &subscription.owned_partitions {
        if let Some(id) = topics.topic_id(&topic.topic).filter(|_| !topic.partitions.is_empty()) {
            owned.entry(id).or_default().extend(&topic.partitions);
        }
    }
    owned
}

/// Whether a member waits for partitions that others still hold.
pub(super) fn waits_for_others(group: &ConsumerGroup, id: &str, member: &Member) -> bool {
    let held: &Owned = &member.assigned;
    group.target_of(id, None).iter().any(|(topic, partitions)| {
        partitions.iter().any(|partition| {
            !held.get(topic).is_some_and(|of_topic| of_topic.contains_key(partition))
                && group.owner(*topic, *partition).is_some()
        })
    })
}
