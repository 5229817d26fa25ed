//! Per-API request statistics, like Kafka's `RequestMetrics`: versions, errors, timings and sizes.
//!
//! Statistics are sharded by connection to limit contention, and recording a request takes one
//! lock. They are allocated when a kind of request is first seen.

use std::array;
use std::sync::OnceLock;

use parking_lot::Mutex;
use protocol::{ApiKey, ErrorCode};

use crate::counting::{Counter, Snapshot};
use crate::network::RequestTimings;

/// Shards per request kind.
const SHARDS: usize = 4;
/// Exclusive upper bound on API versions.
const VERSIONS: usize = 32;
/// Exclusive upper bound on API keys. The three extra fetch kinds use the slots after it.
const KEYS: usize = 128;
/// One slot per request kind.
const SLOTS: usize = KEYS + 3;
/// Slots for error codes, starting at -1.
const ERRORS: usize = 192;

/// The key for request statistics: the API and, for Fetch, its origin and session type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RequestKind {
    /// The API.
    pub api_key: ApiKey,
    /// Whether this is a follower fetch.
    pub from_follower: bool,
    /// Whether this is an incremental fetch (KIP-227).
    pub is_incremental: bool,
}

impl RequestKind {
    fn slot(self) -> usize {
        match (self.from_follower, self.is_incremental) {
            (false, false) => {}
            (false, true) => return KEYS,
            (true, false) => return KEYS + 1,
            (true, true) => return KEYS + 2,
        }
        usize::try_from(self.api_key.to_i16()).map_or(KEYS - 1, |key| key.min(KEYS - 1))
    }
}

/// The histograms kept per request kind: times in microseconds, sizes in bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(usize)]
pub enum Measure {
    /// See [`RequestTimings::total`].
    Total,
    /// See [`RequestTimings::queue`].
    Queue,
    /// See [`RequestTimings::local`].
    Local,
    /// See [`RequestTimings::remote`].
    Remote,
    /// See [`RequestTimings::response_queue`].
    ResponseQueue,
    /// See [`RequestTimings::send`].
    Send,
    /// See [`RequestTimings::throttle`].
    Throttle,
    /// Request frame size.
    RequestBytes,
    /// Response frame size.
    ResponseBytes,
}

impl Measure {
    /// All measures, in discriminant order.
    pub const ALL: [Measure; 9] = [
        Measure::Total,
        Measure::Queue,
        Measure::Local,
        Measure::Remote,
        Measure::ResponseQueue,
        Measure::Send,
        Measure::Throttle,
        Measure::RequestBytes,
        Measure::ResponseBytes,
    ];
}

#[derive(Debug, Default)]
struct Shard {
    successes: u64,
    versions: [u64; VERSIONS],
    measures: [Snapshot; Measure::ALL.len()],
}

#[derive(Debug)]
struct KindCounters {
    shards: [Mutex<Shard>; SHARDS],
    errors: [Counter; ERRORS],
}

impl KindCounters {
    fn new() -> Box<Self> {
        Box::new(Self {
            shards: Default::default(),
            errors: array::from_fn(|_| Counter::default()),
        })
    }
}

/// The measurements of one completed request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Finished {
    /// The request kind.
    pub kind: RequestKind,
    /// The API version.
    pub version: i16,
    /// Time spent in each phase.
    pub times: RequestTimings,
    /// Request frame size.
    pub request_bytes: usize,
    /// Response bytes actually sent; 0 if there was no response.
    pub response_bytes: u64,
}

/// A snapshot of the statistics for one request kind.
#[derive(Clone, Debug)]
pub struct KindSnapshot {
    /// The request kind.
    pub kind: RequestKind,
    /// Request counts by version.
    pub versions: Vec<(i16, u64)>,
    /// Counts by error code, including `NONE`.
    pub errors: Vec<(ErrorCode, u64)>,
    /// In the order of [`Measure::ALL`].
    pub measures: Vec<Snapshot>,
}

/// Request statistics for one server.
#[derive(Debug)]
pub struct RequestMetrics {
    kinds: [OnceLock<Box<KindCounters>>; SLOTS],
}

impl Default for RequestMetrics {
    fn default() -> Self {
        Self { kinds: array::from_fn(|_| OnceLock::new()) }
    }
}

impl RequestMetrics {
    /// Records a completed request. `successes` is the number of `NONE` error codes in its
    /// response.
    pub fn record(&self, connection: u64, finished: &Finished, successes: u64) {
        let counters = self.of(finished.kind);
        let mut shard = counters.shards[connection as usize % SHARDS].lock();
        let version = usize::try_from(finished.version).unwrap_or(0).min(VERSIONS - 1);
        shard.versions[version] += 1;
        shard.successes += successes;
        let times = &finished.times;
        let parts = [
            (Measure::Total, times.total()),
            (Measure::Queue, times.queue),
            (Measure::Local, times.local),
            (Measure::Remote, times.remote),
            (Measure::ResponseQueue, times.response_queue),
            (Measure::Send, times.send),
            (Measure::Throttle, times.throttle),
        ];
        for (measure, time) in parts {
            shard.measures[measure as usize].record(time.as_micros() as u64);
        }
        shard.measures[Measure::RequestBytes as usize].record(finished.request_bytes as u64);
        shard.measures[Measure::ResponseBytes as usize].record(finished.response_bytes);
    }

