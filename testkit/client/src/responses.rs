//! Extracts the result from the response to a single-partition request.
//!
//! These functions fail if the response belongs to another API or lacks the partition. They return
//! the partition's error code as data.

use anyhow::{Context, Result, ensure};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::messages::{
    AlterPartitionReassignmentsResponse, DeleteRecordsResponse, ElectLeadersResponse,
    FetchResponse, ListOffsetsResponse, OffsetForLeaderEpochResponse, ProduceResponse,
};
use protocol::{ErrorCode, ResponseBody};

const NO_PARTITION: &str = "the response has no partition";

/// Formats an error code with Kafka's name for it, as in `NOT_LEADER_OR_FOLLOWER (6)`.
pub fn error_name(code: i16) -> String {
    format!("{} ({code})", ErrorCode::from_code(code))
}

/// Returns the first partition of a Produce response.
pub fn produce_partition(response: ProduceResponse) -> Result<PartitionProduceResponse> {
    let topic = response.responses.into_iter().next();
    topic.and_then(|topic| topic.partition_responses.into_iter().next()).context(NO_PARTITION)
}

/// Returns the first partition of a Fetch response. Fails on a top-level error.
pub fn fetch_partition(response: FetchResponse) -> Result<PartitionData> {
    ensure!(response.error_code == 0, "top-level fetch error {}", error_name(response.error_code));
    let topic = response.responses.into_iter().next();
    topic.and_then(|topic| topic.partitions.into_iter().next()).context(NO_PARTITION)
}

/// Like [`produce_partition`], for an untyped response.
pub fn of_produce(response: ResponseBody) -> Result<PartitionProduceResponse> {
    produce_partition(response.try_into()?)
}

/// Returns the error code and offset of a ListOffsets response.
pub fn of_list_offsets(response: ResponseBody) -> Result<(i16, i64)> {
    let topics = ListOffsetsResponse::try_from(response)?.topics;
    let result = topics.first().and_then(|topic| topic.partitions.first()).context(NO_PARTITION)?;
    Ok((result.error_code, result.offset))
}

/// Returns the error code, epoch and end offset of an OffsetForLeaderEpoch response.
pub fn of_epoch_end(response: ResponseBody) -> Result<(i16, i32, i64)> {
    let topics = OffsetForLeaderEpochResponse::try_from(response)?.topics;
    let result = topics.first().and_then(|topic| topic.partitions.first()).context(NO_PARTITION)?;
    Ok((result.error_code, result.leader_epoch, result.end_offset))
}

/// Returns the error code and low watermark of a DeleteRecords response.
pub fn of_delete_records(response: ResponseBody) -> Result<(i16, i64)> {
    let topics = DeleteRecordsResponse::try_from(response)?.topics;
    let result = topics.first().and_then(|topic| topic.partitions.first()).context(NO_PARTITION)?;
    Ok((result.error_code, result.low_watermark))
}

/// Returns the partition's error code in an ElectLeaders response, or `None` if it is omitted.
pub fn of_elect_leaders(response: ResponseBody) -> Result<Option<i16>> {
    let topics = ElectLeadersResponse::try_from(response)?.replica_election_results;
    let result = topics.first().and_then(|topic| topic.partition_result.first());
    Ok(result.map(|result| result.error_code))
}

/// Returns the partition's error code in a reassignment response. Fails on a top-level error.
pub fn of_reassignment(response: ResponseBody) -> Result<i16> {
    let response = AlterPartitionReassignmentsResponse::try_from(response)?;
    ensure!(response.error_code == 0, "reassignment failed: {}", error_name(response.error_code));
    let result = response.responses.first().and_then(|topic| topic.partitions.first());
    Ok(result.context(NO_PARTITION)?.error_code)
}
