//! Example-based tests of the transaction state machine.

use super::*;

#[test]
fn init_bumps_the_epoch_and_responds_after_commit() {
    let mut host = Host::new();
    let token = host.send(TX, TxnRequest::Init { expected: None, timeout_ms: 1 });
    assert_eq!(host.take(token), None);
    assert_eq!(error_of(&host.init(None)), ErrorCode::ConcurrentTransactions);
    assert_eq!(host.take(token), Some(granted(1001, 0)));
    assert_eq!(host.init(None), granted(1001, 1));
    host.fail_over();
    assert_eq!(host.init(None), granted(1001, 2));
}

#[test]
fn init_validates_id_and_timeout() {
    let mut host = Host::new();
    for (id, timeout_ms, error) in [
        ("", 1, ErrorCode::InvalidRequest),
        (TX, 0, ErrorCode::InvalidTransactionTimeout),
        (TX, 900_001, ErrorCode::InvalidTransactionTimeout),
        (TX, 900_000, ErrorCode::None),
    ] {
        let response = host.call(id, TxnRequest::Init { expected: None, timeout_ms });
        assert_eq!(error_of(&response), error, "{id:?} {timeout_ms}");
    }
}

/// KIP-360.
#[test]
fn init_with_current_epoch_bumps_once_and_fences_older_epochs() {
    let mut host = Host::new();
    let first = host.started();
    assert_eq!(host.init(Some(first)), granted(1001, 1));
    // A retry after a lost response gets the same result.
    assert_eq!(host.init(Some(first)), granted(1001, 1));
    assert_eq!(host.init(Some(producer(1001, 1))), granted(1001, 2));
    assert_eq!(error_of(&host.init(Some(first))), ErrorCode::ProducerFenced);
    assert_eq!(error_of(&host.init(Some(producer(7, 2)))), ErrorCode::ProducerFenced);
}

#[test]
fn a_transaction_is_committed_by_markers_to_all_its_partitions() {
    let mut host = Host::new();
    let current = host.started();
    assert_eq!(host.add(current, &[0]), ErrorCode::None);
    assert_eq!(host.add(current, &[0, 3]), ErrorCode::None);
    assert_eq!(host.state(), TransactionState::Ongoing);
    assert_eq!(host.end(current, true, false), granted(1001, 0));
    assert_eq!(host.state(), TransactionState::PrepareCommit);
    let sent: Vec<_> =
        host.markers.iter().map(|m| (m.partition.1, m.commit, m.producer_epoch.get())).collect();
    assert_eq!(sent, [(0, true, 0), (3, true, 0)]);
    assert_eq!(host.add(current, &[0]), ErrorCode::ConcurrentTransactions);
    assert_eq!(error_of(&host.end(current, true, false)), ErrorCode::ConcurrentTransactions);
    host.settle();
    assert_eq!(host.state(), TransactionState::CompleteCommit);
    assert_eq!(host.end(current, true, false), granted(1001, 0));
    assert_eq!(error_of(&host.end(current, false, false)), ErrorCode::InvalidTxnState);
    assert_eq!(host.add(current, &[1]), ErrorCode::None);
    assert_eq!(host.end(current, false, false), granted(1001, 0));
    host.settle();
    assert_eq!(host.state(), TransactionState::CompleteAbort);
}

#[test]
fn wrong_producer_id_or_epoch_is_rejected() {
    let mut host = Host::new();
    let current = host.started();
    assert_eq!(error_of(&host.end(current, true, false)), ErrorCode::InvalidTxnState);
    for (sender, error) in [
        (producer(9, 0), ErrorCode::InvalidProducerIdMapping),
        (producer(1001, 1), ErrorCode::ProducerFenced),
    ] {
        assert_eq!(host.add(sender, &[0]), error);
        assert_eq!(error_of(&host.end(sender, true, false)), error);
        assert_eq!(error_of(&host.end(sender, true, true)), error);
    }
    let request = TxnRequest::End { producer: current, commit: true, raises_epoch: false };
    let error = error_of(&host.call("other", request.clone()));
    assert_eq!(error, ErrorCode::InvalidProducerIdMapping);
    assert_eq!(error_of(&host.call("", request)), ErrorCode::InvalidRequest);
}

#[test]
fn init_aborts_an_open_transaction_and_must_be_retried() {
    let mut host = Host::new();
    let old = host.started();
    host.add(old, &[0]);
    assert_eq!(error_of(&host.init(None)), ErrorCode::ConcurrentTransactions);
    assert_eq!(host.state(), TransactionState::PrepareAbort);
    // The marker's epoch fences the old producer's in-flight requests.
    assert_eq!(host.markers[0].producer_epoch, ProducerEpoch(1));
    assert_eq!(error_of(&host.init(None)), ErrorCode::ConcurrentTransactions);
    host.settle();
    assert_eq!(host.init(None), granted(1001, 2));
    assert_eq!(error_of(&host.end(old, true, false)), ErrorCode::ProducerFenced);
}

