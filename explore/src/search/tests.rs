//! Searches of imaginary programs, whose results are a function of the plan.

mod findings;
mod random;

use std::collections::BTreeSet;

use super::group::MAX_CANDIDATES;
use super::*;
use crate::explain::Cause;
use crate::plan::Placement;
use crate::plan::random_plans;
use crate::plan::tests::{copier_faults, leader_change_recovery, recovery_after};
use crate::trial::Failure;
use crate::verdict::Signature;

fn failure(plan: &Plan, signature: Signature) -> Failure<()> {
    Failure {
        signature,
        hits: vec![true; plan.faults.len()],
        assumes_idle: false,
        title: String::new(),
        also_accepted: Vec::new(),
        placement: Placement::default(),
        evidence: (),
    }
}

fn fails(plan: &Plan, kind: ViolationKind, cause: Cause) -> Trial<()> {
    Trial::Failed(failure(plan, Signature::new(kind, cause, None)))
}

impl Search<()> {
    /// Without a limit on its runs or its random runs, it has only the aimed faults.
    fn of(singles: Vec<Fault>, mut limits: Limits) -> Self {
        limits.random_runs = limits.random_runs.or(limits.runs.is_none().then_some(0));
        Self::new(singles, random_plans(1, limits.shard), limits)
    }

    /// A finding's best candidate, and the descriptions of the other plans with its cause.
    fn best(&self, number: usize) -> Option<(&Candidate<()>, Vec<String>)> {
        let group = self.finding(number)?;
        Some((group.best.as_ref()?, self.same_cause(group)))
    }
}

fn unexplained(plan: &Plan, kind: ViolationKind) -> Trial<()> {
    fails(plan, kind, Cause::Unexplained(kind))
}

fn has(plan: &Plan, fault: &Fault) -> bool {
    plan.faults.iter().any(|it| it.id == fault.id)
}

/// Performs every run, one at a time. Controls pass. Returns the search, and why it ended.
fn search(limits: Limits, program: impl FnMut(&Plan) -> Trial<()>) -> (Search<()>, End) {
    search_accepting(&[], limits, program)
}

fn search_accepting<T: Into<Tried<()>>>(
    entries: &[&str],
    limits: Limits,
    mut program: impl FnMut(&Plan) -> T,
) -> (Search<()>, End) {
    let mut search = Search::of(copier_faults(), limits);
    search.accepted = Accepted::new(&Vec::from_iter(entries.iter().map(|it| it.to_string())), 0);
    while !search.is_satisfied()
        && let Some(task) = search.next_task()
    {
        let is_control = task.plan.faults.is_empty();
        let trial = if is_control { Trial::Passed.into() } else { program(&task.plan).into() };
        search.record(task, trial, Duration::ZERO);
    }
    let (end, _) = search.finish(false);
    (search, end)
}

#[test]
fn a_correct_program_gets_as_many_distinct_runs_as_requested() {
    let mut plans = BTreeSet::new();
    let (search, end) = search(Limits { runs: Some(300), ..Limits::default() }, |plan| {
        plans.insert(plan.to_string());
        Trial::Passed
    });
    assert_eq!((plans.len(), search.runs, search.finding_count()), (300, 300, 0));
    assert_eq!(end, End::Runs(300));
}

#[test]
fn a_failure_is_confirmed_before_the_next_plan_starts() {
    let limits = Limits { findings: Some(1), ..Limits::default() };
    let (search, end) = search(limits, |plan| unexplained(plan, ViolationKind::Lost));
    assert_eq!((search.runs, end), (1 + RERUNS, End::Findings(1)));
    assert_eq!(search.results[0].finding, Some(1));
    assert!(search.results[1..].iter().all(|result| result.outcome == Outcome::NotRun));
}

#[test]
fn failures_with_one_cause_are_one_finding_with_the_most_reliable_plan() {
    let (faults, mut flaky_runs) = (copier_faults(), 0);
    let known = Cause::CommitBeforeOutput;
    let (search, _) = search(Limits::default(), |plan| {
        if plan.faults == faults[..1] {
            flaky_runs += 1;
            if flaky_runs == 2 { Trial::Passed } else { fails(plan, ViolationKind::Lost, known) }
        } else if plan.faults == faults[1..2] {
            fails(plan, ViolationKind::Lost, known)
        } else if plan.faults == faults[2..3] {
            unexplained(plan, ViolationKind::Lost)
        } else if has(plan, &faults[3]) {
            unexplained(plan, ViolationKind::Reordered)
        } else {
            Trial::Passed
        }
    });
    assert_eq!(search.finding_count(), 2);
    let (best, others) = search.best(1).unwrap();
    assert_eq!((best.plan.faults.as_slice(), best.reproduced), (&faults[1..2], RERUNS));
    assert_eq!(others, [faults[0].to_string(), faults[2].to_string()]);
}

