//! Tests of client quotas for share fetches.

use controller::records::{ClientQuota, QuotaName};

use super::*;

fn limit(fixture: &Fixture, key: &str, value: f64) {
    let user = Some(QuotaName { name: None });
    let quota = ClientQuota { user, key: key.into(), value: Some(value), ..Default::default() };
    fixture.broker.apply(&[quota.into()]);
}

#[test]
fn a_fetch_over_the_byte_quota_is_capped_and_throttled_but_keeps_its_records() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    fixture.produce(0, &[200, 200]);
    // The burst is 1000 bytes, which is less than one batch.
    limit(&fixture, "consumer_byte_rate", 100.0);
    member.poll(|_| {});
    let outcome = member.connection.state.lock().outcome.take();
    let Some(Outcome::Throttled(Some(ResponseBody::ShareFetch(response)), muted)) = outcome else {
        panic!("not throttled: {outcome:?}");
    };
    assert_eq!(acquired(&response), "0:0-199x1");
    assert_eq!(u128::try_from(response.throttle_time_ms), Ok(muted.as_millis()));
    assert_eq!(member.acknowledge(&[(0, 199, &[ACCEPT])]), ErrorCode::None, "it has no byte quota");
}

#[test]
fn both_apis_count_towards_the_request_quota() {
    let fixture = Fixture::new(1);
    let mut member = fixture.member("a");
    limit(&fixture, "request_percentage", 0.001);
    fixture.broker.clock.run(1);
    let fetch = ShareFetchRequest { max_wait_ms: 0, ..member.request() };
    for request in [RequestBody::from(fetch), member.acknowledgement(&[]).into()] {
        member.send(request);
        let outcome = member.connection.state.lock().outcome.take();
        assert!(matches!(outcome, Some(Outcome::Throttled(Some(_), _))), "{outcome:?}");
    }
}
