//! Ends a run: stops the program, and waits until its output is final.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::decision::{Output, Situation};
use super::{POLL_INTERVAL, Reading, Supervisor};
use crate::application::instances::{GRACE_PERIOD, Started};
use crate::internal::SHUTDOWN_HANGS;

/// The time between SIGTERM and SIGKILL for a service that always ignores it, if its exit cannot matter.
const SHORT_GRACE_PERIOD: Duration = Duration::from_secs(2);
/// The longest time between the two, however unhealthy the cluster is.
const MAX_GRACE_PERIOD: Duration = GRACE_PERIOD.saturating_mul(3);
/// Once the program has ended, the time for the logs to replicate and to end transactions.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

impl Supervisor<'_, '_, '_> {
    /// Stops the instances that are running. Returns false if a trigger fired meanwhile, after which
    /// the program may have more to do.
    pub(super) fn stop(&mut self, situation: &Situation) -> Result<bool> {
        if self.session.instances()?.alive().next().is_none() {
            return Ok(true);
        }
        self.session.runner.step("stop the command")?;
        self.session.instances()?.all.iter_mut().for_each(Started::terminate);
        let is_moot = situation.output == Output::Complete
            && !(situation.has_check || situation.has_unreached_fault);
        let (began, fired) = (self.now, self.session.fired);
        let usual = self.expectation.usual_warnings.clone();
        let deadline = |started: &Started| match usual.get(&started.instance.service) {
            Some(usual) if is_moot && usual.contains(SHUTDOWN_HANGS) => began + SHORT_GRACE_PERIOD,
            _ => began + MAX_GRACE_PERIOD,
        };
        while self.session.instances()?.alive().any(|it| self.now < deadline(it)) {
            std::thread::sleep(POLL_INTERVAL);
            self.tick()?;
            self.repair()?;
            if !self.reading.is_available {
                self.read_logs()?;
            }
            if self.session.fired != fired {
                return Ok(false);
            }
        }
        self.session.instances()?.kill_remaining();
        Ok(true)
    }

    /// Waits until the logs are final. Of `left_open`, keeps the transactions that are still open.
    /// Any other was interrupted by the end of the program, and is expired.
    pub(super) fn settle(&mut self, left_open: &mut Vec<String>) -> Result<()> {
        let mut deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            self.tick()?;
            self.repair()?;
            self.read_logs()?;
            let Reading { open_transactions, orphans, is_available, .. } = &mut self.reading;
            let open: Vec<String> = open_transactions.drain(..).chain(orphans.drain(..)).collect();
            if *is_available {
                left_open.retain(|id| open.contains(id));
                for id in open.iter().filter(|id| !left_open.contains(id)) {
                    // On Apache Kafka, this lasts as long as the transaction's timeout.
                    let began = Instant::now();
                    self.expire_transaction(id)?;
                    deadline += began.elapsed();
                }
                let is_settled = self.reading.is_settled || !left_open.is_empty();
                if is_settled && open.len() == left_open.len() && !self.has_write_in_flight {
                    return Ok(());
                }
            }
            ensure!(
                Instant::now() < deadline,
                "the output is still changing or unavailable {SETTLE_TIMEOUT:?} after the command ended"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
