//! The client side of a fetch session: builds requests and validates responses.
//!
//! The owner reports changes through [`FetchSessionHandler::set`] and
//! [`FetchSessionHandler::remove`], so building a request costs time proportional to the changes.
//! Any failure discards the session and makes the next request a full fetch, which is always safe.
//!
//! Invariant: while a request is in flight, `desired[k].sent` is the state that the server has for
//! `k` if the request arrives.

use super::context::{ERROR_NONE, FETCH_SESSION_ID_NOT_FOUND};
use super::{PartitionFetch, PartitionKey};
use protocol::types::{SessionEpoch, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// The session fields of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionMetadata {
    /// The session id, or 0 for none.
    pub id: SessionId,
    /// The session epoch.
    pub epoch: SessionEpoch,
}

impl SessionMetadata {
    /// Requests a new session.
    pub const INITIAL: SessionMetadata =
        SessionMetadata { id: SessionId::NONE, epoch: SessionEpoch::INITIAL };

    /// Whether these fields denote a full fetch.
    pub fn is_full(&self) -> bool {
        self.epoch == SessionEpoch::INITIAL || self.epoch == SessionEpoch::FINAL
    }

    /// Closes this session and requests a new one.
    fn close_and_reopen(self) -> SessionMetadata {
        SessionMetadata { id: self.id, epoch: SessionEpoch::INITIAL }
    }
}

/// The session-dependent contents of the next Fetch request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionFetch {
    /// Session id and epoch.
    pub metadata: SessionMetadata,
    /// All partitions in a full request; new or changed partitions in an incremental one.
    pub to_send: Vec<(PartitionKey, PartitionFetch)>,
    /// Partitions to forget; empty in a full request.
    pub to_forget: Vec<PartitionKey>,
}

/// The result of validating a response against the session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResponseVerdict {
    /// Process the response's partitions.
    Accept,
    /// Discard the response. The next request is a full fetch.
    Reset,
}

#[derive(Clone, Debug)]
struct DesiredFetch {
    fetch: PartitionFetch,
    /// The parameters last sent to the server in this session.
    sent: Option<PartitionFetch>,
    /// The sort key in a full request; lower values come first.
    order: u64,
}

/// The client side of a session with one broker.
#[derive(Clone, Debug)]
pub struct FetchSessionHandler {
    desired: BTreeMap<PartitionKey, DesiredFetch>,
    changed: BTreeSet<PartitionKey>,
    /// Removed partitions that the server still has, with the parameters last sent.
    pending_removals: BTreeMap<PartitionKey, PartitionFetch>,
    next: SessionMetadata,
    next_order: u64,
}

impl Default for FetchSessionHandler {
    fn default() -> Self {
        Self::new()
    }
}

impl FetchSessionHandler {
    /// Creates a handler with no session and no partitions.
    pub fn new() -> Self {
        Self {
            desired: BTreeMap::new(),
            changed: BTreeSet::new(),
            pending_removals: BTreeMap::new(),
            next: SessionMetadata::INITIAL,
            next_order: 0,
        }
    }

    /// Adds a partition or updates its parameters, starting with the next request.
    pub fn set(&mut self, key: PartitionKey, fetch: PartitionFetch) {
        if let Some(desired) = self.desired.get_mut(&key) {
            if desired.fetch != fetch {
                desired.fetch = fetch;
                self.changed.insert(key);
            }
            return;
        }
        let order = self.take_order();
        // If a removal has not been sent yet, the server still has the previous parameters.
        let sent = self.pending_removals.remove(&key);
        self.desired.insert(key.clone(), DesiredFetch { fetch, sent, order });
        self.changed.insert(key);
    }

    /// Removes a partition, starting with the next request.
    pub fn remove(&mut self, key: &PartitionKey) {
        if let Some(desired) = self.desired.remove(key) {
            self.changed.remove(key);
            if let Some(sent) = desired.sent {
                self.pending_removals.insert(key.clone(), sent);
            }
        }
    }

    /// Moves a partition to the end of full requests. The server rotates partitions only within a
    /// session (S05), so a sessionless client must do it itself.
    pub fn move_to_end(&mut self, key: &PartitionKey) {
        let order = self.next_order;
        if let Some(desired) = self.desired.get_mut(key) {
            desired.order = order;
            self.next_order += 1;
        }
    }

    fn take_order(&mut self) -> u64 {
        self.next_order += 1;
        self.next_order - 1
    }

    /// The parameters last sent for a partition in this session, to which a response corresponds.
    pub fn sent(&self, key: &PartitionKey) -> Option<&PartitionFetch> {
        self.desired.get(key)?.sent.as_ref()
    }

