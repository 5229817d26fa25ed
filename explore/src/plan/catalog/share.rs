//! The single faults for a share consumer's fetches and acknowledgements.

use protocol::{ApiKey, ErrorCode};
use testkit::model::action::MoveCoordinator;
use testkit::model::{Action, ClientFault, Target};

use super::Category::*;
use super::{Catalog, FEW_ERRORS, pause};

impl Catalog<'_> {
    pub(super) fn share_fetch(&mut self) {
        self.lose_response(17);
        self.retriable(26, ErrorCode::NotLeaderOrFollower, FEW_ERRORS);
        self.retriable(30, ErrorCode::InvalidShareSessionEpoch, 1);
        self.fatal(23, ErrorCode::TopicAuthorizationFailed);
        self.crash_after(25);
        self.expire_members(32);
        self.add_member(22);
        self.deploy(19);
        self.outage(18);
        self.idle_outage(19);
        self.vary_input(21);
        self.fail_all_roles(24);
        self.freeze(37);
        self.fail_leader(20);
    }

    /// An accepted record is never delivered again, so these faults test what was done before that.
    pub(super) fn acknowledge(&mut self) {
        self.crash_after(1);
        self.fail_output(2);
        self.lose_response(4);
        // The broker then releases the records, as it does when the lock has really expired.
        let text = "expire the records' lock just before @";
        self.add(6, LockTimeout, text, ClientFault::error(ErrorCode::InvalidRecordState).count(1));
        self.crash_before(8);
        self.retriable(18, ErrorCode::ShareSessionNotFound, 1);
        self.retriable_after(24, ErrorCode::CoordinatorNotAvailable);
        self.fatal(21, ErrorCode::GroupAuthorizationFailed);
        self.deploy(12);
        self.freeze(27);
        self.fail_share_partition(5);
    }

    fn fail_output(&mut self, rank: usize) {
        let mut sites = self.topology.behavior.sites.iter();
        let Some(output) = sites.find(|it| it.api == ApiKey::Produce && it.acks != Some(0)) else {
            return;
        };
        let error = ErrorCode::TopicAuthorizationFailed;
        let text = format!("fail the Produce that follows @ with {error}");
        let fail = self.inject(output, ClientFault::error(error).count(1));
        self.add(rank, FatalError, &text, pause([fail]));
    }

    /// This comes last for a site, because it narrows the filter.
    fn fail_share_partition(&mut self, rank: usize) {
        let site = self.site;
        let Some(topic) = site.subject.as_deref() else { return };
        let partition = self.aim_at_leader(topic);
        let kill = Action::Kill(Target::leader(topic, partition));
        self.before(rank, Leader, "kill the leader with records in flight,", kill);
        let Some(group) = site.group.clone() else { return };
        let mut key = MoveCoordinator::default();
        (key.group, key.topic, key.partition) =
            (site.group.clone(), site.subject.clone(), Some(partition));
        let kill = Action::Kill(Target::ShareCoordinator { group, topic: topic.into(), partition });
        self.before(rank + 2, Coordinator, "kill the share coordinator", kill);
        if self.topology.can_move_share_coordinators() {
            let action = Action::MoveCoordinator(key);
            self.before(rank + 23, Coordinator, "move the share coordinator", action);
        }
        if self.topology.replication_factor(topic).is_some_and(|replicas| replicas > 1) {
            let action = Action::move_leader(topic, partition, None);
            self.before(rank + 10, Leader, "move the leader", action);
        }
    }
}
