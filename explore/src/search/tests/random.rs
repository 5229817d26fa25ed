//! Searches with random runs.

use super::*;

const STALL: (ViolationKind, Cause) = (ViolationKind::NoProgress, Cause::Stall);

fn few(runs: usize) -> Limits {
    Limits { random_runs: Some(runs), ..Limits::default() }
}

/// The first random plan with as many faults as a real run hits, and its number.
fn long_plan() -> (Plan, usize) {
    random_plans(1, None).zip(1..).find(|(plan, _)| (16..=40).contains(&plan.faults.len())).unwrap()
}

fn fails_if(is_broken: bool, plan: &Plan, (kind, cause): (ViolationKind, Cause)) -> Trial<()> {
    if is_broken { fails(plan, kind, cause) } else { Trial::Passed }
}

#[test]
fn a_few_random_runs_follow_the_aimed_faults_even_after_the_default_time() {
    let mut search = Search::of(copier_faults(), few(3));
    search.stop(End::Covered(Duration::ZERO));
    let plans = std::iter::from_fn(|| search.next_task()).map(|task| task.plan.category());
    let categories = Vec::from_iter(plans);
    let first = categories.iter().position(|category| *category == Category::Random);
    assert_eq!(first, Some(categories.len() - 3));
}

#[test]
fn a_random_run_is_shrunk_to_a_small_part_with_the_faults_that_it_needs() {
    let (long, number) = long_plan();
    let needed = [long.faults[1].clone(), long.faults[12].clone()];
    let (search, _) = search(few(number), |plan| {
        fails_if(needed.iter().all(|fault| plan.faults.contains(fault)), plan, STALL)
    });
    let (best, _) = search.best(1).unwrap();
    assert!(needed.iter().all(|fault| best.plan.faults.contains(fault)));
    assert!(best.plan.faults.len() <= long.faults.len() / 5 && best.reproduced == RERUNS);
    assert_eq!((best.id().as_str(), best.replays()), ("stall/random-runs", 1));
    let spares = |plan: &Plan| plan.flow.as_ref().unwrap().spares_stalled;
    assert_eq!([&long, &best.plan].map(spares), [true, false]);
}

#[test]
fn the_long_form_is_kept_if_the_short_one_does_not_fail_again() {
    let ((long, number), mut is_lucky) = (long_plan(), true);
    let (search, _) = search(few(number), |plan| {
        let is_part = plan.to_string().starts_with(&format!("random run {number}:"))
            && plan.faults != long.faults;
        fails_if(
            plan.faults == long.faults || (is_part && std::mem::take(&mut is_lucky)),
            plan,
            STALL,
        )
    });
    let (best, _) = search.best(1).unwrap();
    assert_eq!((&best.plan.faults, is_lucky), (&long.faults, false));
}

#[test]
fn a_race_gets_more_reruns_and_as_many_replays_as_it_needs() {
    let ((long, number), mut runs) = (long_plan(), 0);
    let (search, _) = search(few(number), |plan| {
        runs += usize::from(plan.faults == long.faults);
        fails_if(plan.faults == long.faults && runs % 3 == 1, plan, STALL)
    });
    let (best, _) = search.best(1).unwrap();
    assert_eq!((best.reproduced, best.reruns, best.replays()), (2, 6, 6));
}

#[test]
fn the_ids_of_earlier_searches_accept_a_random_runs_stall() {
    let (long, number) = long_plan();
    let aimed = Signature::new(STALL.0, STALL.1, None).id(Some(long.faults[0].category));
    for (id, is_accepted) in [
        ("stall/random-runs", true),
        ("stall/combinations", true),
        ("stall/faults-during-recovery", true),
        (&aimed, true),
        ("stall/power-loss", false),
    ] {
        let is_broken = |plan: &Plan| plan.faults.contains(&long.faults[0]);
        let (search, _) =
            search_accepting(&[id], few(number), |plan| fails_if(is_broken(plan), plan, STALL));
        assert_eq!((search.finding_count(), search.is_accepted(1)), (1, is_accepted), "{id}");
    }
}

#[test]
fn output_that_depends_on_the_flow_of_the_input_ends_the_random_runs_without_a_finding() {
    let mut search = Search::of(copier_faults(), few(4));
    while let Some(task) = search.next_task() {
        let lost = (ViolationKind::Lost, Cause::Unexplained(ViolationKind::Lost));
        let trial = fails_if(task.plan.flow.is_some(), &task.plan, lost);
        let change = search.record(task, trial, Duration::ZERO);
        assert!(!matches!(change, Some(Change::Disagreement(()) | Change::Finding(_))));
    }
    assert_eq!(search.finish(false), (End::Complete, Vec::new()));
    assert!(search.depends_on_flow() && search.unconfirmed().next().is_none());
    assert!(search.results.iter().all(|result| result.outcome != Outcome::Failed));
}

