//! Client faults in share sessions, and what the client journal reports of them.

use super::*;
use crate::core::client_faults::rule::{Effect, Filter};
use crate::core::journal::{AcknowledgeType, Applied, Request};
use crate::handlers::client_faults::tests::inject;
use crate::handlers::journal::tests::Sink;

fn acknowledgements() -> Filter {
    Filter { with_acknowledgements: true, ..Filter::default() }
}

fn before(error: ErrorCode) -> Effect {
    Effect::ErrorBefore(error.code())
}

/// A member that holds offsets 0 to 2 of partition 0.
fn holder(fixture: &Fixture) -> Member<'_> {
    let mut member = fixture.member("a");
    fixture.produce(0, &[3]);
    assert_eq!(acquired(&member.fetch(|_| {})), "0:0-2x1");
    member
}

/// Sends a ShareFetch that accepts offsets 0 to 2.
fn accept_in_fetch(member: &mut Member<'_>) {
    let topics = vec![piggybacked(member.fixture.topic, 0, 2, ACCEPT)];
    member.poll(|request| (request.topics, request.max_wait_ms) = (topics, 0));
    member.fixture.settle();
}

#[test]
fn a_failed_partition_stays_in_the_session_and_acquires_nothing() {
    let fixture = Fixture::new(2);
    let mut member = fixture.member("a");
    (0..2).for_each(|partition| fixture.produce(partition, &[1]));
    let error = ErrorCode::NotLeaderOrFollower;
    let of = |group: &str| Filter {
        topic: Some("t".into()),
        partition: Some(1),
        group: Some(group.into()),
        ..Filter::default()
    };
    inject(&fixture.broker, 1, &[(of("h"), Effect::Disconnect), (of("g"), before(error))]);
    let response = member.fetch(|_| {});
    assert_eq!(errors(&response), [(0, ErrorCode::None), (1, error)]);
    assert_eq!(acquired(&response), "0:0-0x1");
    assert_eq!(acquired(&member.fetch(|_| {})), "1:0-0x1");
}

#[test]
fn a_failed_acknowledgement_leaves_its_records_as_the_real_error_would() {
    let (expired, timed_out) = (ErrorCode::InvalidRecordState, ErrorCode::RequestTimedOut);
    for (effect, error, next, retry) in [
        (before(expired), expired, "0:0-2x2", expired),
        (before(timed_out), timed_out, "", ErrorCode::None),
    ] {
        for is_in_fetch in [false, true] {
            let fixture = Fixture::new(1);
            let (mut member, mut other) = (holder(&fixture), fixture.member("b"));
            let counter = inject(&fixture.broker, 1, &[(acknowledgements(), effect.clone())]);
            member.fetch(|_| {});
            assert_eq!(counter.total(), 0);
            if is_in_fetch {
                accept_in_fetch(&mut member);
                let partition = member.response().responses.remove(0).partitions.remove(0);
                assert_eq!(
                    (partition.error_code, partition.acknowledge_error_code),
                    (0, error.code())
                );
            } else {
                assert_eq!(member.acknowledge(&[(0, 2, &[ACCEPT])]), error);
            }
            assert_eq!(acquired(&other.fetch(|_| {})), next, "{error} {is_in_fetch}");
            assert_eq!(member.acknowledge(&[(0, 2, &[ACCEPT])]), retry);
        }
    }
}

#[test]
fn only_a_lost_session_releases_its_records() {
    for (error, released) in
        [(ErrorCode::ShareSessionNotFound, "0:0-2x2"), (ErrorCode::InvalidShareSessionEpoch, "")]
    {
        let fixture = Fixture::new(1);
        let (mut member, mut other) = (holder(&fixture), fixture.member("b"));
        inject(&fixture.broker, 1, &[(Filter::default(), before(error))]);
        assert_eq!(member.fetch(|_| {}).error_code, error.code());
        fixture.settle();
        assert_eq!(acquired(&other.fetch(|_| {})), released);
        member.epoch -= 1;
        let expected = if released.is_empty() { 0 } else { error.code() };
        assert_eq!(member.fetch(|_| {}).error_code, expected);
    }
}

#[test]
fn an_error_with_records_skips_empty_polls_and_hides_what_was_acquired() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    let filter = Filter { with_records: true, group: Some("g".into()), ..Filter::default() };
    let error = ErrorCode::CorruptMessage;
    inject(&fixture.broker, 1, &[(filter, Effect::ErrorAfter(error.code()))]);
    assert_eq!(errors(&member.fetch(|_| {})), []);
    fixture.produce(0, &[3]);
    let response = member.fetch(|_| {});
    assert_eq!((errors(&response), acquired(&response)), (vec![(0, error)], String::new()));
    assert_eq!(member.acknowledge(&[(0, 2, &[ACCEPT])]), ErrorCode::None);
}

/// The journal's entry for the request that `send` sends while these faults are active.
fn journaled(effects: &[Effect], send: impl FnOnce(&mut Member<'_>)) -> Request {
    let fixture = Fixture::new(1);
    let (mut member, sink) = (holder(&fixture), Arc::new(Sink::default()));
    fixture.produce(0, &[2]);
    let faults: Vec<_> = effects.iter().map(|it| (acknowledgements(), it.clone())).collect();
    inject(&fixture.broker, 1, &faults);
    fixture.broker.core.journal.set_sink(Some(sink.clone()));
    send(&mut member);
    fixture.settle();
    sink.store().pop().unwrap()
}

#[test]
fn the_journal_reports_whether_acknowledgements_were_applied_whatever_the_client_got() {
    let error = ErrorCode::InvalidRecordState;
    for (effects, is_applied, has_error) in [
        (vec![], true, false),
        (vec![Effect::DropResponse], true, false),
        (vec![Effect::ErrorAfter(error.code())], true, true),
        (vec![before(error)], false, true),
    ] {
        let request = journaled(&effects, accept_in_fetch);
        let partition = &request.partitions[0];
        assert_eq!((partition.applied, &partition.error), (is_applied, &None), "{effects:?}");
        assert_eq!(partition.acknowledge_error, has_error.then(|| error.to_string()));
        assert_eq!(request.errors, Vec::from_iter(partition.acknowledge_error.clone()));
        let acquired = partition.acquired.iter().map(|it| (it.offsets(), it.delivery_count));
        assert_eq!(Vec::from_iter(acquired), [(3..=4, 1)], "{effects:?}");
        assert_eq!(request.share_config.map(|it| it.delivery_count_limit), Some(5));
    }
}

#[test]
fn the_journal_lists_acknowledgements_as_a_bounded_number_of_ranges() {
    let send = |batch: (i64, i64, &[i8])| {
        journaled(&[], |member| {
            let request = member.acknowledgement(&[batch]);
            member.send(request);
        })
    };
    let request = send((0, 2, &[ACCEPT, ACCEPT, RELEASE]));
    let ranges = request.partitions[0].acknowledgements.iter();
    let ranges = ranges.map(|it| (it.first_offset, it.last_offset, it.kind));
    let expected = [(0, 1, AcknowledgeType::Accept), (2, 2, AcknowledgeType::Release)];
    assert_eq!((Vec::from_iter(ranges), request.applied), (expected.into(), Applied::Yes));

    let request = send((i64::MAX - 1, i64::MAX, &[ACCEPT, RELEASE].repeat(600)));
    assert_eq!((request.partitions[0].acknowledgements.len(), request.omitted_ranges), (1000, 200));
    assert_eq!(request.applied, Applied::No);
}
