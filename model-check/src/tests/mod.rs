//! Searches with small bounds, and the checks that keep the model honest.

mod honesty;
mod operations;
mod rules;
mod settled;
mod table;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use replication::bugs::HistoricalBug;
use scenarios::file::ScenarioFile;
use scenarios::lesson::{Lesson, Page};
use testkit::model::action::Acks;

use crate::internal::*;

static NEVER: AtomicBool = AtomicBool::new(false);
static LIMITS: Limits =
    Limits { time: None, memory_bytes: u64::MAX, jobs: 2, is_interrupted: &NEVER };

fn bounded(replicas: u8, min_isr: u8, faults: u8) -> Settings {
    Settings {
        replicas,
        brokers: replicas,
        min_isr,
        faults,
        power_losses: 0,
        ..Settings::default()
    }
}

fn search(settings: Settings) -> Report {
    check(settings, LIMITS, &mut |_| ()).unwrap_or_else(|error| panic!("{error:#}"))
}

fn counterexample(settings: Settings) -> Option<Counterexample> {
    match search(settings).verdict {
        Verdict::Violated { counterexample, .. } => {
            assert_is_lesson(&counterexample);
            Some(counterexample)
        }
        Verdict::Holds => None,
        Verdict::Incomplete { limit, .. } => panic!("there is no {limit:?} limit"),
    }
}

/// Reads a file as a lesson, to its end.
fn pages(text: &str) -> Vec<Page> {
    let file = ScenarioFile::parse("loss.yaml", text.as_bytes()).unwrap();
    let mut cluster = file.simulation(1).unwrap();
    let mut lesson = Lesson::start(file, 1, &mut cluster).unwrap();
    let next = || lesson.advance(&mut cluster).unwrap_or_else(|error| panic!("{error:#}\n{text}"));
    std::iter::from_fn(next).collect()
}

fn assert_is_lesson(counterexample: &Counterexample) {
    let pages = pages(&counterexample.scenario);
    let [steps @ .., last] = &pages[..] else { panic!("{pages:?}") };
    let shown = steps.iter().map(|page| {
        let introduction = usize::from(page.number == 1);
        Vec::from_iter(page.text.lines().skip(introduction)).join(" ")
    });
    let printed =
        (1..).zip(&counterexample.steps).map(|(number, step)| format!("{number}. {step}"));
    assert_eq!(Vec::from_iter(shown), Vec::from_iter(printed));
    assert_eq!(last.text.lines().next(), Some(&*counterexample.conclusion));
    assert_eq!(last.text.lines().last(), Some(&*counterexample.remedy));
    assert!(pages.iter().all(|page| page.shows("banner")));
    assert!(pages.iter().all(|page| page.steps.is_empty() && !page.shows("holds")), "{pages:?}");
}

#[track_caller]
fn assert_holds(settings: Settings) -> Counts {
    let report = search(settings);
    assert!(matches!(report.verdict, Verdict::Holds), "{report}");
    report.counts
}

#[test]
fn the_properties_hold_with_one_fault_and_one_delay() {
    let counts = assert_holds(Settings { delays: 1, ..bounded(3, 2, 1) });
    assert!(
        counts.after_election > 0 && counts.after_truncation > 0 && counts.after_isr_change > 0
    );
    assert!(!counts.reached_last_epoch);
}

#[test]
fn without_a_fault_nothing_is_elected_or_truncated() {
    let counts = assert_holds(bounded(3, 2, 0));
    assert_eq!(
        (counts.after_election, counts.after_truncation, counts.after_isr_change),
        (0, 0, 0)
    );
}

#[test]
fn fewer_lossy_replicas_than_the_min_isr_lose_nothing() {
    assert_holds(Settings { power_losses: 1, ..bounded(2, 2, 1) });
    assert_holds(Settings { wipes: 1, ..bounded(2, 2, 1) });
    let lost = counterexample(Settings { power_losses: 1, wipes: 1, ..bounded(2, 2, 0) }).unwrap();
    assert_eq!((lost.property, lost.faults), (Property::Durability, 2));
}

/// The last leader has deleted its record and forgotten the epoch, and the other log is longer.
#[test]
fn a_deleted_record_of_an_unknown_epoch_beats_an_uncommitted_tail_c09() {
    assert_holds(Settings { records: 3, deletions: 1, ..bounded(2, 1, 2) });
}

#[test]
fn a_checkpointed_high_watermark_does_not_outlive_a_power_loss() {
    assert_holds(Settings {
        power_losses: 1,
        properties: vec![Property::Agreement],
        ..bounded(1, 1, 2)
    });
}

