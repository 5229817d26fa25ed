//! Prints the closing count of the ledger, and notes if it leaves durability unchecked.

use testkit::model::{Ledger, Tally};

use crate::file::DURABILITY_UNCHECKED;
use crate::runner::Runner;

impl Runner<'_> {
    pub(crate) fn with_ledger(&self, change: impl FnOnce(&mut Ledger)) {
        change(&mut self.cluster.engine().ledger());
    }

    /// Prints how many records were acknowledged, and how many the logs now lack or repeat.
    pub(crate) fn print_count(&mut self) -> Option<Tally> {
        let tally = self.cluster.tally();
        let is_all_compacted = {
            let ledger = self.cluster.engine().ledger();
            let produced = ledger.partitions();
            !produced.is_empty() && produced.iter().all(|(topic, _)| ledger.is_compacted(topic))
        };
        let count = match &tally {
            // The other counts depend on when the cleaner ran.
            Ok(Tally { lost: 0, duplicated: 0, .. }) if is_all_compacted => {
                "not counted, because the topic is compacted".to_owned()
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
        let tally = tally.ok();
        self.note_program(tally);
        tally
    }

    /// Says how far the closing count covers the records of a user's program.
    fn note_program(&mut self, tally: Option<Tally>) {
        let Some(tally) = tally.filter(|_| self.has_program) else { return };
        if self.requests.is_none() {
            let notice =
                "not counted: the program's records, because the backend has no client journal";
            self.line(&format!("         {notice}"));
            self.omissions.push(notice.to_owned());
            return;
        }
        self.line(&format!(
            "         acknowledged to the program: {}; output that it never sent is not counted as lost",
            tally.from_program
        ));
        if tally.share_deliveries > 0 {
            let deliveries = tally.share_deliveries;
            self.line(&format!("         delivered to its share consumers: {deliveries}; a redelivery is not counted as duplicated"));
        }
        let unchecked = tally.unchecked_records();
        self.omissions
            .extend(unchecked.map(|it| format!("not counted, of the program's records: {it}")));
    }

    /// Adds an omission unless the invariants or the closing count show that no committed record
    /// was lost.
    pub(crate) fn note_durability(&mut self, tally: Option<Tally>) {
        let coverage = self.cluster.host().simulation().map(|it| it.coverage());
        self.omissions.extend(coverage.as_ref().and_then(|it| it.unchecked_writes_notice()));
        let simulation = self.cluster.host().simulation();
        let requires_survivors = simulation.is_some_and(|it| it.checker().requires_survivors());
        let reason = match (coverage, tally) {
            (Some(coverage), _) if !coverage.allows_data_loss => return,
            (Some(_), _) if requires_survivors => " that only damaged replicas had".to_owned(),
            (Some(_), _) => ", because the run allows data loss".to_owned(),
            (None, Some(Tally { lost: 0, unreported_partitions: 1.., .. })) => {
                ", because no node reports the partitions".to_owned()
            }
            (None, Some(Tally { lost: 0, unread_in_tier: unread @ 1.., .. })) => {
                format!(", because {unread} could not be read from the tier")
            }
            (None, Some(Tally { lost: 0, uncounted: 0, .. })) => return,
            (None, Some(Tally { lost: 0, uncounted, .. })) => {
                format!(", because compaction may have removed {uncounted}")
            }
            // Only the simulator can distinguish a permitted loss from a violation.
            (None, _) => "; add `expect` with `lost: []` to require it".to_owned(),
        };
        self.omissions.push(format!("{DURABILITY_UNCHECKED}{reason}"));
    }
}
