//! The share group workload of random runs: its events, and how they are performed.
//!
//! The workload has its own topic and producers, because it deletes records that the other clients'
//! checks depend on. A group may also read the run's main topic.

mod generate;

use std::fmt;
use std::time::Duration;

use anyhow::Result;
use broker::core::internal_topics::{GROUP_TOPIC, SHARE_STATE_TOPIC};
use protocol::NodeId;
use protocol::messages::FindCoordinatorRequest;
use testkit_checker::invariants::ShareGroupFacts;

use super::event::{Action, Event};
use super::{REPLICAS, Run};
use crate::clients::{ProducerConfig, ShareConsumerConfig, TransactionalProducerSettings};

pub(super) const SHARE_TOPIC: &str = "s";
pub(super) const FIND_VERSION: i16 = 6;

/// Which runs have share groups.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum ShareGroups {
    /// One seed in four.
    #[default]
    Sometimes,
    /// Every seed.
    Always,
    /// No seed.
    Never,
}

impl ShareGroups {
    /// Every choice.
    pub const ALL: &[ShareGroups] = &[Self::Sometimes, Self::Always, Self::Never];

    /// The value of `--share-groups`.
    pub fn name(self) -> &'static str {
        match self {
            ShareGroups::Sometimes => "sometimes",
            ShareGroups::Always => "always",
            ShareGroups::Never => "never",
        }
    }
}

/// A partition that share groups depend on. An index wraps around at the partition count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ShareRole {
    /// This partition of the share topic.
    Leader(i32),
    /// The partition of the state topic that has the first group's state for this partition.
    ShareCoordinator(i32),
    /// The only partition of `__consumer_offsets`.
    GroupCoordinator,
}

impl fmt::Display for ShareRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ShareRole::Leader(index) => write!(f, "the leader of {SHARE_TOPIC}-{index}"),
            ShareRole::ShareCoordinator(index) => {
                write!(f, "the share coordinator of {SHARE_TOPIC}-{index}")
            }
            ShareRole::GroupCoordinator => f.write_str("the group coordinator"),
        }
    }
}

/// The share topic and the groups.
#[derive(Clone, Debug)]
pub(crate) struct ShareSetup {
    partitions: i32,
    topic_configs: Vec<(&'static str, String)>,
    /// Each group's id, topics and configuration.
    groups: Vec<(&'static str, Vec<&'static str>, ShareGroupFacts)>,
    /// Create the internal topics first. Otherwise a fault can delay them until it is repaired.
    creates_internal_topics: bool,
}

/// How a member ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Exit {
    Closes,
    Crashes,
    Hangs,
}

/// An event of the share group workload. Without [`ShareAction::SetUp`], the others do nothing.
#[derive(Clone, Debug)]
pub(crate) enum ShareAction {
    /// Performed before every other event of the run.
    SetUp(ShareSetup),
    Produce {
        partition: i32,
        settings: ProducerConfig,
    },
    Transact(TransactionalProducerSettings),
    Join(ShareConsumerConfig),
    /// End a member, and start another with its configuration.
    Replace {
        which: u64,
        exit: Exit,
    },
    /// Delete all but the last `keeps` committed records.
    DeleteRecords {
        partition: i32,
        keeps: i64,
    },
    /// Rotate the partition's replicas, so that the next preferred election moves the role.
    Reorder(ShareRole),
    Elect(ShareRole),
}

impl ShareAction {
    pub(super) fn breaks(&self) -> bool {
        matches!(self, ShareAction::Reorder(_) | ShareAction::Elect(_))
    }
}

impl fmt::Display for ShareAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ShareAction::SetUp(ShareSetup { partitions, topic_configs, groups, .. }) => {
                write!(f, "create topic {SHARE_TOPIC} with {partitions} partitions")?;
                topic_configs.iter().try_for_each(|(key, value)| write!(f, ", {key}={value}"))?;
                groups.iter().try_for_each(|(group, topics, facts)| {
                    write!(
                        f,
                        "; share group {group} on {topics:?}{}{}, locks of {:?}, {} deliveries",
                        if facts.read_committed { ", read_committed" } else { "" },
                        if facts.from_latest { ", from the latest offset" } else { "" },
                        facts.lock_duration,
                        facts.delivery_count_limit
                    )
                })
            }
            ShareAction::Produce { partition, settings } => write!(
                f,
                "start a producer on {SHARE_TOPIC}-{partition}, {} records every {:?}",
                settings.records, settings.interval
            ),
            ShareAction::Transact(settings) => {
                write!(f, "start transactional producer {} on {SHARE_TOPIC}", settings.id)
            }
            ShareAction::Join(config) => write!(
                f,
                "a share consumer joins {}, for {} {} records",
                config.group,
                if config.record_limit { "at most" } else { "about" },
                config.max_records
            ),
            ShareAction::Replace { which, exit } => {
                write!(f, "share consumer {which} {}, a new one joins", exit.name())
            }
            ShareAction::DeleteRecords { partition, keeps } => {
                write!(f, "delete all but {keeps} records of {SHARE_TOPIC}-{partition}")
            }
            ShareAction::Reorder(role) => write!(f, "prefer another replica as {role}"),
            ShareAction::Elect(role) => write!(f, "elect the preferred replica as {role}"),
        }
    }
}

