//! Runs random requests, commits and failovers against a model that stores each offset separately.
//! Loading from any offset that pruning allows must give the model's state.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use super::*;

#[derive(Clone, Debug, PartialEq)]
struct ModelPartition {
    state_epoch: i32,
    leader_epoch: i32,
    start_offset: i64,
    /// Whether each offset is complete, its delivery count and its state.
    offsets: BTreeMap<i64, (bool, i16, i8)>,
}

type Model = BTreeMap<i32, ModelPartition>;

fn apply(model: &mut Model, partition: i32, request: &StateRequest) -> Result<(), ErrorCode> {
    let check = |is_ok: bool, error: ErrorCode| if is_ok { Ok(()) } else { Err(error) };
    match (request, model.get_mut(&partition)) {
        (StateRequest::Initialize { state_epoch, start_offset }, stored) => {
            let stored = stored.map_or(-1, |stored| stored.state_epoch);
            check(*state_epoch >= stored, ErrorCode::FencedStateEpoch)?;
            if *state_epoch > stored {
                let new = ModelPartition {
                    state_epoch: *state_epoch,
                    leader_epoch: -1,
                    start_offset: start_offset.get(),
                    offsets: BTreeMap::new(),
                };
                model.insert(partition, new);
            }
        }
        (StateRequest::Read { leader_epoch, .. }, Some(stored)) => {
            check(leader_epoch.get() >= stored.leader_epoch, ErrorCode::FencedLeaderEpoch)?;
            stored.leader_epoch = leader_epoch.get();
        }
        (StateRequest::Write(write), Some(stored)) => {
            check(write.leader_epoch.get() >= stored.leader_epoch, ErrorCode::FencedLeaderEpoch)?;
            check(write.state_epoch >= stored.state_epoch, ErrorCode::FencedStateEpoch)?;
            stored.start_offset = stored.start_offset.max(write.start_offset.get());
            for (offset, new) in offsets_of(&write.batches) {
                let old = stored.offsets.entry(offset).or_insert(new);
                *old = new.max(*old);
            }
            stored.offsets = stored.offsets.split_off(&stored.start_offset);
        }
        (StateRequest::Delete { .. }, _) => drop(model.remove(&partition)),
        _ => return Err(ErrorCode::InvalidRequest),
    }
    Ok(())
}

fn offsets_of(batches: &[StateBatch]) -> impl Iterator<Item = (i64, (bool, i16, i8))> {
    batches.iter().flat_map(|batch| {
        let value = (batch.delivery_state != 0, batch.delivery_count, batch.delivery_state);
        (batch.first_offset.get()..=batch.last_offset.get()).map(move |offset| (offset, value))
    })
}

fn model_of(shard: &ShareStateShard) -> Model {
    let partitions = shard.entries.iter().map(|(key, Entry { state, .. })| {
        assert!(state.batches.is_sorted_by(|one, next| one.last_offset < next.first_offset));
        let partition = ModelPartition {
            state_epoch: state.summary.state_epoch,
            leader_epoch: state.summary.leader_epoch.get(),
            start_offset: state.summary.start_offset.get(),
            offsets: offsets_of(&state.batches).collect(),
        };
        (key.partition, partition)
    });
    partitions.collect()
}

/// Epochs and offsets drift upwards with `step`, so that some requests are stale.
fn random_request(below: &mut impl FnMut(usize) -> i64, step: i64) -> StateRequest {
    let epochs = ((step / 40 + below(2)) as i32, (step / 20 + below(2)) as i32);
    let start_offset = step / 8 + below(6) - 1;
    match below(20) {
        0 => StateRequest::Delete { state_epoch: None },
        1..=3 => initialize(epochs.0, start_offset),
        4..=6 => read(epochs.1),
        _ => {
            let ranges = (0..below(4)).map(|_| {
                let first = step / 8 + below(20);
                (first, first + below(6), 2 * below(3) as i8, below(4) as i16)
            });
            write(epochs, start_offset, 0, &ranges.collect::<Vec<_>>())
        }
    }
}

#[test]
fn any_pruned_log_loads_the_models_state() {
    let (mut pruned, mut lost) = (0, 0);
    for seed in 0..40 {
        let mut random = SplitMix64::seed_from_u64(seed);
        let mut below = |limit: usize| (random.next_u64() % limit as u64) as i64;
        let mut fixture = Fixture::new(below(6) as usize);
        let mut model = Model::new();
        // The model after each length of the log.
        let mut history = vec![model.clone()];
        let (mut log_start, mut committed) = (0, 0);
        for step in 0..200 {
            let end = fixture.log.len();
            match below(12) {
                0 => drop(fixture.snapshot_cold()),
                1 | 2 => {
                    committed += below(end - committed + 1) as usize;
                    fixture.shard.handle_committed(Offset(committed as i64 - 1));
                    log_start = log_start.max(fixture.shard.prune_offset().get() as usize);
                    assert!(log_start <= committed, "seed {seed}");
                }
                3 => {
                    // A follower takes over. It lacks some uncommitted records, and may have
                    // pruned less.
                    committed += below(end - committed + 1) as usize;
                    lost += end - committed;
                    fixture.log.truncate(committed);
                    history.truncate(committed + 1);
                    model = history[committed].clone();
                    let own_start = log_start - below(log_start.min(8) + 1) as usize;
                    fixture.shard = fixture.load(own_start..committed);
                }
                _ => {
                    let (partition, request) = (below(3) as i32, random_request(&mut below, step));
                    let expected = apply(&mut model, partition, &request);
                    assert_eq!(
                        fixture.call(partition, &request).map(drop),
                        expected,
                        "seed {seed}"
                    );
                }
            }
            history.resize(fixture.log.len() + 1, model.clone());
            assert_eq!(model_of(&fixture.shard), model, "seed {seed}, step {step}");
            let visible =
                fixture.shard.committed().map(|(key, it)| (key.partition, it.start_offset));
            let expected = history[committed].iter().map(|(at, it)| (*at, Offset(it.start_offset)));
            assert!(visible.eq(expected), "seed {seed}, step {step}");
        }
        pruned += log_start;
    }
    assert!(pruned > 1000 && lost > 100, "{pruned} records pruned, {lost} lost");
}
