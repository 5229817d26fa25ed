//! What a client is waiting for. A wait that lasts is a stall.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{ApiKey, ErrorCode};

use super::fact::{Fact, Kind, STALL_US};
use super::sentences;
use crate::NodeId;
use crate::journal::Delivery;
use crate::journal::history::{Call, Part, PartitionId};

/// The most partitions, connections or failed batches of one client that are remembered.
pub(super) const MAX_TRACKED: usize = 1000;
/// A producer that has not used a broker for this long is not affected by its outage.
pub(super) const RECENT_US: u64 = 5_000_000;
/// The default `delivery.timeout.ms`, after which a producer has given up a batch.
const DELIVERY_TIMEOUT_US: u64 = 120_000_000;

/// A wait that has not ended.
#[derive(Debug)]
pub(super) struct Wait {
    pub(super) since_us: u64,
    cause: String,
    /// When the cause became known.
    cause_us: u64,
    /// Whether only a fetch ends it. Heartbeats go on while a consumer's leader is down.
    pub(super) needs_fetch: bool,
    /// The partitions that it holds up, where they are known.
    affected: BTreeSet<PartitionId>,
}

impl Wait {
    pub(super) fn new(since_us: u64, cause: String, needs_fetch: bool) -> Self {
        Self { since_us, cause, cause_us: since_us, needs_fetch, affected: BTreeSet::new() }
    }

    fn for_partition(id: &PartitionId, since_us: u64, cause: &str, needs_fetch: bool) -> Self {
        let affected = BTreeSet::from([id.clone()]);
        Self { affected, ..Self::new(since_us, cause.to_owned(), needs_fetch) }
    }

    /// The wait for a response. Its broker may be healthy and waiting for another, so a failure or
    /// an outage before the wait is long enough to be a stall takes precedence as the cause.
    pub(super) fn for_response(request: Call<'_>) -> Self {
        let since_us = request.entry.at_us.saturating_sub(request.latency_us);
        let cause = format!(
            "waiting for {} to respond to {}",
            request.broker(),
            sentences::subject(request)
        );
        let written = request.parts().filter(|_| request.api == ApiKey::Produce);
        let (cause_us, affected) =
            (since_us.saturating_add(STALL_US), written.map(Part::id).collect());
        Self { since_us, cause, cause_us, needs_fetch: false, affected }
    }

    pub(super) fn stall_until(&self, at_us: u64) -> Fact {
        let mut stall = Fact::new(Kind::Stall, at_us, self.cause.clone());
        // A healthy partition also has a request in flight during another's stall.
        if at_us.saturating_sub(self.since_us) >= STALL_US {
            stall.affect(&self.affected);
        }
        Fact { from_us: self.since_us, cause_us: self.cause_us, ..stall }
    }

    /// The stall that the wait is if it ends at `at_us`, unless it is too short.
    pub(super) fn end(&self, at_us: u64) -> Option<Fact> {
        (at_us.saturating_sub(self.since_us) >= STALL_US).then(|| self.stall_until(at_us))
    }
}

/// A partition that a client writes or fetches.
#[derive(Debug, Default)]
struct Used {
    /// The broker that the client takes for its leader.
    node: Option<NodeId>,
    used_us: u64,
    is_fetched: bool,
    wait: Option<Wait>,
    fetch_offset: Option<i64>,
    /// The high watermark at which its fetches find nothing new, and the wait for that to advance.
    held_at: Option<(i64, Wait)>,
}

/// What a partition's leader has, which a consumer's own requests do not show.
#[derive(Debug)]
#[non_exhaustive]
pub struct LeaderState {
    high_watermark: i64,
    log_end: i64,
    outage: Option<String>,
}

impl LeaderState {
    /// `outage` describes a follower in the ISR that is stopped or frozen.
    pub fn new(high_watermark: i64, log_end: i64, outage: Option<String>) -> Self {
        Self { high_watermark, log_end, outage }
    }
}

/// Looks up the state of a partition's leader.
pub type Leaders<'a> = &'a dyn Fn(&PartitionId) -> Option<LeaderState>;

impl Used {
    fn waits(&self) -> impl Iterator<Item = &Wait> {
        self.wait.iter().chain(self.held_at.as_ref().map(|(_, wait)| wait))
    }

    fn begin_wait(&mut self, id: &PartitionId, since_us: u64, cause: &str) {
        self.wait.get_or_insert_with(|| Wait::for_partition(id, since_us, cause, self.is_fetched));
    }
}

/// The waits for single partitions, which go on while the client works on others. Methods that end
/// waits return the stalls among them.
#[derive(Debug, Default)]
pub(super) struct PartitionWaits(BTreeMap<(String, i32), Used>);

impl PartitionWaits {
    pub(super) fn open(&self) -> impl Iterator<Item = &Wait> {
        self.0.values().flat_map(Used::waits)
    }

