//! Rate measurement and throttle time calculation for quotas.
//!
//! As in Kafka, a rate is the sum of the last few fixed-length samples divided by the time since
//! the oldest began. That time is padded to at least all but one sample, so the first request of an
//! idle client is not measured as a spike. A client over its quota is throttled for `(rate - quota)
//! / quota` times that time.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::NodeId;

use crate::time::Instant;

/// The sampling window: `quota.window.num` and `quota.window.size.seconds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaWindow {
    /// The number of samples.
    pub samples: u32,
    /// The duration of one sample.
    pub length: Duration,
}

impl Default for QuotaWindow {
    /// Kafka's defaults.
    fn default() -> Self {
        QuotaWindow { samples: 11, length: Duration::from_secs(1) }
    }
}

impl QuotaWindow {
    fn length_ms(&self) -> u64 {
        (self.length.as_millis() as u64).max(1)
    }

    /// The time after which a sample expires.
    fn lifetime_ms(&self) -> u64 {
        u64::from(self.samples) * self.length_ms()
    }

    /// The largest amount that an idle client can use at once without being throttled. A larger
    /// request would be throttled on every attempt.
    pub fn max_burst(&self, quota: f64) -> f64 {
        quota * f64::from(self.samples.saturating_sub(1)) * self.length.as_secs_f64()
    }
}

/// A token bucket that refills at the quota's rate and holds one full window's worth (KIP-599). A
/// request may overdraw it, leaving a negative balance.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TokenBucket {
    tokens: f64,
    filled_at: Instant,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub fn full(window: &QuotaWindow, quota: f64, now: Instant) -> Self {
        TokenBucket { tokens: Self::capacity(window, quota), filled_at: now }
    }

    fn capacity(window: &QuotaWindow, quota: f64) -> f64 {
        quota * f64::from(window.samples) * window.length.as_secs_f64()
    }

    fn fill(&mut self, window: &QuotaWindow, quota: f64, now: Instant) {
        let refill = quota * now.since(self.filled_at).as_secs_f64();
        self.tokens = (self.tokens + refill).min(Self::capacity(window, quota));
        self.filled_at = self.filled_at.max(now);
    }

    /// Takes `amount` tokens, even if the balance becomes negative.
    pub fn take(&mut self, window: &QuotaWindow, quota: f64, amount: f64, now: Instant) {
        self.fill(window, quota, now);
        self.tokens -= amount;
    }

    /// The time until the balance is no longer negative, rounded to milliseconds.
    pub fn owed(&mut self, window: &QuotaWindow, quota: f64, now: Instant) -> Duration {
        self.fill(window, quota, now);
        if self.tokens >= 0.0 {
            return Duration::ZERO;
        }
        // Cap the result, which a tiny quota could push beyond any client's timeout.
        let millis = (-self.tokens / quota * 1000.0).round().min(f64::from(i32::MAX));
        Duration::from_millis(millis as u64)
    }

    /// Whether the bucket is full and therefore equivalent to a new one.
    pub fn is_full(&mut self, window: &QuotaWindow, quota: f64, now: Instant) -> bool {
        self.fill(window, quota, now);
        self.tokens >= Self::capacity(window, quota)
    }
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    started_ms: u64,
    last_ms: u64,
    sum: f64,
}

impl Sample {
    fn at(now_ms: u64) -> Self {
        Sample { started_ms: now_ms, last_ms: now_ms, sum: 0.0 }
    }
}

/// The recent usage samples of one client.
#[derive(Clone, Debug, Default)]
pub struct Rate {
    samples: Vec<Sample>,
    current: usize,
}

/// A measured rate and its averaging period.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measured {
    /// Units per second.
    pub rate: f64,
    /// The averaging period.
    pub over: Duration,
}

impl Measured {
    /// The throttle time for this rate; zero if it is within `quota`.
    pub fn excess(&self, quota: f64) -> Duration {
        if self.rate <= quota {
            return Duration::ZERO;
        }
        let millis = (self.rate - quota) / quota * self.over.as_millis() as f64;
        Duration::from_millis(millis.round() as u64)
    }
}

fn millis(now: Instant) -> u64 {
    now.0.as_millis() as u64
}

impl Rate {
    /// Records usage. A negative amount reverses usage that was recorded but did not happen.
    pub fn record(&mut self, window: &QuotaWindow, amount: f64, now: Instant) {
        let now_ms = millis(now);
        if self.samples.is_empty() {
            self.samples.push(Sample::at(now_ms));
        } else if now_ms.saturating_sub(self.samples[self.current].started_ms) >= window.length_ms()
        {
            // Keep one extra sample, because the oldest counts while it overlaps the window.
            self.current = (self.current + 1) % (window.samples as usize + 1);
            match self.samples.get_mut(self.current) {
                Some(sample) => *sample = Sample::at(now_ms),
                None => self.samples.push(Sample::at(now_ms)),
            }
        }
        let sample = &mut self.samples[self.current];
        sample.sum += amount;
        sample.last_ms = now_ms;
    }

