//! The `expect-output` step: looks after the program as an orchestrator would until it has finished,
//! and then compares its output with the expected records. `await-output` does only the first, and
//! `supervise` only restarts instances.
//!
//! | module | responsibility |
//! |---|---|
//! | `activity` | summarizes the journal |
//! | `services` | keeps that summary for each service, and combines their decisions |
//! | `shares` | follows the records of share groups |
//! | `heartbeats` | waits for a member whose heartbeat is overdue |
//! | `logs` | reads the input and output topics |
//! | `repairs` | finds what the steps have left broken |
//! | `operator` | repairs that, and restarts instances |
//! | `decision` | decides whether to wait, restart or finish, from a summary of all that |
//! | `shutdown` | stops the program, and waits until the logs are final |
//! | `verdict` | compares the output with the expectation |

mod activity;
mod decision;
mod heartbeats;
mod logs;
mod operator;
mod repairs;
mod services;
mod shares;
mod shutdown;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use testkit::model::ClientFaultAction;
use testkit::model::journal::{Entry, Journal};

use self::activity::Activity;
use self::decision::{Decision, Input, Life, NO_PROGRESS_TIMEOUT, Output, Situation};
use self::logs::Logs;
pub(crate) use self::logs::write_topics;
pub(crate) use self::operator::supervise;
use self::services::{Service, Services};
use super::command::POLL_INTERVAL;
use super::instances::Instances;
use crate::file::ExpectOutput;
use crate::file::session::Session;
use crate::output::{Comparison, End, Expectation, Observation};

/// The time that a program has to process a record whose lock has expired.
const REDELIVERY_TIME: Duration = Duration::from_secs(5);
/// Outlasts the default transaction timeout, and the coordinator's next check for expired ones.
const MAX_ABORT_TIME: Duration = Duration::from_secs(75);
/// The longest time without progress in `await-output`, which gives no verdict.
const AWAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The logs are read at most and at least this often.
const READ_INTERVALS: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
/// A longer tick means that this process was not scheduled, so the program and the nodes may not
/// have been either.
const MAX_TICK: Duration = Duration::from_millis(50);
/// While the program computes or waits for a processor, the clock runs this many times slower.
const BUSY_SLOWDOWN: u32 = 3;

/// The result of an `expect-output` step.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct OutputCheck {
    /// The output, and how the program ended.
    pub observation: Observation,
    /// How that differs from the expectation.
    pub comparison: Comparison,
}

/// What the logs showed when they were last read.
#[derive(Debug, Default)]
struct Reading {
    /// `None` before the first reading.
    at: Option<Duration>,
    is_available: bool,
    /// Whether the output is replicated, and no transaction but an open one holds it back.
    is_settled: bool,
    is_complete: bool,
    /// The number of expected records that are there.
    found: usize,
    /// When that number last grew.
    found_at: Duration,
    /// The offsets of the output for which `is_complete` holds.
    offsets: Option<Vec<[Option<i64>; 4]>>,
    open_transactions: Vec<String>,
    /// The open transactions of dead instances.
    orphans: Vec<String>,
}

/// What an `await-output` or `supervise` step leaves for the next one, or for `expect-output`.
#[derive(Debug, Default)]
pub(crate) struct Supervised {
    services: Services,
    next_entry: u64,
    now: Duration,
    had_outage: bool,
    /// The Unix time at which the first such step began. Later input has it as its timestamp, so
    /// that the program's windows do not depend on how long the faults lasted.
    pub(crate) since_ms: i64,
    /// Whether one of them ended without the records that it waited for.
    pub(crate) is_behind: bool,
}

impl Supervised {
    /// Takes account of a step that may be a fault which no later input follows.
    pub(crate) fn disturb(&mut self) {
        self.services.last_hit = Duration::MAX;
    }
}

