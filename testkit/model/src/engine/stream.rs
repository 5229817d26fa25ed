//! Writes batches on a schedule while other actions break the cluster, each exactly once.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use broker::internal::INPUT_CLIENT_ID;
use protocol::ErrorCode;
use testkit_client::responses;

use super::state::{partition, serving};
use super::{Engine, Run};
use crate::NodeId;
use crate::action::{Acks, Produce};
use crate::driver::{Driver, Pending, Request};
use crate::error::{Error, Result};

/// A leader that is cut off from its followers holds a batch for this long.
const PRODUCE_TIMEOUT_MS: u64 = 500;
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// Outlasts any outage that a step can sleep through.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(660);

/// An idempotent producer that never waits for a response, and that client faults spare.
#[derive(Default)]
pub struct InputStream {
    /// Each batch, with the time from which it is to be sent.
    queue: VecDeque<(Duration, Produce)>,
    /// The request for the first batch. A retry repeats its sequence number.
    request: Option<Request>,
    /// Its response, and when to give up on that.
    pending: Option<(Pending, Duration)>,
    retry_at: Duration,
    /// The leader of each partition. It is looked up again for a retry.
    leaders: BTreeMap<(String, i32), NodeId>,
    /// The connections whose last request got its response.
    idle: BTreeMap<NodeId, Pending>,
}

impl fmt::Debug for InputStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InputStream").field("batches", &self.queue.len()).finish_non_exhaustive()
    }
}

impl InputStream {
    /// Adds a batch that is due at this [time](Driver::now), and follows those added before.
    pub fn push(&mut self, due: Duration, batch: Produce) {
        let (producer, timeout_ms) = (Some(INPUT_CLIENT_ID.to_owned()), Some(PRODUCE_TIMEOUT_MS));
        self.queue.push_back((due, Produce { producer, timeout_ms, acks: Acks::All, ..batch }));
    }

    /// Makes each batch due later.
    pub fn postpone(&mut self, delay: Duration) {
        self.queue.iter_mut().for_each(|(due, _)| *due += delay);
    }

    /// Whether every batch has been acknowledged.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Reads the response that has arrived, and sends the next batch if it is due.
    ///
    /// # Errors
    /// A batch has been rejected for good, or could not be delivered in time.
    pub fn poll(&mut self, engine: &Engine, driver: &mut dyn Driver) -> Result<()> {
        engine.inspect(driver, |run| self.receive(run).and_then(|()| self.send(run)))
    }

    fn receive(&mut self, run: &mut Run<'_>) -> Result<()> {
        let now = run.driver.now();
        let Some((pending, deadline)) = self.pending.take() else { return Ok(()) };
        if !run.driver.has_response(&pending) {
            self.pending = (now < deadline).then_some((pending, deadline));
            return Ok(());
        }
        let connection = run.driver.keep_connection(&pending);
        let response = run.driver.receive(pending).ok().flatten();
        let node = self.request.as_ref().map(|request| request.node);
        self.idle.extend(node.zip(connection).filter(|_| response.is_some()));
        let response = response.and_then(|body| responses::of_produce(body).ok());
        let result = response.map(|it| (ErrorCode::from_code(it.error_code), it.base_offset));
        match (result, self.queue.front()) {
            (Some((ErrorCode::None, base_offset)), Some((_, batch))) => {
                run.note_acknowledged(batch, base_offset);
                (_, self.request) = (self.queue.pop_front(), None);
            }
            (Some((error, _)), Some((_, batch))) if !error.is_retriable() => {
                return Err(undelivered(batch, &error));
            }
            _ => self.retry_at = now + RETRY_BACKOFF,
        }
        Ok(())
    }

    fn send(&mut self, run: &mut Run<'_>) -> Result<()> {
        let (now, next) = (run.driver.now(), self.queue.front().filter(|_| self.pending.is_none()));
        let Some((due, batch)) = next.filter(|(due, _)| now >= self.retry_at.max(*due)) else {
            return Ok(());
        };
        if now > *due + DELIVERY_TIMEOUT {
            return Err(undelivered(batch, &format!("no leader took it in {DELIVERY_TIMEOUT:?}")));
        }
        self.retry_at = now + RETRY_BACKOFF;
        let id = (batch.topic.clone(), batch.partition);
        if self.request.is_some() || !self.leaders.contains_key(&id) {
            let snapshot = run.driver.snapshot(false)?;
            let found = partition(&snapshot, &batch.topic, batch.partition).ok();
            let Some(served) = found.filter(|found| serving(&snapshot, found).is_ok()) else {
                return Ok(());
            };
            self.leaders.insert(id.clone(), served.leader);
        }
        let node = self.leaders[&id];
        let request = match self.request.take() {
            Some(earlier) => Request { node, ..earlier },
            None => {
                let values = Vec::from_iter(batch.value_texts().map(|(_, value)| value));
                run.engine.ledger().sent(&batch.topic, batch.partition, &values, false);
                run.produce_request(batch, node)?
            }
        };
        let sent = match self.idle.remove(&node) {
            Some(connection) => run.driver.send_behind(&connection, request.clone()),
            None => run.driver.send_as(INPUT_CLIENT_ID, request.clone()),
        };
        if let Ok(pending) = sent {
            (self.pending, self.retry_at) = (Some((pending, now + request.timeout)), now);
        }
        self.request = Some(request);
        Ok(())
    }
}

fn undelivered(batch: &Produce, cause: &dyn fmt::Display) -> Error {
    let Produce { topic, partition, .. } = batch;
    Error::wrong_state(format!("cannot stream input to {topic}-{partition}: {cause}"))
}