impl Exit {
    fn name(self) -> &'static str {
        match self {
            Exit::Closes => "closes",
            Exit::Crashes => "crashes",
            Exit::Hangs => "hangs",
        }
    }
}

/// The state of the workload in a run that has it.
#[derive(Debug)]
pub(super) struct ShareWorkload {
    setup: ShareSetup,
    members: Vec<(u32, ShareConsumerConfig)>,
    pub(super) has_transactions: bool,
}

impl Run<'_> {
    pub(super) fn set_up_share_groups(&mut self, events: &[Event]) -> Result<()> {
        let setup = events.iter().find_map(|event| match &event.action {
            Action::Share(ShareAction::SetUp(setup)) => Some(setup.clone()),
            _ => None,
        });
        let Some(setup) = setup else { return Ok(()) };
        let configs = Vec::from_iter(setup.topic_configs.iter().map(|(key, it)| (*key, &**it)));
        let replicas = &REPLICAS[..setup.partitions as usize];
        self.simulation.create_topic(SHARE_TOPIC, replicas, &configs)?;
        // A history with deleted records would seem to have lost them.
        self.simulation.unrecorded_topic = Some(SHARE_TOPIC);
        for (group, topics, facts) in &setup.groups {
            self.simulation.create_share_group(group, topics, *facts)?;
        }
        if setup.creates_internal_topics {
            let topic_id = self.simulation.partition_id(SHARE_TOPIC, 0)?.topic_id;
            for (key_type, topic) in [(0, GROUP_TOPIC), (2, SHARE_STATE_TOPIC)] {
                let coordinator_keys = vec![format!("any:{topic_id}:0")];
                let find = FindCoordinatorRequest { key_type, coordinator_keys, ..<_>::default() };
                self.simulation.call(NodeId(1), FIND_VERSION, find)?;
                self.simulation.wait_for_leader(topic, 0, None)?;
            }
        }
        self.share = Some(ShareWorkload { setup, members: Vec::new(), has_transactions: false });
        Ok(())
    }

    /// The topic and index of the partition whose leader has the role.
    pub(super) fn partition_with(&self, role: ShareRole) -> Option<(&'static str, i32)> {
        let setup = &self.share.as_ref()?.setup;
        match role {
            ShareRole::Leader(index) => Some((SHARE_TOPIC, index)),
            ShareRole::ShareCoordinator(index) => {
                let partition = self.simulation.partition_id(SHARE_TOPIC, index).ok()?;
                let index =
                    self.simulation.share_state_index(setup.groups.first()?.0, &partition)?;
                Some((SHARE_STATE_TOPIC, index))
            }
            ShareRole::GroupCoordinator => Some((GROUP_TOPIC, 0)),
        }
    }

    pub(super) fn perform_share_action(&mut self, action: &ShareAction) -> Result<()> {
        let (Some(share), simulation) = (&mut self.share, &mut self.simulation) else {
            return Ok(());
        };
        match action {
            ShareAction::SetUp(_) => {}
            ShareAction::Produce { partition, settings } => {
                simulation
                    .start_producer(simulation.partition_id(SHARE_TOPIC, *partition)?, *settings);
            }
            ShareAction::Transact(settings) => {
                share.has_transactions = true;
                let partitions = simulation.partition_ids(SHARE_TOPIC);
                simulation.add_transactional_producer(partitions, settings.clone());
            }
            ShareAction::Join(config) => {
                share.members.push((simulation.add_share_consumer(config.clone()), config.clone()));
            }
            ShareAction::Replace { which, exit } => {
                let at = which.checked_rem(share.members.len() as u64);
                let Some((member, config)) = at.map(|at| &mut share.members[at as usize]) else {
                    return Ok(());
                };
                let gone = std::mem::replace(member, simulation.add_share_consumer(config.clone()));
                match exit {
                    Exit::Closes => simulation.leave_group(gone, false),
                    Exit::Crashes => simulation.crash_share_consumer(gone),
                    Exit::Hangs => simulation.hang(gone),
                }
                self.log(format!("share consumer {gone} {}", exit.name()));
            }
            ShareAction::DeleteRecords { partition, keeps } => {
                self.delete_records(SHARE_TOPIC, *partition, *keeps);
            }
            ShareAction::Reorder(role) => {
                let Some((topic, index)) = self.partition_with(*role) else { return Ok(()) };
                if let Some(image) = self.simulation.partition_image(topic, index) {
                    let mut replicas = Vec::from_iter(image.replicas.iter().map(|id| id.get()));
                    replicas.rotate_left(1);
                    self.reassign(topic, index, &replicas);
                }
            }
            ShareAction::Elect(role) => {
                if let Some((topic, index)) = self.partition_with(*role) {
                    self.elect(topic, index);
                }
            }
        }
        Ok(())
    }

    /// Checks that the groups finish every record (INV-S3). Shrinking can leave one without members.
    pub(super) fn share_groups_reach_the_end(&mut self, timeout: Duration) -> Result<()> {
        let Some(share) = &self.share else { return Ok(()) };
        for (group, topics, _) in &share.setup.groups {
            if !share.members.iter().any(|(_, config)| config.group == *group) {
                self.simulation.add_share_consumer(ShareConsumerConfig::new(group, topics));
            }
        }
        self.simulation.wait_for_share_groups(timeout)
    }
}