#[test]
fn no_recovery_timeout_lets_one_power_loss_lose_a_record_c09() {
    assert_holds(Settings { power_losses: 1, records: 1, ..bounded(2, 2, 2) });
}

#[test]
fn a_counterexample_has_the_fewest_faults_and_then_the_fewest_steps() {
    let unclean =
        Settings { unclean: true, properties: vec![Property::Durability], ..bounded(2, 1, 3) };
    let lost = counterexample(unclean.clone()).unwrap();
    assert_eq!((lost.faults, lost.steps.len()), (2, 3), "{:#?}", lost.steps);
    assert_eq!(lost.conclusion, "The leader, broker 2, lacks the acknowledged record a.");
    assert_eq!(counterexample(Settings { acks: Acks::Leader, ..unclean }).unwrap().faults, 1);
}

/// `.ci/full model-check` searches for these and the slower ones with the default bounds.
#[test]
fn historical_bugs_violate_each_property() {
    use HistoricalBug::*;
    use Property::*;
    let expected = [
        (TruncateToHighWatermark, Completeness),
        (WatermarkFromProposedIsr, Completeness),
        (WatermarkFromCommittedIsr, Completeness),
        (StaleBrokerEpochJoins, Completeness),
        (JoinsBelowEpochStart, Completeness),
        (WatermarkUnderMinIsr, Completeness),
        (WatermarkFromDivergingResponse, Agreement),
        (LatestOffsetGoesBack, Monotonicity),
        (AckedByAppendAlone, Durability),
    ];
    for (bug, property) in expected {
        let found = counterexample(Settings { bugs: vec![bug], ..Settings::default() }).unwrap();
        assert_eq!((found.property, found.faults), (property, 1), "{bug:?}");
    }
}

#[test]
fn the_result_does_not_depend_on_the_number_of_threads() {
    let counts =
        |jobs| check(bounded(3, 2, 1), Limits { jobs, ..LIMITS }, &mut |_| ()).unwrap().counts;
    assert_eq!(counts(1), counts(3));
}

#[test]
fn a_search_that_a_limit_ends_claims_only_the_fault_counts_that_it_finished() {
    let stopped = |limits| check(Settings::default(), limits, &mut |_| ()).unwrap();
    let report = stopped(Limits { time: Some(Duration::ZERO), ..LIMITS });
    assert!(matches!(report.verdict, Verdict::Incomplete { limit: Limit::Time, .. }));
    assert!(!report.to_string().contains("hold"), "{report}");
    let report = stopped(Limits { memory_bytes: 1, ..LIMITS });
    assert!(matches!(report.verdict, Verdict::Incomplete { limit: Limit::Memory, .. }));
}

#[test]
fn a_verdict_names_the_properties_and_elections_that_it_left_out() {
    let report =
        search(Settings { epochs: 0, properties: vec![Property::Agreement], ..bounded(2, 1, 1) });
    let text = report.to_string();
    assert!(text.contains("Elections beyond leader epoch 0 were left out"), "{text}");
    assert!(text.contains("Not checked:\n  durability"), "{text}");
    assert!(text.contains("Left out:\n  power losses (--power-losses)"), "{text}");
}

#[test]
fn an_interrupted_search_reports_how_far_it_got() {
    static INTERRUPTED: AtomicBool = AtomicBool::new(false);
    let limits = Limits { is_interrupted: &INTERRUPTED, ..LIMITS };
    let mut interrupt = |counts: &Counts| INTERRUPTED.store(counts.faults >= 2, Ordering::Relaxed);
    let report = check(Settings::default(), limits, &mut interrupt).unwrap();
    assert!(
        matches!(
            report.verdict,
            Verdict::Incomplete { limit: Limit::Interrupt, holds_up_to_events: Some(1..), .. }
        ),
        "{report}"
    );
}

/// With these bounds, the states with fewer faults than the loss are too many to visit.
#[test]
fn a_known_loss_is_reported_although_a_limit_ends_the_search_for_a_shorter_one() {
    static INTERRUPTED: AtomicBool = AtomicBool::new(false);
    let limits = Limits { is_interrupted: &INTERRUPTED, ..LIMITS };
    let mut interrupt =
        |counts: &Counts| INTERRUPTED.store(counts.states > 60_000, Ordering::Relaxed);
    let properties = vec![Property::Durability];
    let loose = Settings { unclean: true, properties, records: 4, delays: 8, ..bounded(3, 1, 8) };
    let report = check(loose, limits, &mut interrupt).unwrap();
    assert!(matches!(report.verdict, Verdict::Violated { is_shortest: false, .. }), "{report}");
    assert!(report.to_string().contains("A shorter counterexample may exist"));
}
