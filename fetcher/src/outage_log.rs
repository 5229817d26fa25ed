//! Logs that a fetcher cannot reach its leader, at a limited rate, and that it has recovered.

use std::time::Duration;

use protocol::NodeId;
use replication::time::Instant;

use crate::wire::RoundTripError;

const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The recent failures of one fetcher.
#[derive(Debug)]
pub(crate) struct OutageLog {
    leader: NodeId,
    /// Failed requests since the last response.
    failures: u64,
    /// Kept across recoveries, so that a flapping link is limited too.
    next_warning: Option<Instant>,
    /// Whether the current outage has been logged.
    has_warned: bool,
}

impl OutageLog {
    pub(crate) fn new(leader: NodeId) -> Self {
        Self { leader, failures: 0, next_warning: None, has_warned: false }
    }

    /// `was_connected` is whether the connection had served an earlier request.
    pub(crate) fn on_failure(
        &mut self,
        endpoint: Option<(String, u16)>,
        error: &RoundTripError,
        was_connected: bool,
        now: Instant,
    ) {
        let address = match endpoint {
            Some((host, port)) if host.contains(':') => format!("[{host}]:{port}"),
            Some((host, port)) => format!("{host}:{port}"),
            None => "unknown".to_owned(),
        };
        // A leader closes connections when it shuts down. Reconnecting shows whether it is gone.
        let is_close = was_connected && matches!(error, RoundTripError::Io(_));
        self.failures += 1;
        let (leader, failures) = (self.leader, self.failures);
        if is_close {
            tracing::info!(%leader, %address, %error, "lost the connection to the leader; reconnecting");
        } else if self.is_warning_due(now) {
            tracing::warn!(%leader, %address, %error, failures, "cannot reach the leader; retrying");
        } else {
            tracing::debug!(%leader, %address, %error, failures, "cannot reach the leader; retrying");
        }
    }

    pub(crate) fn on_response(&mut self) {
        let failures = std::mem::take(&mut self.failures);
        if std::mem::take(&mut self.has_warned) {
            tracing::info!(leader = %self.leader, failures, "the leader is reachable again");
        }
    }

    fn is_warning_due(&mut self, now: Instant) -> bool {
        let is_due = self.next_warning.is_none_or(|at| now >= at);
        if is_due {
            self.next_warning = Some(now + WARNING_INTERVAL);
            self.has_warned = true;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_limited_even_if_the_link_flaps() {
        let mut log = OutageLog::new(NodeId(1));
        let warned = (0..25).filter(|second| {
            log.on_response();
            log.is_warning_due(Instant::default() + Duration::from_secs(*second))
        });
        assert_eq!(warned.collect::<Vec<_>>(), [0, 10, 20]);
    }
}
