//! Derives from a response alone what our own handlers report in their trace events. Where the
//! response does not show whether a request was applied, that stays unknown.

use protocol::messages::{FetchResponse, ProduceResponse};
use protocol::records::BatchViews;
use protocol::{ErrorCode, Records, ResponseBody};

use super::responses::errors;
use super::topic_name;
use crate::core::journal::{Applied, Summary};
use crate::core::metadata_cache::MetadataCache;

/// Completes the summary of a request that another broker has handled.
pub(super) fn note(
    summary: &mut Summary,
    response: Option<&ResponseBody>,
    metadata: &MetadataCache,
) {
    match response {
        Some(ResponseBody::Produce(response)) => note_appends(summary, response, metadata),
        Some(ResponseBody::Fetch(response)) => note_reads(summary, response, metadata),
        _ => {}
    }
    let is_unclear =
        response.is_none_or(|response| errors(response).contains(&ErrorCode::UnknownServerError));
    if response.is_none() || (is_unclear && summary.request.applied == Applied::No) {
        summary.request.applied = Applied::Unknown;
    }
}

/// Whether a leader also returns `error` for a batch that it has appended.
fn may_follow_append(error: ErrorCode, awaits_followers: bool) -> bool {
    use ErrorCode::*;
    match error {
        RequestTimedOut | NotEnoughReplicasAfterAppend | KafkaStorageError | UnknownServerError => {
            true
        }
        NotLeaderOrFollower | UnknownTopicOrPartition | UnknownTopicId => awaits_followers,
        _ => false,
    }
}

fn note_appends(summary: &mut Summary, response: &ProduceResponse, metadata: &MetadataCache) {
    let awaits_followers = summary.request.acks == Some(-1);
    let (mut is_appended, mut may_be_appended) = (false, false);
    for topic in &response.responses {
        let name = topic_name(metadata, &topic.name, topic.topic_id);
        for result in &topic.partition_responses {
            let error = ErrorCode::from_code(result.error_code);
            is_appended |= error.is_none();
            may_be_appended |= may_follow_append(error, awaits_followers);
            if error.is_none()
                && let Some((partition, _)) = summary.partition(&name, result.index)
            {
                let end_offset = result.base_offset.saturating_add(partition.record_count as i64);
                (partition.offset, partition.end_offset) =
                    (Some(result.base_offset), Some(end_offset));
                partition.applied = true;
            }
        }
    }
    summary.request.applied = match (is_appended, may_be_appended) {
        // With `Yes`, a batch that is not marked as applied would count as rejected.
        (_, true) => Applied::Unknown,
        (true, false) => Applied::Yes,
        (false, false) => Applied::No,
    };
}

fn note_reads(summary: &mut Summary, response: &FetchResponse, metadata: &MetadataCache) {
    for topic in &response.responses {
        let name = topic_name(metadata, &topic.topic, topic.topic_id);
        for read in &topic.partitions {
            if let Some(Records::Bytes(bytes)) = &read.records
                && let Some((partition, _)) = summary.partition(&name, read.partition_index)
            {
                let last = BatchViews::new(bytes).map_while(Result::ok).last();
                partition.end_offset = last.map(|batch| batch.next_offset().get());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};

    use super::*;

    fn noted(acks: i16, errors: &[ErrorCode]) -> Summary {
        let result = |(index, error): (i32, &ErrorCode)| PartitionProduceResponse {
            index,
            error_code: error.code(),
            base_offset: 7,
            ..Default::default()
        };
        let partition_responses = (0..).zip(errors).map(result).collect();
        let topic =
            TopicProduceResponse { name: "t".into(), partition_responses, ..Default::default() };
        let response = ProduceResponse { responses: vec![topic], ..Default::default() }.into();
        let mut summary = Summary::default();
        (summary.request.acks, summary.request.applied) = (Some(acks), Applied::No);
        summary.partition("t", 0).unwrap().0.record_count = 2;
        note(&mut summary, (!errors.is_empty()).then_some(&response), &MetadataCache::empty());
        summary
    }

    #[test]
    fn a_produce_is_unknown_unless_its_response_decides_it() {
        use ErrorCode::*;
        for (acks, errors, expected) in [
            (-1, &[None][..], Applied::Yes),
            (-1, &[None, NotEnoughReplicas], Applied::Yes),
            (-1, &[NotEnoughReplicas], Applied::No),
            (1, &[NotLeaderOrFollower], Applied::No),
            (-1, &[NotLeaderOrFollower], Applied::Unknown),
            (-1, &[None, RequestTimedOut], Applied::Unknown),
            (-1, &[None, UnknownServerError], Applied::Unknown),
            (0, &[], Applied::Unknown),
        ] {
            assert_eq!(noted(acks, errors).request.applied, expected, "acks={acks} {errors:?}");
        }
        let batch = &noted(1, &[None]).request.partitions[0];
        assert_eq!((batch.applied, batch.offset, batch.end_offset), (true, Some(7), Some(9)));
    }
}
