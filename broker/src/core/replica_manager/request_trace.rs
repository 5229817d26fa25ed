//! The trace of a request, and the events that report a produce response or a rejected query. A
//! request has a trace only while a sink or the journal listens, so otherwise none of this code runs.

use std::ops::Range;

use protocol::{ErrorCode, NodeId, Offset, TopicPartition};
use replication::time::Instant;
use replication::trace::{Event, RequestInfo, Why};

use super::ReplicaManager;
use crate::core::journal::Observation;

/// A request that is being traced.
#[derive(Debug)]
pub(crate) struct RequestTrace {
    pub(super) info: RequestInfo,
    arrived: Instant,
    observation: Observation,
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
        offsets: Range<Offset>,
        acks: i16,
    ) {
        let (base_offset, end_offset) = (offsets.start, offsets.end);
        let partition = partition.clone();
        self.batches.push(TracedBatch { at, partition, base_offset, end_offset, acks });
    }

    /// The time since the request entered the purgatory.
    pub(super) fn waited_us(&self, now: Instant) -> u64 {
        let waited = u64::try_from(now.since(self.arrived).as_micros()).unwrap_or(u64::MAX);
        if self.is_delayed { waited } else { 0 }
    }
}

impl ReplicaManager {
    /// Starts the trace of a request that has just arrived, if a sink listens.
    pub(crate) fn trace_request(
        &self,
        info: impl FnOnce() -> RequestInfo,
    ) -> Option<Box<RequestTrace>> {
        self.trace_observed(Observation::default(), info)
    }

    /// Like [`Self::trace_request`]. If the request is observed, its events go to `observation`.
    pub(crate) fn trace_observed(
        &self,
        observation: Observation,
        info: impl FnOnce() -> RequestInfo,
    ) -> Option<Box<RequestTrace>> {
        (observation.is_active() || self.host.trace.traces_requests()).then(|| {
            let (info, arrived) = (info(), self.now().monotonic);
            Box::new(RequestTrace {
                info,
                arrived,
                observation,
                is_delayed: false,
                batches: Vec::new(),
            })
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
            self.host.trace.emit_request(
                self.now(),
                self.config.node,
                event,
                &RequestInfo::default(),
            );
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
        self.emit_request(Event::ProduceRefused { partition, error_code, why }, trace);
    }

    /// `error_at` returns the error of the outcome with that index.
    pub(super) fn trace_produce(
        &self,
        mut trace: RequestTrace,
        error_at: impl Fn(usize) -> ErrorCode,
    ) {
        trace.info.waited_us = trace.waited_us(self.now().monotonic);
        for TracedBatch { at, partition, base_offset, end_offset, acks } in
            std::mem::take(&mut trace.batches)
        {
            let error = error_at(at);
            let why = match error {
                ErrorCode::None => Why::AcksSatisfied,
                error => Why::of_error(error).unwrap_or(Why::AppendedByLeader),
            };
            trace.info.end_offset = Some(end_offset.get());
            let error_code = error.code();
            let event = Event::ProduceAnswered { partition, base_offset, acks, error_code, why };
            self.emit_request(event, &trace);
        }
    }

    pub(super) fn emit_request(&self, event: Event, trace: &RequestTrace) {
        if trace.observation.is_active() {
            trace.observation.defer(event, &trace.info);
        } else {
            self.host.trace.emit_request(self.now(), self.config.node, event, &trace.info);
        }
    }
}
