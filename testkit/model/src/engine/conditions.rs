//! Evaluates conditions for `wait` and `expect`.

use std::fmt::Display;
use std::time::Duration;

use super::coordinators::{Key, Offsets};
use super::state::{describe, node_name, partition, role_name, serving, timed_out};
use super::topics::log_start;
use super::{Run, outcome};
use crate::action::Text;
use crate::error::{Error, ErrorKind, Result};
use crate::ledger::Findings;
use crate::log_files::ReplicaFiles;
use crate::snapshot::{Partition, Replica, State};
use crate::text::{count, list, quote};
use crate::{BackendKind, Condition, NodeId, Outcome, Record, Snapshot, Tally, Target, Who};

/// The result of evaluating a condition once.
#[derive(Default)]
struct Evaluation {
    /// Each field that does not hold, with its expected and actual value.
    mismatches: Vec<String>,
    /// The state of the partition.
    state: Option<String>,
    /// The replica or leader that the condition is about.
    node: Option<NodeId>,
    leader_epoch: Option<i32>,
    controller_epoch: Option<i32>,
    /// The committed records, if they were read.
    consumed: Option<Vec<Record>>,
    /// What could not be checked.
    warning: Option<String>,
}

impl Evaluation {
    fn mismatch(&mut self, field: &str, expected: impl Display, actual: impl Display) {
        self.mismatches.push(format!("{field}: expected {expected}, actual {actual}"));
    }

    fn who(&mut self, field: &str, expected: Option<Who>, actual: Option<NodeId>) {
        let actual = actual.filter(|node| *node >= 0);
        let expected = match expected {
            Some(Who::Node(node)) if actual != Some(node) => node.to_string(),
            Some(Who::Any) if actual.is_none() => "any".to_owned(),
            Some(Who::None) if actual.is_some() => "none".to_owned(),
            _ => return,
        };
        self.mismatch(field, expected, node_name(actual));
    }

    fn nodes(&mut self, field: &str, expected: &Option<Vec<NodeId>>, actual: &[NodeId]) {
        let Some(mut expected) = expected.clone() else { return };
        expected.sort_unstable();
        expected.dedup();
        if expected != actual {
            self.mismatch(field, list(&expected), list(actual));
        }
    }

    fn number(&mut self, field: &str, expected: Option<i64>, actual: Option<i64>) {
        if let Some(expected) = expected.filter(|_| expected != actual) {
            self.mismatch(
                field,
                expected,
                actual.map_or("unknown".to_owned(), |it| it.to_string()),
            );
        }
    }

    fn at_least(&mut self, field: &str, least: Option<usize>, actual: Result<usize, &String>) {
        match (least, actual) {
            (Some(least), Ok(actual)) if actual < least => self.mismatch(field, least, actual),
            (Some(least), Err(state)) => self.mismatch(field, least, format!("unknown: {state}")),
            _ => {}
        }
    }

    fn values(&mut self, field: &str, expected: &[Text], mut actual: Vec<String>, is_set: bool) {
        let mut expected: Vec<String> = expected.iter().map(|value| value.0.clone()).collect();
        if is_set {
            for values in [&mut expected, &mut actual] {
                values.sort_unstable();
                values.dedup();
            }
        }
        if expected == actual {
            return;
        }
        let (mut shown, same) =
            (list(&actual), expected.iter().zip(&actual).take_while(|(a, b)| a == b).count());
        // Long lists and values are shortened, which can hide the difference.
        if same >= 10 || shown == list(&expected) {
            let at = |values: &[String]| values.get(same).map_or("nothing".into(), |it| quote(it));
            shown +=
                &format!(" (at index {same}: expected {}, actual {})", at(&expected), at(&actual));
        }
        self.mismatch(field, list(&expected), shown);
    }

    fn report(&self) -> String {
        let state = self.state.as_ref().map_or(String::new(), |state| format!(" ({state})"));
        format!("{}{state}", self.mismatches.join("; "))
    }
}

