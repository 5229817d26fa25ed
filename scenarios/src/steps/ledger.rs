//! Prints the closing count of the ledger.

use std::collections::BTreeSet;

use testkit::model::Ledger;

use crate::runner::Runner;

impl Runner<'_> {
    pub(crate) fn with_ledger(&self, change: impl FnOnce(&mut Ledger)) {
        change(&mut self.cluster.engine().ledger());
    }

    /// Prints how many records were acknowledged, and how many the logs now lack or repeat.
    pub(crate) fn print_count(&mut self) {
        let produced = self.cluster.engine().ledger().partitions();
        let (compacted, others): (BTreeSet<_>, BTreeSet<_>) = produced
            .into_iter()
            .map(|(topic, _)| topic)
            .partition(|topic| self.compacted.contains(topic));
        self.with_ledger(|ledger| compacted.iter().for_each(|topic| ledger.forget(topic)));
        let count = match self.cluster.tally() {
            _ if others.is_empty() && !self.compacted.is_empty() => {
                "not counted, because the topic is compacted".to_owned()
            }
            Ok(tally) if !compacted.is_empty() => {
                let topics = Vec::from_iter(compacted).join(", ");
                format!("{tally}; losses in compacted topics are not counted: {topics}")
            }
            Ok(tally) => tally.to_string(),
            // The result line reports the violation, with its trace.
            Err(_)
                if self
                    .cluster
                    .host()
                    .simulation()
                    .is_some_and(|it| !it.violations().is_empty()) =>
            {
                "not counted, because an invariant was violated".to_owned()
            }
            Err(error) => format!("cannot be counted: {error}"),
        };
        self.line(&format!("records: {count}"));
    }
}
