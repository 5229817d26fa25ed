//! The `voters` file: the ids of the configured voters that this log was written by.
//!
//! Without a voter set in the log, only the configuration defines a majority. Editing it lets new,
//! empty voters outvote those that hold the log, so a change is rejected at startup.

use std::io::ErrorKind;
use std::path::Path;

use protocol::types::NodeId;

use super::retry::retry_on_fd_exhaustion;
use super::{corrupt, io_error};
use crate::quorum::QuorumError;

pub(super) const FILE: &str = "voters";

/// The configured voters recorded in the metadata log directory `dir`, in ascending order. `None`
/// until the member has seen a leader, and for a log from a release that did not record them.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn stored_voters(dir: &Path) -> Result<Option<Vec<NodeId>>, QuorumError> {
    let path = dir.join(FILE);
    let text = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.map_err(io_error(&path))?,
    };
    if text.is_empty() {
        return Ok(None);
    }
    let ids: Result<_, _> = text.trim().split(',').map(|id| id.parse().map(NodeId)).collect();
    ids.map(Some).map_err(|_| corrupt(&path, "expected node ids separated by commas".to_owned()))
}

/// Rejects sorted `configured` voters that differ from the recorded ones, and returns whether any
/// are recorded.
pub(crate) fn check_voters(dir: &Path, configured: &[NodeId]) -> Result<bool, QuorumError> {
    match stored_voters(dir)? {
        Some(stored) if stored != configured => Err(QuorumError::Config(format!(
            "controller.quorum.voters lists nodes [{}], but the metadata log in {} belongs to voters \
             [{}]. {HOW_TO_CHANGE_VOTERS}",
            list_voters(configured),
            dir.display(),
            list_voters(&stored),
        ))),
        stored => Ok(stored.is_some()),
    }
}

/// Records the configured voters. The file is not synced, which would delay the first election: if a
/// power loss leaves it missing or empty, it is written again.
pub(crate) fn record_voters(dir: &Path, configured: &[NodeId]) -> Result<(), QuorumError> {
    let (path, text) = (dir.join(FILE), format!("{}\n", list_voters(configured)));
    retry_on_fd_exhaustion(|| std::fs::write(&path, &text)).map_err(io_error(&path))
}

/// The remedy for an edited voter list.
pub(crate) const HOW_TO_CHANGE_VOTERS: &str = "Editing the voter list could lose all metadata, so \
    restore it. To add or remove controllers, also set controller.quorum.bootstrap.servers on every \
    controller and restart them. Then start each new controller with an empty directory, with \
    controller.quorum.bootstrap.servers and without controller.quorum.voters, and run \
    kafka-metadata-quorum.sh add-controller or remove-controller";

pub(crate) fn list_voters(voters: &[NodeId]) -> String {
    voters.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_change_to_recorded_voters_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let check = |ids: &[i32]| {
            check_voters(dir.path(), &ids.iter().copied().map(NodeId).collect::<Vec<_>>())
        };
        assert!(!check(&[1]).unwrap(), "nothing is recorded yet");
        std::fs::write(dir.path().join(FILE), "").unwrap();
        assert!(!check(&[1]).unwrap(), "a power loss left the file empty");
        record_voters(dir.path(), &[1, 2, 3].map(NodeId)).unwrap();
        assert!(check(&[1, 2, 3]).unwrap());
        for changed in [&[][..], &[1], &[1, 2, 4], &[1, 2, 3, 4]] {
            let error = check(changed).unwrap_err().to_string();
            assert!(
                error.contains("voters [1,2,3]") && error.contains("add-controller"),
                "{error}"
            );
        }
        std::fs::write(dir.path().join(FILE), "1,x").unwrap();
        assert!(matches!(check(&[1]), Err(QuorumError::Corrupt { .. })));
    }
}
