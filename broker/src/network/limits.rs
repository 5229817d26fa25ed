//! Enforces `max.connections`, `max.connections.per.ip` and its overrides.
//!
//! As in Kafka, a connection over the per-IP limit is closed immediately, while one over the total
//! limit waits until another closes. If there are several listeners, the inter-broker listener
//! never waits, so that clients cannot starve replication.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::config::ConnectionLimits;

/// Counts open connections against the limits.
#[derive(Debug)]
pub(super) struct ConnectionQuota {
    limits: ConnectionLimits,
    counts: Mutex<Counts>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct Counts {
    total: usize,
    per_ip: BTreeMap<IpAddr, usize>,
}

/// A permit for one open connection, released on drop.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    quota: Arc<ConnectionQuota>,
    ip: IpAddr,
}

impl ConnectionQuota {
    pub(super) fn new(limits: ConnectionLimits) -> Arc<ConnectionQuota> {
        Arc::new(ConnectionQuota { limits, counts: Mutex::default(), freed: Notify::new() })
    }

    /// Issues a permit, or returns `None` if `ip` has reached its limit.
    pub(super) fn admit(self: &Arc<Self>, ip: IpAddr) -> Option<ConnectionPermit> {
        let limit = *self.limits.per_ip_overrides.get(&ip).unwrap_or(&self.limits.per_ip);
        let mut counts = self.counts.lock();
        let open = counts.per_ip.get(&ip).copied().unwrap_or(0);
        if open >= limit {
            return None;
        }
        counts.per_ip.insert(ip, open + 1);
        counts.total += 1;
        Some(ConnectionPermit { quota: Arc::clone(self), ip })
    }

    /// Whether `max.connections` has been reached.
    pub(super) fn is_full(&self) -> bool {
        self.counts.lock().total >= self.limits.total
    }

    /// Waits until fewer than `max.connections` are open.
    pub(super) async fn wait_for_room(&self) {
        loop {
            let freed = self.freed.notified();
            if !self.is_full() {
                return;
            }
            freed.await;
        }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.quota.counts.lock();
        counts.total -= 1;
        if let Some(open) = counts.per_ip.get_mut(&self.ip) {
            *open -= 1;
            if *open == 0 {
                counts.per_ip.remove(&self.ip);
            }
        }
        drop(counts);
        self.quota.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    #[test]
    fn per_ip_limit_and_overrides_are_enforced() {
        let quota = ConnectionQuota::new(ConnectionLimits {
            per_ip: 1,
            per_ip_overrides: BTreeMap::from([(ip(2), 2), (ip(3), 0)]),
            ..Default::default()
        });
        let first = quota.admit(ip(1));
        assert!(first.is_some() && quota.admit(ip(1)).is_none());
        let _second = quota.admit(ip(2));
        let _third = quota.admit(ip(2)).expect("two allowed");
        assert!(quota.admit(ip(2)).is_none() && quota.admit(ip(3)).is_none());
        drop(first);
        assert!(quota.admit(ip(1)).is_some(), "the permit was released");
    }

    #[tokio::test]
    async fn full_server_waits_for_a_released_permit() {
        let quota = ConnectionQuota::new(ConnectionLimits { total: 1, ..Default::default() });
        let permit = quota.admit(ip(1)).expect("first permit");
        let waiting = tokio::spawn({
            let quota = Arc::clone(&quota);
            async move { quota.wait_for_room().await }
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        drop(permit);
        waiting.await.expect("the waiter wakes up");
    }
}