#[test]
fn timed_out_transaction_is_aborted_and_its_producer_fenced() {
    let mut host = Host::new();
    let output = host.shard.handle_loaded(host.now);
    host.apply_output(output);
    let current = host.started();
    host.add(current, &[0]);
    host.wait(Duration::from_secs(60));
    host.commit();
    assert_eq!(host.state(), TransactionState::Ongoing);
    host.wait(Duration::from_secs(11));
    host.settle();
    assert_eq!(host.state(), TransactionState::CompleteAbort);
    assert_eq!(host.sent.len(), 1);
    assert_eq!(error_of(&host.end(current, true, false)), ErrorCode::ProducerFenced);
}

#[test]
fn idle_transactional_id_expires_after_a_week() {
    let mut host = Host::new();
    let output = host.shard.handle_loaded(host.now);
    host.apply_output(output);
    host.started();
    host.wait(Duration::from_secs(7 * 24 * 3600));
    host.settle();
    assert_eq!(host.shard.describe(TX), None);
    assert_eq!(host.log.last().unwrap().1, None);
    host.fail_over();
    assert_eq!(host.shard.describe(TX), None);
}

#[test]
fn prepared_transaction_survives_failover_and_resends_markers() {
    let mut host = Host::new();
    let current = host.started();
    host.add(current, &[0, 1]);
    host.end(current, true, false);
    host.fail_over();
    assert_eq!(host.markers.len(), 2);
    host.end_markers(MarkerOutcome::Retry);
    assert!(host.markers.is_empty());
    host.wait(Duration::from_millis(100));
    assert_eq!(host.markers.len(), 2);
    // A fenced coordinator backs off in favor of its successor.
    host.end_markers(MarkerOutcome::Fenced);
    host.wait(Duration::from_secs(1));
    assert!(host.markers.is_empty());
    assert_eq!(host.state(), TransactionState::PrepareCommit);
}

