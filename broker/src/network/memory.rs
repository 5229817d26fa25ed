//! Bounds the memory that requests take across all connections.
//!
//! - A large frame reserves its size from `queued.max.request.bytes` before it is read, and returns
//!   it when its handler returns. Reserving the whole frame at once prevents a deadlock between
//!   partly read frames. Small frames need no reservation, so a stalled sender cannot block
//!   heartbeats or follower fetches.
//! - A request is decoded within a small budget ([`protocol::budget`]). One that exceeds it is
//!   *expensive*: it waits, undecoded, for the single permit to use the full budget.
//!
//! Neither is held while a request is delayed or its response is sent, because that time depends on
//! other clients.

use std::sync::Arc;

use protocol::ApiKey;
use protocol::budget::DEFAULT_BUDGET_BYTES;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The budget of requests that may run concurrently: about 16,000 elements.
const ORDINARY_BUDGET_BYTES: usize = 16 * 1024 * 1024;

/// The request memory of one server.
#[derive(Debug)]
pub(super) struct RequestMemory {
    /// One permit per byte of `queued.max.request.bytes`, if it is set.
    pool: Option<Arc<Semaphore>>,
    expensive: Arc<Semaphore>,
    full_budget_bytes: usize,
}

impl RequestMemory {
    pub(super) fn new(max_request_bytes: usize, queued_bytes: Option<usize>) -> RequestMemory {
        // A smaller pool could never admit the largest frame.
        let permits = |bytes: usize| bytes.max(max_request_bytes).min(Semaphore::MAX_PERMITS);
        RequestMemory {
            pool: queued_bytes.map(|bytes| Arc::new(Semaphore::new(permits(bytes)))),
            expensive: Arc::new(Semaphore::new(1)),
            full_budget_bytes: DEFAULT_BUDGET_BYTES.max(max_request_bytes.saturating_mul(2)),
        }
    }

    /// Whether `queued.max.request.bytes` is set.
    pub(super) fn has_pool(&self) -> bool {
        self.pool.is_some()
    }

    /// Waits, in arrival order, until the pool has room for a frame. `None` if there is no pool.
    pub(super) async fn reserve(&self, frame_bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permits = u32::try_from(frame_bytes).unwrap_or(u32::MAX);
        self.pool.clone()?.acquire_many_owned(permits).await.ok()
    }

    /// Waits for the permit to use the full budget. The semaphore is never closed.
    pub(super) async fn expensive_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.expensive).acquire_owned().await.ok()
    }

    /// The decoding budget of a request, with or without the permit.
    pub(super) fn budget_bytes(&self, api_key: ApiKey, is_expensive: bool) -> usize {
        match (api_key, is_expensive) {
            // Each element yields dozens of configs. The handlers bound these responses.
            (ApiKey::DescribeConfigs | ApiKey::CreateTopics, false) => ORDINARY_BUDGET_BYTES / 16,
            (_, false) => ORDINARY_BUDGET_BYTES,
            // The group id is copied into each partition's record, and again into the batch.
            (ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit, true) => self.full_budget_bytes / 4,
            (_, true) => self.full_budget_bytes,
        }
    }
}