    /// Measures the current rate.
    pub fn measure(&mut self, window: &QuotaWindow, now: Instant) -> Measured {
        let elapsed = self.elapsed_ms(window, now);
        let whole = elapsed / window.length_ms();
        let missing = u64::from(window.samples.saturating_sub(1)).saturating_sub(whole);
        self.over((elapsed + missing * window.length_ms()).max(1))
    }

    /// Measures the rate for replication throttles (KIP-73). The period is not padded to the full
    /// window, so a reassignment cannot start with a ten-second burst.
    pub fn measure_since_start(&mut self, window: &QuotaWindow, now: Instant) -> Measured {
        let elapsed = self.elapsed_ms(window, now);
        self.over(elapsed.max(window.length_ms()))
    }

    fn over(&self, over_ms: u64) -> Measured {
        let sum: f64 = self.samples.iter().map(|sample| sample.sum).sum();
        Measured { rate: sum / (over_ms as f64 / 1000.0), over: Duration::from_millis(over_ms) }
    }

    /// Resets expired samples and returns the time since the oldest remaining one began.
    fn elapsed_ms(&mut self, window: &QuotaWindow, now: Instant) -> u64 {
        let now_ms = millis(now);
        for sample in &mut self.samples {
            if now_ms.saturating_sub(sample.last_ms) >= window.lifetime_ms() {
                *sample = Sample::at(now_ms);
            }
        }
        let oldest = self.samples.iter().map(|sample| sample.started_ms).min().unwrap_or(now_ms);
        now_ms.saturating_sub(oldest)
    }

    /// Whether all samples have expired, making this equivalent to a new rate.
    pub fn is_expired(&self, window: &QuotaWindow, now: Instant) -> bool {
        let now_ms = millis(now);
        let counts = |sample: &Sample| now_ms.saturating_sub(sample.last_ms) < window.lifetime_ms();
        !self.samples.iter().any(counts)
    }
}

/// A topic's throttled partitions on one broker, from `leader.replication.throttled.replicas` or
/// `follower.replication.throttled.replicas` (KIP-73).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// No partitions.
    #[default]
    None,
    /// All partitions (`*`).
    All,
    /// The partitions of the `partition:broker` entries for this broker.
    These(BTreeSet<i32>),
}

impl ThrottledReplicas {
    /// Parses the config's list elements, keeping those for `node`.
    pub fn of(elements: &[String], node: NodeId) -> Self {
        if elements.iter().any(|element| element == "*") {
            return ThrottledReplicas::All;
        }
        let listed = elements.iter().filter_map(|element| {
            let (partition, broker) = element.split_once(':')?;
            let is_here = broker.trim().parse() == Ok(node.get());
            partition.trim().parse::<i32>().ok().filter(|_| is_here)
        });
        let mut here = BTreeSet::new();
        here.extend(listed);
        if here.is_empty() { ThrottledReplicas::None } else { ThrottledReplicas::These(here) }
    }

