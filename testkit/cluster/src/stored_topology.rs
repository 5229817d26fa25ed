//! Checks that a cluster matches the nodes already stored in its data directory.
//!
//! No broker may be omitted, since its partitions could be left without a leader. The voters must
//! stay the same, since voters with empty logs could roll back committed metadata. A node whose
//! directory is missing is started empty, and recovers from the others.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use broker::config::properties;
use broker::host::derive_cluster_id;
use controller::quorum::stored_voters;

use crate::plan::FIRST_CONTROLLER_ID;
use crate::{ClusterSpec, NodeId, Quorum, Supervisor};

/// The most voters that `up` has ever started.
const MAX_UP_VOTERS: i32 = 9;

/// What a data directory says about its cluster. Ids are in ascending order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredTopology {
    brokers: Vec<NodeId>,
    /// Includes voters whose directory is missing.
    controllers: Vec<NodeId>,
    pub(crate) cluster_id: Option<String>,
}

impl StoredTopology {
    /// Scans the `node<id>` subdirectories. A missing directory counts as empty.
    pub(crate) fn read(directory: &Path, spec: &ClusterSpec) -> Result<Self> {
        let mut stored = Self::default();
        let unreadable = || format!("cannot read {}", directory.display());
        let entries = match std::fs::read_dir(directory) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(stored),
            entries => entries.with_context(unreadable)?,
        };
        let (mut cluster_ids, mut voters) = (Vec::new(), Vec::new());
        for entry in entries {
            let entry = entry.with_context(unreadable)?;
            let name = entry.file_name();
            let id = name.to_str().and_then(|name| name.strip_prefix("node")?.parse().ok());
            let dirs =
                ["data", "metadata"].map(|dir| Supervisor::files_of(&entry.path().join(dir)));
            let meta =
                dirs.iter().map(|dir| dir.join("meta.properties")).find(|file| file.exists());
            let (Some(id), Some(meta)) = (id, meta) else { continue };
            // The node reports a damaged file when it starts.
            let meta = properties::read_file(&meta).unwrap_or_default();
            cluster_ids.extend(meta.get("cluster.id").cloned());
            let mut logs = dirs.iter().map(|dir| dir.join("__cluster_metadata-0"));
            if let Some(log) = logs.find(|log| log.exists()) {
                stored.controllers.push(id);
                voters.extend(stored_voters(&log)?.into_iter().flatten().map(|voter| voter.get()));
            }
            let listed = spec.listed.as_ref().map(|nodes| !nodes.dedicated_ids().contains(&id));
            if listed.unwrap_or(id < FIRST_CONTROLLER_ID) {
                stored.brokers.push(id);
            }
        }
        cluster_ids.sort_unstable();
        let most_common = cluster_ids.chunk_by(|a, b| a == b).max_by_key(|same| same.len());
        stored.cluster_id = most_common.map(|same| same[0].clone());
        stored.brokers.sort_unstable();
        stored.controllers.sort_unstable();
        if voters.is_empty() {
            voters = stored.voters_from_cluster_id(spec).unwrap_or_default();
        }
        stored.controllers.extend(voters);
        stored.controllers.sort_unstable();
        stored.controllers.dedup();
        Ok(stored)
    }

    /// Older data does not record its voters, but its cluster id is a hash of their ids and ports.
    fn voters_from_cluster_id(&self, spec: &ClusterSpec) -> Option<Vec<NodeId>> {
        let (cluster_id, last) = (self.cluster_id.as_ref()?, *self.controllers.last()?);
        let first = if last < FIRST_CONTROLLER_ID { 1 } else { FIRST_CONTROLLER_ID };
        let is_plain_broker =
            |id: &i32| self.brokers.contains(id) && !self.controllers.contains(id);
        let lasts = (last..first + MAX_UP_VOTERS).take_while(|id| !is_plain_broker(id));
        let lasts: Vec<_> = lasts.collect();
        // The port has probably not changed, and dedicated controllers follow the brokers' ports.
        // All other ports are worth trying only if the request has a node that may be a lost voter.
        let likely = spec.first_port.map_or(0, i32::from);
        let requested = match spec.quorum {
            Quorum::Dedicated { controllers } => FIRST_CONTROLLER_ID + controllers - 1,
            _ => spec.brokers,
        };
        let others = 1..=if requested > last { i32::from(u16::MAX) } else { 0 };
        (likely..=likely + 2 * spec.brokers).chain(others).find_map(|port| {
            let mut text = String::new();
            (first..=*lasts.last()?).find_map(|id| {
                let separator = if id == first { "" } else { "," };
                text += &format!("{separator}{id}@127.0.0.1:{}", port + 2 * (id - first) + 1);
                let matches = id >= last && derive_cluster_id(&text) == *cluster_id;
                matches.then(|| (first..=id).collect())
            })
        })
    }

    /// Number of brokers that are also controllers, if there are any.
    pub(crate) fn combined(&self) -> Option<i32> {
        self.controllers.iter().copied().rfind(|id| *id < FIRST_CONTROLLER_ID)
    }

    /// The highest id of a broker, including a voter whose directory is missing.
    pub(crate) fn last_broker(&self) -> Option<NodeId> {
        self.brokers.last().copied().max(self.combined())
    }

    /// Rejects a topology that omits a stored broker or changes the controllers. Only a dynamic
    /// quorum may have additional ones.
    pub(crate) fn check(
        &self,
        directory: &Path,
        brokers: &[NodeId],
        controllers: &[NodeId],
        is_dynamic: bool,
    ) -> Result<()> {
        ensure!(
            self.brokers.is_empty() || !self.controllers.is_empty(),
            "{} contains data for brokers {:?} but for no controller, so the topics' metadata is \
             lost; restore a controller's directory, or use another directory",
            directory.display(),
            self.brokers,
        );
        let last_matches =
            self.controllers.last().is_none_or(|last| controllers.last() == Some(last));
        let dedicated = self.controllers.last().map_or(0, |last| last - FIRST_CONTROLLER_ID + 1);
        ensure!(
            self.brokers.iter().all(|id| brokers.contains(id))
                && self.controllers.iter().all(|id| controllers.contains(id))
                && (last_matches || is_dynamic),
            "{} contains data for brokers {:?} and controllers {:?}, but brokers {brokers:?} and \
             controllers {controllers:?} were requested; use --brokers {} --controllers {}, or \
             another directory",
            directory.display(),
            self.brokers,
            self.controllers,
            self.last_broker().unwrap_or(1),
            dedicated.max(0),
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads nodes of a cluster that started on port 9092 with `voters`. They are recorded as
    /// `recorded`, unless that is empty.
    fn stored_with(nodes: &[(NodeId, bool)], voters: &str, recorded: &str) -> StoredTopology {
        let directory = tempfile::tempdir().unwrap();
        for (id, is_controller) in nodes {
            let data = directory.path().join(format!("node{id}/data"));
            std::fs::create_dir_all(&data).unwrap();
            let meta = format!("cluster.id={}\n", derive_cluster_id(voters));
            std::fs::write(data.join("meta.properties"), meta).unwrap();
            if *is_controller {
                std::fs::create_dir(data.join("__cluster_metadata-0")).unwrap();
            }
            if *is_controller && !recorded.is_empty() {
                std::fs::write(data.join("__cluster_metadata-0/voters"), recorded).unwrap();
            }
        }
        let spec = ClusterSpec { first_port: Some(9090), ..Default::default() };
        StoredTopology::read(directory.path(), &spec).unwrap()
    }

    fn stored(nodes: &[(NodeId, bool)], recorded: &str) -> StoredTopology {
        stored_with(nodes, "", recorded)
    }

    fn check(stored: &StoredTopology, brokers: &[NodeId], controllers: &[NodeId]) -> Result<()> {
        stored.check(Path::new("data"), brokers, controllers, false)
    }

    #[test]
    fn omitting_brokers_is_rejected_with_a_remedy() {
        let stored = stored(&[(1, true), (2, true), (3, true)], "1,2,3");
        let error = check(&stored, &[1], &[1]).unwrap_err();
        assert!(error.to_string().contains("--brokers 3 --controllers 0"), "{error}");
    }

    #[test]
    fn brokers_can_be_added_but_controllers_cannot() {
        let stored = stored(&[(1, true), (2, true), (3, true)], "1,2,3");
        assert_eq!(stored.combined(), Some(3));
        check(&stored, &[1, 2, 3, 4], &[1, 2, 3]).unwrap();
        check(&stored, &[1, 2, 3, 4], &[1, 2, 3, 4]).unwrap_err();
    }

    #[test]
    fn dedicated_controllers_must_stay_the_same() {
        let stored = stored(&[(1, false), (3000, true)], "3000");
        assert_eq!((stored.combined(), stored.brokers.clone()), (None, vec![1]));
        check(&stored, &[1], &[3000]).unwrap();
        check(&stored, &[1], &[3000, 3001]).unwrap_err();
        let error = check(&stored, &[1], &[1]).unwrap_err();
        assert!(error.to_string().contains("--brokers 1 --controllers 1"), "{error}");
    }

    #[test]
    fn a_voter_whose_directory_is_missing_stays_a_voter() {
        let voters = "1@127.0.0.1:9093,2@127.0.0.1:9095,3@127.0.0.1:9097";
        for recorded in ["1,2,3", ""] {
            for present in [[1, 2], [1, 3], [2, 3]] {
                let stored = stored_with(&present.map(|id| (id, true)), voters, recorded);
                assert_eq!(stored.controllers, [1, 2, 3]);
                assert_eq!(stored.cluster_id, Some(derive_cluster_id(voters)));
                check(&stored, &[1, 2, 3], &[1, 2, 3]).unwrap();
                let error = check(&stored, &[1, 2], &[1, 2]).unwrap_err();
                assert!(error.to_string().contains("--brokers 3 --controllers 0"), "{error}");
            }
        }
        let dedicated = "3000@127.0.0.1:9095,3001@127.0.0.1:9097";
        assert_eq!(
            stored_with(&[(1, false), (3000, true)], dedicated, "").controllers,
            [3000, 3001]
        );
    }

    #[test]
    fn brokers_without_any_controller_data_are_rejected() {
        let error = check(&stored(&[(1, false)], ""), &[1], &[3000]).unwrap_err();
        assert!(error.to_string().contains("no controller"), "{error}");
    }

    #[test]
    fn a_missing_directory_matches_any_topology() {
        let directory = tempfile::tempdir().unwrap();
        let stored =
            StoredTopology::read(&directory.path().join("absent"), &ClusterSpec::default())
                .unwrap();
        assert_eq!((stored.combined(), &stored), (None, &StoredTopology::default()));
        check(&stored, &[1], &[1]).unwrap();
    }
}