#[test]
fn wrong_output_counts_even_once_but_silence_only_if_it_reproduces() {
    for (kind, findings, outcome) in [
        (ViolationKind::Lost, 1, Outcome::Failed),
        (ViolationKind::NoProgress, 0, Outcome::Inconclusive),
    ] {
        let mut is_first = true;
        let (search, _) = search(Limits::default(), |plan| {
            if std::mem::take(&mut is_first) { unexplained(plan, kind) } else { Trial::Passed }
        });
        assert_eq!((search.finding_count(), search.results[0].outcome), (findings, outcome));
    }
}

#[test]
fn a_stall_that_recurs_once_gets_more_reruns() {
    use ViolationKind::{Lost, NoProgress};
    // The first run finds the failure, and its reruns follow.
    for (kind, failing_runs, expected) in [
        (NoProgress, &[1, 2, 7][..], Some((2, 6))),
        (NoProgress, &[1, 2], None),
        (NoProgress, &[1, 2, 4], Some((2, 3))),
        (Lost, &[1, 2], Some((1, 3))),
    ] {
        let mut runs = 0;
        let (search, _) = search(Limits::default(), |plan| {
            runs += 1;
            if failing_runs.contains(&runs) { unexplained(plan, kind) } else { Trial::Passed }
        });
        let found = search.best(1).map(|(best, _)| (best.reproduced, best.reruns));
        assert_eq!(found, expected, "{kind} in the runs {failing_runs:?}");
    }
}

#[test]
fn a_loss_by_an_idle_service_counts_only_if_it_happens_again() {
    for (later, findings) in [(ViolationKind::Lost, 1), (ViolationKind::NoProgress, 0)] {
        let mut kinds = [ViolationKind::Lost, later].into_iter();
        let (search, _) = search(Limits::default(), |plan| {
            match kinds.next().map(|kind| unexplained(plan, kind)) {
                Some(Trial::Failed(it)) => Trial::Failed(Failure { assumes_idle: true, ..it }),
                _ => Trial::Passed,
            }
        });
        assert_eq!(search.finding_count(), findings, "{later}");
    }
}

#[test]
fn output_that_has_changed_since_the_first_runs_is_no_finding() {
    let mut search = Search::of(copier_faults(), Limits::default());
    let disagrees = (0..=RERUNS + 1).any(|_| {
        let task = search.next_task().unwrap();
        let trial = unexplained(&task.plan, ViolationKind::Unexpected);
        matches!(search.record(task, trial, Duration::ZERO), Some(Change::Disagreement(())))
    });
    assert!(disagrees && search.finding_count() == 0);
}

#[test]
fn a_finding_needs_a_later_run_without_faults_that_passes() {
    for (inconclusive_controls, findings, outcome) in
        [(1, 1, Outcome::Failed), (usize::MAX, 0, Outcome::Inconclusive)]
    {
        let limits = Limits { runs: Some(1), ..Limits::default() };
        let (mut search, mut controls) = (Search::of(copier_faults(), limits), 0);
        while let Some(task) = search.next_task() {
            controls += usize::from(task.plan.faults.is_empty());
            let trial = match task.plan.faults.is_empty() {
                true if controls > inconclusive_controls => Trial::Passed,
                true => Trial::Inconclusive("no leader".to_owned()),
                false => unexplained(&task.plan, ViolationKind::Lost),
            };
            search.record(task, trial, Duration::ZERO);
        }
        search.finish(false);
        assert_eq!((search.finding_count(), search.results[0].outcome), (findings, outcome));
        assert_eq!(search.has_unverified_failure(), findings == 0);
        assert!(controls > 1);
    }
}

#[test]
fn an_interruption_keeps_a_failure_that_was_not_yet_rerun() {
    let mut search = Search::of(copier_faults(), Limits::default());
    let task = search.next_task().unwrap();
    let trial = unexplained(&task.plan, ViolationKind::Lost);
    search.record(task, trial, Duration::ZERO);
    assert_eq!(search.finish(true), (End::Interrupted, vec![1]));
    assert_eq!(search.best(1).unwrap().0.reruns, 0);
}

