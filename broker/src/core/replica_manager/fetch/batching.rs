//! Lets one response to a follower carry the appends of several produce requests.
//!
//! A connection has one request in progress, so producers append in turns. If each append completed
//! the followers' fetches at once, each would cost a round trip to every follower. A host can
//! instead have a fetch read its records after the requests that are ready now. It never waits for
//! more to arrive.

use std::sync::OnceLock;

use parking_lot::Mutex;
use replication::partition::FetchReader;

use super::waiting::WaitingFetch;
use crate::core::replica_manager::ReplicaManager;

/// The followers' fetches that are satisfied, and in no purgatory. They read when they complete.
#[derive(Default)]
pub(in crate::core::replica_manager) struct ReadyFetches {
    /// At most one for each follower connection.
    fetches: Mutex<Vec<WaitingFetch>>,
    wake_host: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl std::fmt::Debug for ReadyFetches {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadyFetches").finish_non_exhaustive()
    }
}

impl ReadyFetches {
    pub(super) fn accepts(&self, reader: FetchReader) -> bool {
        matches!(reader, FetchReader::Replica(_)) && self.wake_host.get().is_some()
    }

    pub(in crate::core::replica_manager) fn drain(&self) -> Vec<WaitingFetch> {
        std::mem::take(&mut *self.fetches.lock())
    }
}

impl ReplicaManager {
    /// Turns batching on. After `wake_host`, the host runs the requests that are ready and then
    /// calls [`Self::complete_ready_fetches`]. Only the first call has an effect.
    pub(crate) fn batch_follower_fetches(&self, wake_host: Box<dyn Fn() + Send + Sync>) {
        let _ = self.ready_fetches.wake_host.set(wake_host);
    }

    pub(crate) fn complete_ready_fetches(&self) {
        for fetch in self.ready_fetches.drain() {
            self.complete_fetch(fetch, None);
        }
    }

    /// Completes a satisfied fetch, now or with the next batch.
    pub(super) fn complete_satisfied(&self, fetch: WaitingFetch) {
        let ready = &self.ready_fetches;
        let is_accepted = fetch.as_fetch().is_some_and(|fetch| ready.accepts(fetch.params.reader));
        match ready.wake_host.get().filter(|_| is_accepted) {
            Some(wake_host) => {
                ready.fetches.lock().push(fetch);
                wake_host();
            }
            None => self.complete_fetch(fetch, None),
        }
    }
}
