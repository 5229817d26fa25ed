//! Finds what stops in a file's cluster when some of its nodes fail.
//!
//! What happens to a partition depends only on its own replicas, its settings and the quorum. So
//! `layout` lists the partitions, `trial` simulates one of each kind with the controllers, and this
//! module applies the result to all partitions of that kind. `explain` has the words for each row.

mod explain;
mod layout;
mod trial;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use testkit::model::internal::{
    GROUP_TOPIC, Observed, SHARE_STATE_TOPIC, TRANSACTION_TOPIC, partition_of,
};
use testkit::model::{ClusterSetup, NodeId, Rules, Target};

pub use self::explain::{Cause, Effect};
use self::layout::Partition;
use self::trial::{Kind, Trial, Write};
use crate::file::{ScenarioFile, printable};
use crate::output::listed;

/// What can fail, for an error message.
pub const TARGETS: &str = "expected node ids such as 2,5, or rack:NAME";

/// Nodes that fail together.
#[derive(Clone, Debug)]
pub struct Failure {
    /// Such as `broker 3` or `rack b`.
    pub name: String,
    /// The nodes.
    pub nodes: BTreeSet<NodeId>,
}

/// What stops after one failure, for one reason.
#[derive(Clone, Debug)]
pub struct Row {
    /// What stops.
    pub effect: Effect,
    /// Why.
    pub cause: Cause,
    /// The partitions, as `TOPIC-PARTITION`. A lost quorum has none.
    pub partitions: Vec<String>,
    /// The known groups or transactional ids that those partitions coordinate.
    pub ids: Vec<String>,
    /// Whether the placement of one of those partitions is only assumed.
    pub is_assumed: bool,
    /// The index of the partition that the row's scenario shows.
    example: usize,
}

/// A file's cluster in the state in which it was copied.
#[derive(Debug)]
pub struct WhatIf {
    /// Its nodes and rules.
    pub cluster: ClusterSetup,
    /// A phrase for each thing that the rows assume or leave out.
    pub not_checked: Vec<String>,
    /// Its state.
    pub observed: Observed,
    partitions: Vec<Partition>,
    voters: Vec<NodeId>,
    /// The trials so far. One stands for all partitions of its kind.
    trials: BTreeMap<Kind, Trial>,
}

impl WhatIf {
    /// Reads a file's cluster, topics and `observed` state. The rules are Kafka's.
    ///
    /// # Errors
    /// The state does not fit the topics or the nodes.
    pub fn new(file: &ScenarioFile) -> Result<Self> {
        let mut cluster = file.cluster.clone();
        cluster.rules = Rules::KAFKA;
        let (topology, observed) = (cluster.topology(), file.observed.clone().unwrap_or_default());
        let nodes = topology.node_ids();
        if let Some(id) = observed.down.iter().find(|id| !nodes.contains(id)) {
            bail!("observed.down has node {id}, but `cluster` does not");
        }
        let mut not_checked = Vec::from_iter(
            observed.notes.iter().map(|note| format!("from the copy: {}", printable(note))),
        );
        if file.observed.is_none() {
            not_checked.push(
                "the ISRs, since the file has no `observed`; all replicas count as in sync".into(),
            );
        }
        let partitions = layout::partitions(file, &observed, &mut not_checked)?;
        ensure!(
            !partitions.is_empty(),
            "the file has no topics; copy some with `scenario new --from`"
        );
        let is_capped = |partition: &&Partition| partition.min_isr > partition.replicas.len();
        let capped = listed(partitions.iter().filter(is_capped).map(Partition::name));
        if !capped.is_empty()
            && cluster.kafka_version.is_none_or(|version| Ok(version) < "3.7".parse())
        {
            not_checked.push(format!("Kafka before 3.7, where acks=all always fails if min.insync.replicas exceeds the replicas: {capped}"));
        }
        let rackless = Vec::from_iter(nodes.iter().filter(|id| cluster.rack_of(**id).is_none()));
        not_checked.extend(match rackless.len() {
            0 => None,
            all if all == nodes.len() => Some("racks, since the file names none".to_owned()),
            _ => Some(format!(
                "the failure of these nodes with a rack, since the file gives them none: {}",
                listed(rackless)
            )),
        });
        let mut voters = topology.controller_ids();
        voters.truncate(cluster.initial_voters.map_or(usize::MAX, |count| count as usize));
        Ok(Self { cluster, not_checked, observed, partitions, voters, trials: BTreeMap::new() })
    }

    /// The number of partitions.
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Each broker, and then each rack.
    pub fn failures(&self) -> Result<Vec<Failure>> {
        let racks = self.racks().into_iter().filter(|_| !self.cluster.rack_names.is_empty());
        let brokers = self.cluster.topology().broker_ids().into_iter().map(Target::Node);
        brokers.chain(racks.map(Target::Rack)).map(|target| self.failure(&[target])).collect()
    }