#[test]
fn one_cause_in_two_services_is_two_findings() {
    let faults = copier_faults();
    let (search, _) = search(Limits { runs: Some(3), ..Limits::default() }, |plan| {
        let service = Some(if has(plan, &faults[0]) { "pay" } else { "ship" });
        Trial::Failed(failure(
            plan,
            Signature::new(ViolationKind::Lost, Cause::CommitBeforeOutput, service),
        ))
    });
    assert_eq!(search.finding_count(), 2);
}

/// Like [`search`], but its time runs out after the first run.
fn late_search(
    end: End,
    limits: Limits,
    mut program: impl FnMut(&Plan) -> Trial<()>,
) -> (Search<()>, End) {
    let mut search = Search::of(copier_faults(), limits);
    while let Some(task) = search.next_task() {
        let trial = program(&task.plan);
        search.stop(end);
        search.record(task, trial, Duration::ZERO);
    }
    let (end, _) = search.finish(false);
    (search, end)
}

#[test]
fn only_a_limit_of_the_user_s_ends_a_search_before_every_kind_was_tried() {
    let kinds = BTreeSet::from_iter(copier_faults().into_iter().filter_map(|it| it.kind));
    assert!(kinds.contains("leader failures on Fetch of records from orders"), "{kinds:?}");
    assert!(kinds.contains("coordinator failures on OffsetCommit of group billing"));
    let default = End::Covered(Duration::ZERO);
    let (search, end) = late_search(default, Limits::default(), |_| Trial::Passed);
    assert_eq!((search.runs, search.untried().len(), end), (kinds.len(), 0, default));

    let (explicit, limits) =
        (End::Time(Duration::ZERO), Limits { is_open_ended: true, ..Limits::default() });
    let (search, end) = late_search(explicit, limits, |_| Trial::Passed);
    assert_eq!((search.runs, search.untried().len(), end), (1, kinds.len() - 1, explicit));
}

#[test]
fn a_kind_without_a_verdict_is_tried_again_and_then_keeps_the_search_from_passing() {
    let default = End::Covered(Duration::ZERO);
    for (failures, untried, expected) in [(2, 0, default), (usize::MAX, 1, End::Uncovered)] {
        let mut attempts = 0;
        let (search, end) = late_search(default, Limits::default(), |plan| {
            let is_target =
                plan.faults[0].kind.as_deref() == Some("long outages on Produce to invoices");
            attempts += usize::from(is_target);
            if is_target && attempts == 3 && failures > 3 {
                Trial::NotHit(Vec::new())
            } else if is_target && attempts <= failures {
                Trial::Inconclusive(String::new())
            } else {
                Trial::Passed
            }
        });
        assert_eq!((attempts, search.untried().len(), end), (3, untried, expected));
    }
}

#[test]
fn a_kind_whose_only_failure_does_not_reproduce_has_no_verdict() {
    let mut is_first = true;
    let (search, end) = search(Limits::default(), |plan| {
        let is_target = plan.to_string().contains("unreachable") && std::mem::take(&mut is_first);
        if is_target { unexplained(plan, ViolationKind::NoProgress) } else { Trial::Passed }
    });
    assert_eq!((search.finding_count(), search.untried().len(), end), (0, 1, End::Uncovered));
}

#[test]
fn after_the_time_limit_a_silence_that_does_not_reproduce_hides_no_other() {
    let mut is_first = true;
    let (search, _) = late_search(End::Covered(Duration::ZERO), Limits::default(), |plan| {
        let stalls = std::mem::take(&mut is_first) || plan.to_string().contains("unreachable");
        if stalls { unexplained(plan, ViolationKind::NoProgress) } else { Trial::Passed }
    });
    assert_eq!(search.finding_count(), 1);
    let (best, _) = search.best(1).unwrap();
    assert!(best.plan.to_string().contains("unreachable") && best.reproduced == RERUNS);
}

