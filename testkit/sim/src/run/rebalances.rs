//! The rebalance workload of random runs: a KIP-848 group whose heartbeats time out or arrive late
//! while members join and leave. Every partition must have an owner in the end (INV-L1).
//!
//! The workload has its own topic, because a member is granted partitions without a new epoch only
//! if another gives up some of its own. Its events use a separate RNG and are numbered last.

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use broker::core::internal_topics::GROUP_TOPIC;
use protocol::messages::FindCoordinatorRequest;
use protocol::{ApiKey, NodeId};

use super::event::{Action, Event, MessageFilter};
use super::share_groups::FIND_VERSION;
use super::{REPLICAS, Run, SimPlan};
use crate::clients::{HeartbeatRetry, Kip848MemberSettings};
use crate::network::{MessageClass, MessageKind};
use crate::random::SimRandom;

/// Selects the seeds that have the workload. With this value, those that the manual and the
/// regression tests name do not.
const SELECTION_SALT: u64 = 0x317e << 32;
/// The name of both the topic and the group.
const NAME: &str = "k";
/// Short enough for a retry to arrive within the session.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(400);
/// How long the workload outlasts the other faults. A coordinator failover makes members send full
/// heartbeats, which would hide an assignment that they have missed.
const EXTRA_TIME: Duration = Duration::from_secs(5);

/// An event of the rebalance workload. Without [`RebalanceAction::SetUp`], the others do nothing.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RebalanceAction {
    /// Performed before every other event of the run.
    SetUp,
    Join {
        revocation: Duration,
        retry: HeartbeatRetry,
    },
    Leave {
        which: u64,
    },
}

impl fmt::Display for RebalanceAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RebalanceAction::SetUp => write!(f, "create topic {NAME} for KIP-848 group {NAME}"),
            RebalanceAction::Join { retry, .. } => {
                let client = if retry.is_full { "the Java client" } else { "librdkafka" };
                write!(f, "a member that retries heartbeats like {client} joins group {NAME}")
            }
            RebalanceAction::Leave { which } => write!(f, "member {which} leaves group {NAME}"),
        }
    }
}

impl SimPlan {
    /// Adds the workload to one in six of the runs without share groups. An unclean election could
    /// lose its committed offsets.
    pub(super) fn add_rebalances(&self, seed: u64, events: &mut Vec<Event>) {
        let mut random = SimRandom::new(seed ^ SELECTION_SALT);
        if !random.one_in(6) || self.has_share_groups(seed) || self.unclean || !self.faults.holds {
            return;
        }
        let mut actions = vec![(Duration::ZERO, Action::Rebalance(RebalanceAction::SetUp))];
        let (mut at, mut members) = (Duration::ZERO, 0);
        while at < self.duration + EXTRA_TIME {
            if members == REPLICAS.len() || members > 1 && random.one_in(2) {
                let which = random.below(64);
                actions.push((at, Action::Rebalance(RebalanceAction::Leave { which })));
                members -= 1;
            }
            at += millis(&mut random, 0, 600);
            let retry = HeartbeatRetry { timeout: HEARTBEAT_TIMEOUT, is_full: random.one_in(2) };
            let revocation = millis(&mut random, 0, 800);
            actions.push((at, Action::Rebalance(RebalanceAction::Join { revocation, retry })));
            members += 1;
            for _ in 0..2 {
                actions.push((at + millis(&mut random, 0, 1200), hold(&mut random)));
            }
            at += millis(&mut random, 1000, 3000);
        }
        Event::merge(events, actions);
    }
}

fn millis(random: &mut SimRandom, from: u64, to: u64) -> Duration {
    Duration::from_millis(random.between(from, to))
}

/// Holds heartbeats or their responses, mostly for longer than their timeout.
fn hold(random: &mut SimRandom) -> Action {
    let api = ApiKey::ConsumerGroupHeartbeat;
    let kind =
        if random.one_in(2) { MessageKind::Request(api) } else { MessageKind::Response(api) };
    Action::Hold {
        messages: MessageFilter { class: MessageClass::Of(kind), from: None, to: None },
        limit: if random.one_in(2) { usize::MAX } else { random.between(1, 4) as usize },
        arrives: true,
        lasts: millis(random, 300, 1200),
    }
}

impl Run<'_> {
    pub(super) fn set_up_rebalances(&mut self, events: &[Event]) -> Result<()> {
        if !events.iter().any(|it| matches!(it.action, Action::Rebalance(RebalanceAction::SetUp))) {
            return Ok(());
        }
        self.simulation.create_topic(NAME, &REPLICAS, &[])?;
        // A fault could otherwise delay the creation of the offsets topic until the run ends.
        let find = FindCoordinatorRequest { coordinator_keys: vec![NAME.into()], ..<_>::default() };
        self.simulation.call(NodeId(1), FIND_VERSION, find)?;
        self.simulation.wait_for_leader(GROUP_TOPIC, 0, None)?;
        self.rebalancing = Some(Vec::new());
        Ok(())
    }

    pub(super) fn perform_rebalance_action(&mut self, action: RebalanceAction) {
        let Some(mut members) = self.rebalancing.clone() else { return };
        match action {
            RebalanceAction::Join { revocation, retry } => {
                let member = self.simulation.add_kip848_member(Kip848MemberSettings {
                    group: NAME.into(),
                    topic: NAME.into(),
                    partitions: REPLICAS.len() as i32,
                    ..self.kip848_settings(revocation)
                });
                self.simulation.set_heartbeat_retry(member, retry);
                members.push(member);
            }
            RebalanceAction::Leave { which } if !members.is_empty() => {
                let gone = members.remove((which % members.len() as u64) as usize);
                self.log(format!("client {gone} leaves group {NAME}"));
                self.simulation.leave_group(gone, false);
            }
            RebalanceAction::SetUp | RebalanceAction::Leave { .. } => {}
        }
        self.rebalancing = Some(members);
    }
}
