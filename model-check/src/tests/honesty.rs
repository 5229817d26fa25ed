//! Compares the model with the whole simulator, and its reduction with the states that it merges.

use std::collections::{BTreeSet, HashMap};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::cluster::{Choice, Model, State, Step, Stepper};
use crate::explain::Path;
use crate::replay::Replay;
use crate::search::initial;
use crate::shape::Fingerprint;

const KINDS_OF_STEP: usize = 26;

fn successors(stepper: &mut Stepper<'_>, state: &State, faults: bool) -> Vec<(Choice, State)> {
    let mut found = Vec::new();
    stepper.successors(state, faults, |choice, state| found.push((choice, state)));
    found
}

fn kind(step: Step) -> String {
    let text = match step {
        Step::Broker(_, crate::cluster::BrokerStep::Restart(outage)) => {
            format!("{:?}", outage.shutdown)
        }
        Step::Broker(_, step) => format!("{step:?}"),
        Step::Operation(operation) => format!("{operation:?}"),
        other => format!("{other:?}"),
    };
    text.split('(').next().unwrap().to_owned()
}

/// A random path. It draws the kind of step first, so that no kind is rare.
fn walk(stepper: &mut Stepper<'_>, rng: &mut StdRng, length: usize) -> Vec<(Choice, State)> {
    let (mut state, mut path) = (initial(stepper), Vec::new());
    while path.len() < length {
        // Operations are slow to enumerate, and would all be used up before the first fault.
        let withheld = if rng.random_ratio(1, 4) { 0 } else { state.left.operations };
        state.left.operations -= withheld;
        let mut next = successors(stepper, &state, false);
        if next.is_empty() || rng.random_ratio(1, 3) {
            next.extend(successors(stepper, &state, true));
        }
        if next.iter().any(|it| kind(it.0.step).ends_with("AlterPartition")) && rng.random() {
            next.retain(|it| kind(it.0.step).ends_with("AlterPartition"));
        }
        let kinds = Vec::from_iter(BTreeSet::from_iter(next.iter().map(|it| kind(it.0.step))));
        let Some(drawn) = kinds.choose(rng) else { break };
        next.retain(|it| kind(it.0.step) == *drawn);
        let choice;
        (choice, state) = *next.choose(rng).unwrap();
        state.left.operations += withheld;
        path.push((choice, state));
    }
    path
}

fn wide(variant: u8) -> Settings {
    Settings {
        acks: if variant % 4 == 3 { Acks::Leader } else { Acks::All },
        unclean: variant % 3 == 2,
        brokers: 2 + variant % 2 + u8::from(variant >= 2),
        operations: [0, 8, 8][usize::from(variant / 2)],
        power_losses: 2,
        wipes: 1,
        records: 4,
        deletions: 2,
        delays: 8,
        epochs: 15,
        ..bounded(2 + variant % 2, 1 + variant / 2 % 2, 4)
    }
}

/// `HIGHWATER_MODEL_PATHS` raises the number of paths for each of the six configurations. Further
/// paths are replayed if they have a kind of step that no earlier one had.
#[test]
fn sampled_paths_lead_to_the_same_states_in_the_whole_simulator() {
    let paths = std::env::var("HIGHWATER_MODEL_PATHS").map_or(8, |it| it.parse().unwrap());
    let (mut kinds, mut has_truncation) = (BTreeSet::new(), false);
    for variant in (0..6).rev() {
        let model = Model::new(wide(variant));
        let mut stepper = Stepper::new(&model);
        let further = if model.settings.operations == 0 { 2000 } else { 0 };
        for seed in 0..paths + further {
            if seed >= paths && kinds.len() == KINDS_OF_STEP {
                break;
            }
            let steps = walk(&mut stepper, &mut StdRng::seed_from_u64(seed), 50);
            if seed >= paths && steps.iter().all(|it| kinds.contains(&kind(it.0.step))) {
                continue;
            }
            let path = Path::new(&mut stepper, &Vec::from_iter(steps.iter().map(|it| it.0)));
            if let Err(error) = Replay::of(&model.settings, &path) {
                panic!("variant {variant}, seed {seed}: {error:#}");
            }
            kinds.extend(path.moves.iter().map(|it| kind(it.step)));
            has_truncation |= path.end().history.has_truncation;
        }
    }
    assert_eq!(kinds.len(), KINDS_OF_STEP, "{kinds:?}");
    assert!(has_truncation);
}

#[test]
fn a_path_that_the_simulator_does_not_follow_is_an_error() {
    let model = Model::new(bounded(2, 1, 2));
    let mut stepper = Stepper::new(&model);
    let steps = walk(&mut stepper, &mut StdRng::seed_from_u64(0), 30);
    let path = Path::new(&mut stepper, &Vec::from_iter(steps.iter().map(|it| it.0)));
    assert!(Replay::of(&model.settings, &path).is_ok());
    assert!(Replay::of(&bounded(2, 2, 2), &path).is_err(), "the min ISR differs");
}

#[test]
fn states_with_one_fingerprint_have_the_same_successors() {
    for settings in [
        Settings { power_losses: 1, delays: 1, ..bounded(3, 2, 2) },
        Settings { power_losses: 1, deletions: 1, ..bounded(2, 1, 2) },
        Settings { operations: 3, ..bounded(2, 1, 1) },
    ] {
        let model = Model::new(settings);
        let (mut stepper, mut rng) = (Stepper::new(&model), StdRng::seed_from_u64(0));
        let fingerprint =
            |state: &State| state.fingerprint(&model.settings, &mut Fingerprint::default());
        let (mut classes, mut compared) = (HashMap::<u64, Vec<State>>::new(), 0);
        for (_, state) in Vec::from_iter((0..1000).flat_map(|_| walk(&mut stepper, &mut rng, 25))) {
            let class = classes.entry(fingerprint(&state)).or_default();
            let is_alike = |it: &&State| {
                it.left.is_like(state.left) && it.history.faults == state.history.faults
            };
            match class.iter().find(is_alike) {
                None => class.push(state),
                Some(other) if other.controller == state.controller => {}
                Some(other) => {
                    let [own, theirs] = [&state, other].map(|state| {
                        let next =
                            [false, true].map(|faults| successors(&mut stepper, state, faults));
                        BTreeSet::from_iter(
                            next.iter().flatten().map(|it| &it.1).chain([state]).map(fingerprint),
                        )
                    });
                    assert_eq!(own, theirs);
                    compared += 1;
                }
            }
        }
        assert!(compared > 100, "only {compared} pairs of different states");
    }
}
