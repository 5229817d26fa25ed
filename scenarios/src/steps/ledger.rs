//! Enters a script's writes in the ledger, and prints the closing count. Actions make their own
//! entries.

use testkit::backend::PendingRequest;
use testkit::model::Ledger;

use crate::runner::{Runner, TOPIC};

impl Runner<'_> {
    /// Does nothing on a backend without actions, which has no ledger.
    pub(crate) fn with_ledger(&self, change: impl FnOnce(&mut Ledger)) {
        if let Some(engine) = self.backend.engine() {
            change(&mut engine.ledger());
        }
    }

    /// Remembers a record until [`Self::written`] reads the response to `sent`.
    pub(super) fn note_sent(&mut self, sent: PendingRequest, value: &str) -> PendingRequest {
        self.with_ledger(|ledger| ledger.sent(TOPIC, 0, &[value.to_owned()], false));
        self.unanswered.push((sent, value.to_owned()));
        sent
    }

    pub(super) fn note_response(&mut self, sent: PendingRequest, code: i16, base_offset: i64) {
        let Some(at) = self.unanswered.iter().position(|(known, _)| *known == sent) else { return };
        let (_, value) = self.unanswered.swap_remove(at);
        if code == 0 {
            self.with_ledger(|ledger| ledger.acknowledged(TOPIC, 0, base_offset, &[value]));
        }
    }

    /// Prints how many records were acknowledged, and how many the logs now lack or repeat.
    pub(crate) fn print_count(&mut self) {
        let count = match self.backend.tally() {
            _ if self.is_compacted => "not counted, because the topic is compacted".to_owned(),
            Ok(tally) => tally.to_string(),
            Err(error) => format!("cannot be counted: {error}"),
        };
        self.line(&format!("records: {count}"));
    }
}
