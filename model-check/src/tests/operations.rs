//! Searches with an operator's requests.

use super::*;

#[test]
fn each_bug_that_needs_an_operation_violates_a_property_that_holds_without_it() {
    use HistoricalBug::*;
    let small = Settings { operations: 1, records: 1, ..bounded(2, 1, 2) };
    let three = Settings { operations: 1, records: 1, ..bounded(3, 1, 0) };
    assert_holds(small.clone());
    assert_holds(three.clone());
    for (bug, settings, property) in [
        (
            StaleMinIsrShrink,
            Settings { properties: vec![Property::MaximalIsr], ..small.clone() },
            Property::MaximalIsr,
        ),
        (MinIsrChangeStrandsPartition, small, Property::Recovery),
        (FollowerIgnoresEpochBump, three, Property::Recovery),
    ] {
        let found = counterexample(Settings { bugs: vec![bug], ..settings }).unwrap();
        assert_eq!(found.property, property, "{bug:?}");
    }
}

#[test]
fn retention_excuses_a_fault_but_not_a_truncation() {
    let only = Settings { properties: vec![Property::Retention], records: 1, ..bounded(2, 1, 2) };
    assert_holds(Settings { replicas: 1, brokers: 1, wipes: 1, ..only.clone() });
    let found = counterexample(Settings { unclean: true, ..only }).unwrap();
    assert_eq!(found.conclusion, "No assigned replica has the committed record a.");
}

#[test]
fn a_lower_minimum_is_searched_only_with_fewer_losses_of_data_c10() {
    let settings = Settings { power_losses: 1, operations: 1, records: 1, ..bounded(2, 2, 1) };
    assert_holds(settings.clone());
    assert!(counterexample(Settings { min_isr: 1, ..settings }).is_some());
}
