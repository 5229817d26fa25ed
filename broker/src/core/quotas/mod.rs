//! Client quota enforcement (KIP-13, KIP-55, KIP-124, KIP-219).
//!
//! | quota | measures | when exceeded |
//! |---|---|---|
//! | `producer_byte_rate` | Produce request bytes | the write proceeds and the client is throttled |
//! | `consumer_byte_rate` | consumer Fetch response bytes | empty response, not charged; throttled |
//! | `consumer_byte_rate` | ShareFetch response bytes | the records are sent and the client is throttled |
//! | `request_percentage` | handler time, as a percentage of one thread | throttled for at most one window; a Fetch returns nothing |
//! | `connection_creation_rate` | connections per address (KIP-612) | not charged; closed after at most one window |
//!
//! A throttled client gets its response immediately, with the throttle time set, and its connection
//! is then muted for that time. Follower fetches and WriteTxnMarkers are exempt, and acks=0 is
//! exempt from `request_percentage`. Unauthenticated clients are the user `ANONYMOUS`. The
//! controller measures `controller_mutation_rate`, and the broker applies the throttle time that it
//! returns.
//!
//! Differences from Kafka: clients without a quota are not measured, so a new quota starts from
//! zero usage. Time spent sending a response is not charged, because it occupies no thread.
//! Forwarded requests are charged only on the broker. A throttled ShareFetch keeps its records:
//! Kafka drops them, so they stay locked until they time out and lose a delivery attempt.
//!
//! With no quotas configured, the cost per request is one atomic load.

mod sensors;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use controller::ImageDelta;
use controller::image::ClientQuotas;
use controller::image::quota::{QuotaKey, QuotaLimits};
use parking_lot::{Mutex, RwLock};
use replication::quota::QuotaWindow;
use replication::time::Instant;

use super::CallContext;
use super::host::ClientIdentity;
use sensors::Sensors;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::core::quota_names::*;

/// The resource that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Produced,
    Fetched,
    HandlerTime,
    Connections,
}

impl Kind {
    const ALL: [Kind; 4] = [Kind::Produced, Kind::Fetched, Kind::HandlerTime, Kind::Connections];

    fn key(self) -> &'static str {
        match self {
            Kind::Produced => "producer_byte_rate",
            Kind::Fetched => "consumer_byte_rate",
            Kind::HandlerTime => "request_percentage",
            Kind::Connections => "connection_creation_rate",
        }
    }
}

#[derive(Debug, Default)]
struct KindQuotas {
    limits: RwLock<Arc<QuotaLimits>>,
    sensors: Mutex<Sensors>,
}

/// A broker's client quotas and usage. Clones share state.
#[derive(Clone, Debug)]
pub struct QuotaManager {
    window: QuotaWindow,
    is_on: Arc<AtomicBool>,
    kinds: Arc<[KindQuotas; 4]>,
}

/// The client, size and handler time of one metered request.
#[derive(Debug)]
pub struct Meter {
    user: Arc<str>,
    client_id: Arc<str>,
    request_bytes: usize,
    started: Instant,
    /// Nanoseconds in the handler, once it has returned.
    handled: AtomicU64,
}

const STILL_RUNNING: u64 = u64::MAX;

impl Meter {
    pub(crate) fn stop(&self, now: Instant) {
        let nanos = now.since(self.started).as_nanos() as u64;
        self.handled.store(nanos, Ordering::Relaxed);
    }

    fn handler_time(&self, now: Instant) -> Duration {
        match self.handled.load(Ordering::Relaxed) {
            STILL_RUNNING => now.since(self.started),
            nanos => Duration::from_nanos(nanos),
        }
    }
}

impl QuotaManager {
    /// Creates a manager with no quotas.
    pub fn new(window: QuotaWindow) -> Self {
        Self { window, is_on: Arc::default(), kinds: Default::default() }
    }

    /// Whether any client has a quota.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Applies quota changes from the metadata.
    pub fn on_metadata(&self, quotas: &ClientQuotas, delta: &ImageDelta) {
        if delta.quotas_changed {
            self.set_limits(&|key| QuotaLimits::of(quotas, key));
        }
    }

