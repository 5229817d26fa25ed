//! Steps that inject process, network and disk faults.

use anyhow::Result;
use testkit::backend::{Between, Hold, Message, Node};

use crate::runner::{Runner, TOPIC};

impl Runner<'_> {
    /// Kills `node` without a controlled shutdown.
    pub fn kill(&mut self, node: Node) -> Result<()> {
        self.step(&format!("kill b{node}"))?;
        self.backend().kill(node)
    }

    /// Kills the leader `from`, waits for the partition to go offline, then starts `to` and waits
    /// for its election.
    pub fn fail_over(&mut self, from: Node, to: Node) -> Result<()> {
        self.kill(from)?;
        self.until_leaderless()?;
        self.start(to)?;
        self.until_leader(to)
    }

    /// Shuts `node` down cleanly and waits for it to exit.
    pub fn stop(&mut self, node: Node) -> Result<()> {
        self.step(&format!("shut down b{node}"))?;
        self.backend().stop(node)
    }

    /// Starts a node that is down.
    pub fn start(&mut self, node: Node) -> Result<()> {
        self.step(&format!("start b{node}"))?;
        self.backend().start(node)
    }

    /// Suspends `node`'s process.
    pub fn freeze(&mut self, node: Node) -> Result<()> {
        self.step(&format!("freeze b{node}"))?;
        self.backend().freeze(node)
    }

    /// Resumes a frozen node.
    pub fn thaw(&mut self, node: Node) -> Result<()> {
        self.step(&format!("resume b{node}"))?;
        self.backend().thaw(node)
    }

    /// Partitions `node` from the other brokers or from the controllers. Requires
    /// `Capability::Cut`.
    pub fn isolate(&mut self, node: Node, between: Between) -> Result<()> {
        let others: Vec<Node> =
            self.backend().nodes().into_iter().filter(|other| *other != node).collect();
        let peers = match between {
            Between::Brokers => "the other brokers",
            Between::Controllers => "the controllers",
        };
        self.step(&format!("isolate b{node} from {peers}"))?;
        self.backend().cut(node, &others, between)
    }

    /// Removes all network partitions.
    pub fn heal(&mut self) -> Result<()> {
        self.step("heal the network")?;
        self.backend().heal()
    }

    /// Holds matching messages until they are released; `None` matches any node. Requires
    /// `Capability::Hold`.
    pub fn hold(&mut self, what: Message, from: Option<Node>, to: Option<Node>) -> Result<Hold> {
        let of = from.map_or(String::new(), |node| format!(" from b{node}"));
        let towards = to.map_or(String::new(), |node| format!(" to b{node}"));
        self.step(&format!("hold {what}{of}{towards}"))?;
        self.backend().hold(what, from, to)
    }

    /// Waits until `hold` has caught a message.
    pub fn until_held(&mut self, hold: Hold) -> Result<()> {
        self.until_backend("a message is held", |backend| backend.held(hold) > 0)
    }

    /// Ends a hold and delivers its messages.
    pub fn release(&mut self, hold: Hold) -> Result<()> {
        self.step("deliver the held messages")?;
        self.backend().release(hold, false)
    }

    /// Ends a hold and drops its messages.
    pub fn drop_held(&mut self, hold: Hold) -> Result<()> {
        self.step("drop the held messages")?;
        self.backend().release(hold, true)
    }

    /// Crashes `node` and loses its unflushed data. Requires `Capability::LosePower`.
    pub fn lose_power(&mut self, node: Node) -> Result<()> {
        self.step(&format!("power off b{node}"))?;
        self.backend().lose_power(node)
    }

    /// Fails the log directory that holds `node`'s replica. Requires `Capability::FailDisk`.
    pub fn fail_directory(&mut self, node: Node) -> Result<()> {
        self.step(&format!("fail the log directory that holds b{node}'s replica"))?;
        self.backend().fail_directory(node, TOPIC)
    }

    /// Repairs `node`'s disk. Takes effect at its next start.
    pub fn repair_disk(&mut self, node: Node) -> Result<()> {
        self.step(&format!("repair the disk of b{node}"))?;
        self.backend().mend_disk(node)
    }
}
