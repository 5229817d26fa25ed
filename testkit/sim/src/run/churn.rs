//! Consumer group membership changes in random runs.

use std::time::Duration;

use super::{Run, TOPIC};
use crate::clients::{EmbeddedProtocol, Kip848MemberSettings, MemberSettings};

const GROUP: &str = "g";
const SESSION: Duration = Duration::from_millis(1500);
const REBALANCE: Duration = Duration::from_millis(2000);
/// For runs that hold heartbeats. A member's lease does not allow for being fenced because the
/// acknowledgement of a revocation was held (INV-G4).
const LONG_REBALANCE: Duration = Duration::from_secs(300);
const INTERVAL: Duration = Duration::from_millis(100);

impl Run<'_> {
    pub(super) fn add_classic(&mut self) {
        // The coordinator can only upgrade a group whose payloads it can parse.
        let language = if self.plan.kip848_members > 0 {
            EmbeddedProtocol::Consumer
        } else {
            EmbeddedProtocol::Opaque
        };
        let member = self.simulation.add_member(MemberSettings {
            group: GROUP.into(),
            topic: TOPIC.into(),
            partitions: self.partitions(),
            session_timeout: SESSION,
            rebalance_timeout: REBALANCE,
            interval: INTERVAL,
            language,
        });
        self.group.push(member);
    }

    pub(super) fn add_kip848_member(&mut self, is_static: bool, revocation: Duration) {
        let settings = Kip848MemberSettings {
            instance_id: is_static.then(|| "one".to_owned()),
            ..self.kip848_settings(revocation)
        };
        self.group.push(self.simulation.add_kip848_member(settings));
    }

    /// The settings of a dynamic member of the run's group.
    pub(super) fn kip848_settings(&self, revocation: Duration) -> Kip848MemberSettings {
        Kip848MemberSettings {
            group: GROUP.into(),
            topic: TOPIC.into(),
            partitions: self.partitions(),
            instance_id: None,
            session_timeout: SESSION,
            rebalance_timeout: if self.rebalancing.is_some() { LONG_REBALANCE } else { REBALANCE },
            interval: INTERVAL,
            revocation,
        }
    }

    /// Replaces a member, which leaves or hangs, with a new member of either protocol.
    pub(super) fn change_group(
        &mut self,
        which: u64,
        (hangs, returns): (bool, bool),
        classic: bool,
        revocation: Duration,
    ) {
        if self.group.is_empty() {
            return;
        }
        let gone = self.group.remove((which % self.group.len() as u64) as usize);
        let was_static =
            self.simulation.kip848_member(gone).is_some_and(|member| member.is_static());
        if hangs {
            self.log(format!("client {gone} hangs"));
            self.simulation.hang(gone);
        } else {
            self.log(format!("client {gone} leaves the group (temporarily: {returns})"));
            self.simulation.leave_group(gone, returns);
        }
        // Only KIP-848 members use the instance id, so it has at most one owner.
        if was_static || !classic {
            self.add_kip848_member(was_static, revocation);
        } else {
            self.add_classic();
        }
    }
}