#[test]
fn a_random_run_is_reported_before_it_is_shrunk_and_is_not_shrunk_once_the_time_is_up() {
    for is_late in [false, true] {
        let limits = Limits { findings: Some(1), ..few(9) };
        let (mut search, mut sizes) = (Search::of(Vec::new(), limits), Vec::new());
        while !search.is_satisfied() {
            let task = search.next_task().unwrap();
            let trial = fails_if(!task.plan.faults.is_empty(), &task.plan, STALL);
            if let Some(Change::Finding(1)) = search.record(task, trial, Duration::ZERO) {
                sizes.push(search.best(1).unwrap().0.plan.faults.len());
                is_late.then(|| search.stop_shrinking());
            }
        }
        let whole = random_plans(1, None).next().unwrap().faults.len();
        assert_eq!(sizes, if is_late { vec![whole] } else { vec![whole, 1] });
    }
}

#[test]
fn stalls_that_do_not_recur_hide_no_later_one() {
    let mut seen = BTreeSet::new();
    let (search, _) = search(few(20), |plan| {
        let number = plan.flow.as_ref().map_or(0, |flow| flow.number);
        fails_if(number == 20 || (number > 0 && seen.insert(number)), plan, STALL)
    });
    assert_eq!(
        search.best(1).and_then(|(best, _)| best.plan.flow.as_ref()).map(|it| it.number),
        Some(20)
    );
}

#[test]
fn an_accepted_random_stall_hides_no_other() {
    let has_outage = |plan: &Plan| plan.faults.iter().any(|it| it.category == Category::Outage);
    let stalls =
        |plan: &Plan| fails_if(plan.flow.is_some() && !plan.has_random_fatal_error(), plan, STALL);
    assert!(random_plans(1, None).take(20).any(|plan| has_outage(&plan)));
    let (search, _) = search_accepting(&["stall/long-outages"], few(20), stalls);
    assert_eq!((search.finding_count(), search.unaccepted_count()), (2, 1));
}

#[test]
fn two_stalls_that_each_recur_once_are_a_finding() {
    for (stalling, findings) in [([3, 3], 0), ([3, 9], 1)] {
        let mut runs = BTreeMap::<usize, usize>::new();
        let (search, _) = search(few(12), |plan| {
            let flow = plan.flow.as_ref().filter(|_| !plan.faults.is_empty());
            let number = flow.map_or(0, |flow| flow.number);
            let run = runs.entry(number).and_modify(|runs| *runs += 1).or_default();
            fails_if(stalling.contains(&number) && *run < 2, plan, STALL)
        });
        assert_eq!(search.finding_count(), findings, "{stalling:?}");
    }
}

#[test]
fn only_a_strict_search_reruns_the_warning_of_a_random_run() {
    let crashes = |plan: &Plan| {
        let signature = Signature::new(ViolationKind::Behavior, Cause::Crashed, None);
        let warnings = Vec::from_iter(plan.flow.as_ref().map(|_| failure(plan, signature)));
        Tried { warnings, ..Trial::Passed.into() }
    };
    let (search, _) = search_accepting(&[], few(3), crashes);
    let [warning] = Vec::from_iter(search.warnings())[..] else { panic!("one warning") };
    let best = warning.best.as_ref().unwrap();
    assert_eq!((best.reruns, best.replays(), warning.others.len()), (0, 11, 2));
    let (search, _) = search_accepting(&[], Limits { is_strict: true, ..few(3) }, crashes);
    assert_eq!(search.best(1).map(|(best, _)| best.reproduced), Some(RERUNS));
}

#[test]
fn one_control_with_wrong_output_ends_the_random_runs_unless_load_can_explain_it() {
    for (kind, findings) in [(ViolationKind::Unexpected, 0), (ViolationKind::NoProgress, 1)] {
        let (mut search, mut controls) = (Search::of(Vec::new(), few(1)), 0);
        while let Some(task) = search.next_task() {
            controls += usize::from(task.plan.faults.is_empty());
            let is_broken = !task.plan.faults.is_empty() || controls == 1;
            let trial = fails_if(is_broken, &task.plan, (kind, Cause::Unexplained(kind)));
            search.record(task, trial, Duration::ZERO);
        }
        search.finish(false);
        assert_eq!(search.finding_count(), findings, "{kind:?}");
    }
}
