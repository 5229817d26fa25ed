//! ShareGroupDescribe, and the other read-only views of a share group.

use protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use protocol::{ErrorCode, Uuid};

use super::existing;
use super::group::{Member, ShareGroup};
use super::record::listed;
use crate::assignor::{Partitions, simple};
use crate::group::Groups;
use crate::shard::{Call, Context, MemberView, Topics};

/// Handles ShareGroupDescribe. The host fills in the authorized operations.
pub(crate) fn describe(
    groups: &Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: ShareGroupDescribeRequest,
) {
    let described = request.group_ids.into_iter().map(|group_id| {
        let group = match existing(groups, &group_id) {
            _ if group_id.is_empty() => DescribedGroup {
                error_code: ErrorCode::InvalidGroupId.code(),
                ..Default::default()
            },
            Ok((_, group)) => of_group(group, context.topics),
            Err(error) => DescribedGroup {
                error_code: error.code.code(),
                error_message: error.message,
                ..Default::default()
            },
        };
        DescribedGroup { group_id, ..group }
    });
    let response = ShareGroupDescribeResponse { groups: described.collect(), ..Default::default() };
    context.output.respond_after_commit(call.token, response, context.written);
}

fn of_group(group: &ShareGroup, topics: &dyn Topics) -> DescribedGroup {
    DescribedGroup {
        group_state: group.state_name().to_owned(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: simple::NAME.to_owned(),
        members: group.members.iter().map(|(id, member)| of_member(id, member, topics)).collect(),
        ..Default::default()
    }
}

fn of_member(id: &str, member: &Member, topics: &dyn Topics) -> DescribedMember {
    let assigned = named(&member.assigned, topics).map(|(topic_name, topic_id, partitions)| {
        TopicPartitions { topic_id, topic_name, partitions, ..Default::default() }
    });
    DescribedMember {
        member_id: id.to_owned(),
        rack_id: member.rack_id.clone(),
        member_epoch: member.epoch,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
        assignment: Assignment { topic_partitions: assigned.collect(), ..Default::default() },
        ..Default::default()
    }
}

/// Each topic's name, id and partitions, sorted by name and without deleted topics.
fn named(
    partitions: &Partitions,
    topics: &dyn Topics,
) -> impl Iterator<Item = (String, Uuid, Vec<i32>)> + use<> {
    let mut all = listed(partitions, |id, all| Some((topics.topic_name(id)?, id, all)));
    all.sort();
    all.into_iter().flatten()
}

impl ShareGroup {
    /// The group epoch, and each member with its assigned partitions.
    pub(crate) fn epoch_and_members(&self, topics: &dyn Topics) -> (i32, Vec<MemberView>) {
        let members = self.members.iter().map(|(id, member)| {
            let assigned = named(&member.assigned, topics)
                .flat_map(|(name, _, all)| all.into_iter().map(move |at| (name.clone(), at)));
            MemberView {
                id: id.to_string(),
                client_id: member.client_id.clone(),
                instance_id: None,
                assignment: Some(assigned.collect()),
            }
        });
        (self.epoch, members.collect())
    }

    /// The name, id and initialized partitions of each topic, sorted by name.
    pub(crate) fn initialized(&self, topics: &dyn Topics) -> Vec<(String, Uuid, Vec<i32>)> {
        named(&self.state.initialized, topics).collect()
    }
}
