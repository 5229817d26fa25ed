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
//!
//! Each file uses only those below it:
//!
//! | file | responsibility |
//! |---|---|
//! | `mod.rs` | reads, then responds or waits; completes a delayed fetch |
//! | `batching.rs` | postpones a response to a follower until the ready requests have appended |
//! | `waiting.rs` | the kinds of operation in the purgatory: fetches and other reads |
//! | `delayed.rs` | a waiting fetch, checked by [`replication::delayed_fetch::try_complete`] |
//! | `trace.rs` | the trace events of a response |
//! | `read_pass.rs` | one pass over the partitions, within the response's size limit |
//! | `partition_read.rs` | one partition: its records, and the follower's progress |
//! | `remote_read.rs` | the part of that below the local log start offset |
//! | `share_read.rs` | one partition for a share fetch: its batch headers |
//! | `types.rs` | parameters and results |

mod batching;
mod delayed;
mod partition_read;
mod read_pass;
mod remote_read;
mod share_read;
mod trace;
mod types;
mod waiting;

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use replication::fetch_session::FetchContext;
use replication::partition::FetchReader;
use replication::time::Instant;
use replication::trace::FetchCompletion;
use security::acl::Access;

use super::remote::FETCH_TIMEOUT;
use super::{DelayedRequest, ReplicaManager, RequestTrace};
use crate::core::partition::Partition;
pub(super) use batching::ReadyFetches;
use delayed::DelayedFetch;
pub(crate) use delayed::FetchKey;
use read_pass::{BytesRead, ReadPass};
pub(crate) use share_read::{SharePosition, ShareReadLimits};
use types::InitialOffsets;
use types::OnFetched;
pub use types::{FetchParams, FetchReply, FetchResult};
pub(crate) use types::{FollowerReports, error_result};
pub(crate) use waiting::DelayedRead;
pub(super) use waiting::WaitingFetch;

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
        // The producers that this fetch acknowledges may append again before it is answered.
        let is_batched = is_complete
            && pass.commits_and_returns_records()
            && self.ready_fetches.accepts(params.reader);
        let follower_reports = std::mem::take(&mut pass.follower_reports);
        let awaited = std::mem::take(&mut pass.awaited);
        let (results, sent, served) = pass.finish();
        if is_complete && !is_batched {
            if let Some(trace) = trace {
                self.trace_fetch(*trace, None, (&params, &context), (&results, &served));
            }
            reply(context, results, follower_reports, &|| self.count_bytes_out(&params, &sent));
            return None;
        }
        if !awaited.is_empty() {
            params.max_wait = self.dynamic_timeout(FETCH_TIMEOUT);
            params.min_bytes = params.min_bytes.max(1);
        }
        let deadline = now.monotonic + params.max_wait;
        if let Some(trace) = &mut trace {
            trace.is_delayed = !is_batched;
        }
        let fetch = DelayedFetch {
            manager: Arc::downgrade(self),
            sequence: self.delayed_fetches.fetch_add(1, Ordering::Relaxed),
            params,
            access,
            wait,
            awaited,
            context,
            reply,
            completion: Cell::new(None),
            initial: if is_batched { InitialOffsets::of(&results) } else { Default::default() },
            trace,
        };
        if is_batched {
            self.complete_satisfied(WaitingFetch::Fetch(fetch));
            return None;
        }
        let keys = FetchKey::all_of(&fetch);
        match self.park(&self.fetches, WaitingFetch::Fetch(fetch), &keys, deadline) {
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

    /// `fetch.max.bytes`: the size limit for a response.
    pub(crate) fn fetch_max_bytes(&self) -> i32 {
        self.config.fetch_max_bytes
    }

    /// The sequence number and arrival time of a new [`DelayedRead`].
    pub(crate) fn begin_delayed_read(&self) -> (u64, Instant) {
        (self.delayed_fetches.fetch_add(1, Ordering::Relaxed), self.now().monotonic)
    }

    /// Adds a read to the purgatory. It completes before this returns if it is satisfied.
    pub(crate) fn delay_read(
        &self,
        fetch: Box<dyn DelayedRead>,
        sequence: u64,
        keys: &[FetchKey],
        deadline: Instant,
    ) {
        let fetch = WaitingFetch::Other { sequence, fetch };
        if let Err(fetch) = self.park(&self.fetches, fetch, keys, deadline) {
            self.complete_fetch(fetch, None);
        }
    }

    /// Completes the share fetches that a change under `key` has satisfied. No lock may be held.
    pub(crate) fn wake_share_fetches(&self, key: &FetchKey) {
        self.complete_oldest_first(self.fetches.check(key));
    }

    /// Completes the delayed fetches that a change to `partition` has satisfied.
    pub(super) fn wake_fetches(&self, partition: &Partition) {
        let name = partition.id().topic_partition.clone();
        let mut satisfied = self.fetches.check(&FetchKey::Partition(name));
        for session in partition.subscribed_sessions() {
            satisfied.extend(self.fetches.check(&FetchKey::Session(session)));
        }
        self.complete_oldest_first(satisfied);
    }

    fn complete_oldest_first(&self, mut satisfied: Vec<WaitingFetch>) {
        satisfied.sort_by_key(WaitingFetch::sequence);
        for fetch in satisfied {
            self.complete_satisfied(fetch);
        }
    }

    /// Completes a delayed fetch by reading its partitions again. `forced` is the reason if its
    /// condition was not satisfied.
    pub(super) fn complete_fetch(&self, fetch: WaitingFetch, forced: Option<FetchCompletion>) {
        let fetch = match fetch {
            WaitingFetch::Fetch(fetch) => fetch,
            WaitingFetch::Other { fetch, .. } => return fetch.complete(forced),
        };
        let DelayedFetch {
            params,
            access,
            wait,
            mut context,
            reply,
            completion,
            initial,
            trace,
            ..
        } = fetch;
        let mut pass = ReadPass::new(self, &params, access.as_ref(), self.now(), trace.is_some());
        pass.read_again(&mut context, &wait);
        let follower_reports = std::mem::take(&mut pass.follower_reports);
        let (mut results, sent, served) = pass.finish();
        initial.restore(&mut results);
        if let Some(trace) = trace {
            let completion = forced.or(completion.get());
            self.trace_fetch(*trace, completion, (&params, &context), (&results, &served));
        }
        reply(context, results, follower_reports, &|| self.count_bytes_out(&params, &sent));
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