    /// Replaces the limits of every quota type with those that `limits_of` returns for its key.
    pub(crate) fn set_limits(&self, limits_of: &dyn Fn(&str) -> QuotaLimits) {
        let mut is_on = false;
        for kind in Kind::ALL {
            let limits = limits_of(kind.key());
            // The connection quota is enforced on accept and needs no request metering.
            is_on |= kind != Kind::Connections && !limits.is_empty();
            *self.of(kind).limits.write() = Arc::new(limits);
        }
        self.is_on.store(is_on, Ordering::Relaxed);
    }

    /// Identifies the client to the controller, which enforces the mutation quota (KIP-599).
    pub fn client_identity(&self, context: &CallContext) -> ClientIdentity {
        let client_id = context.client_id.clone().unwrap_or_default();
        ClientIdentity { user: context.principal().name().into(), client_id }
    }

    fn of(&self, kind: Kind) -> &KindQuotas {
        &self.kinds[kind as usize]
    }

    pub(crate) fn meter(&self, context: &CallContext, now: Instant) -> Meter {
        Meter {
            user: context.principal().name().into(),
            client_id: context.client_id.as_deref().unwrap_or_default().into(),
            request_bytes: context.request_bytes,
            started: now,
            handled: AtomicU64::new(STILL_RUNNING),
        }
    }

    /// Records usage and returns the throttle time.
    fn charge(&self, kind: Kind, meter: &Meter, amount: f64, now: Instant) -> Duration {
        let quotas = self.of(kind);
        let limits = Arc::clone(&quotas.limits.read());
        let Some((quota, key)) = limits.find(&meter.user, &meter.client_id) else {
            return Duration::ZERO;
        };
        quotas.sensors.lock().record(&self.window, key, amount, now).excess(quota)
    }

    pub(crate) fn charge_handler(&self, meter: &Meter, now: Instant) -> Duration {
        let percent_seconds = meter.handler_time(now).as_secs_f64() * 100.0;
        let throttle = self.charge(Kind::HandlerTime, meter, percent_seconds, now);
        throttle.min(self.window.length)
    }

    /// Charges a completed Produce request and returns the throttle time.
    pub fn on_produced(&self, meter: &Meter, acks: i16, now: Instant) -> Duration {
        let throttle = self.charge(Kind::Produced, meter, meter.request_bytes as f64, now);
        if acks == 0 { throttle } else { throttle.max(self.charge_handler(meter, now)) }
    }

    /// Charges a consumer's Fetch response and returns the throttle time. If that is not zero, the
    /// bytes are refunded and the caller must send an empty response.
    pub fn on_fetched(&self, meter: &Meter, bytes: usize, now: Instant) -> Duration {
        let by_handler = self.charge_handler(meter, now);
        let by_bytes = self.charge(Kind::Fetched, meter, bytes as f64, now);
        let throttle = by_handler.max(by_bytes);
        if !throttle.is_zero() {
            self.charge(Kind::Fetched, meter, -(bytes as f64), now);
        }
        throttle
    }

    /// Charges a ShareFetch response and returns the throttle time. Its records are already
    /// acquired, so the response is sent in any case.
    pub(crate) fn on_share_fetched(&self, meter: &Meter, bytes: usize, now: Instant) -> Duration {
        self.charge(Kind::Fetched, meter, bytes as f64, now).max(self.charge_handler(meter, now))
    }

    /// Charges a new connection. Returns zero to accept it, or the delay before closing it.
    pub fn on_connection(&self, address: IpAddr, now: impl FnOnce() -> Instant) -> Duration {
        let quotas = self.of(Kind::Connections);
        let Some(quota) = quotas.limits.read().find_address(address) else {
            return Duration::ZERO;
        };
        let (now, key) =
            (now(), QuotaKey { user: None, client_id: Some(address.to_string().into()) });
        let mut sensors = quotas.sensors.lock();
        let measured = sensors.record(&self.window, key.clone(), 1.0, now);
        let throttle = measured.excess(quota).min(self.window.length);
        if !throttle.is_zero() {
            sensors.record(&self.window, key, -1.0, now);
        }
        throttle
    }

    /// The largest Fetch response that the client's quota could ever admit.
    pub fn max_fetch_bytes(&self, meter: &Meter) -> i32 {
        let limits = Arc::clone(&self.of(Kind::Fetched).limits.read());
        let limit = limits.find(&meter.user, &meter.client_id);
        limit.map_or(i32::MAX, |(quota, _)| self.window.max_burst(quota) as i32)
    }
}

#[cfg(test)]
mod tests;
