//! Reconciles a member with its target assignment (KIP-848). The result is a pure function of the
//! member, the target, the client's reported partitions and other members' ownership.
//!
//! Ownership stays exclusive because a member holds a revoked partition until its client reports an
//! owned set without it, and held partitions are never assigned to others. The member epoch does
//! not advance until then.
//!
//! | State | Re-evaluated when |
//! |---|---|
//! | Stable | The target epoch or the member's subscription changes |
//! | UnrevokedPartitions | The client reports owning none of the revoked partitions |
//! | UnreleasedPartitions | On every heartbeat, since a partition may have been released |

use std::collections::{BTreeMap, BTreeSet};

use protocol::Uuid;

use super::member::{Member, MemberState, Owned};
use crate::assignor::Partitions;

/// The inputs of one reconciliation step.
pub(super) struct Reconciliation<'a> {
    /// The epoch of the target assignment.
    pub target_epoch: i32,
    /// The member's target assignment.
    pub target: &'a Partitions,
    /// The ids of the currently subscribed topics.
    pub subscribed: &'a BTreeSet<Uuid>,
    /// Whether this request changed the subscription. Unsubscribed topics are revoked without
    /// waiting for a new target.
    pub subscription_changed: bool,
    /// The partitions that the client owns, if reported.
    pub owned: Option<&'a Partitions>,
    /// Whether no member holds the partition.
    pub is_free: &'a dyn Fn(Uuid, i32) -> bool,
}

/// The member's state was written by a newer release, so the member must rejoin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct UnknownState;

/// The difference between a member's current and target assignments.
struct Difference {
    retained: Owned,
    revoked: Owned,
    added: Owned,
    unreleased: bool,
}

impl Reconciliation<'_> {
    /// Returns the member's next state, which may be unchanged.
    pub(super) fn apply(&self, member: &Member) -> Result<Member, UnknownState> {
        Ok(match member.state {
            MemberState::Stable if member.epoch != self.target_epoch => {
                self.next(member, member.epoch)
            }
            MemberState::Stable if self.subscription_changed => self.drop_unsubscribed(member),
            MemberState::Stable => member.clone(),
            MemberState::UnrevokedPartitions if self.client_owns(&member.revoking) => {
                if self.subscription_changed {
                    self.drop_unsubscribed(member)
                } else {
                    member.clone()
                }
            }
            MemberState::UnrevokedPartitions | MemberState::UnreleasedPartitions => {
                self.next(member, member.epoch)
            }
            MemberState::Unknown(_) => {
                if self.owned.is_none_or(|owned| !owned.is_empty()) {
                    return Err(UnknownState);
                }
                self.next(member, self.target_epoch)
            }
        })
    }

    /// Whether the client may own any of `partitions`. Without a report, it is assumed to.
    fn client_owns(&self, partitions: &Owned) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|(topic, of_topic)| {
            partitions
                .get(topic)
                .is_some_and(|held| of_topic.iter().any(|at| held.contains_key(at)))
        })
    }

    fn next(&self, member: &Member, epoch: i32) -> Member {
        let Difference { mut retained, revoked, added, unreleased } = self.difference(member);
        let mut next = member.clone();
        if !revoked.is_empty() && self.client_owns(&revoked) {
            next.state = MemberState::UnrevokedPartitions;
            next.advance_to(epoch);
            next.assigned = retained;
            next.revoking = revoked;
            return next;
        }
        for (topic, partitions) in added {
            retained.entry(topic).or_default().extend(partitions);
        }
        next.state =
            if unreleased { MemberState::UnreleasedPartitions } else { MemberState::Stable };
        next.advance_to(self.target_epoch);
        next.assigned = retained;
        next.revoking = Owned::new();
        next
    }

    fn difference(&self, member: &Member) -> Difference {
        let mut difference = Difference {
            retained: Owned::new(),
            revoked: Owned::new(),
            added: Owned::new(),
            unreleased: false,
        };
        for (topic, partitions) in &member.assigned {
            let target = self.target_of(topic);
            for (partition, epoch) in partitions {
                let side = match target {
                    Some(target) if target.contains(partition) => &mut difference.retained,
                    _ => &mut difference.revoked,
                };
                side.entry(*topic).or_default().insert(*partition, *epoch);
            }
        }
        for topic in self.target.keys() {
            let Some(target) = self.target_of(topic) else { continue };
            let has = member.assigned.get(topic);
            for partition in target {
                if has.is_some_and(|has| has.contains_key(partition)) {
                    continue;
                }
                // A partition that this member just revoked has no other owner.
                let own = member.revoking.get(topic).is_some_and(|of| of.contains_key(partition));
                if own || (self.is_free)(*topic, *partition) {
                    let added: &mut BTreeMap<i32, i32> =
                        difference.added.entry(*topic).or_default();
                    added.insert(*partition, self.target_epoch);
                } else {
                    difference.unreleased = true;
                }
            }
        }
        difference
    }

    /// The target partitions of a topic, or `None` if the member has unsubscribed.
    fn target_of(&self, topic: &Uuid) -> Option<&BTreeSet<i32>> {
        self.target.get(topic).filter(|_| self.subscribed.contains(topic))
    }

    /// Revokes unsubscribed topics without changing the member epoch.
    fn drop_unsubscribed(&self, member: &Member) -> Member {
        let mut next = member.clone();
        for (topic, partitions) in &member.assigned {
            if !self.subscribed.contains(topic) {
                next.assigned.remove(topic);
                next.revoking.entry(*topic).or_default().extend(partitions);
            }
        }
        if next.assigned.len() == member.assigned.len() {
            return next;
        }
        next.advance_to(member.epoch);
        if self.client_owns(&next.revoking) {
            next.state = MemberState::UnrevokedPartitions;
        } else {
            next.revoking.clone_from(&member.revoking);
        }
        next
    }
}