/// One `expect-output` or `await-output` step in progress.
struct Supervisor<'a, 's, 'r> {
    session: &'a mut Session<'s, 'r>,
    step: &'a ExpectOutput,
    expectation: Expectation,
    /// The number of records that `await-output` waits for.
    awaited: Option<usize>,
    journal: Journal,
    next_entry: u64,
    services: Services,
    /// Whether the workload has ended, and the expectation has its ids.
    has_acked: bool,
    has_write_in_flight: bool,
    reading: Reading,
    /// The clock of all timeouts, which does not count the time that load takes from the program.
    now: Duration,
    last_tick: Instant,
    /// When a service was last starting up, or the workload had not ended.
    last_awaited: Duration,
    last_unavailable: Duration,
    /// When the transaction of a producer that has failed for good was last waiting for its timeout.
    last_blocked: Duration,
    /// The number of triggers that have been taken account of.
    fired: Option<usize>,
    /// When the steps that left an outage ended.
    outage_since: Option<Duration>,
    had_outage: bool,
    since_ms: i64,
    is_behind: bool,
    /// The time of the first hit of each client fault that is to be removed.
    first_hits: BTreeMap<u64, Duration>,
    has_endless_fault: bool,
    /// Whether `--command-timeout` has passed since the last disturbance.
    is_overdue: bool,
}

/// Runs the step. It fails if the output violates the guarantee.
pub(crate) fn expect_output(
    session: &mut Session<'_, '_>,
    step: &ExpectOutput,
    note: Option<&str>,
) -> Result<()> {
    session.runner.step(note.unwrap_or("wait for the command's output"))?;
    let mut supervisor = Supervisor::new(session, step, None)?;
    let observation = supervisor.run()?;
    supervisor.conclude(observation)
}

/// Supervises the program until it is idle and the faults have ended, and leaves it running.
pub(crate) fn await_output(
    session: &mut Session<'_, '_>,
    step: &ExpectOutput,
    records: usize,
    note: Option<&str>,
) -> Result<()> {
    session.runner.step(note.unwrap_or("wait until the command is idle"))?;
    let mut supervisor = Supervisor::new(session, step, Some(records))?;
    let decision = loop {
        match supervisor.wait_for_decision()? {
            (Decision::Restart, index, _) => supervisor.restart(index)?,
            (decision, ..) => break decision,
        }
    };
    let Supervisor { session, journal, reading, is_behind, .. } = &mut supervisor;
    *is_behind |= decision == Decision::Stuck || reading.found < records;
    session.state.awaited.push((journal.now(), reading.found));
    supervisor.suspend();
    Ok(())
}

/// The entries of the journal, followed by those of the requests that have not completed.
pub(crate) fn all_entries(journal: &Journal) -> (Vec<Entry>, u64) {
    let mut page = journal.read(0);
    page.entries.append(&mut page.pending);
    (page.entries, page.dropped)
}

impl<'a, 's, 'r> Supervisor<'a, 's, 'r> {
    fn new(
        session: &'a mut Session<'s, 'r>,
        step: &'a ExpectOutput,
        awaited: Option<usize>,
    ) -> Result<Self> {
        let journal = session.instances()?.journal.clone();
        let mut expectation = step.expectation();
        if step.stored && !step.check_only {
            expectation.records.clone_from(&session.state.data.records);
        }
        let mut selected =
            &expectation.checked_topics() | &step.dead_letters.iter().cloned().collect();
        selected.retain(|_| !step.topics.is_empty());
        let Supervised { services, next_entry, now, had_outage, since_ms, is_behind } =
            match session.supervised.take() {
                Some(earlier) => earlier,
                None => Supervised {
                    services: Services::new(session.instances()?, selected),
                    since_ms: session.runner.cluster.drive(|driver| driver.wall_clock_ms()),
                    ..Supervised::default()
                },
            };
        Ok(Self {
            services,
            journal: journal.context("this cluster does not record its clients' requests")?,
            session,
            step,
            expectation,
            awaited,
            next_entry,
            has_acked: false,
            has_write_in_flight: false,
            reading: Reading::default(),
            now,
            last_tick: Instant::now(),
            last_awaited: Duration::ZERO,
            last_unavailable: Duration::ZERO,
            last_blocked: Duration::ZERO,
            fired: None,
            outage_since: None,
            had_outage,
            since_ms,
            is_behind,
            first_hits: BTreeMap::new(),
            has_endless_fault: false,
            is_overdue: false,
        })
    }

    /// Leaves its state for the next step that supervises.
    fn suspend(self) {
        let Self { session, services, next_entry, now, had_outage, since_ms, is_behind, .. } = self;
        session.supervised =
            Some(Supervised { services, next_entry, now, had_outage, since_ms, is_behind });
    }

