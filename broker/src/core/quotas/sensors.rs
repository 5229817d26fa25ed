//! Per-client rate sensors. Expired sensors are dropped, and memory stays bounded however many
//! client ids are used: at the limit, the least recently used sensor is evicted and its usage
//! resets.

use std::collections::BTreeMap;

use controller::image::quota::QuotaKey;
use replication::quota::{Measured, QuotaWindow, Rate};
use replication::time::Instant;

/// Approximate size of a sensor, excluding its names.
const SENSOR_OVERHEAD_BYTES: usize = 512;
/// Memory limit for all sensors.
const MAX_TOTAL_BYTES: usize = 32 << 20;

#[derive(Debug)]
struct Sensor {
    rate: Rate,
    used: u64,
}

/// The rates by client.
#[derive(Debug, Default)]
pub(super) struct Sensors {
    by_client: BTreeMap<QuotaKey, Sensor>,
    /// Clients from least to most recently used.
    by_use: BTreeMap<u64, QuotaKey>,
    uses: u64,
    cost: usize,
}

impl Sensors {
    /// Records `amount` and returns the resulting rate.
    pub(super) fn record(
        &mut self,
        window: &QuotaWindow,
        client: QuotaKey,
        amount: f64,
        now: Instant,
    ) -> Measured {
        self.uses += 1;
        let used = self.uses;
        let new = || Sensor { rate: Rate::default(), used };
        if !self.by_client.contains_key(&client) {
            self.cost += cost(&client);
        }
        let sensor = self.by_client.entry(client.clone()).or_insert_with(new);
        self.by_use.remove(&sensor.used);
        sensor.used = used;
        sensor.rate.record(window, amount, now);
        let measured = sensor.rate.measure(window, now);
        self.by_use.insert(used, client);
        self.evict(window, now);
        measured
    }

    /// Evicts the oldest sensors while they are expired or memory is over the limit. Always keeps
    /// the newest.
    fn evict(&mut self, window: &QuotaWindow, now: Instant) {
        while self.by_use.len() > 1
            && let Some((used, client)) = self.by_use.first_key_value()
        {
            let is_expired =
                self.by_client.get(client).is_none_or(|sensor| sensor.rate.is_expired(window, now));
            if !is_expired && self.cost <= MAX_TOTAL_BYTES {
                return;
            }
            let used = *used;
            if let Some(client) = self.by_use.remove(&used) {
                self.cost = self.cost.saturating_sub(cost(&client));
                self.by_client.remove(&client);
            }
        }
    }
}

fn cost(client: &QuotaKey) -> usize {
    let length = |name: &Option<std::sync::Arc<str>>| name.as_ref().map_or(0, |name| name.len());
    SENSOR_OVERHEAD_BYTES + length(&client.user) + length(&client.client_id)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn client(id: &str) -> QuotaKey {
        QuotaKey { user: None, client_id: Some(id.into()) }
    }

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(1_000_000 + ms))
    }

    #[test]
    fn sensors_expire_after_an_idle_window() {
        let (mut sensors, window) = (Sensors::default(), QuotaWindow::default());
        for id in 0..100 {
            sensors.record(&window, client(&id.to_string()), 1.0, at(id));
        }
        assert_eq!(sensors.by_client.len(), 100);
        sensors.record(&window, client("0"), 1.0, at(11_049));
        assert_eq!(sensors.by_client.len(), 51, "1 to 49 expired; 0 was used again");
        sensors.record(&window, client("0"), 1.0, at(30_000));
        assert_eq!((sensors.by_client.len(), sensors.by_use.len()), (1, 1));
        assert_eq!(sensors.cost, cost(&client("0")));
    }

    #[test]
    fn memory_is_bounded_by_lru_eviction() {
        let (mut sensors, window) = (Sensors::default(), QuotaWindow::default());
        let long = "x".repeat(32_000);
        for id in 0..3000 {
            sensors.record(&window, client(&format!("{id}{long}")), 1.0, at(0));
        }
        assert!(sensors.cost <= MAX_TOTAL_BYTES && sensors.by_client.len() < 1100);
        assert_eq!(sensors.by_client.len(), sensors.by_use.len());
        assert!(sensors.by_client.contains_key(&client(&format!("2999{long}"))));
        assert!(!sensors.by_client.contains_key(&client(&format!("0{long}"))));
    }
}
