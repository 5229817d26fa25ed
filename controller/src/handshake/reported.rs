//! Deduplicates log messages about repeated connection failures.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

/// Limit on tracked peers. Exceeding it clears all entries, so failures may be logged again.
const MAX_PEERS: usize = 1000;

/// The failure causes logged for each peer since its last success.
#[derive(Debug, Default)]
pub struct ReportedFailures(Mutex<BTreeMap<String, BTreeSet<String>>>);

impl ReportedFailures {
    /// Records a failure and returns whether it is new.
    pub fn record_failure(&self, peer: &str, cause: &str) -> bool {
        let mut reported = self.0.lock();
        if reported.len() >= MAX_PEERS && !reported.contains_key(peer) {
            reported.clear();
        }
        reported.entry(peer.to_owned()).or_default().insert(cause.to_owned())
    }

    /// Clears the failures of `peer` and returns whether it had any.
    pub fn record_success(&self, peer: &str) -> bool {
        self.0.lock().remove(peer).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_is_reported_once_per_peer_and_cause_until_recovery() {
        let reported = ReportedFailures::default();
        assert!(reported.record_failure("a", "expired"));
        assert!(reported.record_failure("a", "unknown"), "another cause");
        assert!(reported.record_failure("b", "expired"), "another peer");
        // Alternating causes are deduplicated too.
        assert!(
            !reported.record_failure("a", "expired") && !reported.record_failure("a", "unknown")
        );
        assert!(reported.record_success("a") && !reported.record_success("a"));
        assert!(
            reported.record_failure("a", "expired") && !reported.record_failure("b", "expired")
        );
    }

    #[test]
    fn tracked_peers_are_bounded() {
        let reported = ReportedFailures::default();
        for peer in 0..10 * MAX_PEERS {
            assert!(reported.record_failure(&peer.to_string(), "expired"));
            assert!(reported.0.lock().len() <= MAX_PEERS);
        }
    }
}
