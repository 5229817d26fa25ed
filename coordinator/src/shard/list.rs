//! ListGroups handling. State and type filters are case-insensitive; unknown values match nothing.

use std::collections::BTreeSet;

use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::{ListGroupsRequest, ListGroupsResponse};

use super::{Call, Context};
use crate::group::{Group, Groups};

/// Handles ListGroups.
pub(crate) fn list(
    groups: &Groups,
    context: &mut Context<'_>,
    call: Call<'_>,
    request: ListGroupsRequest,
) {
    let lower = |names: Vec<String>| -> BTreeSet<String> {
        names.into_iter().map(|name| name.trim().to_lowercase()).collect()
    };
    let (states, types) = (lower(request.states_filter), lower(request.types_filter));
    let matches_filters = |group: &Group| {
        (states.is_empty() || states.contains(&group.state_name().to_lowercase()))
            && (types.is_empty() || types.contains(group.type_name()))
    };
    let listed =
        groups.iter().filter(|(_, group)| matches_filters(group)).map(|(id, group)| ListedGroup {
            group_id: id.to_string(),
            protocol_type: group.protocol_type().to_owned(),
            group_state: group.state_name().to_owned(),
            group_type: group.type_name().to_owned(),
            ..ListedGroup::default()
        });
    let response = ListGroupsResponse { groups: listed.collect(), ..Default::default() };
    context.output.respond_after_commit(call.token, response, context.written);
}
