//! Keeps a run going while a group member's heartbeat is overdue. Only time shows whether its
//! heartbeats have stopped, and the warning about that needs to see it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::model::internal::{ApiKey, Call, heartbeat_interval, program_calls};
use testkit::model::journal::{Entry, Event, ProgramChange};

use super::decision::{Decision, Output, Situation};
use super::{POLL_INTERVAL, READ_INTERVALS, Supervisor, all_entries};

/// No heartbeat is overdue sooner, because a client can send one early, and so hide its interval.
const MIN_SILENCE: Duration = Duration::from_secs(5);
/// Outlasts the silence and the ten fetches of the warning, even if each waits for 5 s.
const MAX_SILENCE: Duration = Duration::from_secs(75);

impl Supervisor<'_, '_, '_> {
    /// As `wait_for_decision`, but it decides again after an overdue heartbeat.
    pub(super) fn wait_for_decision_and_heartbeats(
        &mut self,
    ) -> Result<(Decision, usize, Vec<Situation>)> {
        // When each wait began, by the number of triggers that had fired. Without a further fault,
        // no later silence is awaited, because instances with long intervals could take turns for ever.
        let mut waits = BTreeMap::new();
        loop {
            let (decision, index, situations) = self.wait_for_decision()?;
            let since = *waits.entry(self.session.fired).or_insert(self.journal.now());
            let output = situations[index].output;
            let may_pass = decision != Decision::Restart && output != Output::Incomplete;
            if !(may_pass && self.await_heartbeats(since)?) {
                return Ok((decision, index, situations));
            } else if output == Output::Unknown {
                // Only idleness shows that it has finished, so the wait must not use up its timeouts.
                self.services.disturb(self.now, false);
            }
        }
    }

    /// Returns whether it had to wait.
    fn await_heartbeats(&mut self, since: Duration) -> Result<bool> {
        let mut has_waited = false;
        while self.has_overdue_heartbeat(since)? {
            has_waited = true;
            let next_reading = Instant::now() + READ_INTERVALS[1];
            while Instant::now() < next_reading {
                std::thread::sleep(POLL_INTERVAL);
                self.tick()?;
                self.repair()?;
            }
        }
        Ok(has_waited)
    }

    fn has_overdue_heartbeat(&mut self, since: Duration) -> Result<bool> {
        let (entries, now) = (all_entries(&self.journal).0, self.journal.now());
        let mut alive = self.session.instances()?.alive();
        Ok(alive.any(|it| is_overdue(&entries, &it.instance.name, since, now)))
    }
}

