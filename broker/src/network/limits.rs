//! Enforces the connection counts and creation rates, which can change at run time.
//!
//! As in Kafka, a connection over the per-IP limit is closed immediately, while one over a total or
//! a rate waits. If there are several listeners, the inter-broker listener is exempt from the
//! broker-wide total and rate, so that clients cannot starve replication.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::config::{ConnectionLimits, ConnectionQuotas};

/// A creation rate allows a burst of this duration's worth of connections.
const BURST: Duration = Duration::from_secs(1);

/// Counts open connections against the limits.
#[derive(Debug)]
pub(crate) struct ConnectionQuota {
    quotas: watch::Sender<ConnectionQuotas>,
    counts: Mutex<Counts>,
    /// Notified when a connection closes or the limits change.
    room: Notify,
}

#[derive(Debug, Default)]
struct Counts {
    total: usize,
    per_ip: BTreeMap<IpAddr, usize>,
    per_listener: BTreeMap<Arc<str>, usize>,
    pacer: Pacer,
    listener_pacers: BTreeMap<Arc<str>, Pacer>,
}

/// A listener, as far as the limits are concerned.
#[derive(Clone, Debug)]
pub(super) struct QuotaListener {
    /// The lowercase name, as in config keys.
    key: Arc<str>,
    pub(super) is_protected: bool,
}

impl QuotaListener {
    pub(super) fn new(name: &str, is_protected: bool) -> QuotaListener {
        QuotaListener { key: name.to_ascii_lowercase().into(), is_protected }
    }
}

/// A permit for one open connection, released on drop.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    quota: Arc<ConnectionQuota>,
    ip: IpAddr,
    listener: Arc<str>,
}

/// Spaces events to a rate.
#[derive(Debug, Default)]
struct Pacer {
    /// When the events so far would have finished at the rate.
    finished_at: Option<Instant>,
}

impl Pacer {
    /// Records an event and returns its delay. As in Kafka, a rate of 0 allows one per second.
    fn delay(&mut self, per_second: Option<u32>, now: Instant) -> Duration {
        let Some(per_second) = per_second else { return Duration::ZERO };
        let start = self.finished_at.map_or(now, |at| at.max(now));
        let finished_at = start + Duration::from_secs(1) / per_second.max(1);
        self.finished_at = Some(finished_at);
        finished_at.duration_since(now).saturating_sub(BURST)
    }
}

impl ConnectionQuota {
    pub(super) fn new(limits: ConnectionLimits) -> Arc<ConnectionQuota> {
        let quotas = watch::Sender::new(ConnectionQuotas { limits, ..Default::default() });
        Arc::new(ConnectionQuota { quotas, counts: Mutex::default(), room: Notify::new() })
    }

    /// Replaces the limits.
    pub(crate) fn update(&self, quotas: ConnectionQuotas) {
        self.quotas.send_replace(quotas);
        self.room.notify_waiters();
    }

    /// Watches the limits.
    pub(super) fn subscribe(&self) -> watch::Receiver<ConnectionQuotas> {
        self.quotas.subscribe()
    }

    /// `max.connections`.
    pub(super) fn max_connections(&self) -> usize {
        self.quotas.borrow().limits.total
    }

    /// Issues a permit, or returns `None` if `ip` has reached its limit.
    pub(super) fn admit(
        self: &Arc<Self>,
        listener: &QuotaListener,
        ip: IpAddr,
    ) -> Option<ConnectionPermit> {
        let limit = {
            let limits = &self.quotas.borrow().limits;
            *limits.per_ip_overrides.get(&ip).unwrap_or(&limits.per_ip)
        };
        let mut counts = self.counts.lock();
        let open = counts.per_ip.get(&ip).copied().unwrap_or(0);
        if open >= limit {
            return None;
        }
        counts.per_ip.insert(ip, open + 1);
        *counts.per_listener.entry(Arc::clone(&listener.key)).or_default() += 1;
        counts.total += 1;
        Some(ConnectionPermit { quota: Arc::clone(self), ip, listener: Arc::clone(&listener.key) })
    }

    /// Whether `max.connections` has been reached.
    fn is_full(&self) -> bool {
        let limit = self.max_connections();
        self.counts.lock().total >= limit
    }