    /// The failure of some nodes, lists of nodes and racks together.
    ///
    /// # Errors
    /// The cluster lacks one of them, or a target is a role.
    pub fn failure(&self, targets: &[Target]) -> Result<Failure> {
        let topology = self.cluster.topology();
        let (all, brokers) = (topology.node_ids(), topology.broker_ids());
        let (mut names, mut nodes) = (Vec::new(), BTreeSet::new());
        for target in targets {
            let members = match target {
                Target::Node(id) => vec![*id],
                Target::Nodes(ids) => ids.clone(),
                Target::Rack(rack) => {
                    let is_member = |id: &NodeId| self.cluster.rack_of(*id).as_ref() == Some(rack);
                    let members = Vec::from_iter(all.iter().copied().filter(is_member));
                    let (rack, known) =
                        (printable(rack), printable(&format!("{:?}", self.racks())));
                    ensure!(
                        !self.racks().is_empty(),
                        "no node is in rack {rack}; the file names no racks"
                    );
                    ensure!(
                        !members.is_empty(),
                        "no node is in rack {rack}; the racks are {known}"
                    );
                    names.push(format!("rack {rack}"));
                    nodes.extend(members);
                    continue;
                }
                _ => bail!("{TARGETS}"),
            };
            for id in members {
                ensure!(all.contains(&id), "there is no node {id}; the nodes are {all:?}");
                let noun = if brokers.contains(&id) { "broker" } else { "controller" };
                names.extend(nodes.insert(id).then(|| format!("{noun} {id}")));
            }
        }
        Ok(Failure { name: names.join(", "), nodes })
    }

    fn racks(&self) -> Vec<String> {
        let nodes = self.cluster.topology().node_ids().into_iter();
        Vec::from_iter(BTreeSet::from_iter(nodes.filter_map(|id| self.cluster.rack_of(id))))
    }

    /// What `failed` stops, except for what has stopped already. Without nodes, it returns that.
    ///
    /// # Errors
    /// A simulation fails.
    pub fn rows(&mut self, failed: &BTreeSet<NodeId>) -> Result<Vec<Row>> {
        let mut groups: BTreeMap<(Effect, Cause), Vec<usize>> = BTreeMap::new();
        for index in 0..self.partitions.len() {
            let (write, mut effects) = self.effects(index, failed)?;
            if !failed.is_empty() && !effects.is_empty() {
                // A coordinator that could not write has still served reads and heartbeats.
                let (earlier, before) = self.effects(index, &BTreeSet::new())?;
                let has_lost_leader = write == Write::NoLeader && earlier != Write::NoLeader;
                effects.retain(|(effect, _)| {
                    has_lost_leader && *effect != Effect::NoQuorum
                        || before.iter().all(|(known, _)| known != effect)
                });
            }
            effects.into_iter().for_each(|key| groups.entry(key).or_default().push(index));
        }
        Ok(groups.into_iter().map(|(key, indexes)| self.row(key, &indexes)).collect())
    }

    fn effects(
        &mut self,
        index: usize,
        failed: &BTreeSet<NodeId>,
    ) -> Result<(Write, Vec<(Effect, Cause)>)> {
        let (partition, gone) = (&self.partitions[index], self.gone(failed));
        let trial = match self.trials.entry(Kind::of(partition, &self.voters, &gone)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let run = Trial::run(&self.cluster, &self.voters, partition, &gone);
                new.insert(run.with_context(|| format!("cannot simulate {}", partition.name()))?.0)
            }
        };
        let is_voter_down = self.voters.iter().any(|id| self.observed.down.contains(id));
        Ok((trial.write, explain::effects(*trial, partition, failed, is_voter_down)))
    }

    fn gone(&self, failed: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        failed.iter().chain(&self.observed.down).copied().collect()
    }

    fn row(&self, (effect, cause): (Effect, Cause), indexes: &[usize]) -> Row {
        let affected = indexes.iter().filter(|_| effect != Effect::NoQuorum);
        let affected = Vec::from_iter(affected.map(|index| &self.partitions[*index]));
        let (topic, known) = match effect {
            Effect::NoGroupCoordinator => (GROUP_TOPIC, &self.observed.groups[..]),
            Effect::NoTransactionCoordinator => {
                (TRANSACTION_TOPIC, &self.observed.transactional_ids[..])
            }
            _ => (SHARE_STATE_TOPIC, &[][..]),
        };
        let count = self.partitions.iter().filter(|partition| partition.topic == topic).count();
        let stopped = BTreeSet::from_iter(affected.iter().map(|partition| Some(partition.index)));
        let ids = known.iter().filter(|id| stopped.contains(&partition_of(id, count as i32)));
        let partitions = affected.iter().map(|partition| partition.name()).collect();
        let is_assumed = affected.iter().any(|partition| partition.is_assumed);
        Row {
            effect,
            cause,
            partitions,
            is_assumed,
            ids: ids.cloned().collect(),
            example: indexes[0],
        }
    }

    /// The text of a scenario file that stages a row with its first partition, and checks the result.
    ///
    /// # Errors
    /// The simulation fails.
    pub fn scenario(&self, failure: &Failure, row: &Row) -> Result<String> {
        let partition = &self.partitions[row.example];
        let gone = self.gone(&failure.nodes);
        let (_, mut draft) = Trial::run(&self.cluster, &self.voters, partition, &gone)?;
        draft.title = format!("What if: {}: {}", failure.name, row.summary());
        draft.description = Some(format!(
            "The topic stands for {}, with its replicas, ISR and settings. Cause: {}. Remedy: {}.",
            partition.name(),
            row.cause.text(),
            row.cause.remedy(),
        ));
        Ok(draft.to_yaml())
    }
}
