//! The entries of the share group APIs (KIP-932), and how their errors join a handler's response.

use protocol::messages::*;
use protocol::{RequestBody, ResponseBody, Uuid};

use super::merge::{merge_topics, replace, upsert};
use super::{Entry, Selection, append, share_session};

/// Fails the selected partitions of a group's topics. `$name` is the name of `$topic`, `$key` the
/// field that identifies it on both sides, and `$index` the index of `$partition`. A topic without
/// partitions is an entry itself, so that no handler sees a topic that was not authorized.
macro_rules! fail_topics {
    ($s:ident, $group:expr, $topic:ident in $topics:expr, $name:expr, $key:ident,
        $partition:ident => $index:expr, $results:expr, $result_index:ident
        $(, $field:ident = $value:expr)*) => {
        $topics.retain_mut(|$topic| {
            let name = $name;
            let whole = Entry { group: Some($group), ..Entry::topic(&name) };
            let mut failed: Vec<i32> = Vec::new();
            let is_selected = $topic.partitions.is_empty() && $s.take(whole);
            $topic.partitions.retain(|$partition| {
                let is_selected = $s.take(Entry { partition: Some($index), ..whole });
                failed.extend(is_selected.then_some($index));
                !(is_selected && $s.removes)
            });
            if failed.is_empty() && !is_selected {
                return true;
            }
            let result = append(&mut $results);
            result.$key.clone_from(&$topic.$key);
            for index in failed {
                let partition = append(&mut result.partitions);
                partition.$result_index = index;
                (partition.error_code, partition.error_message) = ($s.error.code(), $s.message());
                $(partition.$field = $value;)*
            }
            !($s.removes && $topic.partitions.is_empty())
        })
    };
}

pub(super) fn fail(request: &mut RequestBody, s: &mut Selection<'_>) -> Option<ResponseBody> {
    let (error_code, error_message) = (s.error.code(), s.message());
    Some(match request {
        RequestBody::ShareGroupHeartbeat(request) => {
            s.take_whole(Entry::group(&request.group_id));
            ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }.into()
        }
        RequestBody::ShareFetch(request) => share_session::fail_fetch(request, s).into(),
        RequestBody::ShareAcknowledge(request) => {
            share_session::fail_acknowledge(request, s).into()
        }
        RequestBody::ShareGroupDescribe(request) => describe_groups(request, s).into(),
        RequestBody::DescribeShareGroupOffsets(request) => describe_offsets(request, s).into(),
        RequestBody::AlterShareGroupOffsets(request) => alter_offsets(request, s).into(),
        RequestBody::DeleteShareGroupOffsets(request) => delete_offsets(request, s).into(),
        _ => return state(request, s),
    })
}

fn describe_groups(
    request: &mut ShareGroupDescribeRequest,
    s: &mut Selection<'_>,
) -> ShareGroupDescribeResponse {
    let mut response = ShareGroupDescribeResponse::default();
    request.group_ids.retain(|group| {
        if !s.take(Entry::group(group)) {
            return true;
        }
        let result = append(&mut response.groups);
        result.group_id = group.clone();
        (result.error_code, result.error_message) = (s.error.code(), s.message());
        !s.removes
    });
    response
}

fn describe_offsets(
    request: &mut DescribeShareGroupOffsetsRequest,
    s: &mut Selection<'_>,
) -> DescribeShareGroupOffsetsResponse {
    let mut response = DescribeShareGroupOffsetsResponse::default();
    request.groups.retain_mut(|group| {
        let (selected, kept) = (s.selected, s.kept);
        let result = append(&mut response.groups);
        result.group_id = group.group_id.clone();
        if let Some(topics) = &mut group.topics {
            fail_topics!(s, &group.group_id, topic in topics, topic.topic_name.clone(), topic_name,
                index => *index, result.topics, partition_index, start_offset = -1);
        }
        if s.fails_above(selected, Entry::group(&group.group_id)) {
            (result.error_code, result.topics, s.kept) = (s.error.code(), Vec::new(), kept);
            return !s.removes;
        }
        if result.topics.is_empty() {
            response.groups.pop();
        }
        true
    });
    response
}

fn alter_offsets(
    request: &mut AlterShareGroupOffsetsRequest,
    s: &mut Selection<'_>,
) -> AlterShareGroupOffsetsResponse {
    let mut response = AlterShareGroupOffsetsResponse::default();
    fail_topics!(s, &request.group_id, topic in request.topics, topic.topic_name.clone(), topic_name,
        partition => partition.partition_index, response.responses, partition_index);
    response.responses.retain(|topic| !topic.partitions.is_empty());
    if s.fails_above(0, Entry::group(&request.group_id)) {
        (response.error_code, response.error_message) = (s.error.code(), s.message());
        (response.responses, s.is_whole) = (Vec::new(), true);
    }
    response
}

