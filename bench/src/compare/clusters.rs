//! The clusters of a comparison. They all stay up, but only one runs at a time.
//!
//! Idle nodes with thousands of partitions use CPU, so all nodes of the other clusters are paused
//! with SIGSTOP. A long session timeout keeps their brokers from being fenced. A pause does not
//! shrink an ISR, because only a follower that is behind can be removed. Both are verified before
//! every measurement: each partition must have a full ISR and its preferred leader.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow, ensure};
use rustix::process::Signal;

use super::NODES;
use crate::system::{System, retry};

/// The settings of both systems that are not defaults. None affects the produce or fetch path.
const SETTINGS: [&str; 2] = [
    "--set=broker.session.timeout.ms=3600000",
    // Deleted topics free their disk space at once.
    "--set=log.segment.delete.delay.ms=200",
];
const KAFKA_FLAGS: [&str; 3] = [
    // The heap size of Kafka's start script.
    "--heap=1g",
    // Otherwise no deleted topic is removed in the first 30 seconds.
    "--set=log.initial.task.delay.ms=1000",
    // Otherwise each pause would cause a controller election.
    "--set=controller.quorum.fetch.timeout.ms=3600000",
];
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30);
/// Limit on the wait for the timers that came due during a pause.
const SETTLE_LIMIT: Duration = Duration::from_secs(1);

/// What a measurement belongs to. In this order, Highwater runs next to both others in each round.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Subject {
    /// Kafka, or the binary of `--against`.
    Reference,
    Highwater,
    /// A floor of bare processes, or a second Highwater cluster that has no idle partitions.
    Baseline,
}

#[derive(Default)]
pub struct Clusters {
    /// A cluster that became unusable is replaced by the reason.
    all: BTreeMap<Subject, Result<System, String>>,
}

pub fn launch_kafka(script: &Path) -> Result<System> {
    System::kafka(script, NODES, &[&SETTINGS[..], &KAFKA_FLAGS[..]].concat())
}

impl Clusters {
    pub fn add(&mut self, subject: Subject, system: System) {
        self.all.insert(subject, Ok(system));
    }

    pub fn start_highwater(&mut self, subject: Subject, binary: &Path) -> Result<()> {
        let mut system = System::highwater(binary, NODES, &SETTINGS)?;
        system.wait_for_pids()?;
        system.time_to_ready()?;
        self.add(subject, system);
        Ok(())
    }

    /// Stops a cluster. Its remaining workloads are left out.
    pub fn remove(&mut self, subject: Subject) {
        self.all.remove(&subject);
    }

    /// Stops a cluster. Its remaining workloads fail with `error`.
    pub fn retire(&mut self, subject: Subject, error: &Error) {
        eprintln!("{subject:?}: stopping the cluster: {error:#}");
        self.all.insert(subject, Err(format!("{error:#}")));
    }

    pub fn subjects(&self, with_baseline: bool) -> Vec<Subject> {
        let all = self.all.keys().copied();
        all.filter(|subject| with_baseline || *subject != Subject::Baseline).collect()
    }

    /// Pauses every cluster and returns one of them.
    pub fn paused(&self, subject: Subject) -> Result<&System> {
        for system in self.all.values().flatten() {
            // A dead node must not keep the others running. Its own cluster's next turn reports it.
            for node in 1..=NODES {
                let _ = system.signal(node, Signal::STOP);
            }
        }
        let system = self.all.get(&subject).context("the cluster was not started")?;
        system.as_ref().map_err(|reason| anyhow!("{reason}"))
    }

    /// Makes one cluster the only one that runs, and waits until it is healthy and idle.
    pub fn activate(&self, subject: Subject) -> Result<&System> {
        let system = self.paused(subject)?;
        system.signal_all(Signal::CONT)?;
        retry(Instant::now() + HEALTH_TIMEOUT, "full ISRs", || check_health(system))?;
        system.settle(SETTLE_LIMIT)?;
        Ok(system)
    }
}

/// Checks that every partition has a full ISR and its preferred leader.
pub fn check_health(system: &System) -> Result<()> {
    for topic in system.client(1)?.metadata()?.topics {
        for partition in topic.partitions {
            ensure!(
                partition.isr_nodes.len() == NODES
                    && partition.replica_nodes.first() == Some(&partition.leader_id),
                "{}-{} has replicas {:?}, leader {} and ISR {:?}",
                topic.name.as_deref().unwrap_or_default(),
                partition.partition_index,
                partition.replica_nodes,
                partition.leader_id,
                partition.isr_nodes
            );
        }
    }
    Ok(())
}
