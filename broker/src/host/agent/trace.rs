//! Streams a node's trace events to its supervisor, while the supervisor publishes [`TRACE`].
//!
//! Emitting an event only adds it to a bounded queue. One batch is in flight at a time, so a slow
//! supervisor fills the queue; further events are then dropped and counted, and never waited for.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use controller::tasks::TaskGroup;
use parking_lot::Mutex;
use protocol::NodeId;
use replication::time::Now;
use replication::trace::{Event, RequestInfo, TraceSink};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;

use super::Agent;
use super::link::{Link, LinkError, encode};

/// The key under which the supervisor publishes whether to trace, and the name of the node's
/// requests that carry a [`TraceBatch`].
pub const TRACE: &str = "trace";

/// The size of the queue.
const MAX_EVENTS: usize = 16_384;
/// Traffic may fill only this much of it, which leaves room for elections and truncations.
const MAX_TRAFFIC_EVENTS: usize = 4096;
/// The pause between batches, which bounds the work that tracing causes under load.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// The events of one node since its last batch.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TraceBatch {
    /// The events, in order.
    pub events: Vec<StreamedEvent>,
    /// The number of events that were dropped because the queue was full.
    pub dropped: u64,
}

/// A trace event on the agent link.
#[derive(Debug, Serialize, Deserialize)]
pub struct StreamedEvent {
    /// Its time since the Unix epoch.
    pub at_us: u64,
    /// The event.
    pub event: Event,
    /// The request that it reports on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<RequestInfo>,
}

/// The events that have not been sent yet.
#[derive(Default)]
pub(in crate::host) struct TraceQueue {
    is_on: AtomicBool,
    batch: Mutex<TraceBatch>,
    is_filled: Notify,
}

impl TraceQueue {
    /// Creates a queue that follows the supervisor's setting, and the task that drains it.
    pub(super) fn start(agent: &Agent) -> (Arc<Self>, JoinHandle<Option<()>>) {
        let queue = Arc::new(Self::default());
        let switch = queue.clone();
        agent.subscribe(TRACE, move |is_on| switch.is_on.store(is_on, Ordering::Relaxed));
        let (sender, link) = (queue.clone(), agent.link.clone());
        let task = TaskGroup::current().spawn("the trace stream", async move {
            sender.send_all(&link).await;
            sender.is_on.store(false, Ordering::Relaxed);
            *sender.batch.lock() = TraceBatch::default();
        });
        (queue, task)
    }

    /// Returns a sink that queues every event and forwards it to `next`.
    pub(in crate::host) fn sink(self: &Arc<Self>, next: Arc<dyn TraceSink>) -> Arc<dyn TraceSink> {
        Arc::new(QueuedTrace { queue: self.clone(), next })
    }

    fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    fn push(&self, event: &Event, request: Option<&RequestInfo>) {
        if !self.is_on() {
            return;
        }
        let limit = if event.is_traffic() { MAX_TRAFFIC_EVENTS } else { MAX_EVENTS };
        let mut batch = self.batch.lock();
        if batch.events.len() >= limit {
            batch.dropped += 1;
            return;
        }
        let at_us = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
        batch.events.push(StreamedEvent { at_us, event: event.clone(), request: request.cloned() });
        if batch.events.len() == 1 {
            self.is_filled.notify_one();
        }
    }

    /// Sends batches until the link closes.
    async fn send_all(&self, link: &Link) {
        loop {
            self.is_filled.notified().await;
            let batch = std::mem::take(&mut *self.batch.lock());
            let Ok(body) = encode(&batch) else { return };
            let lost = batch.events.len() as u64 + batch.dropped;
            drop(batch);
            let (sender, response) = oneshot::channel();
            let on_response = Box::new(move |result| drop(sender.send(result)));
            // There is no timeout, because a retry would only queue more data for the supervisor.
            let result = match link.request(TRACE, &body, on_response) {
                Ok(_call) => response.await.unwrap_or(Err(LinkError::Closed)),
                Err(error) => Err(error),
            };
            match result {
                Ok(_) => {}
                Err(LinkError::Closed) => return,
                Err(_) => self.batch.lock().dropped += lost,
            }
            tokio::time::sleep(BATCH_INTERVAL).await;
        }
    }
}