/// Whether an instance still fetches its assignment, although its last request as a member failed or
/// is two intervals ago. That request must precede `since`, unless a fault failed it soon afterwards.
fn is_overdue(entries: &[Entry], instance: &str, since: Duration, now: Duration) -> bool {
    use ApiKey::{ConsumerGroupHeartbeat, Heartbeat, JoinGroup, LeaveGroup, SyncGroup};
    let start = Event::Program { name: instance.to_owned(), change: ProgramChange::Started };
    let started = entries.iter().rposition(|entry| entry.event == start).unwrap_or(0);
    let calls = program_calls(&entries[started..])
        .filter(|call| call.entry.sender.instance.as_ref().is_none_or(|own| own == instance));
    let as_member = calls.clone().filter(|call| {
        matches!(call.api, Heartbeat | ConsumerGroupHeartbeat | JoinGroup | SyncGroup | LeaveGroup)
    });
    let last = as_member.max_by_key(|call| call.last_ended());
    let is_awaited = |call: &Call<'_>| {
        let was_hit = !call.succeeded() && !call.faults.is_empty();
        call.last_ended() < if was_hit { since + MAX_SILENCE } else { since }
    };
    let last = last.filter(|call| !call.is_leave() && is_awaited(call));
    let is_silent = last.zip(heartbeat_interval(calls.clone())).is_some_and(|(last, interval)| {
        let due = if last.succeeded() { MIN_SILENCE.max(2 * interval) } else { Duration::ZERO };
        (due..MAX_SILENCE).contains(&now.saturating_sub(last.last_ended()))
    });
    let assignment = calls.clone().rev().find_map(|call| call.request.assignment.as_ref());
    let is_assigned = |topic: &str| assignment.into_iter().flatten().any(|it| it.topic == topic);
    let mut fetches = calls.filter(|call| {
        call.api == ApiKey::Fetch && now.saturating_sub(call.last_ended()) < MIN_SILENCE
    });
    is_silent && fetches.any(|call| call.partitions.iter().any(|it| is_assigned(&it.topic)))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const WAITING_SINCE: u64 = 30;

    fn request(api: &str, second: u64) -> Value {
        json!({
            "index": 0, "at_us": second * 1_000_000, "node": 1, "client_id": "app", "instance": "main",
            "group": (api != "Fetch").then_some("billing"),
            "event": "request", "api": api, "applied": "yes", "delivery": "delivered",
        })
    }

    fn with(mut entry: Value, key: &str, value: impl Into<Value>) -> Value {
        entry[key] = value.into();
        entry
    }

    fn fetch(topic: &str, second: u64) -> Value {
        with(request("Fetch", second), "partitions", json!([{"topic": topic, "partition": 0}]))
    }

    /// After an assignment, heartbeats at seconds 1 and 4, and these entries.
    fn is_overdue_at(second: u64, later: &[Value]) -> bool {
        let assignment = json!([{"topic": "orders", "partitions": [0]}]);
        let assigned = with(request("SyncGroup", 0), "assignment", assignment);
        let entries =
            [&[assigned, request("Heartbeat", 1), request("Heartbeat", 4)], later].concat();
        let entries: Vec<Entry> = serde_json::from_value(entries.into()).unwrap();
        is_overdue(
            &entries,
            "main",
            Duration::from_secs(WAITING_SINCE),
            Duration::from_secs(second),
        )
    }

    #[test]
    fn a_heartbeat_is_overdue_for_a_limited_time_while_its_member_fetches() {
        let pending = [with(fetch("orders", 5), "delivery", "pending")];
        let overdue = [9, 11, 78, 80].map(|second| is_overdue_at(second, &pending));
        assert_eq!(overdue, [false, true, true, false]);
        assert!(is_overdue_at(20, &[fetch("orders", 16)]));
        assert!(!is_overdue_at(20, &[fetch("orders", 14), fetch("prices", 19)]));
    }

    #[test]
    fn a_heartbeat_is_due_at_once_after_one_that_failed() {
        let failed = with(request("Heartbeat", 7), "errors", json!(["NOT_COORDINATOR"]));
        assert!(is_overdue_at(8, &[failed.clone(), fetch("orders", 7)]));
        assert!(!is_overdue_at(8, &[failed, fetch("orders", 7), request("Heartbeat", 8)]));
    }

    #[test]
    fn late_fetches_do_not_end_the_wait_because_a_heartbeat_may_still_come() {
        let fetches = Vec::from_iter((5..=60).map(|it| fetch("orders", it)));
        assert!(is_overdue_at(60, &fetches));
    }

    #[test]
    fn a_heartbeat_that_a_fault_fails_prolongs_the_wait_for_a_limited_time() {
        let is_awaited = |second, hits| {
            let failed = with(request("Heartbeat", second), "errors", json!(["NOT_COORDINATOR"]));
            let faults = vec![json!({"id": 1, "action": "error"}); hits];
            is_overdue_at(second + 1, &[with(failed, "faults", faults), fetch("orders", second)])
        };
        assert!(is_awaited(WAITING_SINCE + 74, 1));
        assert!(!is_awaited(WAITING_SINCE + 76, 1));
        assert!(!is_awaited(WAITING_SINCE + 1, 0));
    }

    #[test]
    fn a_silence_that_begins_during_the_wait_does_not_prolong_it() {
        let after = |heartbeat| [request("Heartbeat", heartbeat), fetch("orders", 44)];
        assert!(is_overdue_at(45, &after(WAITING_SINCE - 1)));
        assert!(!is_overdue_at(45, &after(WAITING_SINCE + 1)));
    }

    #[test]
    fn only_its_own_requests_as_a_member_end_the_silence_of_an_instance() {
        let repeated = with(request("Heartbeat", 7), "last_repeat_us", 16_000_000);
        let restart = json!({"index": 0, "at_us": 0, "event": "program", "name": "main", "change": "started"});
        for (entry, expected) in [
            (request("Heartbeat", 12), true),
            (with(request("Heartbeat", 16), "instance", "second"), true),
            (request("OffsetCommit", 16), true),
            (with(repeated, "repeats", 3), false),
            (with(request("JoinGroup", 5), "delivery", "pending"), false),
            (request("LeaveGroup", 5), false),
            (restart, false),
        ] {
            assert_eq!(
                is_overdue_at(20, &[entry.clone(), fetch("orders", 19)]),
                expected,
                "{entry}"
            );
        }
    }
}
