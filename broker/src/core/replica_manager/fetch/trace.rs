//! Reports a fetch response to the trace.

use protocol::{ErrorCode, TopicPartition};
use replication::fetch_session::FetchContext;
use replication::partition::FetchReader;
use replication::trace::{Event, FetchCompletion, Why};

use super::read_pass::ServedRange;
use super::types::{FetchParams, FetchResult, error_result};
use crate::core::replica_manager::{ReplicaManager, RequestTrace};

impl ReplicaManager {
    /// Reports each partition that the response will include, other than unknown ones, whose number
    /// and names a client chooses freely.
    pub(super) fn trace_fetch(
        &self,
        mut trace: RequestTrace,
        completion: Option<FetchCompletion>,
        (params, context): (&FetchParams, &FetchContext),
        (results, served): (&[FetchResult], &[ServedRange]),
    ) {
        let returned = served.iter().filter(|range| context.includes(&results[range.at]));
        let mut events: Vec<Event> =
            returned.filter_map(|range| fetch_event(params, &results[range.at], range)).collect();
        let returned_partitions = events.len();
        if events.is_empty() && completion.is_some() {
            events.extend(idle_event(params, context));
        }
        trace.info.waited_us = trace.waited_us(self.now().monotonic);
        let fetch = trace.info.fetch.get_or_insert_default();
        fetch.returned_partitions = returned_partitions;
        fetch.bytes = results.iter().map(|result| result.records.len()).sum();
        fetch.completion = completion;
        for event in events {
            self.emit_request(event, &trace);
        }
    }
}

fn fetch_event(params: &FetchParams, result: &FetchResult, range: &ServedRange) -> Option<Event> {
    let partition = TopicPartition::new(result.topic.clone()?, result.key.partition);
    let reader = params.reader_id();
    let why = match params.reader {
        _ if result.diverging_epoch.is_some() => Why::LogsDiverge,
        FetchReader::Replica(_) => Why::ReplicaReadsToEnd,
        FetchReader::Consumer | FetchReader::OldConsumer => Why::ReadByIsolation,
    };
    Some(match result.error {
        ErrorCode::None => Event::FetchServed {
            partition,
            reader,
            fetch_offset: range.fetch_offset,
            end_offset: range.end_offset,
            high_watermark: result.high_watermark,
            why,
        },
        error => Event::RequestRefused {
            partition,
            requester: reader,
            error_code: error.code(),
            why: Why::of_error(error).unwrap_or(why),
        },
    })
}

/// The event of an incremental fetch that returns no partition.
fn idle_event(params: &FetchParams, context: &FetchContext) -> Option<Event> {
    let (slot, first) = context.first_partition()?;
    let result = FetchResult {
        high_watermark: first.sent_high_watermark(),
        ..error_result(slot, &first, ErrorCode::None)
    };
    let offset = first.fetch.fetch_offset;
    fetch_event(params, &result, &ServedRange { at: 0, fetch_offset: offset, end_offset: offset })
}
