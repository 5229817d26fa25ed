//! Periodic log lines about a wait that takes longer than an election.

use std::fmt::Display;
use std::time::{Duration, Instant};

use protocol::types::NodeId;

const FIRST_REPORT: Duration = Duration::from_secs(3);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Logs what one component of a node is waiting for, and when the wait ends.
#[derive(Debug)]
pub struct WaitLog {
    node: NodeId,
    component: &'static str,
    /// The start of the current wait, and its age at the next report.
    wait: Option<(Instant, Duration)>,
}

impl WaitLog {
    /// The `tracing` target of the lines.
    pub const TARGET: &'static str = "waiting";

    /// Creates a log for a `component` such as "broker".
    pub fn new(node: NodeId, component: &'static str) -> Self {
        Self { node, component, wait: None }
    }

    /// Takes the current wait, phrased as "waiting for ...". Call it at least once a second.
    pub fn observe(&mut self, wait: Option<impl Display>) {
        let (node, component) = (self.node, self.component);
        match (self.due(wait.is_some(), Instant::now()).map(|age| age.as_secs()), wait) {
            (None, _) => {}
            (Some(seconds), Some(wait)) => {
                tracing::warn!(target: WaitLog::TARGET, %node, seconds, "the {component} is {wait}");
            }
            (Some(seconds), None) => {
                tracing::info!(target: WaitLog::TARGET, %node, seconds, "the {component} is no longer waiting");
            }
        }
    }

    /// The age of the wait, if a line is due.
    fn due(&mut self, is_waiting: bool, now: Instant) -> Option<Duration> {
        if !is_waiting {
            let (since, next) = self.wait.take()?;
            return (next > FIRST_REPORT).then_some(now - since);
        }
        let (since, next) = self.wait.get_or_insert((now, FIRST_REPORT));
        let age = now - *since;
        (age >= *next).then(|| {
            *next = age + REPORT_INTERVAL;
            age
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_wait_is_reported_periodically_and_at_its_end() {
        let (mut log, start) = (WaitLog::new(NodeId(1), "broker"), Instant::now());
        let is_waiting = |second: &u64| (0..2).contains(second) || (10..25).contains(second);
        let reported: Vec<_> = (0..30)
            .filter(|at| log.due(is_waiting(at), start + Duration::from_secs(*at)).is_some())
            .collect();
        assert_eq!(reported, [13, 18, 23, 25]);
    }
}
