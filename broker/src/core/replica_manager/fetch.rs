//! The fetch path for consumers and followers.
//!
//! A read pass yields a position and a file slice for each partition, without copying records. If
//! there is too little data, the request waits in the purgatory. Completion reads again from
//! scratch, but does not update follower state a second time. An incremental fetch reads only the
//! active partitions of its session; any other fetch reads all that it names.
//!
//! A fetch completes immediately (F02) if its maximum wait is zero, it names no known partition, it
//! has enough bytes, a partition has an error, the reader's log diverges, or there is a preferred
//! read replica.
//!
//! Partitions missing from the metadata come last in the response. As in Kafka, they do not end a
//! consumer's wait for its other partitions, which would cause a busy loop. They do end a
//! follower's, because the leader's metadata will catch up soon. A partition deleted during the
//! wait keeps its position in the response. Denied partitions also come last and end no wait.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use protocol::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, Records};
use replication::EpochEndOffset;
use replication::fetch_session::{
    FetchContext, PartitionKey, PartitionResult, PartitionSlot, ResultFacts,
};
use replication::partition::{FetchIsolation, FetchReader};
use replication::trace::FetchCompletion;
use security::acl::Access;
use storage::AbortedTransaction;

use super::delayed::DelayedRequest;
use super::delayed_fetch::{DelayedFetch, FetchKey};
use super::read_pass::{BytesRead, ReadPass};
use super::{ReplicaManager, RequestTrace};
use crate::core::partition::Partition;

/// The request-level parameters of a fetch.
#[derive(Clone, Debug)]
pub struct FetchParams {
    /// The request's version.
    pub version: i16,
    /// The consumer or follower that is fetching.
    pub reader: FetchReader,
    /// The follower's broker epoch; [`BrokerEpoch::NONE`] from consumers and old versions.
    pub replica_epoch: BrokerEpoch,
    /// The upper bound on visible offsets.
    pub isolation: FetchIsolation,
    /// The maximum time to wait for `min_bytes`.
    pub max_wait: Duration,
    /// The amount of data that completes the fetch early.
    pub min_bytes: i32,
    /// The response size limit, which only the first batch may exceed.
    pub max_bytes: i32,
    /// The consumer's rack; empty for none.
    pub client_rack: String,
    /// The request's listener. A preferred read replica must be reachable on it.
    pub listener: Arc<str>,
}

impl FetchParams {
    pub(super) fn reader_id(&self) -> NodeId {
        match self.reader {
            FetchReader::Replica(id) => id,
            FetchReader::Consumer | FetchReader::OldConsumer => NodeId::NONE,
        }
    }
}

/// The result for one partition.
#[derive(Clone, Debug)]
pub struct FetchResult {
    /// The partition's slot in the fetch session.
    pub slot: PartitionSlot,
    /// The partition as the request names it.
    pub key: PartitionKey,
    /// The topic's name, where it is known.
    pub topic: Option<Arc<str>>,
    /// The error code; `NONE` on success.
    pub error: ErrorCode,
    /// -1 on error.
    pub high_watermark: Offset,
    /// -1 on error.
    pub last_stable_offset: Offset,
    /// -1 on error.
    pub log_start_offset: Offset,
    /// The point where the reader's log diverges from this one.
    pub diverging_epoch: Option<EpochEndOffset>,
    /// Aborted transactions in the fetched range, for `read_committed`. `None` is null on the wire.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// The replica to read from instead.
    pub preferred_read_replica: Option<NodeId>,
    /// The batches.
    pub records: Records,
    /// Current leader and epoch. Set only with `NOT_LEADER_OR_FOLLOWER` or `FENCED_LEADER_EPOCH`
    /// (KIP-951).
    pub current_leader: Option<(NodeId, LeaderEpoch)>,
}

impl PartitionResult for FetchResult {
    fn slot(&self) -> PartitionSlot {
        self.slot
    }

    fn facts(&self) -> ResultFacts {
        ResultFacts {
            records_bytes: self.records.len(),
            high_watermark: self.high_watermark,
            log_start_offset: self.log_start_offset,
            error_code: self.error.code(),
            has_preferred_read_replica: self.preferred_read_replica.is_some(),
            has_diverging_epoch: self.diverging_epoch.is_some(),
        }
    }
}

/// Receives the session context, the results in read order, and a callback that counts the records
/// as sent. Call that before responding, and only if the response includes the records.
pub type FetchReply = Box<dyn FnOnce(FetchContext, Vec<FetchResult>, &dyn Fn()) + Send>;

/// The removal offsets that a follower must receive with the records (T13).
pub(crate) type RemovalOffsets = BTreeMap<PartitionSlot, Offset>;

