//! The brokers that a run's partitions and coordinators were on. A new cluster chooses them at random,
//! and a failure may need two of them on one broker.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ApiKey;
use scenarios::file::ProgramRun;
use scenarios::internal::final_snapshot;
use testkit::model::action::{CreateTopic, MoveCoordinator};
use testkit::model::internal::{Call, program_calls};
use testkit::model::journal::CoordinatorKind;
use testkit::model::snapshot::Partition;
use testkit::model::{Action, NodeId};

use super::Topology;
use crate::behavior::Site;

/// A topic with more partitions has some on every broker, however they are placed.
const MAX_PARTITIONS: usize = 32;

/// The default leaves everything to the cluster.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Placement {
    /// The replicas of each partition, by topic.
    replicas: BTreeMap<String, Vec<Vec<NodeId>>>,
    /// The steps that move each coordinator to its broker.
    pub(crate) moves: Vec<Action>,
}

pub(super) fn move_coordinator((kind, key): (CoordinatorKind, &str), to: Option<NodeId>) -> Action {
    let mut arguments = MoveCoordinator::default();
    arguments.to = to;
    match kind {
        CoordinatorKind::Transaction => arguments.transaction = Some(key.to_owned()),
        _ => arguments.group = Some(key.to_owned()),
    }
    Action::MoveCoordinator(arguments)
}

impl Placement {
    /// The placement with which a run began, except for the topics that a command or a step creates.
    pub(crate) fn of(run: &ProgramRun, services: &[Topology<'_>]) -> Self {
        let creations =
            run.journal.iter().filter_map(Call::of).filter(|call| call.api == ApiKey::CreateTopics);
        let created = BTreeSet::from_iter(creations.flat_map(|call| &call.request.topics));
        let topics =
            final_snapshot(run).into_iter().flat_map(|snapshot| &snapshot.topics).filter(|topic| {
                let is_free = !topic.name.starts_with("__")
                    && !created.contains(&topic.name)
                    && run.dropped_entries == 0;
                is_free
                    && topic.partitions.len() <= MAX_PARTITIONS
                    && services.iter().all(|it| !it.input.creates_later(&topic.name))
            });
        let nodes =
            |partition: &Partition| partition.replicas.iter().map(|replica| replica.node).collect();
        let replicas =
            topics.map(|topic| (topic.name.clone(), topic.partitions.iter().map(nodes).collect()));

        let movable = services.iter().filter(|service| service.can_place_coordinators());
        let keys =
            movable.flat_map(|service| &service.behavior.sites).filter_map(Site::coordinator);
        let first_move = |key: (CoordinatorKind, &str)| {
            let found = program_calls(&run.journal).flat_map(|call| &call.request.coordinators);
            let node = found
                .filter(|found| (found.kind, found.key.as_str()) == key)
                .find_map(|found| found.node)?;
            Some(move_coordinator(key, Some(node)))
        };
        Self {
            replicas: replicas.collect(),
            moves: BTreeSet::from_iter(keys).into_iter().filter_map(first_move).collect(),
        }
    }

    /// Gives a file's topics their replicas, and declares those that were created on demand.
    pub(crate) fn apply(&self, topics: &mut Vec<CreateTopic>) {
        for (name, replicas) in &self.replicas {
            if topics.iter().all(|topic| topic.topic != *name) {
                topics.push(CreateTopic::new(name));
            }
            for topic in topics.iter_mut().filter(|topic| topic.topic == *name) {
                topic.replicas.get_or_insert_with(|| replicas.clone());
                (topic.partitions, topic.replication_factor) = (None, None);
            }
        }
    }
}
