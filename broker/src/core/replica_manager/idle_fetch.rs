//! Fast path for idle consumers. If no partition has changed since the session's last empty fetch,
//! skip the log reads and the purgatory registration.
//!
//! A fetch is idle if it is at the end of every partition, without errors, and its session has no
//! updates to report (S04). Another read would give the same result while the partitions' change
//! counters stay the same.
//!
//! When an idle fetch times out, its session keeps the purgatory watch, and the watch keeps an
//! [`IdleFetch`]. The session's next fetch reuses both if its parameters match. A change to any
//! watched partition drops the cached state, so an abandoned session cannot keep a deleted
//! partition's files open. Debug builds verify each skipped read.
//!
//! Followers are excluded because every fetch reports their progress. So are consumers that might
//! later be redirected to a preferred read replica (K01).

use std::sync::Arc;

use protocol::ErrorCode;
use replication::fetch_session::FetchContext;
use replication::partition::{FetchIsolation, FetchReader};
use replication::purgatory::{Expired, StandingWatch};
use replication::time::Now;

use super::ReplicaManager;
use super::delayed::{DelayedFetch, DelayedFetchPartition, DelayedRequest};
use super::fetch::{FetchParams, FetchReply};

/// A purgatory registration that a session's fetches reuse.
type SessionWatch = StandingWatch<DelayedFetch>;

/// The state of a completed idle fetch, cached for the session's next fetch.
struct IdleFetch {
    reader: FetchReader,
    isolation: FetchIsolation,
    client_rack: String,
    partitions: Arc<Vec<DelayedFetchPartition>>,
}

impl IdleFetch {
    fn matches(&self, params: &FetchParams) -> bool {
        self.reader == params.reader
            && self.isolation == params.isolation
            && self.client_rack == params.client_rack
    }
}

/// Whether no partition has changed since it was read.
fn all_unchanged(partitions: &[DelayedFetchPartition]) -> bool {
    partitions.iter().all(DelayedFetchPartition::is_unchanged)
}

impl ReplicaManager {
    /// Whether a fetch is eligible for the fast path.
    pub(super) fn may_be_idle(&self, params: &FetchParams, context: &FetchContext) -> bool {
        let has_nearer = self.config.rack_aware_selector && !params.client_rack.is_empty();
        let reads = matches!(params.reader, FetchReader::Consumer | FetchReader::OldConsumer);
        reads && !has_nearer && context.is_incremental()
    }

    /// Delays a fetch without reading, if the session's previous fetch was idle and nothing has
    /// changed.
    ///
    /// # Errors
    /// Returns the context and callback if the partitions must be read.
    pub(super) fn try_idle_fetch(
        self: &Arc<Self>,
        params: &FetchParams,
        context: FetchContext,
        reply: FetchReply,
        now: Now,
    ) -> Result<Option<DelayedRequest>, (FetchContext, FetchReply)> {
        let waits = params.min_bytes > 0 && !params.max_wait.is_zero();
        let watch =
            context.take_cached_state().and_then(|watch| watch.downcast::<SessionWatch>().ok());
        let cached = watch.as_ref().and_then(|watch| watch.take_cached_state());
        let idle = cached
            .and_then(|cached| cached.downcast::<IdleFetch>().ok())
            .filter(|idle| waits && idle.matches(params) && all_unchanged(&idle.partitions));
        let (Some(watch), Some(idle)) = (watch, idle) else { return Err((context, reply)) };
        let partitions = idle.partitions;
        for parked in partitions.iter() {
            parked.partition.counts().on_fetched(ErrorCode::None);
        }
        let deadline = now.monotonic + params.max_wait;
        let params = params.clone();
        let fetch = DelayedFetch { params, partitions, is_idle: true, context, reply };
        let watched = self.fetches.watch_again(*watch, fetch, deadline);
        Ok(self.park_fetch(watched, deadline))
    }

    /// Completes a fetch that has timed out.
    pub(super) fn complete_expired_fetch(&self, expired: Expired<DelayedFetch>) {
        let Expired { operation: fetch, standing } = expired;
        match standing {
            Some(watch) if fetch.is_idle && all_unchanged(&fetch.partitions) => {
                self.complete_idle_fetch(fetch, watch)
            }
            _ => self.complete_fetch(fetch),
        }
    }

    fn complete_idle_fetch(&self, mut fetch: DelayedFetch, watch: SessionWatch) {
        if cfg!(debug_assertions) {
            self.assert_still_idle(&mut fetch);
        }
        let DelayedFetch { params, partitions, context, reply, .. } = fetch;
        let FetchParams { reader, isolation, client_rack, .. } = params;
        let cached = IdleFetch { reader, isolation, client_rack, partitions: partitions.clone() };
        watch.cache_state(Box::new(cached));
        // A change just before the state was cached would not have invalidated it.
        if !all_unchanged(&partitions) {
            drop(watch.take_cached_state());
        }
        drop(partitions);
        context.cache_state(Box::new(watch));
        reply(context, Vec::new(), &|| {});
    }

    /// Asserts that a real read would also return nothing, barring a concurrent change or a new
    /// disk failure.
    fn assert_still_idle(&self, fetch: &mut DelayedFetch) {
        let waited = Some(&fetch.partitions[..]);
        let mut pass = self.read_all(&fetch.params, &mut fetch.context, waited, self.now());
        let results = pass.results();
        if results.iter().any(|result| result.error == ErrorCode::KafkaStorageError) {
            return;
        }
        assert!(
            !fetch.context.includes_any(&results) || !all_unchanged(&fetch.partitions),
            "a partition changed without incrementing its change counter: {results:?}"
        );
    }
}
