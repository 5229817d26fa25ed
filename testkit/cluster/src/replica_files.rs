//! Locates a replica's files on a [`Cluster`], and reads its leader epochs from them.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use protocol::records::BatchViews;
use serde::Serialize;
use storage::{RealDisk, checkpoint};

use crate::{Cluster, NodeId, Supervisor};

/// An entry of a leader epoch checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct EpochStart {
    /// The epoch.
    pub epoch: i32,
    /// The first offset of the epoch.
    pub start: i64,
}

impl Cluster {
    /// The index in `log.dirs` of the directory that contains a replica.
    ///
    /// # Errors
    /// The node has no such replica.
    pub fn log_dir_of(&self, node: NodeId, topic: &str, partition: i32) -> Result<usize> {
        Ok(self.find_replica(node, topic, partition)?.0)
    }

    /// The index of a replica's log directory, and the path of its files.
    pub(crate) fn find_replica(
        &self,
        node: NodeId,
        topic: &str,
        partition: i32,
    ) -> Result<(usize, PathBuf)> {
        let (dirs, name) = (self.supervisor.log_dirs(node)?, format!("{topic}-{partition}"));
        let mut paths = dirs.iter().map(|dir| Supervisor::files_of(dir).join(&name)).enumerate();
        let found = paths.find(|(_, path)| path.is_dir());
        found.with_context(|| format!("node {node} has no log of {name}"))
    }

    /// Reads a replica's leader epochs from its files, oldest first: those in
    /// `leader-epoch-checkpoint`, then newer ones from the batches, since that file can lag.
    ///
    /// # Errors
    /// The node has no such replica.
    pub fn epochs(&self, node: NodeId, topic: &str, partition: i32) -> Result<Vec<EpochStart>> {
        let (_, dir) = self.find_replica(node, topic, partition)?;
        let entries = checkpoint::read_leader_epochs(&RealDisk, &dir)?.into_iter();
        let mut epochs: Vec<EpochStart> = entries
            .map(|(epoch, start)| EpochStart { epoch: epoch.get(), start: start.get() })
            .collect();
        for segment in segment_files(&dir)? {
            for batch in BatchViews::new(&fs::read(segment)?).map_while(Result::ok) {
                let epoch = batch.partition_leader_epoch().get();
                if epochs.last().is_none_or(|last| last.epoch < epoch) {
                    epochs.push(EpochStart { epoch, start: batch.base_offset().get() });
                }
            }
        }
        Ok(epochs)
    }
}

/// The log files in a partition directory, in offset order.
pub(crate) fn segment_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut segments: Vec<PathBuf> = fs::read_dir(directory)
        .with_context(|| format!("cannot list {}", directory.display()))?
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .filter(|path| {
            path.file_name()
                .and_then(|name| name.to_str())
                .is_some_and(storage::own_files::is_numbered_file)
        })
        .collect();
    segments.sort();
    Ok(segments)
}
