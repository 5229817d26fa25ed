//! The frames that one direction of a connection has read but not yet written.
//!
//! Frames of a stream stay in order, so a held frame blocks the rest of its stream. A Kafka
//! connection is a single stream, while HTTP/2 has one per request. The queue is bounded, and
//! applies backpressure like a full socket.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::faults::{FaultId, HeldVerdict};

/// The reader pauses once this much is queued.
const MAX_QUEUED_BYTES: usize = 8 << 20;

/// A queued frame.
#[derive(Debug)]
pub(super) struct Item {
    /// The HTTP/2 stream id, or 0 for Kafka and connection-level frames.
    pub(super) stream: u32,
    pub(super) bytes: Bytes,
    /// The earliest time at which it may be written.
    pub(super) due: Instant,
    pub(super) held: Option<FaultId>,
    /// Whether it counts towards its fault's held messages. Only a message's first frame does.
    pub(super) counts: bool,
    /// Whether it belongs to a streaming RPC, which cannot tolerate a gap.
    pub(super) is_streaming: bool,
    /// Bytes charged to the sender's flow-control window.
    pub(super) window: u32,
}

/// The writer's next action.
#[derive(Debug)]
pub(super) enum Next {
    Write(Bytes),
    /// Drop this frame, whose hold was removed with the discard option.
    Discard(Item),
    WaitUntil(Instant),
    Wait,
    End,
}

#[derive(Debug, Default)]
struct State {
    items: VecDeque<Item>,
    bytes: usize,
    /// Marks the end of input.
    has_ended: bool,
    /// Marks the writer as failed.
    is_broken: bool,
    last_due: Option<Instant>,
    /// Streams that lost a frame. Their later frames are discarded.
    dead: BTreeSet<u32>,
}

#[derive(Debug, Default)]
pub(super) struct FrameQueue {
    state: Mutex<State>,
    /// Wakes the single writer.
    changed: Notify,
    /// Wakes the single reader.
    capacity: Notify,
}

impl FrameQueue {
    /// Waits for free capacity. Returns `false` if the writer has failed.
    pub(super) async fn wait_for_capacity(&self) -> bool {
        loop {
            {
                let state = self.state.lock();
                if state.is_broken {
                    return false;
                }
                if state.bytes < MAX_QUEUED_BYTES {
                    return true;
                }
            }
            self.capacity.notified().await;
        }
    }

    /// Appends a frame, making it due no earlier than its predecessors.
    pub(super) fn push(&self, mut item: Item) {
        let mut state = self.state.lock();
        if state.dead.contains(&item.stream) {
            return;
        }
        item.due = state.last_due.map_or(item.due, |last| last.max(item.due));
        state.last_due = Some(item.due);
        state.bytes += item.bytes.len();
        state.items.push_back(item);
        drop(state);
        self.changed.notify_one();
    }

    /// Marks the end of input.
    pub(super) fn end(&self) {
        self.state.lock().has_ended = true;
        self.changed.notify_one();
    }

    /// Marks the writer as failed.
    pub(super) fn close_writer(&self) {
        self.state.lock().is_broken = true;
        self.capacity.notify_one();
    }

    /// Whether the reader has reached the end of input.
    pub(super) fn has_ended(&self) -> bool {
        self.state.lock().has_ended
    }

    /// Waits until a frame is added or the input ends.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The fault that is holding a stream, if any.
    pub(super) fn holds(&self, stream: u32) -> Option<FaultId> {
        let state = self.state.lock();
        state.items.iter().filter(|item| item.stream == stream).find_map(|item| item.held)
    }

    /// Removes a stream's frames, starting at the first held one. With `forever`, removes all its
    /// current and future frames.
    pub(super) fn purge(&self, stream: u32, forever: bool) -> Vec<Item> {
        let mut state = self.state.lock();
        if forever {
            state.dead.insert(stream);
        }
        let mut is_held = false;
        let (mut kept, mut purged) = (VecDeque::new(), Vec::new());
        for item in std::mem::take(&mut state.items) {
            is_held |= item.stream == stream && item.held.is_some();
            if item.stream == stream && (is_held || forever) {
                purged.push(item);
            } else {
                kept.push_back(item);
            }
        }
        state.items = kept;
        state.bytes -= purged.iter().map(|item| item.bytes.len()).sum::<usize>();
        drop(state);
        self.capacity.notify_one();
        purged
    }

    /// Drains the queue when its connection closes.
    pub(super) fn empty(&self) -> Vec<Item> {
        let mut state = self.state.lock();
        state.is_broken = true;
        state.bytes = 0;
        std::mem::take(&mut state.items).into()
    }

    /// Chooses the writer's next action, skipping streams that are still held.
    pub(super) fn next(&self, now: Instant, verdict_of: impl Fn(FaultId) -> HeldVerdict) -> Next {
        let mut state = self.state.lock();
        let mut blocked = BTreeSet::new();
        let mut found = None;
        for (at, item) in state.items.iter().enumerate() {
            match item.held.map(&verdict_of) {
                _ if blocked.contains(&item.stream) => {}
                Some(HeldVerdict::Wait) => {
                    blocked.insert(item.stream);
                }
                verdict => {
                    found = Some((at, item.due, verdict == Some(HeldVerdict::Discard)));
                    break;
                }
            }
        }
        let Some((at, due, is_discarded)) = found else {
            let is_over = state.has_ended && state.items.is_empty();
            return if is_over { Next::End } else { Next::Wait };
        };
        if due > now && !is_discarded {
            return Next::WaitUntil(due);
        }
        let Some(item) = state.items.remove(at) else {
            return Next::Wait;
        };
        state.bytes -= item.bytes.len();
        drop(state);
        self.capacity.notify_one();
        if is_discarded { Next::Discard(item) } else { Next::Write(item.bytes) }
    }
}
