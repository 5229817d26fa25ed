//! Released names of renamed items, kept for source compatibility.

use std::time::Duration;

use anyhow::Result;
use testkit::backend::{Between, ErrorCode, Hold, Node, PendingRequest, TransactionalProducer};

impl crate::Runner<'_> {
    /// Scenarios compare these strings, so they keep the released wording.
    #[doc(hidden)]
    pub fn since(&mut self, mark: usize, node: Node, kinds: &[&str]) -> Result<Vec<String>> {
        Ok(self
            .events_since(mark, node, kinds)?
            .iter()
            .map(|text| released_wording(text))
            .collect())
    }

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

/// Translates a transcript event to its released wording.
fn released_wording(text: &str) -> String {
    let code = |name: &str| {
        let error = ErrorCode::ALL.into_iter().find(|error| error.kafka_name() == name);
        error.unwrap_or(ErrorCode::UnknownServerError).code()
    };
    let text = text.replace("->", ">").replace("consumer", "b-1");
    match text.split(' ').collect::<Vec<_>>()[..] {
        ["append", range] => format!("write {range}"),
        ["replicate", range] => format!("copy {range}"),
        ["HW", change] => format!("hw {change}"),
        ["truncate", change] => format!("cut {change}"),
        [replica, "fetches", "at", offset] => format!("{replica} is at {offset}"),
        ["become", "leader", epoch, .., offset] => format!("lead {epoch} from {offset}"),
        ["reset", .., offset] => format!("emptied, start {offset}"),
        [reader, "at", offset, last, "diverges:", epoch, .., end] => {
            format!("{reader} ({offset},{last}): {epoch} ends {end}")
        }
        ["propose", "ISR", isr] => format!("ask ISR {isr}"),
        ["ISR", "error", name] => format!("ISR refused {}", code(name)),
        ["stop", "fetching:", name] => format!("stop fetching: {}", code(name)),
        ["recover", "LEO", end, "HW", watermark] => format!("recover end {end} hw {watermark}"),
        _ => text.replace("leader none", "leader nobody").replace(", adding", " and soon"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn events_keep_their_released_wording() {
        for (current, released) in [
            ("append [0,2)", "write [0,2)"),
            ("truncate 2->1", "cut 2>1"),
            ("b2 fetches at 4", "b2 is at 4"),
            ("become leader e1 at offset 3", "lead e1 from 3"),
            ("reset log to offset 9", "emptied, start 9"),
            ("b1 at 5 e0 diverges: e0 ends at 3", "b1 (5,e0): e0 ends 3"),
            ("ISR error INELIGIBLE_REPLICA", "ISR refused 107"),
            ("recover LEO 2 HW 1", "recover end 2 hw 1"),
            ("leader none e2 ISR {}", "leader nobody e2 ISR {}"),
            ("follow b2 e1", "follow b2 e1"),
        ] {
            assert_eq!(super::released_wording(current), released);
        }
    }
}
