//! Reads what the program has left, and compares it with the expectation.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};
use testkit::model::journal::Event;

use super::logs::Logs;
use super::{OutputCheck, Supervisor, all_entries};
use crate::application::command::describe;
use crate::application::instances::label;
use crate::file::{MAIN_INSTANCE, printable};
use crate::output::ViolationKind::{CheckFailed, WorkloadFailed};
use crate::output::observation::suggest_output_topics;
use crate::output::{End, Observation, listed, skipped_share_input, written_topics};

impl Supervisor<'_, '_, '_> {
    /// Names the output topics, if the program keeps writing to others.
    pub(super) fn suggestion(&self) -> String {
        let entries = all_entries(&self.journal).0;
        let recent = entries.partition_point(|it| it.at() < self.journal.now() / 2);
        let noisy = written_topics(&entries[recent..]);
        let quiet = &written_topics(&entries) - &noisy;
        let hint = suggest_output_topics(&entries, &quiet)
            .filter(|_| !noisy.is_empty() && self.step.topics.is_empty());
        hint.map_or(String::new(), |hint| {
            format!(". It keeps writing to {}. {hint}", printable(&listed(noisy)))
        })
    }

    /// Adds the output and the workload's result to `observation`.
    pub(super) fn observe(&mut self, observation: Observation) -> Result<Observation> {
        let mut topics: BTreeSet<String> = self.expectation.checked_topics();
        if topics.is_empty() {
            topics = written_topics(&all_entries(&self.journal).0);
        }
        topics.extend(self.expectation.dead_letters.iter().cloned());
        let mut logs = Logs::of(self.session.runner.cluster)?;
        let (records, is_truncated) = logs.read(&topics, &self.expectation)?;
        let (workload, acked) = self.session.state.workload.result().unzip();
        let (workload, acked) = (workload.cloned(), acked.unwrap_or_default().to_vec());
        Ok(Observation { records, is_truncated, workload, acked, ..observation })
    }

    /// Compares the observation with the expectation, and reports the result.
    pub(super) fn conclude(self, observation: Observation) -> Result<()> {
        let Self { session, expectation, journal, services, had_outage, step, .. } = self;
        let (entries, dropped) = all_entries(&journal);
        ensure!(
            dropped == 0
                || observation.end != End::Failed
                || expectation.is_complete(&observation.records),
            "the command failed, and the journal is too long to show whether its missing records \
             were acknowledged; give it less input"
        );
        let mut comparison = expectation.compare(&observation, &entries)?;
        let is_excused = step.workload_may_fail && !session.state.has_abandoned_workload;
        if is_excused && observation.workload.as_ref().is_some_and(|it| !it.passed) {
            comparison.violations.retain(|it| !matches!(it.kind, WorkloadFailed | CheckFailed));
            comparison.not_checked.push("what the workload did not send, since it failed".into());
        }
        let is_hit = session.state.injected.client_faults.iter().any(|it| it.hits > 0);
        let all = &mut session.instances()?.all;
        all.iter_mut().for_each(|it| it.is_awaited = true);
        let was_killed = all.iter().any(|it| it.instance.was_killed);
        let was_terminated = step.may_be_terminated && all.iter().any(|it| it.instance.was_stopped);
        let last = all.iter().rfind(|it| it.has_failed()).or(all.last());
        let name = last.map_or(MAIN_INSTANCE, |it| &it.instance.name);
        let ended = last.and_then(|it| it.instance.status).map(describe).unwrap_or_default();
        let ended = format!("{} {ended}", label(name));
        let had_fault =
            is_hit || was_killed || had_outage || services.activities().any(|it| it.has_seen_step);
        // A step can disturb a workload even if no service has connected yet.
        let mut running =
            entries.iter().skip_while(|it| !matches!(it.event, Event::Program { .. }));
        let is_undisturbed =
            !had_fault && !running.any(|it| matches!(it.event, Event::Step { .. }));
        let is_unchecked = expectation.records.is_empty()
            && (!expectation.acked || !observation.acked.is_empty())
            && observation.check.is_none();
        let failure = match observation.end {
            _ if !comparison.violations.is_empty() => Some(printable(&comparison.to_string())),
            End::Failed if !had_fault && !was_terminated => {
                Some(format!("{ended}, although no fault had affected it"))
            }
            _ if expectation.acked && observation.acked.is_empty() && is_undisturbed => Some(
                "the workload acknowledged no record, although no fault had affected it".to_owned(),
            ),
            _ if is_unchecked && observation.records.is_empty() => {
                Some("the command wrote no records; check its topics, or use --check".to_owned())
            }
            _ => None,
        };
        let failure = failure.map(|failure| match skipped_share_input(&entries) {
            Some(hint) => format!("{failure}; {hint}"),
            None => failure,
        });
        let summary = printable(&comparison.to_string());
        let omissions = comparison.not_checked.iter();
        session
            .runner
            .omissions
            .extend(omissions.map(|it| format!("not checked: {}", printable(it))));
        session.state.output = Some(OutputCheck { observation, comparison });
        match failure {
            Some(failure) => bail!(session.runner.report(&format!("FAILED: {failure}"), failure)?),
            None => session.runner.assert(&summary, true),
        }
    }
}