#[test]
fn failed_append_leaves_state_unchanged() {
    let mut host = Host::new();
    let current = host.started();
    host.rejects_appends = true;
    assert_eq!(host.add(current, &[0]), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(host.state(), TransactionState::Empty);
    host.rejects_appends = false;
    host.add(current, &[0]);
    host.end(current, true, false);
    host.rejects_appends = true;
    host.end_markers(MarkerOutcome::Done);
    assert_eq!(host.state(), TransactionState::PrepareCommit);
    host.rejects_appends = false;
    host.wait(Duration::from_millis(100));
    host.settle();
    assert_eq!(host.state(), TransactionState::CompleteCommit);
}

/// KIP-890.
#[test]
fn v2_end_txn_bumps_the_epoch_and_recognizes_retries() {
    let mut host = Host::new();
    let first = host.started();
    host.add(first, &[0]);
    assert_eq!(host.end(first, true, true), granted(1001, 1));
    assert_eq!(host.markers[0].producer_epoch, ProducerEpoch(1));
    host.settle();
    assert_eq!(host.end(first, true, true), granted(1001, 1));
    assert_eq!(error_of(&host.end(first, false, true)), ErrorCode::InvalidTxnState);
    let second = producer(1001, 1);
    assert_eq!(error_of(&host.end(second, true, true)), ErrorCode::InvalidTxnState);
    // A delayed request from the first transaction cannot end the second.
    host.add(second, &[0]);
    assert_eq!(error_of(&host.end(first, true, true)), ErrorCode::ProducerFenced);
    assert_eq!(host.add(first, &[1]), ErrorCode::ProducerFenced);
    assert_eq!(host.end(second, false, true), granted(1001, 2));
}

/// KIP-890.
#[test]
fn abort_without_open_transaction_bumps_the_epoch() {
    let mut host = Host::new();
    let current = host.started();
    assert_eq!(host.end(current, false, true), granted(1001, 1));
    host.settle();
    assert_eq!(host.state(), TransactionState::CompleteAbort);
    assert!(host.sent.is_empty());
}

/// KIP-360, KIP-890.
#[test]
fn epoch_exhaustion_rotates_the_producer_id() {
    let mut host = Host::new();
    let current = host.started();
    let entry = host.shard.entries.get_mut(TX).unwrap();
    entry.current.producer_epoch = ProducerEpoch(i16::MAX - 1);
    let last = ProducerIdAndEpoch { epoch: ProducerEpoch(i16::MAX - 1), ..current };
    assert_eq!(host.add(last, &[0]), ErrorCode::None);
    assert_eq!(host.end(last, true, true), granted(1002, 0));
    let marker = &host.markers[0];
    assert_eq!((marker.producer_id, marker.producer_epoch.get()), (current.id, i16::MAX));
    host.fail_over();
    host.settle();
    assert_eq!(host.end(last, true, true), granted(1002, 0));
    let entry = host.shard.entries.get_mut(TX).unwrap();
    entry.current.producer_epoch = ProducerEpoch(i16::MAX - 1);
    let last = producer(1002, i16::MAX - 1);
    assert_eq!(host.init(Some(last)), granted(1003, 0));
    assert_eq!(host.init(Some(last)), granted(1003, 0));
    assert_eq!(host.init(None), granted(1003, 1));
}

/// KIP-890.
#[test]
fn verify_reports_whether_a_partition_is_in_the_transaction() {
    let mut host = Host::new();
    let current = host.started();
    let call = |host: &mut Host, sender, at| {
        let partitions = vec![("t".to_owned(), at)];
        error_of(&host.call(TX, TxnRequest::Verify { producer: sender, partitions }))
    };
    assert_eq!(call(&mut host, current, 0), ErrorCode::TransactionAbortable);
    host.add(current, &[0]);
    assert_eq!(call(&mut host, current, 0), ErrorCode::None);
    assert_eq!(call(&mut host, current, 1), ErrorCode::TransactionAbortable);
    assert_eq!(call(&mut host, producer(1001, 5), 0), ErrorCode::ProducerFenced);
    assert_eq!(call(&mut host, producer(5, 0), 0), ErrorCode::InvalidProducerIdMapping);
    host.end(current, true, false);
    assert_eq!(call(&mut host, current, 0), ErrorCode::ConcurrentTransactions);
    host.settle();
    assert_eq!(call(&mut host, current, 0), ErrorCode::TransactionAbortable);
}

#[test]
fn lists_are_filtered() {
    let mut host = Host::new();
    let current = host.started();
    host.call("other", TxnRequest::Init { expected: None, timeout_ms: 1 });
    host.add(current, &[0]);
    let all = ListFilter { longer_than_ms: -1, ..ListFilter::default() };
    let ids = |host: &Host, filter: &ListFilter, later_ms: i64| {
        let lines = host.shard.list(filter, host.now.wall_clock_ms + later_ms);
        lines.into_iter().map(|line| line.id).collect::<Vec<_>>()
    };
    assert_eq!(ids(&host, &all, 0), ["other", TX]);
    let states = Some([TransactionState::Ongoing].into());
    assert_eq!(ids(&host, &ListFilter { states, ..all.clone() }, 0), [TX]);
    let producer_ids = [ProducerId(1002)].into();
    assert_eq!(ids(&host, &ListFilter { producer_ids, ..all.clone() }, 0), ["other"]);
    let by_pattern = all.clone().with_pattern("o|o.*").unwrap();
    assert_eq!(ids(&host, &by_pattern, 0), ["other"]);
    assert!(all.clone().with_pattern("a)(b").is_err());
    let ongoing = ListFilter { states: Some([TransactionState::Ongoing].into()), ..all };
    let open = ListFilter { longer_than_ms: 500, ..ongoing };
    assert!(ids(&host, &open, 500).is_empty());
    assert_eq!(ids(&host, &open, 501), [TX]);
}

/// While the last epoch's markers are in flight, the new producer id gets a retriable error instead
/// of `INVALID_PRODUCER_ID_MAPPING` (KIP-890).
#[test]
fn rotated_producer_id_waits_for_completion() {
    let mut host = Host::new();
    let current = host.started();
    host.shard.entries.get_mut(TX).unwrap().current.producer_epoch = ProducerEpoch(i16::MAX - 1);
    let last = ProducerIdAndEpoch { epoch: ProducerEpoch(i16::MAX - 1), ..current };
    host.add(last, &[0]);
    let next = producer(1002, 0);
    assert_eq!(host.end(last, true, true), granted(1002, 0));
    assert_eq!(host.add(next, &[0]), ErrorCode::ConcurrentTransactions);
    assert_eq!(error_of(&host.end(next, false, true)), ErrorCode::ConcurrentTransactions);
    assert_eq!(error_of(&host.init(Some(next))), ErrorCode::ConcurrentTransactions);
    host.settle();
    assert_eq!(host.add(next, &[0]), ErrorCode::None);
}

/// A producer with the maximum epoch could not be fenced (KIP-360).
#[test]
fn fencing_epoch_is_never_granted() {
    let mut host = Host::new();
    host.shard.set_version(2);
    let current = host.started();
    host.shard.entries.get_mut(TX).unwrap().current.producer_epoch = ProducerEpoch(i16::MAX - 1);
    let last = ProducerIdAndEpoch { epoch: ProducerEpoch(i16::MAX - 1), ..current };
    host.add(last, &[0]);
    assert_eq!(error_of(&host.init(None)), ErrorCode::ConcurrentTransactions);
    host.settle();
    assert_eq!(error_of(&host.init(Some(last))), ErrorCode::ProducerFenced);
    assert_eq!(host.init(None), granted(1002, 0));
}

#[test]
fn identity_errors_take_precedence_over_concurrent_transactions() {
    let mut host = Host::new();
    let current = host.started();
    host.add(current, &[0]);
    host.end(current, true, false);
    for (sender, error) in [
        (producer(9, 0), ErrorCode::InvalidProducerIdMapping),
        (producer(1001, 1), ErrorCode::ProducerFenced),
        (current, ErrorCode::ConcurrentTransactions),
    ] {
        assert_eq!(host.add(sender, &[0]), error);
        assert_eq!(error_of(&host.end(sender, true, false)), error);
    }
    // Once the commit is prepared, an abort fails permanently.
    assert_eq!(error_of(&host.end(current, false, false)), ErrorCode::InvalidTxnState);
}

#[test]
fn fenced_marker_is_retried_if_no_coordinator_takes_over() {
    let mut host = Host::new();
    let current = host.started();
    host.add(current, &[0]);
    host.end(current, true, false);
    host.end_markers(MarkerOutcome::Fenced);
    host.wait(Duration::from_secs(9));
    assert!(host.markers.is_empty());
    host.wait(Duration::from_secs(1));
    host.settle();
    assert_eq!(host.state(), TransactionState::CompleteCommit);
}

#[test]
fn expiration_backlog_is_spread_over_ticks() {
    let mut host = Host::new();
    for at in 0..MAX_EXPIRED_PER_TICK + 5 {
        let token = Token(1_000_000 + at as u64);
        let request = TxnRequest::Init { expected: None, timeout_ms: 1 };
        let output = host.shard.handle_request(token, &format!("{at}"), request, host.now);
        host.apply_output(output);
    }
    host.commit();
    let output = host.shard.handle_loaded(host.now);
    host.apply_output(output);
    host.wait(Duration::from_secs(8 * 24 * 3600));
    assert_eq!(host.open.len(), MAX_EXPIRED_PER_TICK);
    host.commit();
    host.wait(Duration::from_millis(100));
    assert_eq!(host.open.len(), 5);
}

/// Matches Kafka 4.4.0 (KIP-890).
#[test]
fn v2_aborted_producer_can_reinitialize_unless_replaced() {
    for (version, error) in [(1, ErrorCode::ProducerFenced), (2, ErrorCode::None)] {
        let mut host = Host::new();
        host.shard.set_version(version);
        let current = host.started();
        host.add(current, &[0]);
        assert_eq!(error_of(&host.init(None)), ErrorCode::ConcurrentTransactions);
        host.settle();
        assert_eq!(error_of(&host.init(Some(current))), error);
        host.init(None);
        assert_eq!(error_of(&host.init(Some(current))), ErrorCode::ProducerFenced);
    }
}

/// EndTxn returns after the prepare record, before the markers are written (KIP-890).
#[test]
fn end_txn_waits_for_the_previous_transaction_to_complete() {
    let mut host = Host::new();
    let current = host.started();
    host.add(current, &[0]);
    assert_eq!(host.end(current, true, true), granted(1001, 1));
    let next = producer(1001, 1);
    for commit in [true, false] {
        assert_eq!(error_of(&host.end(next, commit, true)), ErrorCode::ConcurrentTransactions);
    }
    host.settle();
    assert_eq!(host.end(next, false, true), granted(1001, 2));
}

/// If EndTxn did not bump the epoch, another InitProducerId did (KIP-890).
#[test]
fn previous_epoch_counts_as_a_retry_only_after_v2_end_txn() {
    for (epoch, next, error) in [
        (0, producer(1001, 1), ErrorCode::ProducerFenced),
        (i16::MAX - 1, producer(1002, 0), ErrorCode::InvalidProducerIdMapping),
    ] {
        let mut host = Host::new();
        host.started();
        host.shard.entries.get_mut(TX).unwrap().current.producer_epoch = ProducerEpoch(epoch);
        assert_eq!(host.init(None), granted(next.id.get(), next.epoch.get()));
        assert_eq!(host.add(next, &[0]), ErrorCode::None);
        assert_eq!(error_of(&host.end(next, true, false)), ErrorCode::None);
        host.settle();
        assert_eq!(error_of(&host.end(producer(1001, epoch), true, true)), error);
    }
}
