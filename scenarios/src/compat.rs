//! Released names of renamed items, kept for source compatibility.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Between, Hold, Node, PendingRequest, TransactionalProducer};

pub use crate::{
    Failure as Broken, Runner as Story, run as tell, run_portable as tell_plainly,
    unsupported_on_real as keeps_from_reality,
};

impl crate::Runner<'_> {
    #[doc(hidden)]
    pub fn claim(&mut self, what: &str, is_true: bool) -> Result<()> {
        self.assert(what, is_true)
    }

    #[doc(hidden)]
    pub fn claim_same<T: PartialEq + std::fmt::Debug>(
        &mut self,
        what: &str,
        actual: &T,
        expected: &T,
    ) -> Result<()> {
        self.assert_eq(what, actual, expected)
    }

    #[doc(hidden)]
    pub fn say(&mut self, what: &str) -> Result<()> {
        self.step(what)
    }

    #[doc(hidden)]
    pub fn cut_off(&mut self, node: Node, between: Between) -> Result<()> {
        self.isolate(node, between)
    }

    #[doc(hidden)]
    pub fn mend_disk(&mut self, node: Node) -> Result<()> {
        self.repair_disk(node)
    }

    #[doc(hidden)]
    pub fn transactor(&mut self, id: &str) -> Result<TransactionalProducer> {
        self.init_transactions(id)
    }

    #[doc(hidden)]
    pub fn ask_to_add(&mut self, node: Node, voter: Node) -> Result<PendingRequest> {
        self.send_add_voter(node, voter)
    }

    #[doc(hidden)]
    pub fn ask_to_remove(&mut self, node: Node, voter: Node) -> Result<PendingRequest> {
        self.send_remove_voter(node, voter)
    }

    #[doc(hidden)]
    pub fn change_answered(&mut self, sent: PendingRequest) -> Result<i16> {
        self.voters_changed(sent)
    }

    #[doc(hidden)]
    pub fn ask_for_topic(&mut self, node: Node, topic: &str) -> Result<i16> {
        self.try_create_topic(node, topic)
    }

    #[doc(hidden)]
    pub fn ask_behind(&mut self, first: PendingRequest) -> Result<PendingRequest> {
        self.pipeline_metadata(first)
    }

    #[doc(hidden)]
    pub fn brokers_answered(&mut self, sent: PendingRequest) -> Result<Vec<Node>> {
        self.receive_brokers(sent)
    }

    #[doc(hidden)]
    pub fn hang_up(&mut self, sent: PendingRequest) -> Result<()> {
        self.disconnect(sent)
    }

    #[doc(hidden)]
    pub fn lose(&mut self, hold: Hold) -> Result<()> {
        self.drop_held(hold)
    }

    #[doc(hidden)]
    pub fn pass(&mut self, time: Duration) -> Result<()> {
        self.run_for(time)
    }

    #[doc(hidden)]
    pub fn hand_over(&mut self, from: Node, to: Node) -> Result<()> {
        self.fail_over(from, to)
    }
}