    /// Supervises the program until it has ended for good, and returns what it left.
    fn run(&mut self) -> Result<Observation> {
        let mut instances = self.session.instances()?.all.iter();
        let is_cut_short =
            self.step.may_be_terminated && instances.any(|it| it.instance.was_stopped);
        loop {
            let (decision, index, situations) = self.wait_for_decision_and_heartbeats()?;
            if decision == Decision::Restart {
                self.restart(index)?;
                continue;
            }
            self.session.abandon_workload()?;
            let mut open_transactions = self.reading.open_transactions.clone();
            if !self.stop(&situations[index])? {
                continue;
            }
            let end = match decision {
                _ if is_cut_short => End::Failed,
                Decision::Wait => End::Finished,
                _ => services::end(&situations),
            };
            open_transactions
                .retain(|_| decision != Decision::Stuck && situations[index].life != Life::Failed);
            self.settle(&mut open_transactions)?;
            let check = self.session.run_check()?;
            let unfinished = situations.iter().position(|it| {
                it.life == Life::Succeeded
                    && Situation { output: Output::Incomplete, ..*it }.decide() == Decision::Restart
            });
            match unfinished.filter(|_| check.as_ref().is_some_and(|it| !it.passed)) {
                Some(index) => self.restart(index)?,
                None => {
                    return self.observe(Observation {
                        end,
                        open_transactions,
                        check,
                        ..Default::default()
                    });
                }
            }
        }
    }

    /// Returns the decision, the service that it is about, and the situation of each. It is
    /// [`Decision::Wait`] only if the program is still working although its output is complete.
    fn wait_for_decision(&mut self) -> Result<(Decision, usize, Vec<Situation>)> {
        let limit = self.session.instances()?.command().timeout;
        // An explicit timeout must be able to expire first.
        let limit = limit.max(self.step.timeout().map_or(limit, |it| it + READ_INTERVALS[1]));
        loop {
            self.tick()?;
            self.repair()?;
            (0..self.services.all.len()).try_for_each(|index| self.expire_orphans(index))?;
            let since = self.services.latest(|it| it.last_disturbance + it.rebalance_time());
            let is_overdue = self.now >= since.max(self.last_blocked) + limit;
            self.is_overdue = is_overdue;
            let (mut situations, is_pending) =
                (self.situations(), self.session.state.workload.is_pending());
            let ([shortest, longest], Situation { idle, is_unsettled, .. }) =
                (READ_INTERVALS, situations[0]);
            let has_ended = self.session.instances()?.alive().next().is_none();
            let interval = match idle {
                _ if has_ended && is_unsettled => POLL_INTERVAL,
                _ if idle < shortest => longest,
                _ => (idle / 4).clamp(shortest, longest),
            };
            let is_due = self.reading.at.is_none_or(|at| self.now - at >= interval);
            // No decision is made on an old reading.
            if is_due || is_overdue || services::decide(&situations, is_pending).0 != Decision::Wait
            {
                self.read_logs()?;
                situations = self.situations();
            }
            let (decision, index) = services::decide(&situations, is_pending);
            match decision {
                Decision::Wait if !is_overdue => std::thread::sleep(POLL_INTERVAL),
                Decision::Wait if is_pending && self.is_stalled_by_fault() => {
                    return Ok((Decision::Stuck, index, situations));
                }
                Decision::Wait if is_pending => {
                    bail!("the workload has not ended after {limit:?}; raise --command-timeout")
                }
                Decision::Wait if !self.reading.is_available && !self.reading.is_complete => {
                    bail!("a partition still has no leader after {limit:?}")
                }
                Decision::Wait if situations[index].output != Output::Complete => bail!(
                    "the command has neither finished nor become idle after {limit:?}; give it less \
                     input, or raise --command-timeout{}",
                    self.suggestion()
                ),
                _ => return Ok((decision, index, situations)),
            }
        }
    }

    fn is_stalled_by_fault(&self) -> bool {
        let stalled = self.now - self.services.latest(|it| it.last_progress);
        let is_hit = self.session.state.injected.client_faults.iter().any(|it| it.hits > 0);
        is_hit
            && self.reading.is_available
            && stalled >= self.step.timeout().unwrap_or(NO_PROGRESS_TIMEOUT)
    }

