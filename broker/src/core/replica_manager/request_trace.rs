//! Reports produce and fetch responses to the trace. A request has a trace only while a sink
//! listens, so otherwise none of this code runs.

use protocol::{ErrorCode, NodeId, Offset, TopicPartition};
use replication::fetch_session::FetchContext;
use replication::partition::FetchReader;
use replication::time::Instant;
use replication::trace::{Event, FetchCompletion, RequestInfo, Why};

use super::ReplicaManager;
use super::append::{Appended, ProduceOutcome};
use super::fetch::{FetchParams, FetchResult};
use super::partition_read::error_result;

/// A request that is being traced.
#[derive(Debug)]
pub(crate) struct RequestTrace {
    pub(super) info: RequestInfo,
    arrived: Instant,
    /// Whether the request has entered a purgatory.
    pub(super) is_delayed: bool,
    /// The batches that a produce has appended.
    batches: Vec<TracedBatch>,
}

#[derive(Debug)]
struct TracedBatch {
    /// Index into the request's outcomes.
    at: usize,
    partition: TopicPartition,
    base_offset: Offset,
    end_offset: Offset,
    acks: i16,
}

impl RequestTrace {
    pub(super) fn on_appended(
        &mut self,
        at: usize,
        partition: &TopicPartition,
        appended: &Appended,
        acks: i16,
    ) {
        let (base_offset, end_offset) = (Offset(appended.outcome.base_offset), appended.required);
        let partition = partition.clone();
        self.batches.push(TracedBatch { at, partition, base_offset, end_offset, acks });
    }

    /// The time since the request entered the purgatory.
    pub(super) fn waited_us(&self, now: Instant) -> u64 {
        let waited = u64::try_from(now.since(self.arrived).as_micros()).unwrap_or(u64::MAX);
        if self.is_delayed { waited } else { 0 }
    }
}

/// The offsets that one partition's read returned.
#[derive(Clone, Copy, Debug)]
pub(super) struct ServedRange {
    /// Index into the pass's results.
    pub(super) at: usize,
    pub(super) fetch_offset: Offset,
    pub(super) end_offset: Offset,
}

impl ReplicaManager {
    /// Starts the trace of a request that has just arrived, if a sink listens.
    pub(crate) fn trace_request(
        &self,
        info: impl FnOnce() -> RequestInfo,
    ) -> Option<Box<RequestTrace>> {
        self.host.trace.traces_requests().then(|| {
            let (info, arrived) = (info(), self.now().monotonic);
            Box::new(RequestTrace { info, arrived, is_delayed: false, batches: Vec::new() })
        })
    }

    /// Reports that a query for an offset failed. `requester` is negative for a client.
    pub(crate) fn trace_refused_query(
        &self,
        partition: &TopicPartition,
        requester: i32,
        error: ErrorCode,
    ) {
        let why = Why::of_error(error).filter(|why| *why != Why::TopicLifecycle);
        if let Some(why) = why.filter(|_| self.host.trace.traces_requests()) {
            let (partition, requester) = (partition.clone(), NodeId(requester.max(-1)));
            let event =
                Event::RequestRefused { partition, requester, error_code: error.code(), why };
            self.emit_request(event, &RequestInfo::default());
        }
    }

    pub(super) fn trace_refused_produce(
        &self,
        trace: &RequestTrace,
        partition: &TopicPartition,
        error: ErrorCode,
    ) {
        let why = Why::of_error(error).unwrap_or(Why::AppendedByLeader);
        let (partition, error_code) = (partition.clone(), error.code());
        self.emit_request(Event::ProduceRefused { partition, error_code, why }, &trace.info);
    }

    pub(super) fn trace_produce(&self, mut trace: RequestTrace, outcomes: &[ProduceOutcome]) {
        trace.info.waited_us = trace.waited_us(self.now().monotonic);
        for TracedBatch { at, partition, base_offset, end_offset, acks } in trace.batches {
            let error = outcomes[at].error;
            let why = match error {
                ErrorCode::None => Why::AcksSatisfied,
                error => Why::of_error(error).unwrap_or(Why::AppendedByLeader),
            };
            trace.info.end_offset = Some(end_offset.get());
            let error_code = error.code();
            let event = Event::ProduceAnswered { partition, base_offset, acks, error_code, why };
            self.emit_request(event, &trace.info);
        }
    }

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
            self.emit_request(event, &trace.info);
        }
    }

    fn emit_request(&self, event: Event, request: &RequestInfo) {
        self.host.trace.emit_request(self.now(), self.config.node, event, request);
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
