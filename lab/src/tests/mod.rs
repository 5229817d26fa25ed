//! Tests of the JSON API, which they use as the page does.

mod arrows;
mod cells;
mod churn;
mod clients;
mod controls;
mod explanations;
mod files;
mod frames;
mod lessons;
mod live;
mod overview;
mod rules;
mod sequence;
mod sources;

use serde_json::{Value, json};

use crate::Lab;

/// A lab, and the response that a page would be showing.
struct Page {
    lab: Lab,
    shown: Value,
}

impl Page {
    fn open(arguments: Value) -> Self {
        let mut page = Self { lab: Lab::new(), shown: Value::Null };
        page.go("open", arguments);
        page
    }

    fn default_run() -> Self {
        Self::open(json!({}))
    }

    /// Sends a request at the cursor, unless `arguments` has another.
    fn call(&mut self, op: &str, arguments: Value) -> Value {
        let (run, at_us) = (&self.shown["run"]["id"], &self.shown["frame"]["at_us"]);
        let mut request =
            json!({ "op": op, "run": run, "at_us": at_us, "view": { "panels": true } });
        request.as_object_mut().unwrap().extend(arguments.as_object().unwrap().clone());
        serde_json::from_str(&self.lab.handle(&request.to_string())).unwrap()
    }

    /// Sends a request that must succeed, and shows its frame.
    fn go(&mut self, op: &str, arguments: Value) -> &mut Self {
        self.shown = self.call(op, arguments.clone());
        assert!(self.shown["error"].is_null(), "{op} {arguments}: {}", self.shown);
        while let Some(target_us) = self.shown["busy"]["target_us"].as_u64() {
            self.shown = self.call("frame", json!({ "at_us": target_us }));
        }
        self
    }

    fn act(&mut self, actions: Value) -> &mut Self {
        self.go("act", json!({ "actions": actions }))
    }

    fn produce(&mut self, value: &str, acks: &str) -> &mut Self {
        self.act(json!([{ "produce": { "topic": "orders", "values": [value], "acks": acks } }]))
    }

    fn seek(&mut self, at_us: u64) -> &mut Self {
        self.go("frame", json!({ "at_us": at_us }))
    }

    fn pass_ms(&mut self, ms: u64) -> &mut Self {
        self.seek(self.at_us() + ms * 1000)
    }

    fn step(&mut self, direction: i32) -> &mut Self {
        self.go("step", json!({ "direction": direction }))
    }

    /// Steps through the meaningful events until the explanation contains `text`.
    fn step_to(&mut self, text: &str) -> &mut Self {
        let mut seen = Vec::new();
        while !self.sentence().contains(text) {
            seen.push(self.sentence());
            assert!(
                self.step(1).shown["notice"].is_null() && seen.len() < 200,
                "no {text:?} in {seen:#?}"
            );
        }
        self
    }

    /// Runs the rest of an opened file.
    fn finish(&mut self) -> &mut Self {
        while self.shown["run"]["scripted"] == true {
            self.pass_ms(1000);
        }
        self.go("frame", json!({ "at_us": null }))
    }

    fn at_us(&self) -> u64 {
        self.frame()["at_us"].as_u64().unwrap()
    }

    fn frame(&self) -> &Value {
        &self.shown["frame"]
    }

    fn sentence(&self) -> String {
        self.frame()["explanation"]["text"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    fn explains(&mut self, text: &str) -> &mut Self {
        assert!(self.sentence().contains(text), "expected {text:?} in {:?}", self.sentence());
        self
    }

    /// Acknowledged, committed, lost and duplicated.
    fn counters(&self) -> [i64; 4] {
        let counter = |name: &str| self.frame()["counters"][name].as_i64().unwrap();
        ["acknowledged", "committed", "lost", "duplicated"].map(counter)
    }

    fn replica(&self, node: i32) -> &Value {
        find(&self.frame()["partition"]["replicas"], "node", node)
    }

    fn rows(&self, panel: &str) -> &[Value] {
        items(&find(&self.frame()["panels"], "id", panel)["rows"])
    }
}

fn items(array: &Value) -> &[Value] {
    array.as_array().unwrap_or_else(|| panic!("not an array: {array}"))
}

#[track_caller]
fn find<'a>(array: &'a Value, key: &str, value: impl Into<Value>) -> &'a Value {
    let value = value.into();
    let found = items(array).iter().find(|item| item[key] == value);
    found.unwrap_or_else(|| panic!("no {key} {value} in {array}"))
}

/// The value of `key` in each item.
fn column(array: &Value, key: &str) -> Value {
    items(array).iter().map(|item| item[key].clone()).collect()
}

/// Cuts the leader off from its followers, and has it accept one more record before it crashes.
fn lose_a_write(page: &mut Page, acks: &str) {
    page.act(json!([{ "cut": { "from": 1, "plane": "data" } }])).produce("x", acks).pass_ms(100);
    page.act(json!([{ "kill": 1 }, "heal"])).pass_ms(7000).produce("y", "all").pass_ms(100);
    page.act(json!([{ "start": 1 }])).pass_ms(3000);
}