impl Run<'_> {
    pub(super) fn wait(&mut self, condition: &Condition) -> Result<Outcome> {
        let timeout = condition.timeout_ms.map_or(self.driver.timeout(), Duration::from_millis);
        let start = self.driver.now();
        let reached = self.poll_condition(condition, timeout, true)?;
        let seen = reached.map_err(|state| timed_out(timeout, &condition.to_string(), &state))?;
        let waited = self.driver.now().saturating_sub(start).as_millis();
        Ok(Outcome { summary: format!("reached after {waited} ms"), ..seen })
    }

    /// An expectation is about the present, but a replica learns of a change a moment after the
    /// controller or its leader. It gets that moment, which is too short for a failover.
    pub(super) fn expect(&mut self, condition: &Condition) -> Result<Outcome> {
        let has_records = condition.is_on_ledger() || condition.group.is_some();
        let grace = match self.driver.kind() {
            _ if condition.is_on_replica() || has_records => self.lag(),
            BackendKind::Simulated => Duration::ZERO,
            BackendKind::Real => self.lag() / 8,
            BackendKind::Kafka => self.lag(),
        };
        let grace = condition.timeout_ms.map_or(grace, Duration::from_millis);
        let holds = self.poll_condition(condition, grace, false)?;
        holds.map_err(|state| Error::new(ErrorKind::ExpectationFailed, state))
    }

    pub(super) fn mismatch_now(&mut self, condition: &Condition) -> Result<Option<String>> {
        self.note_arrived_acknowledgements();
        let evaluation = self.evaluate(condition, false)?;
        Ok((!evaluation.mismatches.is_empty()).then(|| evaluation.report()))
    }

    fn poll_condition(
        &mut self,
        condition: &Condition,
        timeout: Duration,
        is_wait: bool,
    ) -> Result<Result<Outcome, String>> {
        // A node that does not exist would never satisfy the condition.
        let lists = [
            &condition.isr,
            &condition.own_isr,
            &condition.elr,
            &condition.last_known,
            &condition.live,
            &condition.metadata_brokers,
        ];
        let mut named: Vec<NodeId> = lists.into_iter().flatten().flatten().copied().collect();
        for who in [condition.leader, condition.controller] {
            named.extend(if let Some(Who::Node(node)) = who { Some(node) } else { None });
        }
        named.extend(if let Some(Target::Node(node)) = condition.node { Some(node) } else { None });
        for node in named.into_iter().chain(condition.not_leader) {
            self.process(node)?;
        }
        if let Some(micros) = condition.after_us {
            self.driver.sleep(Duration::from_micros(micros))?;
        }
        self.waiting_for(condition);
        let observed = self.poll(timeout, |run| {
            let evaluation = run.evaluate(condition, is_wait)?;
            Ok(if evaluation.mismatches.is_empty() {
                Ok(evaluation)
            } else {
                Err(evaluation.report()).inspect_err(|state| run.observed(state))
            })
        })?;
        Ok(observed.map(|evaluation| {
            if let Some((topic, records)) = condition.topic.as_ref().zip(evaluation.consumed) {
                self.observer.on_read(self.driver.now(), topic, condition.partition, &records);
            }
            let Evaluation { node, leader_epoch, controller_epoch, warning, .. } = evaluation;
            Outcome {
                node,
                leader_epoch,
                controller_epoch,
                warning,
                ..outcome("as expected".to_owned())
            }
        }))
    }

    fn evaluate(&mut self, condition: &Condition, is_wait: bool) -> Result<Evaluation> {
        self.engine.follow_journal(self.driver);
        let mut result = Evaluation::default();
        if let Some((fault, expected)) = condition.fault.as_ref().zip(condition.hits) {
            let hits = self.hits(fault)?;
            if hits < expected || (hits > expected && !is_wait) {
                result.mismatch(&format!("hits of fault {}", quote(fault)), expected, hits);
            }
        }
        let own = condition.own_view().map(|target| self.resolve(target)).transpose()?;
        self.check_broker(condition, own, is_wait, &mut result)?;
        self.check_group(condition, &mut result)?;
        if condition.topic.is_none() && !condition.is_on_controller() && condition.live.is_none() {
            return Ok(result);
        }
        let snapshot = self.driver.snapshot(true)?;
        if condition.is_on_controller() {
            self.check_controller(condition, own, &snapshot, &mut result)?;
        }
        let live: Vec<NodeId> =
            snapshot.nodes.iter().filter(|it| it.live).map(|it| it.id).collect();
        result.nodes("live", &condition.live, &live);
        let Some(topic) = &condition.topic else { return Ok(result) };
        match partition(&snapshot, topic, condition.partition) {
            Err(missing) => match condition.node.as_ref().filter(|_| is_only_on_log(condition)) {
                // The log of a deleted topic outlives its metadata.
                Some(target) => {
                    let node = self.resolve(target)?;
                    self.check_log_exists(condition, topic, node, &mut result)?;
                }
                None => result.mismatches.push(missing),
            },
            Ok(seen) => {
                check_partition(condition, &snapshot, seen, is_wait, &mut result);
                if is_wait && condition.isr.is_some() && result.mismatches.is_empty() {
                    check_isr_members(self.driver.kind(), &snapshot, seen, &mut result);
                }
                self.check_replica(condition, topic, &snapshot, seen, &mut result)?;
                self.check_ledger(condition, topic, &snapshot, seen, &mut result)?;
                if condition.last_known.is_some() && result.mismatches.is_empty() {
                    match self.candidates(topic, seen.partition)? {
                        Ok(reported) => {
                            result.nodes("elr", &condition.elr, &reported.elr);
                            result.nodes("last_known", &condition.last_known, &reported.last_known);
                        }
                        Err(state) => result.mismatches.push(state),
                    }
                }
                if !result.mismatches.is_empty() {
                    let state = describe(&snapshot, seen);
                    result.state = Some(format!("{topic}-{}: {state}", seen.partition));
                }
            }
        }
        Ok(result)
    }

    /// Checks what the broker `own`, or else any broker, reports.
    fn check_broker(
        &mut self,
        condition: &Condition,
        own: Option<NodeId>,
        is_wait: bool,
        result: &mut Evaluation,
    ) -> Result<()> {
        if let Some((node, expected)) = own.zip(condition.delayed_fetches) {
            let actual = self.driver.delayed_fetches(node).map(|count| count as i64);
            let actual = actual.map(|it| if is_wait { it.min(expected as i64) } else { it });
            result.number("delayed_fetches", Some(expected as i64), actual);
        }
        if condition.metadata_brokers.is_none() && condition.metadata_topics.is_none() {
            return Ok(());
        }
        match self.metadata(own, condition.metadata_topics.is_some())? {
            Ok((brokers, topics)) => {
                result.nodes("metadata_brokers", &condition.metadata_brokers, &brokers);
                if let Some(expected) = &condition.metadata_topics {
                    result.values("metadata_topics", expected, topics, true);
                }
            }
            Err(state) => result.mismatches.push(state),
        }
        Ok(())
    }

    fn check_group(&mut self, condition: &Condition, result: &mut Evaluation) -> Result<()> {
        let Some(group) = &condition.group else { return Ok(()) };
        let field = |name: &str| format!("{name} of group {}", quote(group));
        let offsets =
            self.at_coordinator(Key::Group(group), |run, node| run.offsets_on(node, group))?;
        if let Some((topic, expected)) = condition.topic.clone().zip(condition.committed) {
            let offset =
                offsets.as_ref().map(|all| all.get(&(topic, condition.partition)).copied());
            match offset {
                Ok(actual) if actual.unwrap_or(-1) == expected => {}
                Ok(Some(actual)) => result.mismatch(&field("committed"), expected, actual),
                Ok(None) => result.mismatch(&field("committed"), expected, "none"),
                Err(state) => {
                    result.mismatch(&field("committed"), expected, format!("unknown: {state}"))
                }
            }
        }
        let Some(expected) = condition.lag else { return Ok(()) };
        let snapshot = self.driver.snapshot(true)?;
        // A share group commits no offsets.
        let shared = if offsets.as_ref().is_ok_and(Offsets::is_empty) {
            self.share_lag(group, condition.topic.as_deref(), &snapshot)?.transpose()
        } else {
            None
        };
        let lag = match (shared, offsets) {
            (Some(lag), _) => lag,
            (None, Ok(offsets)) => self.group_lag(condition, &offsets, &snapshot, expected)?,
            (None, Err(state)) => Err(state),
        };
        match lag {
            Ok(actual) if actual == expected => {}
            Ok(actual) if actual > expected && condition.read_committed => {
                result.mismatch(&field("lag"), expected, format!("at least {actual}"));
            }
            Ok(actual) => result.mismatch(&field("lag"), expected, actual),
            Err(state) => result.mismatch(&field("lag"), expected, format!("unknown: {state}")),
        }
        Ok(())
    }

    /// Checks the active controller, or the one that the controller `own` follows.
    fn check_controller(
        &mut self,
        condition: &Condition,
        own: Option<NodeId>,
        snapshot: &Snapshot,
        result: &mut Evaluation,
    ) -> Result<()> {
        let (active, epoch) =
            match own.map(|node| (node, snapshot.node(node).and_then(|it| it.quorum))) {
                None => (snapshot.active_controller, self.controller_epoch(snapshot)?),
                Some((_, Some(view))) => (view.leader, view.leader.map(|_| view.epoch)),
                Some((node, None)) => {
                    result.mismatches.push(format!("node {node} reports no view of the quorum"));
                    return Ok(());
                }
            };
        result.who("controller", condition.controller, active);
        let (exact, least) = (condition.controller_epoch, condition.min_controller_epoch);
        result.number("controller_epoch", exact.map(i64::from), epoch.map(i64::from));
        result.number(
            "min_controller_epoch",
            least.map(i64::from),
            epoch.min(least).map(i64::from),
        );
        (result.node, result.controller_epoch) = (active, epoch);
        Ok(())
    }

    fn check_log_exists(
        &mut self,
        condition: &Condition,
        topic: &str,
        node: NodeId,
        result: &mut Evaluation,
    ) -> Result<()> {
        if let Some(expected) = condition.has_log {
            let field = format!("has_log of node {node}");
            match ReplicaFiles::find(&self.driver.files(node)?, topic, condition.partition) {
                Ok(found) if found.is_some() == expected => {}
                Ok(_) => result.mismatch(&field, expected, !expected),
                Err(error) => result.mismatch(&field, expected, format!("unknown: {error:#}")),
            }
        }
        Ok(())
    }

    fn check_replica(
        &mut self,
        condition: &Condition,
        topic: &str,
        snapshot: &Snapshot,
        seen: &Partition,
        result: &mut Evaluation,
    ) -> Result<()> {
        if !condition.is_on_replica() {
            return Ok(());
        }
        let target = condition.node.clone().unwrap_or(Target::leader(topic, seen.partition));
        let node = match self.holder(snapshot, &target)? {
            Ok(node) => node,
            Err(state) => {
                result.mismatches.push(state);
                return Ok(());
            }
        };
        result.node = Some(node);
        let replica = seen.replica(node).cloned().unwrap_or_default();
        check_reported(condition, node, &replica, result);
        self.check_log_exists(condition, topic, node, result)?;
        let Some(expected) = &condition.values else { return Ok(()) };
        let field = format!("values of node {node}");
        let (index, from) = (seen.partition, log_start(seen, node));
        let log = match condition.read_committed {
            true => self.read_committed_log(node, (topic, index), from)?,
            false => self.read_log(node, topic, index, from)?,
        };
        let log = match (&condition.node, replica.high_watermark) {
            _ if condition.read_committed => log,
            (Some(_), _) => log,
            (None, Some(end)) if serving(snapshot, seen).is_ok() => log.map(|mut records| {
                records.retain(|record| record.offset < end);
                result.consumed = Some(records.clone());
                records
            }),
            (None, _) => Err("the leader is not serving".to_owned()),
        };
        match log {
            Ok(records) => {
                let values = records.iter().map(|it| it.value_text().cloned().unwrap_or_default());
                result.values(&field, expected, values.collect(), false);
            }
            Err(state) => result.mismatch(&field, list(expected), format!("unknown: {state}")),
        }
        Ok(())
    }

    fn check_ledger(
        &mut self,
        condition: &Condition,
        topic: &str,
        snapshot: &Snapshot,
        seen: &Partition,
        result: &mut Evaluation,
    ) -> Result<()> {
        if !condition.is_on_ledger() {
            return Ok(());
        }
        self.note_arrived_acknowledgements();
        let (index, from) = (seen.partition, log_start(seen, seen.leader));
        let log_end = seen.replica(seen.leader).and_then(|replica| replica.log_end);
        self.engine.ledger().set_log_end(topic, index, log_end);
        let mut findings = match serving(snapshot, seen) {
            Ok(()) if self.is_tiered(snapshot, topic) => {
                let log = self.read_log(seen.leader, topic, index, from)?;
                log.map(|log| self.engine.ledger().audit_records((topic, index), from, &log))
            }
            Ok(()) => self.audit_log(seen.leader, topic, index, from)?,
            Err(_) => Err("no leader is serving".to_owned()),
        };
        if findings.as_ref().is_ok_and(|it| !it.gaps.is_empty())
            && self.discover_compaction(topic)?
        {
            findings = self.audit_log(seen.leader, topic, index, from)?;
        }
        findings = match findings {
            Ok(found) if condition.read_committed => {
                self.audit_committed(seen.leader, (topic, index), from, found)?
            }
            unchanged => unchanged,
        };
        if let Ok(found) = &mut findings
            && self.engine.ledger().is_compacted(topic)
        {
            let unchecked = allow_for_compaction(condition, found);
            result.warning = unchecked.map(|what| {
                format!("not checked in {topic}-{index}: {what} that compaction may have removed")
            });
        }
        let mut tally = Tally::default();
        self.engine.ledger().count_program(&mut tally);
        if let Some(records) = tally.unchecked_records() {
            let earlier = result.warning.take().map_or(String::new(), |it| format!("{it}; "));
            result.warning =
                Some(format!("{earlier}not covered, of the program's records: {records}"));
        }
        for (field, expected) in [("lost", &condition.lost), ("duplicated", &condition.duplicated)]
        {
            let Some(expected) = expected else { continue };
            match &findings {
                Ok(found) if field == "lost" => {
                    result.values(field, expected, found.lost.clone(), true)
                }
                Ok(found) => result.values(field, expected, found.duplicated.clone(), true),
                Err(state) => result.mismatch(field, list(expected), format!("unknown: {state}")),
            }
        }
        let found = findings.as_ref();
        result.at_least("min_lost", condition.min_lost, found.map(|it| it.lost.len()));
        let copies = found.map(|it| self.count_settled(topic, index, &it.duplicated));
        result.at_least("min_duplicated", condition.min_duplicated, copies);
        Ok(())
    }
}

