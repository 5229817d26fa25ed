//! The entries of ShareFetch and ShareAcknowledge. A ShareFetch names only the partitions that are
//! new or that it acknowledges, so the others are taken from its session.
//!
//! Failed partitions stay in the request, whose handler must advance the session.

use std::collections::BTreeMap;

use protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use protocol::{ErrorCode, Records, SessionEpoch};
use replication::fetch_session::SharePartitionId;

use super::merge::upsert;
use super::{Entry, Selection, append};
use crate::core::journal::Withheld;
use crate::handlers::client_service::ShareIds;

/// The acknowledge types of an offset without a record, and of a record that is released.
const GAP: i8 = 0;
const RELEASE: i8 = 2;

/// Whether `error` fails a whole ShareFetch or ShareAcknowledge, and leaves its epoch unused.
pub(in crate::handlers) fn is_share_request_error(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        error,
        ShareSessionNotFound
            | InvalidShareSessionEpoch
            | ShareSessionLimitReached
            | GroupAuthorizationFailed
            | UnknownMemberId
            | UnsupportedVersion
    )
}

/// Whether acknowledgements get `error` because their member has lost its locks.
fn has_lost_locks(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(error, InvalidRecordState | NotLeaderOrFollower | FencedLeaderEpoch | FencedStateEpoch)
}

/// What a request does with one partition.
#[derive(Clone, Copy, Default)]
struct Use {
    reads: bool,
    acknowledges: bool,
}

type Uses = BTreeMap<SharePartitionId, Use>;

/// The partitions that a request of either API lists.
macro_rules! listed {
    ($request:ident, $reads:expr) => {{
        let mut uses = Uses::new();
        for topic in &$request.topics {
            for it in &topic.partitions {
                let used = uses.entry((topic.topic_id, it.partition_index)).or_default();
                used.reads = $reads;
                used.acknowledges |= !it.acknowledgement_batches.is_empty();
            }
        }
        uses
    }};
}

/// Keeps the acknowledgements of the `$failed` partitions from taking effect. If the error means that
/// the locks are lost, the records are released, so that the client is right to expect them again.
macro_rules! withhold {
    ($request:ident, $failed:ident, $s:ident) => {
        for topic in $request.topics.iter_mut().filter(|_| $s.removes) {
            let is_failed = |index| $failed.contains_key(&(topic.topic_id, index));
            for it in topic.partitions.iter_mut().filter(|it| is_failed(it.partition_index)) {
                it.acknowledgement_batches.retain(|_| has_lost_locks($s.error));
                let types =
                    it.acknowledgement_batches.iter_mut().flat_map(|it| &mut it.acknowledge_types);
                types.filter(|it| **it != GAP).for_each(|it| *it = RELEASE);
            }
        }
    };
}

