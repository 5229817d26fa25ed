//! Single calls to a disk that go wrong: drawn for half of all runs, by a chance of their own, and numbered
//! behind a run's other events, which are the same with and without them.
//!
//! What each may cost, which is what runs go on to claim:
//!
//! - A call that fails, or a write that stores a part and says so, loses nothing: the broker takes its log
//!   directory for failed and ends, and finds everything when it is started again. Nothing that failed
//!   was acknowledged. It counts as a process that ends, from the moment the fault waits for its call.
//! - A read that lies loses nothing: who gets such a batch can tell (only bytes of records lie, which every
//!   batch's checksum covers) and reads again. A lie that waits is gone when the process is, since a log
//!   that is opened believes what it reads, as Kafka's does.
//! - A write that lies is a flipped bit (`run/decay.rs`), with the same end: the disk is replaced by an empty
//!   one, one disk at a time, under the condition of a machine that loses data. Of what a leader wrote so
//!   nobody has a copy, and nobody can get one; so under min.insync.replicas of 1 a leader's disk does not
//!   lie: it would go on alone, and all that it commits would go with its disk.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use protocol::NodeId;

use super::super::disk::{CallFault, DiskCall, Flaw};
use super::super::node::log_dir;
use super::super::random::SimRandom;
use super::event::{Act, Event, Who};
use super::perform::Undo;
use super::plan::RunPlan;
use super::{Run, TOPIC};

const CALLS: [DiskCall; 6] = [
    DiskCall::Open,
    DiskCall::Read,
    DiskCall::Write,
    DiskCall::Write,
    DiskCall::Sync,
    DiskCall::Rename,
];

impl RunPlan {
    /// Adds a run's single calls to its other events.
    pub(super) fn add_single_calls(&self, seed: u64, events: &mut Vec<Event>) {
        let mut random = SimRandom::new(seed ^ 0xd15c_ca11);
        if !self.faults.single_calls || random.one_in(2) {
            return;
        }
        let mut at = Duration::ZERO;
        loop {
            at += Duration::from_millis(random.between(200, 2500));
            if at >= self.duration {
                break;
            }
            let number = events.len() as u32 + 1;
            events.push(Event { number, at, act: self.single_call(&mut random) });
        }
        events.sort_by_key(|event| event.at);
    }

    fn single_call(&self, random: &mut SimRandom) -> Act {
        let partition = random.below(self.partitions.clamp(1, 3) as u64) as i32;
        let who = match random.below(3) {
            0 => Who::Leader(partition),
            1 => Who::Follower(partition, random.below(2) as usize),
            _ => Who::Node(random.between(1, 4) as i32),
        };
        let call = *random.choose(&CALLS).unwrap_or(&DiskCall::Write);
        let may_decay = self.faults.bit_flips && self.faults.lossy_crashes;
        let mut flaws = vec![Flaw::Fails];
        if call == DiskCall::Write {
            flaws.push(Flaw::IsTorn);
        }
        let may_lie = call == DiskCall::Read || call == DiskCall::Write && may_decay;
        // A cleaner copies what it reads without a look at it, as Kafka's does.
        if may_lie && !self.cleaning {
            flaws.push(Flaw::FlipsABit);
        }
        let flaw = *random.choose(&flaws).unwrap_or(&Flaw::Fails);
        let after = if random.one_in(2) { random.below(3) } else { random.below(40) };
        let folders = PathBuf::from(format!("{}/{TOPIC}-", log_dir(0).display()));
        let fault = CallFault { call, flaw, after, place: random.next_u64(), folders };
        Act::FailCall { who, fault, lasts: Duration::from_millis(random.between(100, 3000)) }
    }
}

impl Run<'_> {
    /// Has a call of a running node's disk go wrong, where that may be just now.
    pub(super) fn fail_call(&mut self, node: NodeId, fault: &CallFault, lasts: Duration) {
        let CallFault { call, flaw, after, .. } = fault;
        let lies = *flaw == Flaw::FlipsABit;
        let decays = lies && *call == DiskCall::Write;
        let runs = self.simulation.node(node).running().is_some();
        if !runs || decays && !self.may_decay(node) {
            return;
        }
        self.simulation.node(node).disk.fail_call(fault.clone());
        self.tell(format!("one {call:?} at {node} {}, after {after} others", told(*flaw)));
        if decays {
            self.recovering = Some(node);
            self.decayed = Some(node);
            self.later(lasts, Undo::ReplaceDisk(node));
        } else {
            self.later(lasts, Undo::EndCallFault(node));
        }
    }

    fn may_decay(&self, node: NodeId) -> bool {
        let mut partitions = self.simulation.cluster().partitions();
        let leads_nothing = partitions.all(|(_, _, image)| image.leader != node);
        self.decayed.is_none() && self.may_lose(node) && (self.min_isr > 1 || leads_nothing)
    }

    /// The call has failed or does not fail any more; a broker that ended by it is started. One that did not
    /// notice goes on, and has to be as good as any other.
    pub(super) fn end_call_fault(&mut self, node: NodeId) -> Result<()> {
        let met = self.simulation.node(node).disk.end_call_fault();
        if let Some(flaw) = met {
            self.tell(format!("a call at {node} {}", has(flaw)));
        }
        self.undo(Undo::Start(node))
    }
}

/// What is going to happen to a call, in words.
pub(super) fn told(flaw: Flaw) -> &'static str {
    match flaw {
        Flaw::Fails => "is to fail",
        Flaw::IsTorn => "is to be torn",
        Flaw::FlipsABit => "is to flip a bit",
    }
}

fn has(flaw: Flaw) -> &'static str {
    match flaw {
        Flaw::Fails => "has failed",
        Flaw::IsTorn => "was torn",
        Flaw::FlipsABit => "has flipped a bit",
    }
}
