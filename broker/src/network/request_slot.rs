//! Completion and cancellation of a connection's in-flight request, from any thread. The slot is
//! reused for every request, so a request that completes inline needs no allocation or wake-up.
//!
//! Requests have sequence numbers, so a [`Cancellation`] that outlives its request cannot affect
//! the next one.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use protocol::messages::ResponseBody;

/// The result of a request. Each connection has one at a time and moves it once, so boxing the
/// response would only add an allocation.
#[derive(Debug)]
#[allow(clippy::large_enum_variant)]
pub(super) enum Outcome {
    /// Send this response.
    Response(ResponseBody),
    /// Send the response (none for `acks=0`), then mute the connection until the deadline
    /// (KIP-219).
    Throttled(Box<(Option<ResponseBody>, tokio::time::Instant)>),
    /// Continue with the next request: Produce with `acks=0` has no response (P04).
    NoResponse,
    /// Close the connection.
    Close,
}

type Callback = Box<dyn FnOnce() + Send>;

/// The slot of one connection.
#[derive(Default)]
pub(super) struct RequestSlot {
    state: Mutex<SlotState>,
}

#[derive(Default)]
struct SlotState {
    /// Sequence number of the current or most recent request.
    sequence: u64,
    in_flight: bool,
    outcome: Option<Outcome>,
    /// When the outcome was set, if the connection task was waiting.
    completed_at: Option<Instant>,
    on_cancel: Option<Callback>,
    peer_gone: bool,
    stopping: bool,
    /// The connection ends with a TCP reset, without waiting for the request in flight.
    is_reset: bool,
    waker: Option<Waker>,
}

impl SlotState {
    fn keep_waker(&mut self, waker: &Waker) {
        match &mut self.waker {
            Some(kept) if kept.will_wake(waker) => {}
            kept => *kept = Some(waker.clone()),
        }
    }
}

impl fmt::Debug for RequestSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.lock();
        f.debug_struct("RequestSlot")
            .field("sequence", &state.sequence)
            .field("in_flight", &state.in_flight)
            .field("peer_gone", &state.peer_gone)
            .finish_non_exhaustive()
    }
}

impl RequestSlot {
    /// Opens the slot for the next request.
    pub(super) fn begin(self: &Arc<Self>) -> (Reply, Cancellation) {
        let mut state = self.state.lock();
        assert!(!state.in_flight, "request {} is still in flight", state.sequence);
        state.sequence += 1;
        state.in_flight = true;
        state.outcome = None;
        state.completed_at = None;
        let cancellation = Cancellation { slot: Arc::clone(self), sequence: state.sequence };
        (Reply { slot: Some(Arc::clone(self)) }, cancellation)
    }

    /// Takes the outcome if it is ready, which frees the slot.
    pub(super) fn try_take(&self) -> Option<Outcome> {
        // Drop the callback after the lock is released: its destructor may use this slot.
        let (outcome, _stale) = take(&mut self.state.lock())?;
        Some(outcome)
    }

    /// Waits for the outcome and frees the slot. Also returns when the outcome was set. After a
    /// reset the request stays in flight, so that closing the connection cancels it.
    pub(super) async fn outcome(&self) -> (Outcome, Option<Instant>) {
        poll_fn(|context| {
            let mut state = self.state.lock();
            let Some((outcome, stale)) = take(&mut state) else {
                if state.is_reset {
                    return Poll::Ready((Outcome::Close, None));
                }
                state.keep_waker(context.waker());
                return Poll::Pending;
            };
            let completed_at = state.completed_at;
            drop(state);
            drop(stale);
            Poll::Ready((outcome, completed_at))
        })
        .await
    }

    /// Waits until a stop is requested.
    pub(super) async fn stop_requested(&self) {
        poll_fn(|context| {
            let mut state = self.state.lock();
            if state.stopping {
                return Poll::Ready(());
            }
            state.keep_waker(context.waker());
            Poll::Pending
        })
        .await
    }

    /// Whether a stop has been requested.
    pub(super) fn is_stopping(&self) -> bool {
        self.state.lock().stopping
    }

    /// Requests that the connection close once the in-flight request completes.
    pub(super) fn request_stop(&self) {
        let waker = {
            let mut state = self.state.lock();
            state.stopping = true;
            state.waker.take()
        };
        wake(waker);
    }

    /// Requests that the connection be reset at once.
    pub(super) fn request_reset(&self) {
        self.state.lock().is_reset = true;
        self.request_stop();
    }

    /// Whether a reset has been requested.
    pub(super) fn is_reset(&self) -> bool {
        self.state.lock().is_reset
    }

    /// Marks the client as disconnected and runs the cancellation callback.
    pub(super) fn cancel(&self) {
        let callback = {
            let mut state = self.state.lock();
            state.peer_gone = true;
            state.on_cancel.take()
        };
        if let Some(callback) = callback {
            callback();
        }
    }

    fn complete(&self, outcome: Outcome) {
        let waker = {
            let mut state = self.state.lock();
            state.outcome = Some(outcome);
            state.completed_at = state.waker.is_some().then(Instant::now);
            state.waker.take()
        };
        wake(waker);
    }
}