    /// Whether the server is known to hold the partition in this session.
    fn server_holds(&self, key: &PartitionKey) -> bool {
        self.pending_removals.contains_key(key) || self.sent(key).is_some()
    }

    /// The number of partitions to fetch.
    pub fn len(&self) -> usize {
        self.desired.len()
    }

    /// Whether there are no partitions to fetch.
    pub fn is_empty(&self) -> bool {
        self.desired.is_empty()
    }

    /// Whether the next request is full.
    pub fn next_is_full(&self) -> bool {
        self.next.is_full()
    }

    /// Builds the next request. Must be followed by [`Self::on_response`] or [`Self::on_failure`].
    pub fn build(&mut self) -> SessionFetch {
        if self.next.is_full() { self.build_full() } else { self.build_incremental() }
    }

    fn build_full(&mut self) -> SessionFetch {
        self.changed.clear();
        self.pending_removals.clear();
        if self.next.epoch == SessionEpoch::FINAL {
            return SessionFetch {
                metadata: self.next,
                to_send: Vec::new(),
                to_forget: Vec::new(),
            };
        }
        let mut ordered: Vec<(u64, &PartitionKey, PartitionFetch)> = Vec::new();
        for (key, desired) in &mut self.desired {
            desired.sent = Some(desired.fetch);
            ordered.push((desired.order, key, desired.fetch));
        }
        ordered.sort_unstable_by_key(|(order, _, _)| *order);
        let to_send = ordered.into_iter().map(|(_, key, fetch)| (key.clone(), fetch)).collect();
        SessionFetch { metadata: self.next, to_send, to_forget: Vec::new() }
    }

    fn build_incremental(&mut self) -> SessionFetch {
        let mut to_send = Vec::with_capacity(self.changed.len());
        for key in std::mem::take(&mut self.changed) {
            if let Some(desired) = self.desired.get_mut(&key)
                && desired.sent != Some(desired.fetch)
            {
                desired.sent = Some(desired.fetch);
                to_send.push((key, desired.fetch));
            }
        }
        let to_forget = std::mem::take(&mut self.pending_removals).into_keys().collect();
        SessionFetch { metadata: self.next, to_send, to_forget }
    }

    /// Validates the response to the last request. `partitions` are those in the response.
    pub fn on_response<'a>(
        &mut self,
        error_code: i16,
        session_id: SessionId,
        throttled: bool,
        partitions: impl Iterator<Item = &'a PartitionKey>,
    ) -> ResponseVerdict {
        if error_code != ERROR_NONE {
            self.next = if error_code == FETCH_SESSION_ID_NOT_FOUND {
                SessionMetadata::INITIAL
            } else {
                self.next.close_and_reopen()
            };
            return ResponseVerdict::Reset;
        }
        let mut returned = 0;
        let mut all_known = true;
        for key in partitions {
            returned += 1;
            all_known &= self.server_holds(key);
        }
        if self.next.is_full() {
            self.on_full_response(session_id, throttled, returned, all_known)
        } else if !all_known {
            self.next = self.next.close_and_reopen();
            ResponseVerdict::Reset
        } else {
            self.next = if session_id == SessionId::NONE {
                SessionMetadata::INITIAL
            } else {
                SessionMetadata { id: self.next.id, epoch: self.next.epoch.next() }
            };
            ResponseVerdict::Accept
        }
    }

    fn on_full_response(
        &mut self,
        session_id: SessionId,
        throttled: bool,
        returned: usize,
        all_known: bool,
    ) -> ResponseVerdict {
        let expected = self.desired.values().filter(|desired| desired.sent.is_some()).count()
            + self.pending_removals.len();
        // A throttled full response is empty (KIP-219). Any other must contain every partition.
        if (returned == 0 && throttled && expected > 0) || !all_known || returned != expected {
            self.next = SessionMetadata::INITIAL;
            return ResponseVerdict::Reset;
        }
        self.next = if session_id == SessionId::NONE {
            SessionMetadata::INITIAL
        } else {
            SessionMetadata { id: session_id, epoch: SessionEpoch::INITIAL.next() }
        };
        ResponseVerdict::Accept
    }

    /// Handles a failed request or lost response, after which the server's state is unknown.
    pub fn on_failure(&mut self) {
        self.next = self.next.close_and_reopen();
    }

    /// Makes the next request close the session without creating a new one.
    pub fn close(&mut self) {
        self.next = SessionMetadata { id: self.next.id, epoch: SessionEpoch::FINAL };
    }
}
