//! Tests of pauses, and of the filters that triggers use.

use protocol::messages::FindCoordinatorRequest;

use super::*;

/// Replaces the broker's faults without removing those that stay.
fn publish(broker: &TestBroker, rules: Vec<Rule>, discarded: &[u64]) {
    let arbiter: Arc<dyn Arbiter> = Arc::new(Counter { limit: 1, hits: Mutex::default() });
    broker.core.client_faults.set_rules(RuleSet::new(rules, discarded.to_vec()), &arbiter);
}

#[test]
fn a_pause_ends_only_with_its_removal_which_resumes_or_discards() {
    for (effect, paused_end, is_discarded, end) in [
        (Effect::PauseBefore, 0, false, 1),
        (Effect::PauseBefore, 0, true, 0),
        (Effect::PauseAfter, 1, false, 1),
        (Effect::PauseAfter, 1, true, 1),
    ] {
        let (broker, _) = leader();
        let counter = inject(&broker, 1, &[(any(), effect.clone())]);
        let inbox = broker.send(12, write(1));
        pass(&broker, 600_000);
        assert!(inbox.is_empty(), "{effect:?}");
        assert_eq!((counter.total(), log_ends(&broker)), (1, [paused_end; 2]), "{effect:?}");
        publish(&broker, Vec::new(), &[if is_discarded { 1 } else { 7 }]);
        assert_eq!(matches!(inbox.take().expect("an outcome"), Outcome::Close), is_discarded);
        assert_eq!(log_ends(&broker), [end; 2], "{effect:?}");
    }
}

/// Keeps its verdicts, as a supervisor does whose response is still on its way.
#[derive(Default)]
struct SlowArbiter(Mutex<Vec<OnVerdict>>);

type OnVerdict = Box<dyn FnOnce(Verdict) + Send>;

impl Arbiter for SlowArbiter {
    fn claim(&self, _: u64, reply: OnVerdict) {
        self.0.lock().push(reply);
    }
}

#[test]
fn a_discard_that_overtakes_the_verdict_still_discards() {
    let ((broker, _), slow) = (leader(), Arc::new(SlowArbiter::default()));
    let arbiter: Arc<dyn Arbiter> = slow.clone();
    let rules = vec![Rule::new(1, any(), Effect::PauseBefore)];
    broker.core.client_faults.set_rules(RuleSet::new(rules, Vec::new()), &arbiter);
    let inbox = broker.send(12, write(1));
    publish(&broker, Vec::new(), &[1]);
    let reply = slow.0.lock().remove(0);
    reply(Verdict { is_hit: true, is_exhausted: true });
    assert!(matches!(inbox.take(), Some(Outcome::Close)));
    assert_eq!(log_ends(&broker), [0, 0]);
}

#[test]
fn a_resumed_request_meets_newer_faults_and_a_failed_one_is_not_paused_after() {
    let (broker, _) = leader();
    publish(&broker, vec![Rule::new(1, any(), Effect::PauseBefore)], &[]);
    let inbox = broker.send(12, write(1));
    publish(&broker, vec![Rule::new(2, any(), Effect::Disconnect)], &[]);
    assert!(matches!(inbox.take(), Some(Outcome::Close)));

    inject(&broker, 1, &[(any(), Effect::PauseAfter), (any(), Effect::ErrorBefore(ERROR))]);
    assert_eq!(write_errors(&broker), [ERROR, ERROR]);
    assert!(broker.send(12, write(1)).is_empty());
    assert_eq!(log_ends(&broker), [1, 1]);
}

#[test]
fn with_records_skips_fetches_without_records_of_the_selected_partitions() {
    let filter = Filter { with_records: true, ..partition(1) };
    let after = [Effect::PauseAfter, Effect::DelayAfter(SECOND), Effect::DropResponse];
    for effect in after.into_iter().chain([Effect::ErrorAfter(ERROR)]) {
        let (broker, id) = leader();
        let append = |index| {
            broker.call(12, produce(1, "t", &[(index, keyed_batch(&[(b"key", None)]))]));
        };
        append(0);
        let only_fetches = Filter { api: Some(ApiKey::Fetch.to_i16()), ..filter.clone() };
        let counter = inject(&broker, 1, &[(only_fetches, effect.clone())]);
        let other = broker.call(17, fetch(id, (0, -1), &[0, 1]));
        assert_eq!(fetched(&other), [(0, 0, 1, true), (1, 0, 0, false)]);
        let inbox = broker.send(17, fetch(id, (0, 0), &[1]));
        assert_eq!(counter.total(), 0, "{effect:?}");
        append(1);
        assert_eq!(counter.total(), 1, "{effect:?}");
        match effect {
            Effect::DropResponse => assert!(matches!(inbox.take(), Some(Outcome::Close))),
            Effect::ErrorAfter(_) => {
                let failed = response_of::<FetchRequest>(&inbox, 17);
                assert_eq!(fetched(&failed), [(1, ERROR, -1, false)]);
                let retried = broker.call(17, fetch(id, (failed.session_id, 1), &[]));
                assert_eq!(fetched(&retried), [(1, 0, 1, true)]);
            }
            _ => {
                assert!(inbox.is_empty());
                heal(&broker);
                assert_eq!(fetched(&response_of::<FetchRequest>(&inbox, 17)), [(1, 0, 1, true)]);
            }
        }
    }
}

#[test]
fn a_transaction_filter_selects_requests_and_keys_by_their_id() {
    let (broker, _) = leader();
    let filter = Filter { transaction: Some("x".into()), ..any() };
    let counter = inject(&broker, 9, &[(filter, Effect::ErrorBefore(ERROR))]);
    for (id, hits) in [(None, 0), (Some("y"), 0), (Some("x"), 1)] {
        broker.send(12, ProduceRequest { transactional_id: id.map(String::from), ..write(1) });
        assert_eq!(counter.total(), hits, "{id:?}");
    }
    for (key_type, failed) in [(0, &[][..]), (1, &["x"])] {
        let coordinator_keys = vec!["x".into(), "y".into()];
        let request = FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() };
        let (response, _) = crate::handlers::test_requests::exchange(&broker, 4, &request.into());
        let keys = response["coordinators"].as_array().expect("a list").iter();
        let keys = keys.filter(|one| one["errorCode"] == ERROR).map(|one| one["key"].clone());
        assert_eq!(keys.collect::<Vec<_>>(), failed);
    }
}
