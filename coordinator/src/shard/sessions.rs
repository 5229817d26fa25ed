//! Ends a member's session before its timer does, for fault injection.

use std::sync::Arc;

use replication::time::Now;

use super::{Shard, ShardOutput, TimerKey, Topics};
use crate::group::GroupKind;
use crate::{classic, consumer, share};

/// A member of a group, or a client that has been given a member id but has not joined with it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Session {
    /// The member id.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The `client.id` with which it joined.
    pub client_id: String,
}

impl Session {
    fn new(member_id: &str, instance_id: &Option<String>, client_id: &str) -> Self {
        let (member_id, client_id) = (member_id.to_owned(), client_id.to_owned());
        Self { member_id, instance_id: instance_id.clone(), client_id }
    }

    /// A pending member's id is its client id, a dash and a UUID, which has four more dashes.
    fn pending(member_id: &str) -> Self {
        Self::new(member_id, &None, member_id.rsplitn(6, '-').last().unwrap_or_default())
    }
}

impl Shard {
    /// The sessions of a group. A group that does not exist has none.
    pub fn sessions(&self, group: &str) -> Vec<Session> {
        match self.groups.get(group).map(|group| &group.kind) {
            None => Vec::new(),
            Some(GroupKind::Classic(group)) => {
                let joined =
                    group.members().map(|it| Session::new(&it.id, &it.instance_id, &it.client_id));
                joined.chain(group.pending_join.iter().map(|id| Session::pending(id))).collect()
            }
            Some(GroupKind::Consumer(group)) => {
                let members = group.members().iter();
                members.map(|(id, it)| Session::new(id, &it.instance_id, &it.client_id)).collect()
            }
            Some(GroupKind::Share(group)) => {
                let members = group.members.iter();
                members.map(|(id, it)| Session::new(id, &None, &it.client_id)).collect()
            }
        }
    }

    /// Handles a member's session timeout now. Unlike the timer, this also removes a classic member
    /// that is waiting for a JoinGroup or SyncGroup response.
    pub fn handle_session_expired(
        &mut self,
        group: &str,
        member: &str,
        topics: &dyn Topics,
        now: Now,
    ) -> ShardOutput {
        let (group, member): (Arc<str>, Arc<str>) = (group.into(), member.into());
        self.with_scope(topics, now, |groups, _, context| {
            match groups.get(&group).map(|group| &group.kind) {
                Some(GroupKind::Consumer(_)) => {
                    consumer::on_timer(
                        groups,
                        context,
                        TimerKey::ConsumerSession { group, member },
                    );
                }
                Some(GroupKind::Share(_)) => {
                    share::expire_session(groups, context, &group, &member)
                }
                _ => classic::expire_session(groups, context, &group, &member),
            }
        })
    }
}
