//! Collects what happens to one client request, from its arrival until its client has the outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use protocol::{ErrorCode, Uuid};
use replication::time::Instant;
use replication::trace::{Event, RequestInfo};

use super::{
    Applied, Delivery, FaultHit, JournalLink, JournalSink, MAX_ITEMS, Partition, Report, Request,
    clipped,
};
use crate::core::host::Clock;

/// The errors of one partition of a request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Codes {
    /// In the handler's response.
    pub(crate) own: Option<ErrorCode>,
    /// In the response that the client got.
    pub(crate) sent: Option<ErrorCode>,
}

/// The parts of a share request that client faults have failed, by topic id and partition. Its
/// handler still runs, because the session must advance.
#[derive(Debug, Default)]
pub(crate) struct Withheld {
    /// The partitions that get an error instead of being read.
    pub(crate) reads: BTreeMap<(Uuid, i32), ErrorCode>,
    /// The partitions whose acknowledgements are not the client's any more.
    pub(crate) acknowledgements: BTreeSet<(Uuid, i32)>,
}

/// What is known about a request.
#[derive(Debug, Default)]
pub(crate) struct Summary {
    pub(crate) request: Request,
    /// One entry for each of the request's partitions.
    pub(crate) codes: Vec<Codes>,
    /// The position of each partition in those lists; `None` if it is omitted.
    positions: BTreeMap<String, BTreeMap<i32, Option<usize>>>,
    /// The handler's trace events. They wait here, because a client fault may change the response.
    pub(crate) events: Vec<(Event, RequestInfo)>,
    pub(crate) withheld: Withheld,
    /// The number of acquired and acknowledged ranges that are listed.
    pub(crate) ranges: usize,
    has_reached_handler: bool,
}

impl Summary {
    /// Finds or adds a partition. Returns `None` if the request has too many.
    pub(crate) fn partition(
        &mut self,
        topic: &str,
        index: i32,
    ) -> Option<(&mut Partition, &mut Codes)> {
        let (request, topic) = (&mut self.request, clipped(topic));
        let position = self.positions.entry(topic.clone()).or_default().entry(index);
        let at = (*position.or_insert_with(|| {
            if request.partitions.len() >= MAX_ITEMS {
                request.omitted_partitions += 1;
                return None;
            }
            request.partitions.push(Partition { topic, partition: index, ..Partition::default() });
            self.codes.push(Codes::default());
            Some(self.codes.len() - 1)
        }))?;
        Some((&mut request.partitions[at], &mut self.codes[at]))
    }

    /// Takes the offsets from a handler's event. A response may lack them, or never be sent.
    fn on_event(&mut self, event: &Event, info: &RequestInfo) {
        let (name, offset, end_offset, is_append) = match event {
            Event::ProduceAnswered { partition, base_offset, error_code, .. } => {
                if self.request.applied != Applied::Yes {
                    let is_certain = *error_code == ErrorCode::None.code();
                    self.request.applied = if is_certain { Applied::Yes } else { Applied::Unknown };
                }
                (partition, base_offset, info.end_offset, true)
            }
            Event::FetchServed { partition, fetch_offset, end_offset, .. } => {
                self.request.applied = Applied::Yes;
                let end_offset = (end_offset > fetch_offset).then_some(end_offset.get());
                (partition, fetch_offset, end_offset, false)
            }
            _ => return,
        };
        if let Some((partition, _)) = self.partition(&name.topic, name.partition) {
            (partition.offset, partition.end_offset) = (Some(offset.get()), end_offset);
            partition.applied = is_append;
        }
    }
}

struct Shared {
    /// The journal and the request's id in it. `None` if only client faults are active.
    journal: Option<(Arc<dyn JournalSink>, u64)>,
    clock: Arc<dyn Clock>,
    /// In system time, because a client also waits through the broker's stalls.
    arrived: Instant,
    summary: Mutex<Summary>,
}