/// Starts `count` plans at once, and ends the time. `program` gets a plan's number and its number of
/// earlier runs. Returns the search, and how many of the plans were rerun.
fn parallel_search(
    count: usize,
    program: impl Fn(&Plan, usize, usize) -> Trial<()>,
) -> (Search<()>, usize) {
    let mut search = Search::of(copier_faults(), Limits::default());
    let mut tasks: VecDeque<_> = (0..count).map(|_| search.next_task().unwrap()).collect();
    let plans: Vec<_> = tasks.iter().map(|task| task.plan.to_string()).collect();
    let mut runs = vec![0; count];
    search.stop(End::Time(Duration::ZERO));
    while let Some(task) = tasks.pop_front().or_else(|| search.next_task()) {
        let number = plans.iter().position(|plan| *plan == task.plan.to_string());
        let trial = number.map_or(Trial::Passed, |number| {
            runs[number] += 1;
            program(&task.plan, number, runs[number] - 1)
        });
        search.record(task, trial, Duration::ZERO);
    }
    search.finish(false);
    (search, runs.iter().filter(|runs| **runs > 1).count())
}

#[test]
fn after_the_time_limit_waiting_failures_are_rerun_until_one_is_credible() {
    for (credible, findings, rerun) in [(0, 1, 1), (2, 1, 3), (MAX_CANDIDATES, 0, MAX_CANDIDATES)] {
        let (search, actual) = parallel_search(MAX_CANDIDATES + 1, |plan, number, earlier| {
            let stalls = earlier < CONFIRMING_RERUNS + usize::from(number == credible);
            if stalls { unexplained(plan, ViolationKind::NoProgress) } else { Trial::Passed }
        });
        assert_eq!((search.finding_count(), actual), (findings, rerun), "{credible}");
    }
}

#[test]
fn a_credible_failure_is_preferred_to_one_that_only_has_a_known_cause() {
    let (search, _) = parallel_search(2, |plan, number, earlier| {
        let cause = [Cause::CommitBeforeOutput, Cause::Unexplained(ViolationKind::Lost)][number];
        match fails(plan, ViolationKind::Lost, cause) {
            Trial::Failed(it) if earlier <= number => {
                Trial::Failed(Failure { assumes_idle: true, ..it })
            }
            _ => Trial::Passed,
        }
    });
    assert_eq!(search.best(1).map(|(best, _)| best.reproduced), Some(1));
}

#[test]
fn faults_share_a_run_and_are_separated_if_it_fails() {
    let mut faults = copier_faults();
    faults.iter_mut().for_each(|it| it.recurs = it.kind.is_some());
    let (culprit, count) = (faults[1].clone(), faults.len());
    let limits = Limits { further_faults: 2, ..Limits::default() };
    let (mut search, mut shared) = (Search::of(faults, limits), 0);
    while let Some(task) = search.next_task() {
        shared += task.plan.faults.iter().filter(|it| it.wave > 0).count();
        assert!(task.plan.faults.iter().all(|it| it.wave == 0 || it.category != Category::Crash));
        let has_category = |category| task.plan.faults.iter().any(|it| it.category == category);
        let is_shared = task.plan.faults.iter().any(|it| it.wave > 0);
        assert!(
            !(is_shared && has_category(Category::BatchError) && has_category(Category::Leader))
        );
        let is_broken = has(&task.plan, &culprit);
        let trial =
            if is_broken { unexplained(&task.plan, ViolationKind::Lost) } else { Trial::Passed };
        search.record(task, trial, Duration::ZERO);
    }
    search.finish(false);
    assert!(shared > count / 3, "{shared} of {count}");
    for (result, fault) in search.results.iter().zip(search.singles.faults.values()) {
        let expected = if fault.id == culprit.id { Outcome::Failed } else { Outcome::Passed };
        assert_eq!(result.outcome, expected, "{fault}");
    }
    assert_eq!((search.finding_count(), search.best(1).unwrap().0.plan.faults.len()), (1, 1));
}

#[test]
fn a_fault_that_a_shared_run_was_shrunk_to_has_failed() {
    let mut faults = copier_faults();
    faults.iter_mut().for_each(|it| it.recurs = it.kind.is_some());
    let culprit = faults[0].clone();
    let limits = Limits { further_faults: 2, findings: Some(1), ..Limits::default() };
    let mut search = Search::of(faults, limits);
    while !search.is_satisfied() {
        let task = search.next_task().unwrap();
        let is_broken = has(&task.plan, &culprit);
        let trial =
            if is_broken { unexplained(&task.plan, ViolationKind::Lost) } else { Trial::Passed };
        search.record(task, trial, Duration::ZERO);
    }
    search.finish(false);
    assert_eq!((search.results[0].outcome, search.results[0].finding), (Outcome::Failed, Some(1)));
    assert!(search.best(1).unwrap().1.is_empty());
}

