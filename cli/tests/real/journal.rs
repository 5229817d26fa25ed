//! The client journal of `up --control`, with nodes in processes of their own.

use serde_json::{Value, json};
use testkit::client::batch_of;

use super::control_api::{JSON, http, up_with};
use crate::support::topics::connect_to_leader;
use crate::support::{TIMEOUT, permit, wait_for};

#[test]
fn every_acknowledged_write_outlasts_a_kill_under_load() {
    let _permit = permit::shared();
    let up = up_with(&["--brokers", "1", "--processes"]);
    let call =
        |method, path: &str, body: &str| http(&up.control, method, path, JSON, body.as_bytes());
    assert_eq!(call("GET", "/journal", "").0, 409);
    assert_eq!(call("POST", "/journal", r#"{"on": false}"#).0, 400);
    assert_eq!(call("POST", "/journal", "{}"), (200, json!({ "on": true, "next": 0 })));
    assert_eq!(call("GET", "/journal?from=x", "").0, 400);

    let (_, mut client) = connect_to_leader(&up.bootstrap, "t");
    let writer = std::thread::spawn(move || {
        let mut last = None;
        while let Ok(response) = client.produce("t", 0, 1, batch_of(&[b"v"]).unwrap(), TIMEOUT) {
            last = last.max(Some(response.base_offset));
        }
        last.expect("a write")
    });
    wait_for("some writes", || call("GET", "/journal?from=50", "").1["entries"][0].is_object());
    assert_eq!(call("POST", "/actions", r#"{"kill": 1}"#).0, 200);
    let last = writer.join().expect("the writer ends");

    let (mut offsets, mut from) = (Vec::new(), Value::from(0));
    loop {
        let page = call("GET", &format!("/journal?from={from}"), "").1;
        if page["next"] == from {
            break;
        }
        let entries = page["entries"].as_array().expect("entries").iter();
        let writes = entries.filter(|it| it["api"] == "Produce" && it["delivery"] == "delivered");
        offsets.extend(writes.filter_map(|it| it["partitions"][0]["offset"].as_i64()));
        from = page["next"].clone();
    }
    assert!(offsets.starts_with(&Vec::from_iter(0..=last)), "{offsets:?} lacks one up to {last}");
    assert_eq!(call("DELETE", "/journal", "").1["on"], false);
    assert_eq!(call("GET", "/journal", "").0, 409);
}