    fn has_room(&self, listener: &QuotaListener) -> bool {
        let limit = self.quotas.borrow().listener_totals.get(&*listener.key).copied();
        let open = self.counts.lock().per_listener.get(&listener.key).copied().unwrap_or(0);
        limit.is_none_or(|limit| open < limit as usize)
            && (listener.is_protected || !self.is_full())
    }

    /// Records a new connection and returns how long the creation rates delay it.
    fn creation_delay(&self, listener: &QuotaListener, now: Instant) -> Duration {
        let (rate, own_rate) = {
            let quotas = self.quotas.borrow();
            (quotas.creation_rate, quotas.listener_rates.get(&*listener.key).copied())
        };
        let mut counts = self.counts.lock();
        let delay = counts.pacer.delay(rate.filter(|_| !listener.is_protected), now);
        let own = counts.listener_pacers.entry(Arc::clone(&listener.key)).or_default();
        delay.max(own.delay(own_rate, now))
    }

    /// Waits until the rates and totals allow `listener` another connection.
    pub(super) async fn wait_for_room(&self, listener: &QuotaListener) {
        let delay = self.creation_delay(listener, Instant::now());
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        loop {
            let changed = self.room.notified();
            if self.has_room(listener) {
                return;
            }
            changed.await;
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.quota.counts.lock();
        counts.total -= 1;
        if let Some(open) = counts.per_listener.get_mut(&self.listener) {
            *open -= 1;
        }
        if let Some(open) = counts.per_ip.get_mut(&self.ip) {
            *open -= 1;
            if *open == 0 {
                counts.per_ip.remove(&self.ip);
            }
        }
        drop(counts);
        self.quota.room.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn clients() -> QuotaListener {
        QuotaListener::new("CLIENTS", false)
    }

    #[test]
    fn per_ip_limit_and_overrides_are_enforced() {
        let quota = ConnectionQuota::new(ConnectionLimits {
            per_ip: 1,
            per_ip_overrides: BTreeMap::from([(ip(2), 2), (ip(3), 0)]),
            ..Default::default()
        });
        let admit = |last| quota.admit(&clients(), ip(last));
        let first = admit(1);
        assert!(first.is_some() && admit(1).is_none());
        let _second = admit(2);
        let _third = admit(2).expect("two allowed");
        assert!(admit(2).is_none() && admit(3).is_none());
        drop(first);
        assert!(admit(1).is_some(), "the permit was released");
    }

    #[tokio::test]
    async fn full_server_waits_for_a_released_permit_or_a_higher_limit() {
        for raises_limit in [false, true] {
            let quota = ConnectionQuota::new(ConnectionLimits { total: 1, ..Default::default() });
            let mut permit = quota.admit(&clients(), ip(1));
            let waiting = tokio::spawn({
                let quota = Arc::clone(&quota);
                async move { quota.wait_for_room(&clients()).await }
            });
            tokio::task::yield_now().await;
            assert!(!waiting.is_finished());
            if raises_limit {
                quota.update(ConnectionQuotas::default());
            } else {
                drop(permit.take());
            }
            waiting.await.expect("the waiter wakes up");
        }
    }

    #[test]
    fn a_listener_total_applies_only_to_that_listener() {
        let quota = ConnectionQuota::new(ConnectionLimits::default());
        let listener_totals = BTreeMap::from([("clients".to_owned(), 1)]);
        quota.update(ConnectionQuotas { listener_totals, ..Default::default() });
        let permit = quota.admit(&clients(), ip(1));
        assert!(!quota.has_room(&clients()) && quota.has_room(&QuotaListener::new("OTHER", false)));
        drop(permit);
        assert!(quota.has_room(&clients()));
    }

    #[test]
    fn creation_rates_delay_connections_after_a_burst() {
        let quota = ConnectionQuota::new(ConnectionLimits::default());
        let listener_rates = BTreeMap::from([("brokers".to_owned(), 4)]);
        let creation_rate = Some(2);
        quota.update(ConnectionQuotas { creation_rate, listener_rates, ..Default::default() });
        let now = Instant::now();
        let delays =
            |listener, now| [0; 5].map(|_| quota.creation_delay(&listener, now).as_millis());
        assert_eq!(delays(clients(), now), [0, 0, 500, 1000, 1500]);
        assert_eq!(delays(QuotaListener::new("BROKERS", true), now), [0, 0, 0, 0, 250]);
        assert_eq!(delays(clients(), now + Duration::from_secs(60))[..3], [0, 0, 500]);
    }
}
