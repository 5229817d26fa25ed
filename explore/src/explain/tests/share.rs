//! The rules for share groups.

use super::*;

impl Run {
    fn share_request(self, api: &str, mut partition: Value) -> Self {
        partition["topic"] = json!("orders");
        let fields = json!({"group": "billing", "member": "m", "session_epoch": 1,
            "share_config": {"delivery_count_limit": 2}, "partitions": [partition]});
        self.request(api, fields)
    }

    fn acquire(self, from: i64, delivery_count: i16) -> Self {
        let ranges =
            json!([{"first_offset": from, "last_offset": 3, "delivery_count": delivery_count}]);
        self.share_request(
            "ShareFetch",
            json!({"offset": from, "end_offset": 4, "acquired": ranges}),
        )
    }

    fn acknowledge(self, kind: &str, from: i64) -> Self {
        let ranges = json!([{"first_offset": from, "last_offset": 3, "type": kind}]);
        self.share_request("ShareAcknowledge", json!({"applied": true, "acknowledgements": ranges}))
    }
}

fn half_done() -> Run {
    Run::new().acquire(0, 1).produce("ab", 0)
}

#[test]
fn each_way_in_which_a_share_group_is_done_with_a_record_has_its_own_cause() {
    let total = "In all, 2 records are missing from the output.";
    let text = format!(
        "Share group billing accepted offsets 2 and 3 of orders-0 before their output was \
         acknowledged, and never delivers an accepted record again. After the crash, the output \
         was never written. {total}"
    );
    let run = half_done().acknowledge("accept", 0).crash();
    assert_explains(&run.gives("ab"), "accept-before-output", &text);

    let failed = || half_done().produce("cd", 2).failing("INVALID_RECORD");
    let failure = "The Produce to invoices-0 failed with INVALID_RECORD.";
    let text = format!(
        "Share group billing rejected offsets 2 and 3 of orders-0 before their output was \
         acknowledged, and never delivers a rejected record again. {failure} {total}"
    );
    assert_explains(&failed().acknowledge("reject", 2).gives("ab"), "record-rejected", &text);

    let released = || failed().acknowledge("release", 2);
    let text = format!(
        "Share group billing archived offsets 2 and 3 of orders-0 at its limit of 2 deliveries, \
         none of which was accepted, before their output was acknowledged. {failure} {total}"
    );
    let run = released().acquire(2, 2).acknowledge("release", 2);
    assert_explains(&run.gives("ab"), "delivery-limit", &text);
    let stalled = released().recording("ab", |it| it.end = End::Stalled);
    assert_eq!(stalled.explain().unwrap().cause, Cause::Stall);
}

#[test]
fn an_acceptance_that_failed_is_not_the_cause() {
    let run = half_done().acknowledge("accept", 0).failing("NOT_LEADER_OR_FOLLOWER");
    assert!(!run.crash().gives("ab").explain().unwrap().cause.is_known());
}

#[test]
fn order_is_no_finding_and_a_redelivery_is_one_only_under_exactly_once() {
    let reordered = Run::new().acquire(0, 1).produce("cdab", 0).gives("cdab");
    assert_eq!(reordered.explain(), None);
    assert!(
        reordered.comparison.not_checked.contains(&"order, since a share group keeps none".into())
    );

    let run = half_done().produce("cd", 2).crash().acquire(3, 2).produce("d", 4);
    let text = "Share group billing delivered offset 3 of orders-0 again, so `d` is at offsets 3 \
                and 4 of invoices-0.";
    assert_explains(&run.gives("abcdd"), "share-redelivery", text);
}

#[test]
fn a_group_that_starts_at_the_latest_offset_is_named_as_the_cause() {
    let run = Run::new().share_request("ShareFetch", json!({}));
    let recording = run.with(json!({"share_config": {"starts_at_latest": true}})).gives("");
    let text = "Share group billing starts at the latest offset, and first fetched orders-0 after \
                offset 0 was written. In all, 4 records are missing from the output.";
    assert_explains(&recording, "reset-to-latest", text);
    let hint = scenarios::output::skipped_share_input(&recording.journal).unwrap();
    assert!(hint.contains("set-group-config: {group: billing,"), "{hint}");
}
