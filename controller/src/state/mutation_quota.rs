//! The `controller_mutation_rate` quota (KIP-599): partitions created or deleted per second.
//!
//! Each client has a [`TokenBucket`] and each partition costs one token. A mutation of any size is
//! allowed while the balance is not negative. A client in debt gets a throttle time, for which the
//! broker mutes its connection. From CreateTopics v6, CreatePartitions v3 and DeleteTopics v5, its
//! mutations are rejected per topic with `THROTTLING_QUOTA_EXCEEDED`. Older versions lack that
//! error, so their mutations still apply. Requests that originate on a broker are exempt.
//!
//! As in Kafka, a new active controller starts with full buckets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::ErrorCode;
use protocol::messages::RequestBody;
use replication::quota::TokenBucket;
use replication::time::Instant;

use super::{ApiError, ControllerState, RequestContext};
use crate::image::quota::QuotaKey;

const KEY: &str = "controller_mutation_rate";
/// Bounds memory, since a client can use any number of client ids.
const MAX_BUCKETS: usize = 10_000;

/// Token buckets and the request being charged.
#[derive(Clone, Debug, Default)]
pub(super) struct MutationQuotas {
    buckets: BTreeMap<QuotaKey, TokenBucket>,
    current: Option<QuotaRequest>,
}

/// The current request, if its client has a quota.
#[derive(Clone, Debug)]
struct QuotaRequest {
    client: QuotaKey,
    quota: f64,
    is_strict: bool,
    now: Instant,
    throttle: Option<Duration>,
}

/// Whether this version supports `THROTTLING_QUOTA_EXCEEDED`. `None` if the API is exempt.
fn strictness(version: i16, request: &RequestBody) -> Option<bool> {
    match request {
        RequestBody::CreateTopics(_) => Some(version >= 6),
        RequestBody::CreatePartitions(_) => Some(version >= 3),
        RequestBody::DeleteTopics(_) => Some(version >= 5),
        _ => None,
    }
}

impl ControllerState {
    pub(super) fn begin_mutations(
        &mut self,
        context: &RequestContext,
        version: i16,
        request: &RequestBody,
        now: Instant,
    ) {
        self.mutations.current = None;
        let Some(user) = context.principal.strip_prefix("User:") else {
            return;
        };
        let Some(is_strict) = strictness(version, request) else {
            return;
        };
        let limits = self.image.quota_limits(KEY);
        let found = limits.find(&Arc::from(user), &Arc::from(context.client_id.as_str()));
        self.mutations.current = found.map(|(quota, client)| QuotaRequest {
            client,
            quota,
            is_strict,
            now,
            throttle: None,
        });
    }

    /// Charges for partitions about to be created or deleted.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` if the client must wait. Nothing is charged.
    pub(super) fn count_mutations(&mut self, partitions: usize) -> Result<(), ApiError> {
        let window = &self.config.quota_window;
        let MutationQuotas { buckets, current } = &mut self.mutations;
        let Some(QuotaRequest { client, quota, is_strict, now, throttle }) = current else {
            return Ok(());
        };
        let (quota, now) = (*quota, *now);
        if buckets.len() >= MAX_BUCKETS && !buckets.contains_key(client) {
            buckets.retain(|_, bucket| !bucket.is_full(window, quota, now));
            if buckets.len() >= MAX_BUCKETS {
                buckets.pop_first();
            }
        }
        let bucket =
            buckets.entry(client.clone()).or_insert_with(|| TokenBucket::full(window, quota, now));
        if *is_strict {
            let owed = bucket.owed(window, quota, now);
            if !owed.is_zero() {
                *throttle = Some(owed);
                return Err(ErrorCode::ThrottlingQuotaExceeded.into());
            }
        }
        bucket.take(window, quota, partitions as f64, now);
        if !*is_strict {
            let owed = bucket.owed(window, quota, now);
            *throttle = (!owed.is_zero()).then_some(owed);
        }
        Ok(())
    }

    /// Finishes the request and returns its throttle time, if any.
    pub(super) fn end_mutations(&mut self) -> Option<Duration> {
        self.mutations.current.take().and_then(|current| current.throttle)
    }
}
