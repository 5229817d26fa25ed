//! DescribeGroups handling. Anything but a classic group is reported as `Dead`, with
//! `GROUP_ID_NOT_FOUND` from version 6.

use protocol::ErrorCode;
use protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};

use super::state::{ClassicGroup, Member, State};
use crate::group::Groups;
use crate::shard::{Call, Context};

/// The first version that can return `GROUP_ID_NOT_FOUND`.
const NOT_FOUND: i16 = 6;

/// Handles DescribeGroups. The host fills in the authorized operations.
pub(crate) fn describe(
    groups: &Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: DescribeGroupsRequest,
) {
    let described = request.groups.into_iter().map(|id| {
        let found = groups.get(&*id);
        match found.and_then(|group| group.as_classic()) {
            Some(group) => describe_one(id, group),
            None => {
                let reason = if found.is_none() { "not found" } else { "is not a classic group" };
                missing(id, call.version, reason)
            }
        }
    });
    let groups = described.collect();
    let response = DescribeGroupsResponse { groups, ..DescribeGroupsResponse::default() };
    context.output.respond_after_commit(call.token, response, context.written);
}

fn missing(id: String, version: i16, reason: &str) -> DescribedGroup {
    let mut group = DescribedGroup { group_state: "Dead".to_owned(), ..Default::default() };
    if version >= NOT_FOUND {
        group.error_code = ErrorCode::GroupIdNotFound.code();
        group.error_message = Some(format!("Group {id} {reason}."));
    }
    DescribedGroup { group_id: id, ..group }
}

fn describe_one(id: String, group: &ClassicGroup) -> DescribedGroup {
    // Member metadata is protocol-specific, so it is returned only while the group is stable.
    let protocol = group.protocol.as_deref().filter(|_| group.state == State::Stable);
    DescribedGroup {
        group_id: id,
        group_state: group.state_name().to_owned(),
        protocol_type: group.protocol_type().to_owned(),
        protocol_data: protocol.unwrap_or("").to_owned(),
        members: group.members().map(|member| describe_member(member, protocol)).collect(),
        ..DescribedGroup::default()
    }
}

fn describe_member(member: &Member, protocol: Option<&str>) -> DescribedGroupMember {
    DescribedGroupMember {
        member_id: member.id.to_string(),
        group_instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        member_metadata: member.metadata(protocol),
        member_assignment: member.assignment.clone(),
        ..DescribedGroupMember::default()
    }
}