/// A [`FetchReply`] that also receives the removal offsets.
pub(crate) type OnFetched =
    Box<dyn FnOnce(FetchContext, Vec<FetchResult>, RemovalOffsets, &dyn Fn()) + Send>;

impl ReplicaManager {
    /// Reads the partitions and calls `reply`, immediately or later. If the fetch is delayed,
    /// returns a handle for cancelling the wait.
    pub fn fetch(
        self: &Arc<Self>,
        params: FetchParams,
        context: FetchContext,
        reply: FetchReply,
    ) -> Option<DelayedRequest> {
        let reply: OnFetched =
            Box::new(|context, results, _, count_sent| reply(context, results, count_sent));
        self.fetch_as(None, params, context, self.trace_request(Default::default), reply)
    }

    /// Like [`Self::fetch`], for a caller that has started the request's trace. Reads only the
    /// partitions that `access` allows.
    pub(crate) fn fetch_as(
        self: &Arc<Self>,
        access: Option<Access>,
        mut params: FetchParams,
        mut context: FetchContext,
        mut trace: Option<Box<RequestTrace>>,
        reply: OnFetched,
    ) -> Option<DelayedRequest> {
        params.max_bytes = params.max_bytes.min(self.config.fetch_max_bytes);
        params.min_bytes = params.min_bytes.min(params.max_bytes);
        let now = self.now();
        let mut pass = ReadPass::new(self, &params, access.as_ref(), now, trace.is_some());
        let wait = pass.read(&mut context);
        let is_complete = pass.is_complete(&wait);
        let removal_offsets = std::mem::take(&mut pass.removal_offsets);
        let (results, sent, served) = pass.finish();
        if is_complete {
            if let Some(trace) = trace {
                self.trace_fetch(*trace, None, (&params, &context), (&results, &served));
            }
            reply(context, results, removal_offsets, &|| self.count_bytes_out(&params, &sent));
            return None;
        }
        let deadline = now.monotonic + params.max_wait;
        let keys = wait.keys();
        if let Some(trace) = &mut trace {
            trace.is_delayed = true;
        }
        let fetch = DelayedFetch {
            manager: Arc::downgrade(self),
            sequence: self.delayed_fetches.fetch_add(1, Ordering::Relaxed),
            params,
            access,
            wait,
            context,
            reply,
            completion: Cell::new(None),
            trace,
        };
        match self.park(&self.fetches, fetch, &keys, deadline) {
            Ok(handle) => {
                let manager = Arc::downgrade(self);
                Some(DelayedRequest::new(move || {
                    let Some(manager) = manager.upgrade() else { return };
                    if let Some(fetch) = manager.fetches.cancel(&handle) {
                        manager.complete_fetch(fetch, Some(FetchCompletion::ClientDisconnected));
                    }
                }))
            }
            Err(fetch) => {
                self.complete_fetch(fetch, None);
                None
            }
        }
    }

    /// Completes the delayed fetches that a change to `partition` has satisfied, oldest first.
    pub(super) fn wake_fetches(&self, partition: &Partition) {
        let name = partition.id().topic_partition.clone();
        let mut satisfied = self.fetches.check(&FetchKey::Partition(name));
        for session in partition.subscribed_sessions() {
            satisfied.extend(self.fetches.check(&FetchKey::Session(session)));
        }
        satisfied.sort_by_key(|fetch| fetch.sequence);
        for fetch in satisfied {
            self.complete_fetch(fetch, None);
        }
    }

    /// Completes a delayed fetch by reading its partitions again. `forced` is the reason if its
    /// condition was not satisfied.
    pub(super) fn complete_fetch(&self, fetch: DelayedFetch, forced: Option<FetchCompletion>) {
        let DelayedFetch { params, access, wait, mut context, reply, completion, trace, .. } =
            fetch;
        let mut pass = ReadPass::new(self, &params, access.as_ref(), self.now(), trace.is_some());
        pass.read_again(&mut context, &wait);
        let removal_offsets = std::mem::take(&mut pass.removal_offsets);
        let (results, sent, served) = pass.finish();
        if let Some(trace) = trace {
            let completion = forced.or(completion.get());
            self.trace_fetch(*trace, completion, (&params, &context), (&results, &served));
        }
        reply(context, results, removal_offsets, &|| self.count_bytes_out(&params, &sent));
    }

    /// Records a response's bytes in the metrics and the replication throttle.
    fn count_bytes_out(&self, params: &FetchParams, sent: &BytesRead) {
        let is_follower = matches!(params.reader, FetchReader::Replica(_));
        for (partition, bytes) in sent {
            if is_follower {
                self.counts.replication_bytes_out.add(*bytes as u64);
                self.record_sent_to_follower(partition, *bytes);
            } else {
                partition.counts().bytes_out.add(*bytes as u64);
            }
        }
    }
}