    /// Counts one occurrence of an error code in a response.
    pub fn record_error(&self, kind: RequestKind, code: i16) {
        let slot = usize::try_from(code + 1).unwrap_or(0).min(ERRORS - 1);
        self.of(kind).errors[slot].add(1);
    }

    fn of(&self, kind: RequestKind) -> &KindCounters {
        self.kinds[kind.slot()].get_or_init(KindCounters::new)
    }

    /// Takes a snapshot of every request kind seen so far.
    pub fn numbers(&self) -> Vec<KindSnapshot> {
        let plain = ApiKey::ALL.iter().map(|key| (*key, false, false));
        let fetches = [(false, true), (true, false), (true, true)];
        let kinds =
            plain.chain(fetches.map(|(follower, changes)| (ApiKey::Fetch, follower, changes)));
        let kinds = kinds.map(|(api_key, from_follower, is_incremental)| RequestKind {
            api_key,
            from_follower,
            is_incremental,
        });
        kinds.filter_map(|kind| Some(numbers_of(kind, self.kinds[kind.slot()].get()?))).collect()
    }
}

fn numbers_of(kind: RequestKind, counters: &KindCounters) -> KindSnapshot {
    let mut measures = vec![Snapshot::default(); Measure::ALL.len()];
    let mut versions = [0; VERSIONS];
    let mut successes = 0;
    for shard in &counters.shards {
        let shard = shard.lock();
        successes += shard.successes;
        for (sum, version) in versions.iter_mut().zip(&shard.versions) {
            *sum += version;
        }
        for (snapshot, histogram) in measures.iter_mut().zip(&shard.measures) {
            snapshot.add(histogram);
        }
    }
    let errors = (-1..).zip(&counters.errors).map(|(code, count)| (code, count.get()));
    let errors = errors.chain([(0, successes)]);
    KindSnapshot {
        kind,
        versions: (0..).zip(versions).filter(|(_, count)| *count > 0).collect(),
        errors: errors
            .filter(|(_, count)| *count > 0)
            .map(|(code, count)| (ErrorCode::from_code(code), count))
            .collect(),
        measures,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn every_api_version_and_error_code_has_a_slot() {
        for key in ApiKey::ALL {
            assert!((0..KEYS as i16 - 1).contains(&key.to_i16()), "{key:?}");
            assert!((*key.served_versions().end() as usize) < VERSIONS - 1, "{key:?}");
        }
        for error in ErrorCode::ALL {
            assert!((-1..ERRORS as i16 - 2).contains(&error.code()), "{error:?}");
        }
    }

    #[test]
    fn requests_of_all_connections_are_summed_by_kind_version_and_error() {
        let metrics = RequestMetrics::default();
        let fetch = |from_follower, is_incremental| RequestKind {
            api_key: ApiKey::Fetch,
            from_follower,
            is_incremental,
        };
        let kind = fetch(false, false);
        let times = RequestTimings {
            queue: Duration::from_micros(1),
            local: Duration::from_micros(10),
            remote: Duration::from_micros(100),
            response_queue: Duration::from_micros(1000),
            send: Duration::from_micros(10_000),
            throttle: Duration::from_micros(7000),
        };
        for connection in 0..10 {
            let finished =
                Finished { kind, version: 12, times, request_bytes: 100, response_bytes: 7 };
            metrics.record(connection, &finished, 2);
        }
        metrics.record_error(kind, -1);
        metrics.record_error(fetch(true, false), 74);
        metrics.record_error(fetch(true, true), 6);
        let reported = metrics.numbers();
        let kinds: Vec<RequestKind> = reported.iter().map(|reported| reported.kind).collect();
        assert_eq!(kinds, [kind, fetch(true, false), fetch(true, true)]);
        assert_eq!(reported[0].versions, [(12, 10)]);
        let errors = [(ErrorCode::UnknownServerError, 1), (ErrorCode::None, 20)];
        assert_eq!(reported[0].errors, errors);
        let sums: Vec<u64> = reported[0].measures.iter().map(Snapshot::sum).collect();
        assert_eq!(sums, [111_110, 10, 100, 1000, 10_000, 100_000, 70_000, 1000, 70]);
        assert_eq!(reported[1].errors, [(ErrorCode::FencedLeaderEpoch, 1)]);
    }
}
