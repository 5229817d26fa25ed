//! Acts as an operator would: ends outages, restarts instances, and expires what dead ones have left.
//!
//! It never acts on a live instance, its group members or its transactions: that could cure a stall.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use testkit::model::Action;
use testkit::model::action::ExpireMember;

use super::decision::{Decision, Input, Life, Situation};
use super::logs::Logs;
use super::services::Service;
use super::{READ_INTERVALS, Supervisor, repairs};
use crate::application::command::{POLL_INTERVAL, describe};
use crate::application::instances::{GRACE_PERIOD, MAX_START_UP, Started, label};
use crate::file::session::{Session, release};
use crate::file::{CommandStep, ExpectOutput};

/// How long the program experiences an outage that the steps have left.
const OUTAGE_TIME: Duration = Duration::from_millis(1500);
/// An outage also ends if the program does not connect, since the outage may be the reason.
const MAX_OUTAGE_TIME: Duration = Duration::from_secs(10);
/// Outlasts a broker's session with the default timeouts.
const FAILOVER_TIME: Duration = Duration::from_secs(15);
/// The time that a new instance has to fence the transaction of a dead one.
const FENCING_TIME: Duration = Duration::from_secs(1);
/// A program that has work, and has made no progress for this long, may have stalled.
const STALL_TIME: Duration = Duration::from_secs(1);

/// Restarts the instances that fail, until `time` after the end of the last such step. Neither slow steps
/// nor slow start-ups therefore shift a file's schedule. It repairs nothing else, and returns early once
/// the program has ended for good.
pub(crate) fn supervise(
    session: &mut Session<'_, '_>,
    step: &ExpectOutput,
    time: Duration,
    note: Option<&str>,
) -> Result<()> {
    let what = format!("supervise the command for {} ms", time.as_millis());
    session.runner.step(note.unwrap_or(&what))?;
    let (mut supervisor, mut last) = (Supervisor::new(session, step, Some(0))?, Instant::now());
    let mut due = supervisor.services.schedule.unwrap_or(last) + time;
    // Faults may be active, so no grace period ends.
    supervisor.has_endless_fault = true;
    while supervisor.replace_dead()? {
        let passed = std::mem::replace(&mut last, Instant::now()).elapsed();
        due += std::mem::take(&mut supervisor.session.state.expiry_time);
        if supervisor.services.uncounted < MAX_START_UP && supervisor.is_loading()? {
            supervisor.services.uncounted += passed;
            due += passed;
            std::thread::sleep(POLL_INTERVAL);
        } else if last < due {
            std::thread::sleep(POLL_INTERVAL.min(due - last));
        } else {
            break;
        }
    }
    supervisor.services.schedule = Some(due.min(last));
    supervisor.is_behind = supervisor.session.options.spares_stalled && supervisor.has_stalled()?;
    // The next step may repair what the restarts have failed on.
    supervisor.services.disturb(supervisor.now, true);
    supervisor.suspend();
    Ok(())
}