/// Returns the selected uses, or `None` if the error belongs to the whole request.
fn select(
    group: Option<&str>,
    s: &mut Selection<'_>,
    uses: impl FnOnce(&Selection<'_>) -> Uses,
) -> Option<Uses> {
    let whole = Entry { group, ..Entry::default() };
    let is_request_error = is_share_request_error(s.error);
    let needs_acknowledgements =
        s.is_by_acknowledgement || s.error == ErrorCode::InvalidRecordState;
    let is_filtered = s.is_by_topic || needs_acknowledgements;
    let mut uses = if is_request_error && !is_filtered { Uses::new() } else { uses(s) };
    uses.retain(|_, used| {
        used.reads &= !needs_acknowledgements;
        used.reads || used.acknowledges
    });
    if uses.is_empty() && !is_filtered {
        s.take_whole(whole);
        return None;
    }
    uses.retain(|(id, index), _| {
        let name = s.topic_name("", Some(*id));
        s.take(Entry { group, ..Entry::partition(&name, *index) })
    });
    (s.kept, s.is_whole) = (s.kept + 1, is_request_error);
    if s.removes && !is_request_error {
        s.context.observation().update(|summary| {
            let Withheld { reads, acknowledgements } = &mut summary.withheld;
            reads.extend(uses.iter().filter(|it| it.1.reads).map(|(id, _)| (*id, s.error)));
            acknowledgements.extend(uses.keys());
        });
    }
    (!is_request_error).then_some(uses)
}

fn uses_of_fetch(request: &ShareFetchRequest, s: &Selection<'_>) -> Uses {
    let epoch = SessionEpoch(request.share_session_epoch);
    let reads = !request.is_renew_ack && epoch != SessionEpoch::FINAL;
    let mut uses = listed!(request, reads);
    let ids = ShareIds::new(&request.group_id, &request.member_id);
    if let Some(ids) = ids.filter(|_| reads && epoch != SessionEpoch::INITIAL) {
        for id in s.core.share_partitions(s.context, ids) {
            uses.entry(id).or_default().reads = true;
        }
        for topic in &request.forgotten_topics_data {
            for index in &topic.partitions {
                uses.entry((topic.topic_id, *index)).or_default().reads = false;
            }
        }
    }
    uses
}

/// Appends a partition to a response of either API, and evaluates to it. Topics arrive in order.
macro_rules! append_partition {
    ($response:ident, $id:expr) => {{
        let (topic_id, index) = $id;
        if $response.responses.last().is_none_or(|topic| topic.topic_id != topic_id) {
            append(&mut $response.responses).topic_id = topic_id;
        }
        let last = $response.responses.len() - 1;
        let partition = append(&mut $response.responses[last].partitions);
        partition.partition_index = index;
        (partition.current_leader.leader_id, partition.current_leader.leader_epoch) = (-1, -1);
        partition
    }};
}

pub(super) fn fail_fetch(
    request: &mut ShareFetchRequest,
    s: &mut Selection<'_>,
) -> ShareFetchResponse {
    let (error_code, error_message) = (s.error.code(), s.message());
    let Some(failed) = select(request.group_id.as_deref(), s, |s| uses_of_fetch(request, s)) else {
        return ShareFetchResponse { error_code, error_message, ..Default::default() };
    };
    withhold!(request, failed, s);
    let mut response = ShareFetchResponse::default();
    for (id, used) in failed {
        let partition = append_partition!(response, id);
        partition.records = Records::empty();
        if used.acknowledges {
            (partition.acknowledge_error_code, partition.acknowledge_error_message) =
                (error_code, s.message());
        }
        if used.reads {
            (partition.error_code, partition.error_message) = (error_code, s.message());
        }
    }
    response
}

pub(super) fn fail_acknowledge(
    request: &mut ShareAcknowledgeRequest,
    s: &mut Selection<'_>,
) -> ShareAcknowledgeResponse {
    let (error_code, error_message) = (s.error.code(), s.message());
    let Some(failed) = select(request.group_id.as_deref(), s, |_| listed!(request, false)) else {
        return ShareAcknowledgeResponse { error_code, error_message, ..Default::default() };
    };
    withhold!(request, failed, s);
    let mut response = ShareAcknowledgeResponse::default();
    for id in failed.into_keys() {
        let partition = append_partition!(response, id);
        (partition.error_code, partition.error_message) = (error_code, s.message());
    }
    response
}

/// A failed read leaves the outcome of the acknowledgements, and the other way round.
pub(super) fn merge_fetch(into: &mut ShareFetchResponse, from: ShareFetchResponse) {
    upsert(&mut into.responses, from.responses, &|it| it.topic_id.to_string(), &|into, from| {
        upsert(
            &mut into.partitions,
            from.partitions,
            &|it| it.partition_index.to_string(),
            &|into, mut from| {
                if from.acknowledge_error_code != 0 {
                    into.acknowledge_error_code = from.acknowledge_error_code;
                    into.acknowledge_error_message = from.acknowledge_error_message.take();
                }
                if from.error_code != 0 {
                    from.acknowledge_error_code = into.acknowledge_error_code;
                    from.acknowledge_error_message = into.acknowledge_error_message.take();
                    *into = from;
                }
            },
        );
    });
}