#[test]
fn the_only_fault_of_a_kind_is_tried_again_if_it_is_not_hit() {
    let mut attempts = 0;
    let (search, _) = late_search(End::Covered(Duration::ZERO), Limits::default(), |plan| {
        let is_target =
            plan.faults[0].kind.as_deref() == Some("long outages on Produce to invoices");
        attempts += usize::from(is_target);
        if is_target && attempts == 1 { Trial::NotHit(Vec::new()) } else { Trial::Passed }
    });
    assert_eq!((attempts, search.untried().len()), (2, 0));
}

fn stall(plan: &Plan, last_error: &str) -> Trial<()> {
    let signature = Signature::new(ViolationKind::NoProgress, Cause::Stall, None);
    Trial::Failed(failure(plan, Signature { last_error: Some(last_error.into()), ..signature }))
}

#[test]
fn stalls_are_grouped_by_their_fault_and_their_last_error() {
    let (search, _) = search(Limits::default(), |plan| match plan.category() {
        Category::Outage => stall(plan, "closed"),
        Category::Connection => stall(plan, "closed"),
        Category::FatalError if plan.to_string().contains("TOPIC_AUTH") => stall(plan, "topic"),
        Category::FatalError if plan.to_string().contains("GROUP_AUTH") => stall(plan, "group"),
        _ => Trial::Passed,
    });
    assert_eq!(search.finding_count(), 4);
}

#[test]
fn a_stall_that_does_not_recur_is_kept_even_if_no_fault_was_hit() {
    for is_hit in [true, false] {
        let mut is_first = true;
        let (search, _) = search(Limits::default(), |plan| match stall(plan, "") {
            Trial::Failed(it) if std::mem::take(&mut is_first) => {
                Trial::Failed(Failure { hits: vec![is_hit], ..it })
            }
            _ => Trial::Passed,
        });
        assert_eq!((search.finding_count(), search.unconfirmed().count()), (0, 1));
    }
}

#[test]
fn reruns_have_the_placement_of_the_run_that_failed() {
    let mut placement = Placement::default();
    placement.moves.push(testkit::model::Action::move_group_coordinator("billing"));
    let mut is_first = true;
    let (search, _) = search(Limits::default(), |plan| match stall(plan, "") {
        Trial::Failed(it) if std::mem::take(&mut is_first) || plan.placement == placement => {
            Trial::Failed(Failure { placement: placement.clone(), ..it })
        }
        _ => Trial::Passed,
    });
    let (best, _) = search.best(1).unwrap();
    assert_eq!((&best.plan.placement, best.reproduced), (&placement, RERUNS));
}

#[test]
fn only_the_fault_of_a_shared_run_that_tested_nothing_runs_again() {
    let mut faults = copier_faults();
    faults.iter_mut().for_each(|it| it.recurs = it.kind.is_some());
    let mut search = Search::<()>::of(faults, Limits { further_faults: 2, ..Limits::default() });
    let task = search.next_task().unwrap();
    let missed = task.plan.faults[1].in_wave(0);
    search.record(task, Trial::NotHit(vec![true, false, true]), Duration::ZERO);
    assert_eq!(search.singles().filter(|(_, is_done)| *is_done).count(), 2);
    assert!(
        std::iter::from_fn(|| search.next_task()).any(|task| task.plan.faults == [missed.clone()])
    );
}

#[test]
fn a_loss_in_the_rerun_of_a_stall_is_a_finding() {
    let mut kinds = [ViolationKind::NoProgress, ViolationKind::Lost].into_iter();
    let (search, _) = search(Limits::default(), |plan| match kinds.next() {
        Some(ViolationKind::NoProgress) => stall(plan, ""),
        kind => kind.map_or(Trial::Passed, |kind| unexplained(plan, kind)),
    });
    assert_eq!(
        search.best(1).map(|(best, _)| best.failure.signature.kind),
        Some(ViolationKind::Lost)
    );
}

#[test]
fn a_failure_whose_control_the_time_limit_has_ended_is_unconfirmed() {
    let limits = Limits { runs: Some(1), ..Limits::default() };
    let mut search = Search::of(copier_faults(), limits);
    let (task, limit) = (search.next_task().unwrap(), End::Time(Duration::ZERO));
    assert!(search.next_task().is_none());
    search.stop(limit);
    let trial = unexplained(&task.plan, ViolationKind::Unexpected);
    search.record(task, trial, Duration::ZERO);
    assert_eq!((search.finish(false), search.unconfirmed().count()), ((limit, Vec::new()), 1));
}

