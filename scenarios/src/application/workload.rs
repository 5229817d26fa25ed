//! The workload of a run: when it starts, how it ends, and what it was promised.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::process::ExitStatus;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use testkit::model::internal::Call;
use testkit::model::journal::{CoordinatorKind, Cursor};

use super::command::{Process, describe};
use super::instances::{Instances, MAX_START_UP};
use crate::file::session::Session;
use crate::file::{printable, source};
use crate::output::{CheckResult, MAX_READ_RECORDS};

const MAX_ACKED_BYTES: u64 = 64 << 20;

/// What the services have done before the workload.
#[derive(Debug, Default)]
pub(crate) struct StartUp {
    since: Option<Instant>,
    cursor: Cursor,
    /// The services that have turned to a group, and those that have fetched.
    joining: BTreeSet<Option<String>>,
    fetching: BTreeSet<Option<String>>,
}

impl StartUp {
    /// A consumer that starts at the latest offset would miss what is written before it fetches.
    fn is_over(&mut self, instances: &Instances) -> bool {
        let page = instances.journal.as_ref().map(|it| self.cursor.advance(it)).unwrap_or_default();
        for call in page.entries.iter().chain(&page.pending).filter_map(Call::of) {
            let service = || call.entry.sender.service.clone();
            let finds_group = call.coordinators.iter().any(|it| it.kind == CoordinatorKind::Group);
            self.joining.extend((finds_group || call.group.is_some()).then(service));
            self.fetching.extend(call.is_fetch().then(service));
        }
        let Some(are_ready) = instances.are_ready() else { return false };
        (are_ready && self.joining.is_subset(&self.fetching))
            || self.since.get_or_insert_with(Instant::now).elapsed() >= MAX_START_UP
    }
}

#[derive(Debug, Default)]
pub(crate) enum Workload {
    /// The run has none.
    #[default]
    None,
    Waiting(StartUp),
    Running(Process),
    /// With the ids that it has acknowledged.
    Ended(CheckResult, Vec<String>),
}

impl Workload {
    pub(crate) fn is_pending(&self) -> bool {
        matches!(self, Self::Waiting(_) | Self::Running(_))
    }

    pub(crate) fn result(&self) -> Option<(&CheckResult, &[String])> {
        if let Self::Ended(result, acked) = self { Some((result, acked)) } else { None }
    }
}

impl Session<'_, '_> {
    /// Starts the workload once the services are up, and notices its end.
    pub(crate) fn poll_workload(&mut self) -> Result<()> {
        let Some(instances) = &self.state.instances else { return Ok(()) };
        match &mut self.state.workload {
            Workload::Waiting(start_up) => {
                if !start_up.is_over(instances) {
                    return Ok(());
                }
                let script = instances.command().workload.as_deref().unwrap_or_default();
                let process = instances.launcher.spawn_helper(("workload", script))?;
                self.state.workload = Workload::Running(process);
                self.runner.step("start the workload")?;
            }
            Workload::Running(process) => {
                if let Some(status) = process.status()? {
                    let output = process.output();
                    self.end_workload(status, output)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Fails a workload that is still waiting for services which will not respond.
    pub(crate) fn abandon_workload(&mut self) -> Result<()> {
        if let Workload::Running(process) = &mut self.state.workload {
            let status = process.kill()?;
            self.state.has_abandoned_workload = true;
            let output = process.output() + "\nit did not end, and the services made no progress";
            self.end_workload(status, output)?;
        } else if self.state.workload.is_pending() {
            self.state.workload = Workload::None;
        }
        Ok(())
    }

    fn end_workload(&mut self, status: ExitStatus, output: String) -> Result<()> {
        let mut bytes = Vec::new();
        File::open(self.instances()?.launcher.acked_file())
            .and_then(|file| file.take(MAX_ACKED_BYTES + 1).read_to_end(&mut bytes))
            .context("cannot read the file $HIGHWATER_ACKED")?;
        let text = source::decode_text(&bytes).0;
        let acked: BTreeSet<&str> =
            text.lines().map(str::trim).filter(|it| !it.is_empty()).collect();
        ensure!(
            bytes.len() as u64 <= MAX_ACKED_BYTES && acked.len() <= MAX_READ_RECORDS,
            "$HIGHWATER_ACKED has more than {MAX_READ_RECORDS} ids or {MAX_ACKED_BYTES} bytes; \
             a few dozen records are enough"
        );
        self.runner.step(&format!("the workload {}", describe(status)))?;
        output.lines().for_each(|line| self.runner.line(&format!("   | {}", printable(line))));
        let result = CheckResult { passed: status.success(), output };
        self.state.workload =
            Workload::Ended(result, acked.into_iter().map(String::from).collect());
        Ok(())
    }
}
