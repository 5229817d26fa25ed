//! The single faults for a share consumer's fetches and acknowledgements.

use protocol::ApiKey;
use serde_json::json;

use super::{Catalog, Category, FEW_ERRORS, Pause};

impl Catalog<'_> {
    pub(super) fn share_fetch(&mut self) {
        self.lose_response(17);
        self.retriable(26, "NOT_LEADER_OR_FOLLOWER", FEW_ERRORS);
        self.retriable(30, "INVALID_SHARE_SESSION_EPOCH", 1);
        self.fatal(23, "TOPIC_AUTHORIZATION_FAILED");
        self.crash_after(25);
        self.expire_members(32);
        self.add_member(22);
        self.freeze(37);
        self.fail_leader(20);
    }

    /// An accepted record is never delivered again, so these faults test what was done before that.
    pub(super) fn acknowledge(&mut self) {
        self.crash_after(1);
        self.fail_output(2);
        self.lose_response(4);
        // The broker then releases the records, as it does when the lock has really expired.
        let effect = json!({"action": "error", "error": "INVALID_RECORD_STATE", "count": 1});
        self.client_fault(
            6,
            Category::LockTimeout,
            "expire the records' lock just before @",
            effect,
        );
        self.crash_before(8);
        self.retriable(18, "SHARE_SESSION_NOT_FOUND", 1);
        self.retriable_after(24, "REQUEST_TIMED_OUT");
        self.fatal(21, "GROUP_AUTHORIZATION_FAILED");
        self.freeze(27);
        self.fail_share_partition(5);
    }

    fn fail_output(&mut self, rank: usize) {
        let mut sites = self.topology.behavior.sites.iter();
        let Some(output) = sites.find(|it| it.api == ApiKey::Produce && it.acks != Some(0)) else {
            return;
        };
        let error = "TOPIC_AUTHORIZATION_FAILED";
        let mut fault = json!({"action": "error", "error": error, "api": "Produce",
            "topic": output.subject, "count": 1});
        if let Some(client_id) = &output.client_id {
            fault["client_id"] = client_id.as_str().into();
        }
        let text = format!("fail the Produce that follows @ with {error}");
        let steps = json!([{"client-fault": fault}]);
        self.trigger(rank, Category::FatalError, &text, Pause::Before, steps);
    }

    /// This comes last for a site, because it narrows the filter.
    fn fail_share_partition(&mut self, rank: usize) {
        let site = self.site;
        let Some(topic) = site.subject.as_deref() else { return };
        let partition = self.aim_at_leader(topic);
        let mut add = |rank, category, text: &str, step| {
            self.trigger(rank, category, text, Pause::Before, json!([step]));
        };
        let kill = json!({"kill": format!("leader:{topic}:{partition}")});
        add(rank, Category::Leader, "kill the leader with records in flight, just before @", kill);
        let Some(group) = &site.group else { return };
        let kill = json!({"kill": format!("share-coordinator:{topic}:{partition}:{group}")});
        add(rank + 2, Category::Coordinator, "kill the share coordinator just before @", kill);
        if self.topology.can_move_share_coordinators() {
            let key = json!({"group": group, "topic": topic, "partition": partition});
            let (text, steps) =
                ("move the share coordinator just before @", json!([{"move-coordinator": key}]));
            self.trigger(rank + 23, Category::Coordinator, text, Pause::Before, steps);
        }
        if self.topology.replication_factor(topic).is_some_and(|replicas| replicas > 1) {
            let steps = json!([{"move-leader": {"topic": topic, "partition": partition}}]);
            self.trigger(
                rank + 10,
                Category::Leader,
                "move the leader just before @",
                Pause::Before,
                steps,
            );
        }
    }
}
