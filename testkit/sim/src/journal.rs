//! The client journal of a simulation. Reports are stored at once, so it changes no timing.

use std::sync::Arc;

use broker::core::journal::{JournalSink, Report};
use protocol::NodeId;
use testkit_model::journal::Journal;

use super::world::Simulation;

struct NodeSink(Journal, NodeId);

impl JournalSink for NodeSink {
    fn report(&self, report: Report, then: Option<Box<dyn FnOnce() + Send>>) {
        self.0.on_report(self.1.get(), report, 0);
        if let Some(then) = then {
            then();
        }
    }
}

impl Simulation {
    /// Turns the client journal on, unless it is on already, and returns it.
    ///
    /// ```
    /// use testkit_sim::SimSetup;
    ///
    /// let mut cluster = SimSetup::new(7).start()?;
    /// cluster.wait_until_all_live()?;
    /// let journal = cluster.start_journal();
    /// cluster.call(1.into(), 12, testkit_client::metadata_request(None))?;
    /// assert_eq!(journal.read(0).entries[0].event.to_string(), "Metadata: ok");
    /// # anyhow::Ok(())
    /// ```
    pub fn start_journal(&mut self) -> Journal {
        let time = self.time.clone();
        let journal =
            self.journal.get_or_insert_with(|| Journal::new(move || time.now().0)).clone();
        self.node_ids.iter().for_each(|id| self.connect_journal(*id));
        journal
    }

    /// Makes a running node report to the journal, if it is on.
    pub(super) fn connect_journal(&self, id: NodeId) {
        if let (Some(journal), Some(process)) = (&self.journal, self.nodes[&id].running()) {
            process.broker.journal.set_sink(Some(Arc::new(NodeSink(journal.clone(), id))));
        }
    }
}
