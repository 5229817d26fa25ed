//! Which failures and warnings are one finding, and which are accepted.

use super::*;

/// The id of each finding, with a `+` if it is accepted.
fn ids(search: &Search<()>) -> Vec<String> {
    let id = |number| {
        search.best(number).unwrap().0.id() + if search.is_accepted(number) { "+" } else { "" }
    };
    (1..=search.finding_count()).map(id).collect()
}

#[test]
fn an_accepted_finding_does_not_end_the_search_or_absorb_an_unexplained_failure() {
    let (faults, lost) = (copier_faults(), ViolationKind::Lost);
    let limits = Limits { findings: Some(1), ..Limits::default() };
    let (search, end) = search_accepting(&["weak-acks", "resend"], limits, |plan| {
        if has(plan, &faults[0]) {
            fails(plan, lost, Cause::WeakAcks)
        } else if has(plan, &faults[9]) {
            unexplained(plan, lost)
        } else {
            Trial::Passed
        }
    });
    assert_eq!(ids(&search), ["weak-acks+", "unexplained-lost"]);
    assert_eq!((end, search.unmatched()), (End::Findings(1), vec!["resend".to_owned()]));
}

#[test]
fn another_cause_in_a_rerun_of_an_accepted_finding_is_a_finding() {
    let mut causes = [Cause::WeakAcks, Cause::SequenceReused].into_iter();
    let (search, _) = search_accepting(&["weak-acks"], Limits::default(), |plan| {
        causes.next().map_or(Trial::Passed, |cause| fails(plan, ViolationKind::Lost, cause))
    });
    assert_eq!(ids(&search), ["weak-acks+", "sequence-reused"]);
}

#[test]
fn an_accepted_stall_need_not_recur() {
    let id = format!("stall/{}", copier_faults()[0].category).replace(' ', "-");
    let mut is_first = true;
    let (search, _) =
        search_accepting(&[&id], Limits::default(), |plan| match std::mem::take(&mut is_first) {
            true => fails(plan, ViolationKind::NoProgress, Cause::Stall),
            false => Trial::Passed,
        });
    assert_eq!((ids(&search), search.unconfirmed().count()), (vec![id + "+"], 0));
}

#[test]
fn a_rerun_with_another_cause_is_no_reproduction_whatever_is_accepted() {
    for entries in [&[][..], &["resend"]] {
        let (faults, lost) = (copier_faults(), ViolationKind::Lost);
        let mut causes =
            [Cause::WeakAcks, Cause::SequenceReused, Cause::Unexplained(lost)].into_iter();
        let (search, _) =
            search_accepting(entries, Limits::default(), |plan| match causes.next() {
                Some(cause) => fails(plan, lost, cause),
                None if plan.faults == faults[5..6] => unexplained(plan, lost),
                None => Trial::Passed,
            });
        let first = search.finding(1).unwrap();
        let mut candidates = first.best.iter().chain(&first.others);
        let weak = candidates.find(|it| it.failure.signature.cause == Cause::WeakAcks).unwrap();
        assert_eq!((search.finding_count(), weak.reproduced), (2, 1), "{entries:?}");
    }
}

#[test]
fn the_simplest_plan_is_the_finding_and_the_others_are_kept() {
    let mut faults = copier_faults();
    let position = |text: &str| faults.iter().position(|it| it.to_string().contains(text)).unwrap();
    let (complex, simple) = (
        position("start a second instance during"),
        position("lose the response to the first Produce"),
    );
    faults = vec![faults[complex].clone(), faults[simple].clone()];
    let mut search = Search::of(faults.clone(), Limits { runs: Some(2), ..Limits::default() });
    while let Some(task) = search.next_task() {
        let trial = match &task.plan.faults[..] {
            [] => Trial::Passed,
            [fault] if *fault == faults[0] => {
                fails(&task.plan, ViolationKind::Lost, Cause::SequenceReused)
            }
            _ => unexplained(&task.plan, ViolationKind::Lost),
        };
        search.record(task, trial, Duration::ZERO);
    }
    search.finish(false);
    let group = search.finding(1).unwrap();
    let plans = group.best.iter().chain(&group.others).map(|it| &it.plan.faults[0]);
    assert_eq!((search.finding_count(), Vec::from_iter(plans)), (1, vec![&faults[1], &faults[0]]));
}

#[test]
fn a_warning_is_confirmed_once_and_is_a_finding_only_in_a_strict_search() {
    let faults = copier_faults();
    let program = |plan: &Plan| {
        let crashes = has(plan, &faults[1]) || has(plan, &faults[4]);
        let signature = Signature::new(ViolationKind::Behavior, Cause::Crashed, None);
        let warnings = Vec::from_iter(crashes.then(|| failure(plan, signature)));
        Tried { warnings, ..Trial::Passed.into() }
    };
    let limits = Limits { runs: Some(6), ..Limits::default() };
    let (search, _) = search_accepting(&[], limits, program);
    let [warning] = Vec::from_iter(search.warnings())[..] else { panic!("one warning") };
    assert_eq!(
        warning.best.as_ref().map(|it| (it.id(), it.reproduced)),
        Some(("crashed".into(), RERUNS))
    );
    assert_eq!((search.finding_count(), search.same_cause(warning).len()), (0, 1));
    assert!(
        search.results[..6].iter().all(|it| (it.outcome, it.finding) == (Outcome::Passed, None))
    );

    for (entries, id) in [(&[][..], "crashed"), (&["crashed"], "crashed+")] {
        let (search, _) = search_accepting(entries, Limits { is_strict: true, ..limits }, program);
        assert_eq!((ids(&search), search.warnings().count()), (vec![id.to_owned()], 0));
        assert_eq!(
            (search.results[4].outcome, search.results[4].finding),
            (Outcome::Failed, Some(1))
        );
    }
}