    /// Runs the triggers that are due, advances the clock, and reads the journal.
    fn tick(&mut self) -> Result<()> {
        self.session.poll()?;
        let elapsed =
            std::mem::replace(&mut self.last_tick, Instant::now()).elapsed().min(MAX_TICK);
        let instances = self.session.instances()?;
        self.now += if instances.is_busy() { elapsed / BUSY_SLOWDOWN } else { elapsed };
        let is_starting =
            instances.command().is_application() && instances.alive().any(|it| it.is_starting());
        let state = &self.session.state;
        if is_starting || state.workload.is_pending() || !state.stream.is_empty() {
            self.last_awaited = self.now;
        }
        if let Some((_, acked)) = self.session.state.workload.result().filter(|_| !self.has_acked) {
            (self.has_acked, self.reading.offsets) = (true, None);
            self.expectation = self.expectation.promising(acked, &[]);
        }
        self.has_write_in_flight = self.read_journal();
        if self.session.instances()?.alive().any(|it| it.instance.was_stopped) {
            self.end_grace()?;
            self.has_write_in_flight = self.read_journal();
        }
        Ok(())
    }

    /// Returns whether a write is in flight.
    fn read_journal(&mut self) -> bool {
        let page = self.journal.read(self.next_entry);
        self.next_entry = page.next;
        let is_replaced = self.session.state.instances.as_ref().is_some_and(|it| it.has_replaced);
        self.services.all.iter_mut().for_each(|it| it.activity.is_replaced = is_replaced);
        self.services.observe(&page, self.now)
    }

    fn read_logs(&mut self) -> Result<()> {
        let expected = self.expectation.records.keys().chain(self.expectation.counted_topics());
        let expected: BTreeSet<String> = expected.cloned().collect();
        let written =
            self.services.activities().fold(expected.clone(), |all, it| &all | &it.written);
        let is_application = self.session.is_application();
        let mut logs = Logs::of(self.session.runner.cluster)?;
        if let Some(node) = logs.failed_node().filter(|_| self.outage_since.is_none()) {
            bail!("node {node} exited unexpectedly, so the output says nothing about the command");
        }
        let reading = &mut self.reading;
        (reading.at, reading.is_available) = (Some(self.now), logs.is_available());
        if !reading.is_available {
            (reading.is_settled, self.last_unavailable) = (false, self.now);
            return Ok(());
        }
        let offsets = Some(logs.offsets(&expected));
        if offsets != reading.offsets {
            let records = logs.read(&expected, &self.expectation)?.0;
            let found = self.expectation.found(&records);
            reading.found_at = if found > reading.found { self.now } else { reading.found_at };
            (reading.found, reading.offsets) = (found, offsets);
            reading.is_complete = match self.awaited {
                Some(awaited) => reading.found >= awaited,
                None => self.expectation.is_complete(&records),
            };
        }
        let is_incomplete = !expected.is_empty() && !reading.is_complete;
        let undiscovered = &(&self.services.undiscovered() - &expected) - &self.step.unread_topics;
        let has_undiscovered =
            (is_incomplete || expected.is_empty()) && logs.has_any_record(&undiscovered)?;
        for Service { activity, input, .. } in &mut self.services.all {
            let consumes = if is_application { activity.consumes() } else { self.step.restart };
            *input = Some(match logs.input(activity, consumes, is_incomplete)? {
                Input::Unread => Input::Unread,
                _ if has_undiscovered && activity.consumes() => Input::Undiscovered,
                // Its work comes from elsewhere, and is done once it has been idle for long.
                Input::None if is_application => Input::Fetched,
                input => input,
            });
        }
        let offsets = logs.offsets(&written);
        let is_stable = offsets.iter().all(|[_, stable, watermark, _]| stable == watermark);
        let is_replicated = offsets.iter().all(|[_, _, watermark, end]| watermark == end);
        (reading.open_transactions, reading.orphans) = (Vec::new(), Vec::new());
        let mut is_foreign_open = false;
        if !is_stable || self.services.activities().any(|it| it.has_open_transaction()) {
            let listed = self.session.runner.cluster.open_transactions()?;
            for open in listed.into_iter().filter(|it| !it.is_ending) {
                match self.services.is_orphaned_transaction(&open.id) {
                    Some(true) => reading.orphans.push(open.id),
                    Some(false) => reading.open_transactions.push(open.id),
                    None => is_foreign_open = true,
                }
            }
        }
        let is_explained = is_stable || is_foreign_open || !reading.open_transactions.is_empty();
        reading.is_settled = is_replicated && is_explained && reading.orphans.is_empty();
        let is_recent = self.now < self.services.latest(|it| it.last_disturbance) + MAX_ABORT_TIME;
        if is_recent && !reading.orphans.is_empty() {
            self.last_blocked = self.now;
        }
        // Whatever the program did during the reading makes it not idle.
        self.has_write_in_flight |= self.read_journal();
        Ok(())
    }

