//! Accumulates and orders the results of one read pass over a fetch's partitions.

use std::sync::Arc;

use protocol::ErrorCode;
use replication::partition::FetchReader;
use storage::LogError;

use super::LookupError;
use super::delayed::DelayedFetchPartition;
use super::fetch::FetchResult;
use crate::core::partition::{DeferredEffects, Partition};

/// The results of reading every partition once.
pub(super) struct ReadPass {
    pub(super) results: Vec<FetchResult>,
    /// Results for partitions absent from the metadata. They come last in the response.
    unknown: Vec<FetchResult>,
    pub(super) parked: Vec<DelayedFetchPartition>,
    pub(super) bytes: u64,
    pub(super) respond_now: bool,
    /// Whether every partition is local and has nothing left to read.
    pub(super) is_idle: bool,
    pub(super) deferred: Vec<(Arc<Partition>, DeferredEffects)>,
    pub(super) failures: Vec<(Arc<Partition>, LogError)>,
}

impl ReadPass {
    pub(super) fn with_capacity(partitions: usize) -> Self {
        Self {
            results: Vec::with_capacity(partitions),
            unknown: Vec::new(),
            parked: Vec::with_capacity(partitions),
            bytes: 0,
            respond_now: false,
            is_idle: true,
            deferred: Vec::new(),
            failures: Vec::new(),
        }
    }

    pub(super) fn add_missing(
        &mut self,
        result: FetchResult,
        missing: LookupError,
        reader: FetchReader,
    ) {
        self.is_idle = false;
        if missing.is_unknown() {
            self.respond_now |= matches!(reader, FetchReader::Replica(_));
            self.unknown.push(result);
        } else {
            self.respond_now = true;
            self.results.push(result);
        }
    }

    /// Takes the results in response order. As in Kafka, unknown topic ids precede unknown
    /// partitions.
    pub(super) fn results(&mut self) -> Vec<FetchResult> {
        self.unknown.sort_by_key(|result| result.error != ErrorCode::UnknownTopicId);
        self.results.append(&mut self.unknown);
        std::mem::take(&mut self.results)
    }
}
