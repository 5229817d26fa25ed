//! Either line of an operation may state its settings.

use anyhow::Result;
use serde_json::{Value, json};

use crate::history::{History, Rule};

/// Checks a send of `a` and a final poll that returns `polled`. `keys` are added to the four lines.
fn violations(keys: [Value; 4], polled: Value) -> Result<Vec<Rule>> {
    let lines = [
        ("invoke", "send", json!([["send", "t-0", "a"]])),
        ("ok", "send", json!([["send", "t-0", [0, "a"]]])),
        ("invoke", "poll", json!([["poll"]])),
        ("ok", "poll", json!([["poll", {"t-0": polled}]])),
    ];
    let mut text = String::new();
    for (index, ((phase, f, value), keys)) in lines.into_iter().zip(keys).enumerate() {
        let mut line = json!({"index": index, "time": 0, "process": 0, "type": phase, "f": f,
            "partition": "t-0", "from": 0, "final": true, "value": value});
        line.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
        text += &format!("{line}\n");
    }
    Ok(History::read(text.as_bytes())?.check().broken.iter().map(|found| found.rule).collect())
}

/// `keys` on the invocation alone, and on the completion alone.
fn on_either_line(keys: Value) -> [[Value; 2]; 2] {
    [[keys.clone(), json!({})], [json!({}), keys]]
}

#[test]
fn acks_applies_from_either_line() -> Result<()> {
    for (acks, expected) in [(1, &[][..]), (-1, &[Rule::Lost])] {
        for [invoke, ok] in on_either_line(json!({"acks": acks})) {
            assert_eq!(violations([invoke, ok, json!({}), json!({})], json!([]))?, expected);
        }
    }
    Ok(())
}

#[test]
fn isolation_level_and_transaction_apply_from_either_line() -> Result<()> {
    for [send, sent] in on_either_line(json!({"transaction": "x"})) {
        for [poll, polled] in on_either_line(json!({"read_committed": true})) {
            let keys = [send.clone(), sent.clone(), poll, polled];
            assert_eq!(violations(keys, json!([[0, "a"]]))?, [Rule::Uncommitted]);
        }
    }
    Ok(())
}

#[test]
fn contradicting_lines_are_rejected() {
    for (key, one, other) in
        [("acks", json!(-1), json!(1)), ("transaction", json!("x"), json!("y"))]
    {
        let keys = [json!({key: one}), json!({key: other}), json!({}), json!({})];
        let error = format!("{:#}", violations(keys, json!([])).unwrap_err());
        assert!(error.starts_with("line 2") && error.contains(&format!("`{key}` is")), "{error}");
    }
}
