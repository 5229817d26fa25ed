//! The arithmetic of the comparison: summaries, ratios, the order of a round, and flatness.

/// The number of windows in each of the two groups that [`is_flat`] compares.
const GROUP: usize = 3;
/// The largest improvement that still counts as flat.
const FLAT_GAIN: f64 = 1.03;

/// The median and range of some measurements.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Summary {
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

impl Summary {
    /// Returns `None` if there are no values.
    pub fn of(values: &[f64]) -> Option<Summary> {
        let mut sorted = values.to_vec();
        sorted.sort_by(f64::total_cmp);
        let (min, max) = (*sorted.first()?, *sorted.last()?);
        let median = sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2]);
        Some(Summary { median, min, max })
    }
}

/// The ratio in each round, or the ratio of the medians if the rounds do not pair up.
pub fn ratios(numerators: &[f64], denominators: &[f64]) -> Vec<f64> {
    if numerators.len() == denominators.len() {
        return numerators.iter().zip(denominators).map(|(above, below)| above / below).collect();
    }
    let medians = Summary::of(numerators).zip(Summary::of(denominators));
    medians.map(|(above, below)| above.median / below.median).into_iter().collect()
}

/// Reverses the order in every other round, so that a steady drift favors no system.
pub fn round_order<T: Clone>(items: &[T], round: u32) -> Vec<T> {
    let mut order = items.to_vec();
    if round % 2 == 1 {
        order.reverse();
    }
    order
}

/// Combines rates of different units so that each has the same weight.
pub fn geometric_mean(values: &[f64]) -> f64 {
    (values.iter().map(|value| value.ln()).sum::<f64>() / values.len() as f64).exp()
}

/// Whether the median of the last three windows is at most 3% above that of the three before.
pub fn is_flat(windows: &[f64]) -> bool {
    let mut groups = windows.rchunks_exact(GROUP).filter_map(Summary::of);
    let (latest, earlier) = (groups.next(), groups.next());
    latest.zip(earlier).is_some_and(|(latest, earlier)| latest.median <= earlier.median * FLAT_GAIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_has_the_median_and_range() {
        assert_eq!(Summary::of(&[9., 1., 2.]), Some(Summary { median: 2., min: 1., max: 9. }));
        assert_eq!(Summary::of(&[9., 1., 2., 4.]).unwrap().median, 3.);
        assert_eq!(Summary::of(&[]), None);
    }

    #[test]
    fn ratios_within_rounds_cancel_drift() {
        assert_eq!(ratios(&[20., 12., 40.], &[10., 6., 20.]), [2., 2., 2.]);
        assert_eq!(ratios(&[30.], &[5., 10., 90.]), [3.]);
        assert!(ratios(&[], &[1.]).is_empty());
    }

    #[test]
    fn rounds_alternate_their_order() {
        let orders = [0, 1, 2].map(|round| round_order(&[1, 2, 3], round));
        assert_eq!(orders, [[1, 2, 3], [3, 2, 1], [1, 2, 3]]);
    }

    #[test]
    fn every_rate_has_the_same_weight() {
        assert!((geometric_mean(&[1., 10_000.]) - 100.).abs() < 1e-9);
    }

    #[test]
    fn flatness_needs_six_windows() {
        assert!(!is_flat(&[100.; 5]));
        assert!(is_flat(&[100.; 6]));
    }

    #[test]
    fn slow_growth_is_not_flat_even_with_one_bad_window() {
        assert!(!is_flat(&[100., 102., 104., 106., 108., 110.]));
        assert!(!is_flat(&[100., 102., 104., 106., 108., 50.]));
    }

    #[test]
    fn early_growth_and_one_good_window_do_not_prevent_flatness() {
        assert!(is_flat(&[10., 50., 100., 99., 101., 102., 140., 98.]));
    }
}