/// A handle to the summary of one request. It is empty, and its methods do nothing, unless the
/// journal is on or a client fault is active.
#[derive(Clone, Default)]
pub struct Observation(Option<Arc<Shared>>);

impl fmt::Debug for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Observation").field(&self.0.is_some()).finish()
    }
}

impl Observation {
    /// Reports the arrival of a request.
    pub(crate) fn begin(
        link: &JournalLink,
        clock: Arc<dyn Clock>,
        (connection, client_id): (Option<u64>, Option<&str>),
        mut summary: Summary,
    ) -> Self {
        summary.request.delivery = Delivery::Pending;
        let journal = link.sink().map(|sink| (sink, link.last_id.fetch_add(1, Ordering::Relaxed)));
        if let Some((sink, id)) = &journal {
            let partitions = summary.request.partitions.iter_mut();
            let records: Vec<_> = partitions.map(|it| std::mem::take(&mut it.records)).collect();
            let mut request = summary.request.clone();
            request.partitions.iter_mut().zip(records).for_each(|(it, own)| it.records = own);
            let client_id = client_id.map(clipped);
            sink.report(Report::Received { id: *id, connection, client_id, request }, None);
        }
        let (arrived, summary) = (clock.now().monotonic + clock.stalled(), Mutex::new(summary));
        Self(Some(Arc::new(Shared { journal, clock, arrived, summary })))
    }

    /// Whether the request is observed.
    pub(crate) fn is_active(&self) -> bool {
        self.0.is_some()
    }

    /// Records that the client fault `id`, whose action has this name, hit the request.
    pub(crate) fn hit(&self, id: u64, action: &'static str) {
        self.update(|summary| {
            summary.request.faults.push(FaultHit { id, action: action.to_owned() });
            if !summary.has_reached_handler {
                summary.request.applied = Applied::No;
            }
        });
    }

    /// The error with which a client fault has failed the read of a partition in a ShareFetch.
    pub(crate) fn injected_read_error(&self, topic: Uuid, partition: i32) -> Option<ErrorCode> {
        self.0.as_ref()?.summary.lock().withheld.reads.get(&(topic, partition)).copied()
    }

    /// Records that the request has passed the client faults.
    pub(crate) fn on_reaching_handler(&self) {
        self.update(|summary| {
            (summary.has_reached_handler, summary.request.applied) = (true, Applied::Unknown);
        });
    }

    /// Keeps a handler's trace event until the request ends.
    pub(crate) fn defer(&self, event: Event, info: &RequestInfo) {
        if let Some(shared) = &self.0 {
            let mut summary = shared.summary.lock();
            summary.has_reached_handler = true;
            summary.on_event(&event, info);
            summary.events.push((event, info.clone()));
        }
    }

    /// Changes the summary. A request that a fault has hit may stay pending for long, so the
    /// journal is notified of its changes.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Summary)) {
        let Some(shared) = &self.0 else { return };
        let mut summary = shared.summary.lock();
        change(&mut summary);
        if shared.journal.is_some() && !summary.request.faults.is_empty() {
            let request = summary.request.clone();
            drop(summary);
            self.report(request, None);
        }
    }

    /// Takes the summary of a request that has ended.
    pub(crate) fn take(&self) -> Summary {
        let summary = self.0.as_ref().map(|shared| std::mem::take(&mut *shared.summary.lock()));
        let mut summary = summary.unwrap_or_default();
        if !summary.has_reached_handler {
            summary.request.applied = Applied::No;
        }
        summary
    }

    /// Sends the request's state to the journal, if there is one, and then calls `then`.
    pub(crate) fn report(&self, mut request: Request, then: Option<Box<dyn FnOnce() + Send>>) {
        match self.0.as_deref() {
            Some(Shared { journal: Some((sink, id)), clock, arrived, .. }) => {
                let now = clock.now().monotonic + clock.stalled();
                request.latency_us = now.since(*arrived).as_micros() as u64;
                sink.report(Report::Updated { id: *id, request }, then);
            }
            _ => then.into_iter().for_each(|then| then()),
        }
    }
}