    pub(super) fn on_outage(&mut self, at_us: u64, node: NodeId, cause: &str) {
        for (key, used) in self.0.iter_mut().filter(|(_, used)| used.node == Some(node)) {
            if used.is_fetched || at_us.saturating_sub(used.used_us) <= RECENT_US {
                used.begin_wait(key, at_us, cause);
            }
        }
    }

    /// A follower's outage stalls a consumer that has reached the high watermark. The stall
    /// outlasts the outage for as long as uncommitted records stay behind that same high watermark.
    pub(super) fn on_leaders(&mut self, at_us: u64, leaders: Leaders<'_>) -> Vec<Fact> {
        let mut stalls = Vec::new();
        for (id, used) in self.0.iter_mut().filter(|(_, used)| used.is_fetched) {
            let leader = leaders(id).filter(|it| used.fetch_offset >= Some(it.high_watermark));
            let is_held = |offset: i64| {
                let same = leader.as_ref().filter(|it| it.high_watermark == offset);
                same.is_some_and(|it| it.outage.is_some() || it.log_end > offset)
            };
            let ended = used.held_at.take_if(|(offset, _)| !is_held(*offset));
            stalls.extend(ended.and_then(|(_, wait)| wait.end(at_us)));
            if let Some(LeaderState { high_watermark, outage: Some(cause), .. }) = leader {
                let begin = || (high_watermark, Wait::for_partition(id, at_us, &cause, true));
                used.held_at.get_or_insert_with(begin);
            }
        }
        stalls
    }

    /// Ends the waits of the fetch session on `node`, whose responses list only what changed.
    pub(super) fn on_session_served(&mut self, at_us: u64, node: Option<NodeId>) -> Vec<Fact> {
        let served = self.0.values_mut().filter(|used| used.is_fetched && used.node == node);
        served.filter_map(|used| used.wait.take()?.end(at_us)).collect()
    }

    /// `is_blocked` means that the request failed while the client was waiting for it.
    pub(super) fn on_request(&mut self, request: Call<'_>, is_blocked: bool) -> Vec<Fact> {
        let (at_us, is_fetch) = (request.entry.at_us, request.is_fetch());
        if request.succeeded() && (request.is_leave() || request.assignment.is_some()) {
            let assigned = || request.assignment.iter().flatten();
            return self.retain(at_us, |topic, index| {
                assigned().any(|it| it.topic == topic && it.partitions.contains(&index))
            });
        }
        if request.delivery == Delivery::Pending || !(is_fetch || request.api == ApiKey::Produce) {
            return Vec::new();
        }
        let mut stalls = Vec::new();
        for part in request.parts() {
            if self.0.len() > MAX_TRACKED {
                self.0.pop_first();
            }
            let key = part.id();
            let used = self.0.entry(key.clone()).or_default();
            // A deposed leader can respond after the client has turned to its successor.
            if used.node != request.entry.node
                && used.node.is_some()
                && used.used_us > at_us.saturating_sub(request.latency_us)
            {
                continue;
            }
            if part.is_done() || part.error().is_some_and(|it| !it.is_retriable()) {
                stalls.extend(used.wait.take().and_then(|wait| wait.end(at_us)));
            } else if is_blocked {
                used.is_fetched = is_fetch;
                used.begin_wait(&key, at_us, &sentences::cause(request));
                // Its retries prove the stall so far, even if the producer then gives up.
                stalls
                    .extend(used.wait.as_ref().filter(|_| !is_fetch).and_then(|it| it.end(at_us)));
            } else {
                continue;
            }
            used.fetch_offset = part.partition.offset.or(used.fetch_offset);
            let has_moved = part.error() == Some(ErrorCode::NotLeaderOrFollower);
            (used.node, used.used_us, used.is_fetched) =
                (request.entry.node.filter(|_| !has_moved), at_us, is_fetch);
        }
        if is_fetch && request.succeeded() {
            stalls.extend(self.on_session_served(at_us, request.entry.node));
        } else if !is_fetch {
            for used in self.0.values_mut() {
                if at_us.saturating_sub(used.used_us) > DELIVERY_TIMEOUT_US {
                    used.wait = None;
                }
            }
        }
        stalls
    }

    /// Forgets the partitions that are not `kept`. A producer that did not return to one may have
    /// had nothing to send, so only a consumer's wait was a stall.
    pub(super) fn retain(&mut self, at_us: u64, kept: impl Fn(&str, i32) -> bool) -> Vec<Fact> {
        let mut stalls = Vec::new();
        self.0.retain(|(topic, index), used| {
            let is_kept = kept(topic, *index);
            let ended = used.waits().filter(|wait| !is_kept && wait.needs_fetch);
            stalls.extend(ended.filter_map(|wait| wait.end(at_us)));
            is_kept
        });
        stalls
    }
}
