//! Response times of the lab's engine: the first screen, a long run and many partitions.

use std::time::Instant;

use anyhow::{Result, ensure};
use lab::Lab;
use serde_json::{Value, json};

use crate::table::{self, Column};

/// Short fetch waits make an otherwise idle cluster emit events quickly.
const BUSY: &str = "{version: 1, title: Busy, topics: {orders: {}}, steps: [heal],
    cluster: {controllers: 1, config: {replica.fetch.wait.max.ms: 5}}}";
const WIDE: &str = "{version: 1, title: Wide, topics: {orders: {partitions: 1000}}, steps: [heal],
    cluster: {controllers: 1}}";
const EVENTS: u64 = 100_000;
const REPETITIONS: usize = 50;

/// A lab with one run, and a cursor in it.
struct Page {
    lab: Lab,
    run: Value,
    at_us: u64,
    results: Column,
}

impl Page {
    fn open(name: &str, arguments: Value) -> Result<Self> {
        let mut page =
            Self { lab: Lab::new(), run: Value::Null, at_us: 0, results: Column::new(name) };
        page.measure("open", 1, "open", &arguments)?;
        Ok(page)
    }

    fn call(&mut self, op: &str, arguments: &Value) -> Result<()> {
        let mut request = arguments.clone();
        (request["op"], request["run"]) = (op.into(), self.run["id"].clone());
        (request["at_us"], request["view"]) = (self.at_us.into(), json!({ "panels": true }));
        let response: Value = serde_json::from_str(&self.lab.handle(&request.to_string()))?;
        ensure!(
            response["error"].is_null() && response["run"]["halted"].is_null(),
            "{op}: {response}"
        );
        if let Some(at_us) = response["frame"]["at_us"].as_u64() {
            (self.run, self.at_us) = (response["run"].clone(), at_us);
        }
        Ok(())
    }

    /// Reports the slowest of `times` requests.
    fn measure(&mut self, what: &str, times: usize, op: &str, arguments: &Value) -> Result<()> {
        let mut slowest = 0.0_f64;
        for _ in 0..times {
            let start = Instant::now();
            self.call(op, arguments)?;
            slowest = slowest.max(start.elapsed().as_secs_f64() * 1000.0);
        }
        self.results.add(what, format!("{slowest:.1} ms"));
        Ok(())
    }

    fn produce_and_pass(&mut self, millis: u64) -> Result<()> {
        self.call(
            "act",
            &json!({ "actions": [{ "produce": { "topic": "orders", "values": ["a"] } }] }),
        )?;
        let target_us = self.at_us + millis * 1000;
        while self.at_us < target_us {
            self.at_us = target_us;
            self.call("frame", &json!({}))?;
        }
        Ok(())
    }

    fn measure_controls(mut self) -> Result<Column> {
        self.measure(
            "play one animation frame",
            REPETITIONS,
            "play",
            &json!({ "elapsed_ms": 16 }),
        )?;
        self.measure("list events", REPETITIONS, "events", &json!({ "level": "all" }))?;
        self.measure("list partitions", REPETITIONS, "partitions", &json!({}))?;
        self.measure("fork at the end", 1, "fork", &json!({}))?;
        self.measure("step back", REPETITIONS, "step", &json!({ "direction": -1 }))?;
        self.results.add("events in the run", self.run["event_count"].to_string());
        Ok(self.results)
    }
}

pub fn run() -> Result<()> {
    let mut default = Page::open("5 minutes", json!({}))?;
    (0..10).try_for_each(|_| default.produce_and_pass(30_000))?;
    let mut busy = Page::open("100,000 events", json!({ "text": BUSY }))?;
    busy.call("frame", &json!({}))?;
    while busy.run["event_count"].as_u64() < Some(EVENTS) {
        busy.produce_and_pass(2000)?;
    }
    let mut wide = Page::open("1,000 partitions", json!({ "text": WIDE }))?;
    (0..5).try_for_each(|_| wide.produce_and_pass(1000))?;
    let columns: Result<Vec<Column>> =
        [default, busy, wide].into_iter().map(Page::measure_controls).collect();
    table::print(&columns?);
    Ok(())
}