/// A gap in a compacted log may or may not be a loss, so `lost` may list its value or omit it.
/// Returns what that leaves unchecked.
fn allow_for_compaction(condition: &Condition, found: &mut Findings) -> Option<String> {
    let mut unchecked = Vec::new();
    if let Some(expected) = condition.lost.as_ref().filter(|_| !found.gaps.is_empty()) {
        let listed = expected.iter().map(|value| &value.0).filter(|it| found.gaps.contains(it));
        found.lost.extend(listed.cloned());
        unchecked.push(count(found.gaps.len(), "acknowledged record"));
    }
    if condition.duplicated.is_some() || condition.min_duplicated.is_some() {
        unchecked.push("duplicates".to_owned());
    }
    (!unchecked.is_empty()).then(|| unchecked.join(" and "))
}

/// Whether `has_log` is the only expectation.
fn is_only_on_log(condition: &Condition) -> bool {
    let Condition { topic, partition, node, has_log, timeout_ms, .. } = condition.clone();
    has_log.is_some()
        && *condition
            == Condition { topic, partition, node, has_log, timeout_ms, ..Condition::default() }
}

/// Checks the fields that the controller decides.
fn check_partition(
    condition: &Condition,
    snapshot: &Snapshot,
    seen: &Partition,
    is_wait: bool,
    result: &mut Evaluation,
) {
    let earlier = result.mismatches.len();
    result.who("leader", condition.leader, Some(seen.leader));
    if let Some(node) = condition.not_leader.filter(|it| seen.leader < 0 || seen.leader == *it) {
        result.mismatch("leader", format!("other than {node}"), node_name(Some(seen.leader)));
    }
    let needs_leader =
        condition.leader.is_some_and(|who| who != Who::None) || condition.not_leader.is_some();
    if is_wait
        && needs_leader
        && result.mismatches.len() == earlier
        && serving(snapshot, seen).is_err()
    {
        result.mismatches.push(format!("node {} is elected but not serving", seen.leader));
    }
    if condition.node.is_none() {
        let expected = condition.leader_epoch.map(i64::from);
        result.number("leader_epoch", expected, Some(seen.leader_epoch.into()));
    }
    result.nodes("isr", &condition.isr, &seen.isr);
    result.nodes("elr", &condition.elr, &seen.elr);
    result.node = Some(seen.leader).filter(|leader| *leader >= 0);
    result.leader_epoch = Some(seen.leader_epoch);
}