#[test]
fn shards_run_each_single_fault_once() {
    let mut singles = Vec::new();
    let mut all = Vec::from_iter(copier_faults().iter().map(Fault::to_string));
    for number in 1..=4 {
        let limits = Limits { shard: format!("{number}/4").parse().ok(), ..Limits::default() };
        let (search, end) = search(limits, |_| Trial::Passed);
        let own = &search.results;
        assert!(
            end == End::Complete && own.len().abs_diff(all.len() / 4) < all.len() / 8,
            "{}",
            own.len()
        );
        singles.extend(own.iter().map(|it| it.description.clone()));
    }
    singles.sort();
    all.sort();
    assert_eq!(singles, all);
}

#[test]
fn a_wave_without_a_fault_follows_each_fault_of_a_shared_run() {
    let mut faults = copier_faults();
    faults.iter_mut().for_each(|it| it.recurs = it.kind.is_some());
    let mut search = Search::<()>::of(faults, Limits { further_faults: 2, ..Limits::default() });
    let plan = search.next_task().unwrap().plan;
    assert_eq!(Vec::from_iter(plan.faults.iter().map(|it| it.wave)), [0, 2, 4]);
}

#[test]
fn a_brief_fault_runs_again_alone_if_the_program_gave_up_in_its_shared_run() {
    let mut faults = copier_faults();
    let categories = [Category::RetriableError, Category::Rebalance];
    faults =
        categories.map(|own| faults.iter().find(|it| it.category == own).unwrap().clone()).into();
    faults.iter_mut().for_each(|fault| fault.recurs = true);
    let limits = Limits { further_faults: 1, ..Limits::default() };
    let mut search = Search::<()>::of(faults.clone(), limits);
    let shared = search.next_task().unwrap();
    assert_eq!(shared.plan.faults.len(), 2);
    search.record(shared, Tried { has_given_up: true, ..Trial::Passed.into() }, Duration::ZERO);
    assert_eq!(search.next_task().unwrap().plan.faults, faults[..1]);
}

#[test]
fn a_request_that_only_recovery_sends_is_faulted_once_even_after_the_default_time() {
    let mut search = Search::<()>::of(copier_faults(), Limits::default());
    search.stop(End::Covered(Duration::ZERO));
    (0..2).flat_map(|_| leader_change_recovery()).for_each(|fault| search.add(fault));
    let plans = std::iter::from_fn(|| search.next_task()).map(|task| task.plan);
    assert_eq!(plans.filter(|plan| plan.category() == Category::Recovery).count(), 4);
}

#[test]
fn a_fault_during_recovery_that_is_not_hit_is_tried_again_and_then_reported() {
    let mut search = Search::<()>::of(Vec::new(), Limits::default());
    search.add(leader_change_recovery().remove(0));
    while let Some(task) = search.next_task() {
        assert_eq!(task.plan.faults.len(), 2);
        search.record(task, Trial::NotHit(vec![true, false]), Duration::ZERO);
    }
    assert_eq!(search.runs, 3);
    assert!(search.untried()[0].description.ends_with("the first OffsetForLeaderEpoch"));
}

#[test]
fn a_fault_during_recovery_gets_another_cause_if_it_was_not_hit() {
    let mut search = Search::<()>::of(Vec::new(), Limits::default());
    search.add(leader_change_recovery().remove(0));
    let task = search.next_task().unwrap();
    search.record(task, Trial::NotHit(vec![true, false]), Duration::ZERO);
    search.add(recovery_after("kill the leader").remove(0));
    while let Some(task) = search.next_task() {
        let is_hit = task.plan.to_string().starts_with("kill");
        search.record(
            task,
            if is_hit { Trial::Passed } else { Trial::NotHit(Vec::new()) },
            Duration::ZERO,
        );
    }
    assert!(search.untried().is_empty());
}

#[test]
fn a_fault_during_recovery_that_cannot_be_staged_leaves_the_search_its_verdict() {
    let mut search = Search::<()>::of(Vec::new(), Limits::default());
    search.add(leader_change_recovery().remove(0));
    while let Some(task) = search.next_task() {
        search.record(task, Trial::Inconclusive("no other replica".into()), Duration::ZERO);
    }
    assert_eq!((search.finish(false).0, search.untried().len()), (End::Complete, 1));
}