struct QueuedTrace {
    queue: Arc<TraceQueue>,
    next: Arc<dyn TraceSink>,
}

impl TraceSink for QueuedTrace {
    fn emit(&self, at: Now, node: NodeId, event: Event) {
        self.queue.push(&event, None);
        self.next.emit(at, node, event);
    }

    fn traces_requests(&self) -> bool {
        self.queue.is_on() || self.next.traces_requests()
    }

    fn emit_request(&self, at: Now, node: NodeId, event: Event, request: &RequestInfo) {
        self.queue.push(&event, Some(request));
        self.next.forward_request(at, node, event, request);
    }
}

#[cfg(test)]
mod tests {
    use protocol::{Offset, TopicPartition};
    use replication::time::Instant;
    use replication::trace::{NoTrace, Why};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::mpsc;

    use super::super::link::{Connection, decode};
    use super::*;

    const NOW: Now = Now { monotonic: Instant::ZERO, wall_clock_ms: 0 };

    fn traffic(to: i64) -> Event {
        let (partition, why) = (TopicPartition::new("t", 0), Why::MaximalIsrHasIt);
        Event::HighWatermarkMoved { partition, from: Offset(to - 1), to: Offset(to), why }
    }

    #[test]
    fn nothing_is_queued_or_requested_until_the_supervisor_listens() {
        let queue = Arc::new(TraceQueue::default());
        let sink = queue.sink(Arc::new(NoTrace));
        sink.emit(NOW, NodeId(1), traffic(1));
        assert!(!sink.traces_requests());
        assert_eq!(queue.batch.lock().events.capacity(), 0);
    }

    #[tokio::test]
    async fn a_stalled_supervisor_gets_a_gap_and_never_blocks_the_node() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let far = listener.accept().await.unwrap().0;
        let ((link, driver), (_, supervisor)) = (Link::open(), Link::open());
        let (sender, mut requests) = mpsc::unbounded_channel();
        tokio::spawn(driver.run(Connection::new(near).unwrap(), Box::new(drop)));
        let on_request = Box::new(move |request| drop(sender.send(request)));
        tokio::spawn(supervisor.run(Connection::new(far).unwrap(), on_request));
        let queue = Arc::new(TraceQueue { is_on: true.into(), ..TraceQueue::default() });
        let sink = queue.sink(Arc::new(NoTrace));
        tokio::spawn(async move { queue.send_all(&link).await });

        sink.emit(NOW, NodeId(1), traffic(1));
        let stalled = requests.recv().await.unwrap();
        // This runtime has one thread, so an emit that waited for the supervisor would hang.
        (2..50_002).for_each(|offset| sink.emit(NOW, NodeId(1), traffic(offset)));
        let stopped = Event::NodeStopped { stopped: NodeId(1), why: Why::OperatorRequest };
        sink.emit(NOW, NodeId(1), stopped.clone());
        tokio::time::sleep(BATCH_INTERVAL * 3).await;
        assert!(requests.is_empty(), "one batch is in flight at a time");

        stalled.respond(encode(&()));
        let batch: TraceBatch = decode(&requests.recv().await.unwrap().body).unwrap();
        assert_eq!(batch.dropped, 50_000 - MAX_TRAFFIC_EVENTS as u64);
        assert_eq!(batch.events.len(), MAX_TRAFFIC_EVENTS + 1);
        assert_eq!(batch.events[0].event, traffic(2));
        assert_eq!(batch.events[MAX_TRAFFIC_EVENTS].event, stopped, "decisions outlast traffic");
    }
}