fn take(state: &mut SlotState) -> Option<(Outcome, Option<Callback>)> {
    let outcome = state.outcome.take()?;
    state.in_flight = false;
    Some((outcome, state.on_cancel.take()))
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// A one-shot handle for responding to a request from any thread. Dropping it closes the
/// connection, so that a client never waits for a response that cannot arrive.
#[must_use = "dropping a reply closes the connection"]
pub struct Reply {
    slot: Option<Arc<RequestSlot>>,
}

impl Reply {
    /// Sends the response. The connection task encodes it in the version of the request.
    pub fn send(self, body: ResponseBody) {
        self.finish(Outcome::Response(body));
    }

    /// Sends the response, if any, and stops reading from the connection until `hold` has elapsed.
    pub fn send_and_mute(self, body: Option<ResponseBody>, hold: Duration) {
        let until = tokio::time::Instant::now() + hold;
        self.finish(Outcome::Throttled(Box::new((body, until))));
    }

    /// Completes the request without a response, as Produce with `acks=0` requires (P04).
    pub fn no_response(self) {
        self.finish(Outcome::NoResponse);
    }

    /// Closes the connection, which is how an error is signalled with `acks=0` (P04).
    pub fn close(self) {
        self.finish(Outcome::Close);
    }

    /// Like [`Reply::close`], with a TCP reset.
    pub(crate) fn reset(self) {
        if let Some(slot) = &self.slot {
            slot.request_reset();
        }
        self.close();
    }

    fn finish(mut self, outcome: Outcome) {
        if let Some(slot) = self.slot.take() {
            slot.complete(outcome);
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.take() {
            slot.complete(Outcome::Close);
        }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").field("open", &self.slot.is_some()).finish()
    }
}

/// Signals that the client of a request has disconnected. A half-close counts too, because the two
/// are indistinguishable. A delayed request should then respond with what it has or drop its
/// [`Reply`]; a write in progress should complete normally.
#[derive(Clone, Debug)]
pub struct Cancellation {
    slot: Arc<RequestSlot>,
    sequence: u64,
}

impl Cancellation {
    /// Whether the client has disconnected. Always false once the request has completed.
    pub fn is_cancelled(&self) -> bool {
        let state = self.slot.state.lock();
        state.peer_gone && state.sequence == self.sequence && state.in_flight
    }

    /// Runs `callback` when the client disconnects, or immediately if it already has. A later call
    /// replaces the callback, and completing the request drops it. It runs on the connection task
    /// and must not block.
    pub fn on_cancel(&self, callback: impl FnOnce() + Send + 'static) {
        let stale: Option<Callback> = {
            let mut state = self.slot.state.lock();
            let current = state.sequence == self.sequence && state.in_flight;
            match (current, state.peer_gone) {
                (true, false) => state.on_cancel.replace(Box::new(callback)),
                (false, _) => None,
                (true, true) => {
                    drop(state);
                    return callback();
                }
            }
        };
        drop(stale);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use protocol::messages::HeartbeatResponse;

    use super::*;

    fn slot() -> Arc<RequestSlot> {
        Arc::default()
    }

    fn counter() -> (Arc<AtomicUsize>, impl FnOnce() + Send + 'static + Clone) {
        let count = Arc::new(AtomicUsize::new(0));
        let inside = Arc::clone(&count);
        (count, move || {
            inside.fetch_add(1, Ordering::SeqCst);
        })
    }

    #[test]
    fn inline_response_is_available_immediately() {
        let slot = slot();
        let (reply, _) = slot.begin();
        assert!(slot.try_take().is_none());
        reply.send(ResponseBody::Heartbeat(HeartbeatResponse::default()));
        assert!(matches!(slot.try_take(), Some(Outcome::Response(_))));
    }

    #[test]
    fn a_dropped_reply_closes_the_connection() {
        let slot = slot();
        let (reply, _) = slot.begin();
        drop(reply);
        assert!(matches!(slot.try_take(), Some(Outcome::Close)));
    }

    #[test]
    fn cancelling_calls_the_callback_once() {
        let slot = slot();
        let (_reply, cancellation) = slot.begin();
        let (count, callback) = counter();
        cancellation.on_cancel(callback);
        slot.cancel();
        slot.cancel();
        assert!(cancellation.is_cancelled());
        assert_eq!(count.load(Ordering::SeqCst), 1);
    }

    #[test]
    fn callback_registered_after_disconnect_runs_immediately() {
        let slot = slot();
        slot.cancel();
        let (_reply, cancellation) = slot.begin();
        let (count, callback) = counter();
        cancellation.on_cancel(callback);
        assert_eq!(count.load(Ordering::SeqCst), 1);
    }

    #[test]
    fn stale_cancellation_does_not_affect_the_next_request() {
        let slot = slot();
        let (reply, old) = slot.begin();
        let (count, callback) = counter();
        old.on_cancel(callback.clone());
        reply.no_response();
        assert!(slot.try_take().is_some());
        let (_reply, new) = slot.begin();
        old.on_cancel(callback);
        slot.cancel();
        assert_eq!(count.load(Ordering::SeqCst), 0);
        assert!(!old.is_cancelled());
        assert!(new.is_cancelled());
    }

    #[tokio::test]
    async fn response_from_another_thread_wakes_the_connection() {
        let slot = slot();
        let (reply, _) = slot.begin();
        let waiting = slot.outcome();
        let sender = std::thread::spawn(move || reply.no_response());
        assert!(matches!(waiting.await, (Outcome::NoResponse, _)));
        sender.join().expect("the thread ends");
    }

    #[tokio::test]
    async fn a_request_to_stop_wakes_an_idle_connection() {
        let slot = slot();
        let other = Arc::clone(&slot);
        let stopper = std::thread::spawn(move || other.request_stop());
        slot.stop_requested().await;
        stopper.join().expect("the thread ends");
    }
}
