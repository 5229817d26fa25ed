//! A trace file as the page's source. Memory and output are bounded, whatever the file's size.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use replication::trace::RequestInfo;
use testkit::trace::{TraceLine, html_table};

use crate::Recording;

/// The most traffic events, and the most other events, that are kept. The oldest are dropped.
const MAX_EVENTS: usize = 150_000;
/// The events listed for a browser without JavaScript.
const MAX_FALLBACK_EVENTS: usize = 200;

type Entry = (TraceLine, Option<RequestInfo>);

/// Renders a trace as a self-contained HTML page. `events` is [`testkit::trace::events`], in any
/// order.
///
/// # Errors
/// The first error in `events`, or there are none.
pub fn trace_page(title: &str, events: &mut dyn Iterator<Item = Result<Entry>>) -> Result<String> {
    let Sorted { entries, dropped } = Sorted::read(events, MAX_EVENTS)?;
    ensure!(!entries.is_empty(), "the trace has no events");
    let mut recording = Recording::default();
    let mut dropped = dropped.into_iter().peekable();
    let mut fallback = Vec::new();
    for (line, request) in entries {
        while let Some((node, gap)) = dropped.next_if(|(_, gap)| gap.until_us < line.at_us) {
            recording.gap(line.at_us, node, gap.events);
        }
        recording.event(line.at_us, line.node, &line.event, request.as_ref());
        if fallback.len() < MAX_FALLBACK_EVENTS && !line.event.is_request() {
            fallback.push(line);
        }
    }
    let count = fallback.len();
    let intro = format!("<p>These are the first {count} events.</p>");
    super::offline::page(&recording.archive(title), &(intro + &html_table(&fallback)))
}

/// The events of one node that were dropped.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct Gap {
    events: u64,
    /// The time of the last one.
    until_us: u64,
}

/// A trace in order of time, which starts at zero. Nodes that share a file interleave their lines.
struct Sorted {
    entries: Vec<Entry>,
    /// The gap of each node, in order of time.
    dropped: Vec<(i32, Gap)>,
}

impl Sorted {
    /// Traffic has its own limit, so that it does not displace the elections that explain it.
    fn read(events: &mut dyn Iterator<Item = Result<Entry>>, limit: usize) -> Result<Sorted> {
        let (mut traffic, mut others) = (BTreeMap::new(), BTreeMap::new());
        let mut dropped: BTreeMap<i32, Gap> = BTreeMap::new();
        for (number, entry) in events.enumerate() {
            let entry: Entry = entry?;
            let kept = if entry.0.event.is_traffic() { &mut traffic } else { &mut others };
            kept.insert((entry.0.at_us, number), entry);
            if kept.len() > limit
                && let Some((_, (oldest, _))) = kept.pop_first()
            {
                let gap = dropped.entry(oldest.node).or_default();
                *gap = Gap { events: gap.events + 1, until_us: gap.until_us.max(oldest.at_us) };
            }
        }
        others.append(&mut traffic);
        let mut entries: Vec<Entry> = others.into_values().collect();
        let mut dropped: Vec<(i32, Gap)> = dropped.into_iter().collect();
        let first_us = entries.first().map_or(0, |(line, _)| line.at_us);
        entries.iter_mut().for_each(|(line, _)| line.at_us -= first_us);
        dropped
            .iter_mut()
            .for_each(|(_, gap)| gap.until_us = gap.until_us.saturating_sub(first_us));
        dropped.sort_by_key(|(_, gap)| gap.until_us);
        Ok(Sorted { entries, dropped })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_long_trace_keeps_its_decisions_and_its_newest_traffic() {
        let line = |at_us: u64, event: &str| {
            let line = json!({ "at_us": at_us, "node": 1, "event": event, "partition": "t-0",
                "from": 0, "to": 1, "why": "Retention" });
            format!("{line}\n")
        };
        let traffic = (101..=150).rev().map(|at_us| line(at_us, "HighWatermarkMoved"));
        let text = traffic.collect::<String>() + &line(100, "TruncatedFully");
        let sorted = Sorted::read(&mut testkit::trace::events(text.as_bytes()), 3).unwrap();
        let times: Vec<u64> = sorted.entries.iter().map(|(line, _)| line.at_us).collect();
        assert_eq!(times, [0, 48, 49, 50]);
        assert_eq!(sorted.dropped, [(1, Gap { events: 47, until_us: 47 })]);
    }
}
