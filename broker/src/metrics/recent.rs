//! Sliding-window quantiles and exponentially weighted rates. Both are updated during a scrape, so
//! they cost nothing in between.
//!
//! Quantiles cover the last five to ten minutes, or longer if scrapes are further apart. Rates
//! decay like Kafka's, but per scrape instead of every five seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use replication::time::Instant;

use crate::counting::Snapshot;

/// The minimum period that quantiles cover.
const WINDOW: Duration = Duration::from_secs(300);

/// Two earlier snapshots of a histogram.
#[derive(Debug)]
struct Window {
    older: Snapshot,
    newer: Snapshot,
    newer_at: Instant,
}

/// Sliding windows for a set of histograms.
#[derive(Debug)]
pub struct RecentQuantiles<K> {
    windows: BTreeMap<K, Window>,
}

impl<K> Default for RecentQuantiles<K> {
    fn default() -> Self {
        Self { windows: BTreeMap::new() }
    }
}

impl<K: Ord> RecentQuantiles<K> {
    /// Returns the values of histogram `key` within its window, given its `current` snapshot.
    pub fn recent(&mut self, key: K, current: &Snapshot, now: Instant) -> Snapshot {
        let window = self.windows.entry(key).or_insert_with(|| Window {
            older: Snapshot::default(),
            newer: Snapshot::default(),
            newer_at: now,
        });
        let recent = current.since(&window.older);
        if now.since(window.newer_at) >= WINDOW {
            window.older = std::mem::replace(&mut window.newer, current.clone());
            window.newer_at = now;
        }
        recent
    }
}

/// A per-second rate as of the last scrape.
#[derive(Clone, Copy, Debug)]
struct Rate {
    count: u64,
    at: Instant,
    per_second: f64,
}

/// Exponentially weighted rates for a set of counters.
#[derive(Debug)]
pub struct DecayingRates<K: Ord> {
    over: Duration,
    rates: BTreeMap<K, Rate>,
}

impl<K: Ord> DecayingRates<K> {
    /// Creates rates with the time constant `over`.
    pub fn over(over: Duration) -> Self {
        Self { over, rates: BTreeMap::new() }
    }

    /// Updates and returns the rate of counter `key`. The first result is the average since
    /// `start`.
    pub fn rate(&mut self, key: K, count: u64, now: Instant, start: Instant) -> f64 {
        let over = self.over.as_secs_f64();
        let rate = self.rates.entry(key);
        let rate = rate.or_insert(Rate { count: 0, at: start, per_second: f64::NAN });
        let seconds = now.since(rate.at).as_secs_f64();
        if seconds > 0.0 {
            let latest = count.saturating_sub(rate.count) as f64 / seconds;
            rate.per_second = if rate.per_second.is_nan() {
                latest
            } else {
                let weight = 1.0 - (-seconds / over).exp();
                rate.per_second + weight * (latest - rate.per_second)
            };
            (rate.count, rate.at) = (count, now);
        }
        if rate.per_second.is_nan() { 0.0 } else { rate.per_second }
    }

    /// Drops the rates of counters that no longer exist.
    pub fn retain(&mut self, exists: impl Fn(&K) -> bool) {
        self.rates.retain(|key, _| exists(key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counting::Histogram;

    fn at(seconds: u64) -> Instant {
        Instant(Duration::from_secs(seconds))
    }

    #[test]
    fn quantiles_cover_five_to_ten_minutes() {
        let histogram = Histogram::default();
        let mut recent = RecentQuantiles::default();
        let mut median = |seconds: u64, value: Option<u64>| {
            value.into_iter().for_each(|value| histogram.record(value));
            let mut current = Snapshot::default();
            histogram.add_to(&mut current);
            recent.recent("times", &current, at(seconds)).quantile(1.0)
        };
        assert_eq!(median(0, None), None);
        assert_eq!(median(10, Some(3)), Some(3.0));
        assert_eq!(median(300, None), Some(3.0));
        assert_eq!(median(310, Some(1)), Some(3.0));
        assert_eq!(median(600, None), Some(3.0));
        assert_eq!(median(620, None), Some(1.0), "only values recorded after 300 s");
        assert_eq!(median(900, None), Some(1.0));
        assert_eq!(median(901, None), None);
    }

    #[test]
    fn rate_starts_at_the_average_and_decays_exponentially() {
        let mut rates = DecayingRates::over(Duration::from_secs(900));
        assert_eq!(rates.rate("t", 0, at(0), at(0)), 0.0);
        assert_eq!(rates.rate("t", 1000, at(10), at(0)), 100.0);
        let later = rates.rate("t", 1000, at(910), at(0));
        assert!((later - 100.0 / std::f64::consts::E).abs() < 1e-6, "{later}");
        rates.retain(|_| false);
        assert_eq!(rates.rate("t", 0, at(1000), at(990)), 0.0);
    }
}