impl Supervisor<'_, '_, '_> {
    /// Whether an instance has yet to connect. How long that takes depends on the machine's load.
    fn is_loading(&mut self) -> Result<bool> {
        let mut silent = self.services.all.iter().filter(|it| it.activity.connected_at.is_none());
        let instances = self.session.instances()?;
        // A service of an application may never connect, and a restart may meet an outage.
        let will_connect = instances.all.len() == 1 && !instances.command().is_application();
        let is_loading = |it: &&Started| will_connect || it.is_starting();
        Ok(silent.any(|service| {
            instances.alive().filter(is_loading).any(|it| it.instance.service == service.name)
        }))
    }

    /// A service without input may be idle by design, so it counts only if the others are silent too.
    fn has_stalled(&mut self) -> Result<bool> {
        let now = self.now;
        let is_silent = |it: &Service| now >= it.activity.last_progress + STALL_TIME;
        if !self.services.all.iter().any(is_silent) {
            return Ok(false);
        }
        self.read_logs()?;
        let has_stalled = |it: &Service| match it.input {
            Some(Input::Unread) => is_silent(it),
            None | Some(Input::None) => self.services.all.iter().all(is_silent),
            _ => false,
        };
        Ok(self.services.all.iter().any(has_stalled))
    }

    /// Restarts instances, and expires what dead ones have left, while the cluster allows that. Returns
    /// whether the program is running, or may run again.
    fn replace_dead(&mut self) -> Result<bool> {
        self.tick()?;
        let instances = self.session.instances()?;
        let is_alive = instances.alive().next().is_some();
        let has_deaths = instances.all.iter().any(|started| !started.is_alive());
        let is_down = |service: &Service| !service.down(instances).is_empty();
        let interval = READ_INTERVALS[usize::from(!self.services.all.iter().any(is_down))];
        if has_deaths && self.reading.at.is_none_or(|at| self.now >= at + interval) {
            self.read_logs()?;
            (0..self.services.all.len()).try_for_each(|index| self.expire_orphans(index))?;
            let is_due = |situation: &Situation| {
                Situation { is_broken: false, ..*situation }.decide() == Decision::Restart
            };
            if let Some(index) = self.situations().iter().position(is_due)
                && self.reading.is_available
            {
                self.restart(index)?;
            }
        }
        Ok(is_alive || self.step.restart)
    }

    /// Ends the faults that the program has had enough time to experience.
    pub(super) fn repair(&mut self) -> Result<()> {
        if self.fired.replace(self.session.fired) != Some(self.session.fired) {
            let is_frozen = self.session.instances()?.alive().any(|it| it.is_frozen);
            self.outage_since =
                (is_frozen || !self.outage_repairs()?.is_empty()).then_some(self.now);
            self.had_outage |= self.outage_since.is_some();
            self.services.disturb(self.now, false);
        }
        if let Some(since) = self.outage_since {
            let is_alive = self.session.instances()?.alive().next().is_some();
            let connected_at = self.services.activities().filter_map(|it| it.connected_at).max();
            let seen = connected_at.or((!is_alive).then_some(since));
            let due = seen.map_or(since + MAX_OUTAGE_TIME, |seen| seen.max(since) + OUTAGE_TIME);
            if self.now >= due && !self.awaits_failover()? {
                self.end_outage()?;
            }
        }
        self.has_endless_fault = false;
        for used in self.session.state.injected.client_faults.clone() {
            let Some(lifetime) = repairs::lifetime(&used) else { continue };
            if !self.session.is_active(used.id) {
                continue;
            } else if self.now >= *self.first_hits.entry(used.id).or_insert(self.now) + lifetime {
                let note = format!("end the client fault of line {}", used.line);
                self.session.perform(&release(used.id, false), Some(&note))?;
                self.services.disturb(self.now, true);
            } else {
                self.has_endless_fault |= repairs::is_endless(&used);
            }
        }
        Ok(())
    }

    /// Kills the instances that have ignored SIGTERM. Their grace period begins with the last fault's end.
    pub(super) fn end_grace(&mut self) -> Result<()> {
        let since = self.services.latest(|it| it.last_disturbance).max(self.last_unavailable);
        let is_over = !self.is_broken() && self.now >= since + GRACE_PERIOD;
        self.session.instances()?.time_grace(is_over, !self.step.leave_down)
    }

    /// Whether a fault is waiting to be repaired.
    pub(super) fn is_broken(&self) -> bool {
        self.outage_since.is_some() || self.has_endless_fault
    }

    /// Whether the other brokers may yet take over from one that is to stay down.
    fn awaits_failover(&mut self) -> Result<bool> {
        let is_early = self.outage_since.is_some_and(|since| self.now < since + FAILOVER_TIME);
        Ok(self.step.leave_down
            && is_early
            && !Logs::of(self.session.runner.cluster)?.is_writable())
    }

    fn outage_repairs(&mut self) -> Result<Vec<Action>> {
        let mut ids = self.session.state.injected.network_faults.clone();
        ids.retain(|id| self.session.is_active(*id));
        let mut nodes = repairs::node_repairs(&self.session.runner.cluster.snapshot(false)?);
        if self.step.leave_down && Logs::of(self.session.runner.cluster)?.is_writable() {
            nodes.clear();
        }
        Ok(ids.into_iter().map(|id| release(id, false)).chain(nodes).collect())
    }

    fn end_outage(&mut self) -> Result<()> {
        if self.outage_since.take().is_none() {
            return Ok(());
        }
        for action in self.outage_repairs()? {
            self.session.perform(&action, Some(&format!("repair: {action}")))?;
        }
        if self.session.instances()?.alive().any(|it| it.is_frozen) {
            self.session.runner.step("repair: thaw the command")?;
            self.session.instances()?.all.iter_mut().for_each(|it| it.set_frozen(false));
        }
        self.services.disturb(self.now, true);
        Ok(())
    }

    /// Does at once what the session and transaction timeouts would do to a dead instance.
    pub(super) fn expire_orphans(&mut self, index: usize) -> Result<()> {
        let service = &mut self.services.all[index];
        let (life, activity) =
            (service.life(self.session.instances()?, self.step.restart), &mut service.activity);
        if !self.reading.is_available || (life == Life::Failed && self.step.restart) {
            return Ok(());
        }
        let is_alive = matches!(life, Life::Starting | Life::Running);
        for (group, member) in activity.orphaned_members().into_iter().filter(|_| is_alive) {
            activity.history.add_expiry(&group, Some(&member));
            let mut expire = ExpireMember::default();
            (expire.group, expire.member) = (group, Some(member));
            self.session.perform(&Action::ExpireMember(expire), None)?;
        }
        if !is_alive || activity.connected_at.is_some_and(|at| self.now >= at + FENCING_TIME) {
            let own = self
                .reading
                .orphans
                .extract_if(.., |id| activity.is_orphaned_transaction(id).is_some());
            for id in Vec::from_iter(own) {
                // The successor may have taken over the id since the reading.
                if !self.services.activities().any(|activity| activity.has_live_producer(&id)) {
                    self.expire_transaction(&id)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn expire_transaction(&mut self, id: &str) -> Result<()> {
        self.session.perform(&Action::expire_transaction(id), None).map(drop)
    }

    pub(super) fn restart(&mut self, index: usize) -> Result<()> {
        if self.awaits_failover()? {
            std::thread::sleep(POLL_INTERVAL);
            return Ok(());
        } else if !self.reading.is_available {
            // The members cannot be expired without their coordinator.
            self.end_outage()?;
        }
        let instances = self.session.instances()?;
        let is_running =
            |service: &&Service| instances.alive().any(|it| it.instance.service == service.name);
        let running = self.services.all.iter().filter(is_running);
        let in_use = running.flat_map(|service| service.activity.history.groups().keys());
        let in_use = BTreeSet::from_iter(in_use.cloned());
        let service = &mut self.services.all[index];
        let names = service.down(instances);
        // Beside running instances, only the members of dead ones are expired, as orphans.
        let groups = service.activity.history.groups().keys();
        for group in Vec::from_iter(groups.filter(|group| !in_use.contains(*group)).cloned()) {
            self.session.perform(&Action::expire_members(&group), None)?;
            service.activity.history.add_expiry(&group, None);
        }
        service.futile_restarts += 1;
        for name in names {
            let last = self.session.instances()?.latest(&name).and_then(|it| it.instance.status);
            let note = format!(
                "restart {}, which {}",
                label(&name),
                last.map(describe).unwrap_or_default()
            );
            self.session.run_command(&CommandStep::StartNamed(name), Some(&note))?;
        }
        Ok(())
    }
}