/// The controller keeps a crashed broker in the ISR until its session expires or it registers again.
/// That membership says nothing about the broker's log, so a wait does not accept it.
fn check_isr_members(
    backend: BackendKind,
    snapshot: &Snapshot,
    seen: &Partition,
    result: &mut Evaluation,
) {
    for node in &seen.isr {
        let own_isr = seen.replica(*node).and_then(|replica| replica.isr.as_ref());
        let has_joined = match snapshot.node(*node).map(|node| node.state) {
            // Neither reports its own view of the ISR.
            Some(State::Frozen) => true,
            Some(State::Running) if backend == BackendKind::Kafka => true,
            Some(State::Running) => own_isr.is_some_and(|isr| isr.contains(node)),
            _ => false,
        };
        if !has_joined {
            result.mismatches.push(format!("node {node} has not confirmed that it is in the ISR"));
        }
    }
}

/// Checks the fields that a replica reports about itself.
fn check_reported(condition: &Condition, node: NodeId, replica: &Replica, result: &mut Evaluation) {
    if let Some(role) = condition.role.filter(|_| condition.role != replica.role) {
        let actual = replica.role.map_or("unknown".to_owned(), role_name);
        result.mismatch(&format!("role of node {node}"), role_name(role), actual);
    }
    if let Some(expected) = &condition.own_isr {
        let field = format!("own_isr of node {node}");
        match &replica.isr {
            Some(actual) => result.nodes(&field, &condition.own_isr, actual),
            None => result.mismatch(&field, list(expected), "unknown"),
        }
    }
    let epoch = condition.leader_epoch.filter(|_| condition.node.is_some());
    let (least, least_local) = (condition.min_high_watermark, condition.min_local_log_start);
    let local_log_start = replica.local_log_start.or(replica.log_start);
    for (field, expected, actual) in [
        ("leader_epoch", epoch.map(i64::from), replica.leader_epoch.map(i64::from)),
        ("log_start", condition.log_start, replica.log_start),
        ("local_log_start", condition.local_log_start, local_log_start),
        ("min_local_log_start", least_local, local_log_start.min(least_local)),
        ("log_end", condition.log_end, replica.log_end),
        ("high_watermark", condition.high_watermark, replica.high_watermark),
        ("min_high_watermark", least, replica.high_watermark.min(least)),
        ("last_stable_offset", condition.last_stable_offset, replica.last_stable_offset),
    ] {
        if expected.is_some() {
            result.number(&format!("{field} of node {node}"), expected, actual);
        }
    }
}
