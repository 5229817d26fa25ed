//! Property tests for one transactional id with competing producers, delayed commits, marker
//! failures and failovers. The model tracks only the epochs returned to clients and the markers
//! sent.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Start,
    Continue,
    Add(i32),
    End { commit: bool },
    Commit,
    Markers(bool),
    Wait(u16),
    FailOver { loses: bool },
    Reject(bool),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        1 => Just(Step::Start),
        1 => Just(Step::Continue),
        4 => (0..3).prop_map(Step::Add),
        3 => any::<bool>().prop_map(|commit| Step::End { commit }),
        5 => Just(Step::Commit),
        4 => any::<bool>().prop_map(Step::Markers),
        1 => (0..20_000_u16).prop_map(Step::Wait),
        1 => any::<bool>().prop_map(|loses| Step::FailOver { loses }),
        1 => any::<bool>().prop_map(Step::Reject),
    ]
}

/// Whether each transaction's markers commit or abort.
type Outcomes = BTreeMap<(ProducerId, ProducerEpoch), bool>;

fn run(steps: &[Step], raises_epoch: bool) {
    let mut host = Host::new();
    let output = host.shard.handle_loaded(host.now);
    host.apply_output(output);
    let mut known = producer(-1, -1);
    let mut newest = BTreeMap::new();
    for step in steps {
        let request = match step {
            Step::Start => Some(TxnRequest::Init { expected: None, timeout_ms: 5000 }),
            Step::Continue => Some(TxnRequest::Init { expected: Some(known), timeout_ms: 5000 }),
            Step::Add(at) => Some(TxnRequest::AddPartitions {
                producer: known,
                partitions: vec![("t".into(), *at)],
                raises_epoch,
            }),
            Step::End { commit } => {
                Some(TxnRequest::End { producer: known, commit: *commit, raises_epoch })
            }
            Step::Commit => {
                host.commit();
                None
            }
            Step::Markers(true) => {
                host.end_markers(MarkerOutcome::Done);
                None
            }
            Step::Markers(false) => {
                host.end_markers(MarkerOutcome::Retry);
                None
            }
            Step::Wait(ms) => {
                host.wait(Duration::from_millis(u64::from(*ms)));
                None
            }
            Step::FailOver { loses } => {
                if *loses {
                    // The new leader lacks the uncommitted records.
                    host.log.truncate(host.log.len() - host.open.len());
                }
                host.fail_over();
                None
            }
            Step::Reject(rejects_appends) => {
                host.rejects_appends = *rejects_appends;
                None
            }
        };
        if let Some(request) = request {
            host.send(TX, request);
        }
        assert!(host.open.len() <= 1, "two writes in flight for one transactional id");
        for (_, response) in std::mem::take(&mut host.responses) {
            if let TxnResponse::Producer { error: ErrorCode::None, producer: granted } = response {
                // Granted epochs never decrease.
                let before = newest.insert(granted.id, granted.epoch);
                assert!(
                    before.is_none_or(|before| before <= granted.epoch),
                    "{before:?} {granted:?}"
                );
                known = granted;
            }
        }
    }
    check_markers(&host, raises_epoch);
    host.rejects_appends = false;
    for _ in 0..4 {
        host.wait(Duration::from_secs(11));
        host.settle();
    }
    let is_complete = host.shard.describe(TX).is_none_or(|found| !found.state.is_prepared());
    assert!(is_complete, "prepared transaction never completed: {:?}", host.shard.describe(TX));
}

/// In transaction version 2 each epoch has one transaction, so all its markers must agree.
fn check_markers(host: &Host, raises_epoch: bool) {
    if !raises_epoch {
        return;
    }
    let mut outcomes = Outcomes::new();
    for marker in &host.sent {
        let key = (marker.producer_id, marker.producer_epoch);
        let first = *outcomes.entry(key).or_insert(marker.commit);
        assert_eq!(first, marker.commit, "{marker:?}");
    }
}

proptest! {
    #[test]
    fn each_epoch_has_one_outcome_under_faults(steps in prop::collection::vec(step(), 0..120)) {
        run(&steps, true);
    }

    #[test]
    fn v1_producer_epochs_never_decrease(steps in prop::collection::vec(step(), 0..120)) {
        run(&steps, false);
    }
}
