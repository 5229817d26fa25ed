//! Collects the overview of all partitions and groups at one moment of a recording.

use std::collections::BTreeMap;

use protocol::TopicPartition;
use testkit::model::snapshot::State;

use super::Tone;
use super::scene::{Moment, Scene};
use crate::overview::{FollowerLag, Group, Overview, PartitionRow};
use crate::recording::{PartitionIndex, Recording};

/// The overview at `at_us`, or at the nearest recorded moment.
pub(crate) fn overview(recording: &Recording, at_us: u64) -> Overview {
    let at_us = recording.clamp(at_us);
    let partitions = recording
        .names
        .iter()
        .filter_map(|(name, index)| Some((name.clone(), partition_row(recording, *index, at_us)?)));
    let coverage = recording.groups.coverage.at(at_us);
    let notes = [
        (
            Moment::at(recording, at_us).cluster.lacks_quorum,
            "No controller is active, so leaders and ISRs cannot change.",
        ),
        (
            coverage.is_some_and(|it| it.lacks_coordinator),
            "A group coordinator is unavailable or loading, so groups may be missing.",
        ),
        (
            coverage.is_some_and(|it| it.is_truncated),
            "There are too many groups or committed offsets. Some groups are left out.",
        ),
    ];
    let notes = notes.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned());
    Overview::new(partitions.collect(), coverage.map(|_| groups(recording, at_us)), notes.collect())
}

fn groups(recording: &Recording, at_us: u64) -> BTreeMap<String, Group> {
    let groups = recording.groups.at(at_us).map(|(id, membership, history)| {
        let offsets = history.offsets_at(at_us);
        let offsets = offsets.map(|(topic, index, at)| (TopicPartition::new(topic, index), at));
        let group = Group {
            is_share: membership.is_share,
            state: Some(membership.state.clone()),
            generation: Some(membership.generation),
            coordinator: membership.coordinator,
            is_stale: membership.coordinator.is_none(),
            members: membership.members.to_vec(),
            offsets: offsets.collect(),
        };
        (id.to_owned(), group)
    });
    groups.collect()
}

/// A partition's row in the overview, if it exists at `at_us`.
pub(crate) fn partition_row(
    recording: &Recording,
    index: PartitionIndex,
    at_us: u64,
) -> Option<PartitionRow> {
    let scene = Scene::of(Moment::at(recording, at_us), index)?;
    let (moment, history, decided) = (scene.moment, scene.history, scene.decided);
    let leader = scene.leader().map(|(_, state)| state);
    let followers = scene.followers().map(|(node, _)| FollowerLag {
        node,
        lag: leader.and_then(|it| Some((it.log_end - it.follower(node)?.log_end?).max(0))),
        outage: match moment.state(node) {
            State::Running => None,
            State::Frozen => Some("frozen"),
            _ => Some("down"),
        },
    });
    // Events alone reveal neither the ISR nor the high watermark until they change.
    let knows_isr = decided.leader.is_none() || !decided.isr.is_empty();
    let knows_start =
        (recording.has_snapshots && !history.is_internal()) || history.writes_from == Some(0);
    let high_watermark = leader
        .filter(|it| knows_start || it.high_watermark > 0 || it.log_end == 0)
        .map(|it| it.high_watermark);
    let (health, tone) = match decided.leader.map(|node| moment.state(node)) {
        None => (Some("offline"), Tone::Danger),
        Some(State::Running) if !knows_isr => (None, Tone::Info),
        Some(_) => {
            let (health, tone) = scene.health();
            (Some(health), tone)
        }
    };
    Some(PartitionRow {
        name: history.name.to_string(),
        internal: history.is_internal(),
        leader: decided.leader,
        isr: knows_isr.then(|| decided.isr.clone()),
        high_watermark,
        followers: Some(followers.collect()),
        health,
        tone,
    })
}

impl Scene<'_> {
    /// The partition's health, including the faults that the controller has yet to act on.
    pub(super) fn health(&self) -> (&'static str, Tone) {
        let (moment, decided) = (self.moment, self.decided);
        let Some(leader) = decided.leader else { return ("no leader", Tone::Danger) };
        let in_isr = |applies: &dyn Fn(i32) -> bool| decided.isr.iter().any(|node| applies(*node));
        if moment.state(leader) == State::Frozen {
            ("leader frozen", Tone::Danger)
        } else if !moment.is_running(leader) {
            ("leader down", Tone::Danger)
        } else if self.min_isr().is_some_and(|min| decided.isr.len() < min) {
            ("below min ISR", Tone::Danger)
        } else if decided.isr.len() < decided.replicas.len() {
            ("under-replicated", Tone::Waiting)
        } else if in_isr(&|node| moment.state(node) == State::Frozen) {
            ("follower frozen", Tone::Waiting)
        } else if in_isr(&|node| !moment.is_running(node)) {
            ("follower down", Tone::Waiting)
        } else if in_isr(&|node| self.trouble(node).is_some() || moment.misses_controller(node)) {
            ("degraded", Tone::Waiting)
        } else {
            ("healthy", Tone::Ok)
        }
    }
}
