//! The arguments of actions on group and transaction coordinators.

use std::collections::BTreeMap;

use super::validate::config_keys;
use super::{Action, Text, Transaction, arguments};
use crate::NodeId;
use crate::error::{Error, Result};

/// The longest string that a Kafka request can hold.
const MAX_ID_BYTES: usize = i16::MAX as usize;

arguments! {
    /// Moves the coordinator of either a `group` or a `transaction`.
    #[derive(Default)]
    pub struct MoveCoordinator {
        /// A group id.
        pub group: Option<String>,
        /// A `transactional.id`.
        pub transaction: Option<String>,
        /// With `group`, selects the share coordinator of a partition of this topic instead.
        pub topic: Option<String>,
        /// With `topic`, the partition index. The default is 0.
        pub partition: Option<i32>,
        /// The new coordinator. The default is the next in-sync replica.
        pub to: Option<NodeId>,
    }

    /// Changes a group's configuration.
    #[derive(Default)]
    pub struct SetGroupConfig {
        /// The group id.
        pub group: String,
        /// Group configuration, such as `share.auto.offset.reset`.
        pub config: BTreeMap<String, Text>,
    }

    /// Ends the sessions of a group's members.
    #[derive(Default)]
    pub struct ExpireMember {
        /// The group id.
        pub group: String,
        /// Selects the member with this member id or `group.instance.id`. The default is all.
        pub member: Option<String>,
        /// Selects the members with this `client.id`. The default is all.
        pub client_id: Option<String>,
    }

    /// Expires a group's committed offsets.
    #[derive(Default)]
    pub struct ExpireOffsets {
        /// The group id.
        pub group: String,
    }
}

/// Validates a group id or a transactional id.
pub(super) fn coordinator_key(field: &'static str, id: &str) -> Result<()> {
    match id.len() {
        1..=MAX_ID_BYTES => Ok(()),
        length => {
            let message =
                format!("the id in `{field}` has {length} bytes; use 1 to {MAX_ID_BYTES}");
            Err(Error::invalid(field, message))
        }
    }
}

impl MoveCoordinator {
    pub(super) fn validate(&self) -> Result<()> {
        if self.partition.is_some() && self.topic.is_none() {
            return Err(Error::invalid("partition", "`partition` requires `topic`"));
        }
        match (&self.group, &self.transaction) {
            (None, _) if self.topic.is_some() => {
                Err(Error::invalid("topic", "`topic` requires the `group` that shares it"))
            }
            (Some(group), None) => coordinator_key("group", group),
            (None, Some(_)) => Ok(()),
            _ => Err(Error::invalid(
                "group",
                "move-coordinator requires either `group` or `transaction`",
            )),
        }
    }
}

impl SetGroupConfig {
    pub(super) fn validate(&self) -> Result<()> {
        coordinator_key("group", &self.group).and(config_keys(&self.config))
    }
}

impl ExpireMember {
    pub(super) fn validate(&self) -> Result<()> {
        coordinator_key("group", &self.group)
    }
}

impl ExpireOffsets {
    pub(super) fn validate(&self) -> Result<()> {
        coordinator_key("group", &self.group)
    }
}

impl Action {
    /// [`Action::MoveCoordinator`] of a group, to the next in-sync replica.
    pub fn move_group_coordinator(group: &str) -> Self {
        Self::MoveCoordinator(MoveCoordinator { group: Some(group.into()), ..Default::default() })
    }

    /// [`Action::MoveCoordinator`] of a transactional id, to the next in-sync replica.
    pub fn move_transaction_coordinator(id: &str) -> Self {
        Self::MoveCoordinator(MoveCoordinator {
            transaction: Some(id.into()),
            ..Default::default()
        })
    }

    /// [`Action::ExpireMember`] on all members of a group.
    pub fn expire_members(group: &str) -> Self {
        Self::ExpireMember(ExpireMember { group: group.into(), ..Default::default() })
    }

    /// [`Action::ExpireTransaction`].
    pub fn expire_transaction(id: &str) -> Self {
        Self::ExpireTransaction(Transaction::new(id))
    }

    /// [`Action::ExpireOffsets`].
    pub fn expire_offsets(group: &str) -> Self {
        Self::ExpireOffsets(ExpireOffsets { group: group.into() })
    }
}
