//! Checks that a cluster matches the nodes already stored in its data directory.
//!
//! No broker may be omitted, since its partitions could be left without a leader. The voters must
//! stay the same, since voters with empty logs could roll back committed metadata.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::NodeId;
use crate::plan::FIRST_CONTROLLER_ID;

/// The node ids found in a data directory, in ascending order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredTopology {
    brokers: Vec<NodeId>,
    controllers: Vec<NodeId>,
}

impl StoredTopology {
    /// Scans the `node<id>` subdirectories. A missing directory counts as empty.
    pub(crate) fn read(directory: &Path) -> Result<Self> {
        let mut stored = Self::default();
        let unreadable = || format!("cannot read {}", directory.display());
        let entries = match std::fs::read_dir(directory) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(stored),
            entries => entries.with_context(unreadable)?,
        };
        for entry in entries {
            let entry = entry.with_context(unreadable)?;
            let name = entry.file_name();
            let id = name.to_str().and_then(|name| name.strip_prefix("node")?.parse().ok());
            let data = entry.path().join("data");
            let Some(id) = id.filter(|_| data.join("meta.properties").exists()) else { continue };
            let metadata_dirs = [data, entry.path().join("metadata")];
            if metadata_dirs.iter().any(|dir| dir.join("__cluster_metadata-0").exists()) {
                stored.controllers.push(id);
            }
            if id < FIRST_CONTROLLER_ID {
                stored.brokers.push(id);
            }
        }
        stored.brokers.sort_unstable();
        stored.controllers.sort_unstable();
        Ok(stored)
    }

    /// Number of brokers that are also controllers, if there are any.
    pub(crate) fn combined(&self) -> Option<i32> {
        let combined = self.controllers.iter().filter(|id| self.brokers.contains(id)).count();
        (combined > 0).then_some(combined as i32)
    }

    /// Rejects a topology that omits a stored broker or changes the controllers.
    pub(crate) fn check(
        &self,
        directory: &Path,
        brokers: &[NodeId],
        controllers: &[NodeId],
    ) -> Result<()> {
        ensure!(
            self.brokers.iter().all(|id| brokers.contains(id))
                && (self.controllers.is_empty() || self.controllers == controllers),
            "{} contains data for brokers {:?} and controllers {:?}, but brokers {brokers:?} and \
             controllers {controllers:?} were requested; use --brokers {} --controllers {}, or \
             another directory",
            directory.display(),
            self.brokers,
            self.controllers,
            self.brokers.len(),
            self.controllers.iter().filter(|id| !self.brokers.contains(id)).count(),
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(nodes: &[(NodeId, bool)]) -> StoredTopology {
        let directory = tempfile::tempdir().unwrap();
        for (id, is_controller) in nodes {
            let data = directory.path().join(format!("node{id}/data"));
            std::fs::create_dir_all(&data).unwrap();
            std::fs::write(data.join("meta.properties"), "").unwrap();
            if *is_controller {
                std::fs::create_dir(data.join("__cluster_metadata-0")).unwrap();
            }
        }
        StoredTopology::read(directory.path()).unwrap()
    }

    #[test]
    fn omitting_brokers_is_rejected_with_a_remedy() {
        let stored = stored(&[(1, true), (2, true), (3, true)]);
        let error = stored.check(Path::new("data"), &[1], &[1]).unwrap_err();
        assert!(error.to_string().contains("--brokers 3 --controllers 0"), "{error}");
    }

    #[test]
    fn brokers_can_be_added_but_controllers_cannot() {
        let stored = stored(&[(1, true), (2, true), (3, true)]);
        assert_eq!(stored.combined(), Some(3));
        stored.check(Path::new("data"), &[1, 2, 3, 4], &[1, 2, 3]).unwrap();
        stored.check(Path::new("data"), &[1, 2, 3, 4], &[1, 2, 3, 4]).unwrap_err();
    }

    #[test]
    fn dedicated_controllers_must_stay_the_same() {
        let stored = stored(&[(1, false), (3000, true)]);
        assert_eq!((stored.combined(), stored.brokers.clone()), (None, vec![1]));
        stored.check(Path::new("data"), &[1], &[3000]).unwrap();
        let error = stored.check(Path::new("data"), &[1], &[1]).unwrap_err();
        assert!(error.to_string().contains("--brokers 1 --controllers 1"), "{error}");
    }

    #[test]
    fn a_missing_directory_matches_any_topology() {
        let directory = tempfile::tempdir().unwrap();
        let absent = directory.path().join("absent");
        let stored = StoredTopology::read(&absent).unwrap();
        assert_eq!((stored.combined(), &stored), (None, &StoredTopology::default()));
        stored.check(&absent, &[1], &[1]).unwrap();
    }
}