    fn situations(&self) -> Vec<Situation> {
        let instances = self.session.state.instances.iter();
        instances
            .flat_map(|all| self.services.all.iter().map(|it| self.situation(it, all)))
            .collect()
    }

    /// A service is idle only while all are, because another may yet give it work.
    fn situation(&self, service: &Service, instances: &Instances) -> Situation {
        let (Self { services, reading, session, .. }, activity) = (self, &service.activity);
        let life = service.life(instances, self.step.restart);
        let since = |event: &dyn Fn(&Activity) -> Duration| {
            let own = |it: &Activity| event(it).max(it.last_disturbance).max(self.last_unavailable);
            let all = services.latest(own).max(self.last_awaited).max(self.last_blocked);
            self.now.saturating_sub(if life == Life::Failed { own(activity) } else { all })
        };
        let configs = || services.activities().flat_map(|it| shares::configs(&it.history));
        let lock_ms = configs().map(|it| it.record_lock_duration_ms).max().unwrap_or(0);
        let timeout = NO_PROGRESS_TIMEOUT.max(Duration::from_millis(lock_ms) + REDELIVERY_TIME);
        let (faults, has_worked) = (&session.state.injected.client_faults, activity.has_worked);
        let is_broken = self.is_broken();
        let has_expected =
            !self.expectation.records.is_empty() || self.expectation.unlisted_letters > 0;
        let output = match reading.is_complete {
            _ if self.awaited == Some(0) || !has_expected => Output::Unknown,
            true => Output::Complete,
            false => Output::Incomplete,
        };
        Situation {
            life,
            input: service.input.unwrap_or(Input::Unread),
            output,
            idle: since(&|it| it.last_active),
            stalled: since(&|it| match life {
                // A rebalance must not delay the restart of the instance that it waits for.
                Life::Failed => it.last_progress,
                // Writes that have added no expected record for so long were repetitions.
                _ if self.is_overdue && output == Output::Incomplete => {
                    it.last_advance.max(reading.found_at)
                }
                _ => it.last_progress.max(it.last_disturbance) + it.rebalance_time(),
            }),
            longest_pause: services.latest(|it| it.longest_pause),
            no_progress_timeout: match self.awaited {
                Some(_) if has_worked && life == Life::Running => AWAIT_TIMEOUT,
                _ => self.step.timeout().unwrap_or(timeout),
            },
            has_worked: services.activities().any(|it| it.has_worked)
                || self.has_acked
                || configs().any(|it| it.starts_at_latest),
            may_restart: self.step.restart,
            futile_restarts: service.futile_restarts,
            is_broken,
            // What a frozen instance does once it is thawed is yet to be seen.
            is_unsettled: !reading.is_settled
                || self.has_write_in_flight
                || !session.state.stream.is_empty()
                || instances.alive().any(|it| it.is_frozen || it.termination.is_some())
                || (is_broken && self.awaited.is_some()),
            has_open_transaction: !reading.open_transactions.is_empty(),
            expects_retry: activity.expects_retry(),
            // A refused connection leaves nothing in the journal.
            is_backing_off: activity.is_backing_off()
                || faults.iter().any(|it| it.fault.action == ClientFaultAction::Unreachable),
            has_unreached_fault: session.state.injected.is_waiting,
            has_recovered: self.awaited.is_none()
                && session
                    .state
                    .awaited
                    .last()
                    .is_some_and(|(at, found)| *found < reading.found && services.last_hit < *at),
            may_await_lease: !activity.consumes()
                && instances
                    .all
                    .iter()
                    .any(|it| it.instance.service == service.name && it.has_failed()),
            has_check: session.options.check.is_some() && self.awaited.is_none(),
        }
    }
}
