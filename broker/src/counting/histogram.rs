//! Latency and size distributions, backed by `hdrhistogram`.
//!
//! One significant digit gives 16 buckets per power of two, so a quantile is within about 3% of the
//! true value. Storage starts at 256 bytes and grows with the largest value recorded.

use std::sync::{Mutex, PoisonError};

const SIGNIFICANT_DIGITS: u8 = 1;
/// Larger values are counted in the top bucket: 19 hours in microseconds, or 64 GiB.
const MAX_VALUE: u64 = (1 << 36) - 1;

/// A histogram that many threads can record into.
#[derive(Debug, Default)]
pub struct Histogram(Mutex<Snapshot>);

impl Histogram {
    /// Records one value.
    pub fn record(&self, value: u64) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).record(value);
    }

    /// Adds all values recorded so far to `snapshot`.
    pub fn add_to(&self, snapshot: &mut Snapshot) {
        snapshot.add(&self.0.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// The contents of a histogram at one point in time, or the difference between two such points.
#[derive(Clone, Debug)]
pub struct Snapshot {
    values: hdrhistogram::Histogram<u64>,
    /// Kept separately because the buckets only approximate it.
    sum: u64,
}

impl Default for Snapshot {
    fn default() -> Self {
        let values = hdrhistogram::Histogram::new(SIGNIFICANT_DIGITS).expect("valid precision");
        Self { values, sum: 0 }
    }
}

impl PartialEq for Snapshot {
    fn eq(&self, other: &Self) -> bool {
        self.sum == other.sum && self.buckets().eq(other.buckets())
    }
}

impl Eq for Snapshot {}

impl Snapshot {
    pub(crate) fn record(&mut self, value: u64) {
        self.values.record(value.min(MAX_VALUE)).expect("the histogram resizes itself");
        self.sum = self.sum.wrapping_add(value);
    }

    /// The number of values.
    pub fn count(&self) -> u64 {
        self.values.len()
    }

    /// The exact sum of all values.
    pub fn sum(&self) -> u64 {
        self.sum
    }

    /// Merges `other` into this snapshot.
    pub fn add(&mut self, other: &Snapshot) {
        self.values.add(&other.values).expect("the histogram resizes itself");
        self.sum = self.sum.wrapping_add(other.sum);
    }

    /// The values recorded after `earlier` was taken. Bucket counts saturate at zero.
    pub fn since(&self, earlier: &Snapshot) -> Snapshot {
        let mut delta = Snapshot { sum: self.sum.saturating_sub(earlier.sum), ..Self::default() };
        for (value, count) in self.buckets() {
            // Beyond its range, `count_at` would return the count of the last bucket.
            let before =
                if value <= earlier.values.max() { earlier.values.count_at(value) } else { 0 };
            if count > before {
                delta.values.record_n(value, count - before).expect("the histogram resizes itself");
            }
        }
        delta
    }

    /// The value at `quantile` (0 to 1), or `None` if the snapshot is empty.
    pub fn quantile(&self, quantile: f64) -> Option<f64> {
        let value = self.values.median_equivalent(self.values.value_at_quantile(quantile));
        (!self.values.is_empty()).then_some(value as f64)
    }

    /// The upper bound and count of each non-empty bucket.
    fn buckets(&self) -> impl Iterator<Item = (u64, u64)> {
        self.values
            .iter_recorded()
            .map(|bucket| (bucket.value_iterated_to(), bucket.count_at_value()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_every_magnitude_survive_merging_and_subtraction() {
        let mut total = Snapshot::default();
        for value in (0..48).flat_map(|bit| [(1 << bit) - 1, 1 << bit]) {
            let mut single = Snapshot::default();
            single.record(value);
            let before = total.clone();
            total.add(&single);
            assert_eq!(total.since(&before).count(), 1, "{value}");
            assert_eq!(total.since(&before), single, "{value}");
            assert_eq!(before.since(&total), Snapshot::default(), "{value}");
            let expected = value.min(MAX_VALUE) as f64;
            let median = single.quantile(0.5).expect("one value");
            assert!((median - expected).abs() <= expected / 32.0, "{value}: {median}");
        }
    }

    #[test]
    fn quantiles_are_within_three_percent() {
        let histogram = Histogram::default();
        (1..=10_000).for_each(|value| histogram.record(value));
        let mut snapshot = Snapshot::default();
        histogram.add_to(&mut snapshot);
        assert_eq!((snapshot.count(), snapshot.sum()), (10_000, 50_005_000));
        for quantile in [0.001, 0.5, 0.75, 0.95, 0.99, 0.999, 1.0] {
            let reported = snapshot.quantile(quantile).expect("values");
            let exact = quantile * 10_000.0;
            assert!((reported - exact).abs() <= exact / 32.0, "{quantile}: {reported}");
        }
    }

    #[test]
    fn difference_contains_only_newer_values() {
        let histogram = Histogram::default();
        histogram.record(1_000_000);
        let (mut before, mut after) = (Snapshot::default(), Snapshot::default());
        histogram.add_to(&mut before);
        assert_eq!(before.since(&before).quantile(0.5), None);
        histogram.record(0);
        histogram.record(3);
        histogram.add_to(&mut after);
        let between = after.since(&before);
        assert_eq!((between.count(), between.sum()), (2, 3));
        assert_eq!(between.quantile(0.5), Some(0.0));
        assert_eq!(between.quantile(0.999), Some(3.0));
    }
}