    /// Whether the partition is throttled.
    pub fn contains(&self, partition: i32) -> bool {
        match self {
            ThrottledReplicas::None => false,
            ThrottledReplicas::All => true,
            ThrottledReplicas::These(here) => here.contains(&partition),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reference results from the `Rate` class of Kafka 4.4.0's client library. Columns:
    /// milliseconds since the previous row, amount recorded, rate, averaging period in
    /// milliseconds.
    const KAFKA_RATES: [(u64, f64, f64, u64); 60] = [
        (1664, 0.0, 0.0, 10000),
        (254, 968.0, 94.40218451336064, 10254),
        (334, 200.0, 110.31356252361165, 10588),
        (4911, 495.0, 158.39603771787787, 10499),
        (338, 0.0, 153.45575343729814, 10837),
        (324, 883.0, 250.56588918413544, 10161),
        (8004, 239.0, 151.6032252015751, 10666),
        (2311, 123.0, 158.51325498770154, 10977),
        (13891, 535.0, 53.5, 10000),
        (7506, 646.0, 112.41195507329145, 10506),
        (1380, 673.0, 170.31049053830608, 10886),
        (395, 512.0, 230.13325551989104, 10281),
        (652, 0.0, 216.40903686087992, 10933),
        (170, 844.0, 317.727407700683, 10103),
        (11565, 226.0, 22.6, 10000),
        (125, 896.0, 110.81481481481481, 10125),
        (105, 820.0, 189.8338220918866, 10230),
        (11347, 0.0, 0.0, 10000),
        (2220, 114.0, 11.154598825831702, 10220),
        (221, 31.0, 13.887558662963317, 10441),
        (494, 787.0, 85.23090992226794, 10935),
        (1756, 208.0, 106.63174632868767, 10691),
        (1098, 406.0, 143.29409583835388, 10789),
        (37, 326.0, 172.91705154258267, 10826),
        (159, 745.0, 238.23395539371873, 10985),
        (2566, 291.0, 275.61368590654916, 10551),
        (387, 215.0, 285.51837630279755, 10938),
        (363, 792.0, 380.06018833123, 10301),
        (754, 978.0, 486.62357036300347, 10055),
        (1102, 0.0, 447.38045167779103, 10937),
        (139, 657.0, 550.8138150059547, 10076),
        (781, 248.0, 534.0333425439809, 10857),
        (656, 376.0, 587.2729002187767, 10513),
        (176, 601.0, 633.8291701749462, 10689),
        (348, 461.0, 655.6129382984507, 11037),
        (264, 192.0, 657.2869657552429, 11301),
        (1419, 910.0, 722.6070836179139, 10249),
        (12, 361.0, 756.9437676639704, 10261),
        (329, 389.0, 770.1605288007554, 10590),
        (775, 395.0, 812.603486899776, 10267),
        (177, 854.0, 880.6013021830715, 10444),
        (291, 109.0, 866.8840242198416, 10735),
        (1292, 485.0, 809.936678032148, 10265),
        (8519, 659.0, 243.40889191555598, 10279),
        (103, 35.0, 244.36524754382586, 10382),
        (10058, 0.0, 68.30036413738806, 10161),
        (2636, 408.0, 38.3602858217375, 10636),
        (297, 682.0, 99.69816152931492, 10933),
        (117, 511.0, 159.30348258706468, 10050),
        (325, 307.0, 183.90361445783134, 10375),
        (5610, 358.0, 206.2812926718252, 10985),
        (222, 427.0, 263.8385421769374, 10207),
        (5959, 173.0, 94.09684706806797, 10181),
        (376, 977.0, 183.29070758738277, 10557),
        (343, 372.0, 211.65137614678898, 10900),
        (249, 273.0, 254.21223765888266, 10149),
        (281, 215.0, 267.9769894534995, 10430),
        (248, 997.0, 355.1226821502154, 10678),
        (10271, 379.0, 287.72943575798774, 11768),
        (128, 471.0, 324.226630800269, 11896),
    ];

    #[test]
    fn rates_match_kafka() {
        let window = QuotaWindow::default();
        let mut rate = Rate::default();
        let mut now = Instant(Duration::from_secs(1000));
        for (row, (step_ms, used, expected, over_ms)) in KAFKA_RATES.into_iter().enumerate() {
            now = now + Duration::from_millis(step_ms);
            rate.record(&window, used, now);
            let measured = rate.measure(&window, now);
            assert_eq!(measured.over, Duration::from_millis(over_ms), "row {row}");
            let difference = (measured.rate - expected).abs();
            assert!(difference < 1e-9, "row {row}: {} is not {expected}", measured.rate);
            assert!(rate.samples.len() <= 12);
        }
    }

    /// Kafka's results when 100 is recorded every 500 ms. Columns: step, rate, averaging period in
    /// milliseconds. The oldest sample counts while it overlaps the window.
    const STEADY: [(usize, f64, u64); 7] = [
        (19, 190.476_190_476_190_48, 10_500),
        (20, 210.0, 10_000),
        (21, 209.523_809_523_809_52, 10_500),
        (22, 209.090_909_090_909_1, 11_000),
        (23, 209.523_809_523_809_52, 10_500),
        (38, 209.090_909_090_909_1, 11_000),
        (39, 209.523_809_523_809_52, 10_500),
    ];

    #[test]
    fn a_sample_overlapping_the_window_counts_in_full() {
        let window = QuotaWindow::default();
        let mut rate = Rate::default();
        let mut now = Instant(Duration::from_secs(1000));
        let mut measured = Vec::new();
        for _ in 0..40 {
            now = now + Duration::from_millis(500);
            rate.record(&window, 100.0, now);
            measured.push(rate.measure(&window, now));
        }
        for (step, expected, over_ms) in STEADY {
            let Measured { rate, over } = measured[step];
            assert_eq!(over, Duration::from_millis(over_ms), "step {step}");
            assert!((rate - expected).abs() < 1e-9, "step {step}: {rate}");
        }
    }

    #[test]
    fn throttle_time_is_proportional_to_the_excess() {
        let window = QuotaWindow::default();
        let now = Instant(Duration::from_secs(1000));
        let mut rate = Rate::default();
        assert_eq!(window.max_burst(100.0), 1000.0);
        rate.record(&window, window.max_burst(100.0), now);
        assert_eq!(rate.measure(&window, now).excess(100.0), Duration::ZERO);
        rate.record(&window, 500.0, now);
        let measured = rate.measure(&window, now);
        let hold = measured.excess(100.0);
        assert_eq!(hold, Duration::from_secs(5));
        let later = now + 2 * hold;
        assert_eq!(
            rate.clone().measure(&window, later).excess(100.0),
            hold,
            "the sample has not expired yet"
        );
        let over = now + Duration::from_secs(11);
        assert_eq!(rate.clone().measure(&window, over).excess(100.0), Duration::ZERO);
        rate.record(&window, -500.0, now);
        assert_eq!(rate.measure(&window, now).excess(100.0), Duration::ZERO, "usage reversed");
    }

    #[test]
    fn a_token_bucket_can_be_overdrawn() {
        let (window, start) = (QuotaWindow::default(), Instant(Duration::from_secs(1000)));
        let after = |seconds| start + Duration::from_secs(seconds);
        let mut bucket = TokenBucket::full(&window, 2.0, start);
        assert!(bucket.is_full(&window, 2.0, start));
        bucket.take(&window, 2.0, 21.0, start);
        assert_eq!(bucket.owed(&window, 2.0, start), Duration::ZERO, "one of 22 is left");
        bucket.take(&window, 2.0, 10.0, start);
        assert_eq!(bucket.owed(&window, 2.0, start), Duration::from_millis(4500));
        assert_eq!(bucket.owed(&window, 2.0, after(4)), Duration::from_millis(500));
        assert_eq!(bucket.owed(&window, 2.0, after(5)), Duration::ZERO);
        assert!(!bucket.is_full(&window, 2.0, after(15)));
        assert!(bucket.is_full(&window, 2.0, after(16)), "refilling from -9 to 22 takes 15.5 s");
        bucket.take(&window, 2.0, 23.0, after(100));
        assert_eq!(bucket.owed(&window, 2.0, after(100)), Duration::from_millis(500));
    }

    #[test]
    fn replication_rates_are_measured_without_padding() {
        let (window, start) = (QuotaWindow::default(), Instant(Duration::from_secs(1000)));
        let after = |ms| start + Duration::from_millis(ms);
        let mut rate = Rate::default();
        rate.record(&window, 300.0, start);
        assert_eq!(rate.measure_since_start(&window, start).excess(100.0), Duration::from_secs(2));
        assert!(rate.measure_since_start(&window, after(2_999)).rate > 100.0);
        assert_eq!(rate.measure_since_start(&window, after(3_000)).excess(100.0), Duration::ZERO);
        rate.record(&window, 100.0, after(3_000));
        assert_eq!(
            rate.measure_since_start(&window, after(3_000)).excess(100.0),
            Duration::from_secs(1)
        );
    }

    #[test]
    fn throttled_replicas_match_the_broker_or_a_wildcard() {
        let of = |text: &str| {
            let elements: Vec<String> = text.split(',').map(str::to_owned).collect();
            ThrottledReplicas::of(&elements, NodeId(2))
        };
        let some = of("0:1,0:2, 3:2,4:1");
        assert_eq!([0, 1, 3, 4].map(|at| some.contains(at)), [true, false, true, false]);
        assert!(of("*").contains(7));
        assert_eq!([of(""), of("0:1"), of("nonsense")], [const { ThrottledReplicas::None }; 3]);
    }

    #[test]
    fn an_expired_rate_behaves_like_a_new_one() {
        let window = QuotaWindow { samples: 3, length: Duration::from_millis(100) };
        let start = Instant(Duration::from_secs(1));
        let at = |ms| start + Duration::from_millis(ms);
        let (mut old, mut new) = (Rate::default(), Rate::default());
        for ms in [0, 50, 150, 260] {
            old.record(&window, 7.0, at(ms));
        }
        assert!(!old.is_expired(&window, at(559)) && old.is_expired(&window, at(560)));
        for ms in [560, 600, 700, 950] {
            old.record(&window, 5.0, at(ms));
            new.record(&window, 5.0, at(ms));
            assert_eq!(old.measure(&window, at(ms)), new.measure(&window, at(ms)), "at {ms}");
        }
    }
}