fn delete_offsets(
    request: &mut DeleteShareGroupOffsetsRequest,
    s: &mut Selection<'_>,
) -> DeleteShareGroupOffsetsResponse {
    let mut response = DeleteShareGroupOffsetsResponse::default();
    let group = Entry::group(&request.group_id);
    request.topics.retain(|topic| {
        if !s.take(Entry { topic: Some(&topic.topic_name), ..group }) {
            return true;
        }
        let result = append(&mut response.responses);
        result.topic_name = topic.topic_name.clone();
        (result.error_code, result.error_message) = (s.error.code(), s.message());
        !s.removes
    });
    if s.fails_above(0, group) {
        (response.error_code, response.error_message) = (s.error.code(), s.message());
        (response.responses, s.is_whole) = (Vec::new(), true);
    }
    response
}

/// The share coordinator's APIs, which have only partition errors.
fn state(request: &mut RequestBody, s: &mut Selection<'_>) -> Option<ResponseBody> {
    macro_rules! fail_state {
        ($request:ident => $type:ident) => {{
            let mut response = $type::default();
            fail_topics!(s, &$request.group_id, topic in $request.topics,
                s.topic_name("", Some(topic.topic_id)), topic_id,
                partition => partition.partition, response.results, partition);
            response.into()
        }};
    }
    use RequestBody::*;
    Some(match request {
        InitializeShareGroupState(one) => fail_state!(one => InitializeShareGroupStateResponse),
        ReadShareGroupState(one) => fail_state!(one => ReadShareGroupStateResponse),
        WriteShareGroupState(one) => fail_state!(one => WriteShareGroupStateResponse),
        DeleteShareGroupState(one) => fail_state!(one => DeleteShareGroupStateResponse),
        ReadShareGroupStateSummary(one) => fail_state!(one => ReadShareGroupStateSummaryResponse),
        _ => return None,
    })
}

/// Merges `failed` into `response`. An error of a whole group hides those of its topics.
pub(super) fn merge(response: &mut ResponseBody, failed: ResponseBody) {
    macro_rules! by_name {
        ($into:expr, $from:expr) => {
            merge_topics(
                &mut $into,
                $from,
                |topic| (topic.topic_name.as_str(), None::<Uuid>),
                |topic| &mut topic.partitions,
                |partition| partition.partition_index,
            )
        };
    }
    macro_rules! by_id {
        ($into:ident, $from:ident) => {
            merge_topics(
                &mut $into.results,
                $from.results,
                |topic| ("", Some(topic.topic_id)),
                |topic| &mut topic.partitions,
                |partition| partition.partition,
            )
        };
    }
    use ResponseBody::*;
    match (response, failed) {
        (ShareFetch(into), ShareFetch(from)) if into.error_code == 0 => {
            share_session::merge_fetch(into, from)
        }
        (ShareAcknowledge(into), ShareAcknowledge(from)) if into.error_code == 0 => merge_topics(
            &mut into.responses,
            from.responses,
            |topic| ("", Some(topic.topic_id)),
            |topic| &mut topic.partitions,
            |partition| partition.partition_index,
        ),
        (ShareGroupDescribe(into), ShareGroupDescribe(from)) => {
            replace(&mut into.groups, from.groups, |group| group.group_id.clone());
        }
        (DescribeShareGroupOffsets(into), DescribeShareGroupOffsets(from)) => {
            upsert(
                &mut into.groups,
                from.groups,
                &|group| group.group_id.clone(),
                &|into, from| {
                    if from.error_code != 0 {
                        *into = from;
                    } else if into.error_code == 0 {
                        by_name!(into.topics, from.topics);
                    }
                },
            );
        }
        (AlterShareGroupOffsets(into), AlterShareGroupOffsets(from)) if into.error_code == 0 => {
            by_name!(into.responses, from.responses);
        }
        (DeleteShareGroupOffsets(into), DeleteShareGroupOffsets(from)) if into.error_code == 0 => {
            replace(&mut into.responses, from.responses, |topic| topic.topic_name.clone());
        }
        (InitializeShareGroupState(into), InitializeShareGroupState(from)) => by_id!(into, from),
        (ReadShareGroupState(into), ReadShareGroupState(from)) => by_id!(into, from),
        (WriteShareGroupState(into), WriteShareGroupState(from)) => by_id!(into, from),
        (DeleteShareGroupState(into), DeleteShareGroupState(from)) => by_id!(into, from),
        (ReadShareGroupStateSummary(into), ReadShareGroupStateSummary(from)) => by_id!(into, from),
        // Other APIs fail as a whole, and a fetch response already has its errors.
        _ => {}
    }
}
