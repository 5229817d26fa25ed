//! The file with a cluster's initial SCRAM users, in the metadata log's directory. The controller
//! that starts an empty log writes them to it. After that the file has no effect.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use security::scram::{ScramCredential, ScramMechanism, UserCredential};

use crate::quorum::{INITIAL_USERS as FILE, QuorumError};

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Replaces the initial users of the metadata log in `dir`, which is created if necessary. Only the
/// file's owner can read it.
///
/// # Errors
/// The I/O error, with the path.
pub fn write_initial_users(dir: &Path, users: &[UserCredential]) -> io::Result<()> {
    let (path, temporary) = (dir.join(FILE), dir.join(format!("{FILE}.tmp")));
    let text: String = users.iter().map(UserCredential::to_line).collect();
    let write = || {
        crate::quorum::create_private_dir(dir)?;
        let mut options = OpenOptions::new();
        let mut file =
            options.write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        File::open(dir)?.sync_all()
    };
    write().map_err(|error| with_path(&path, &error))
}

/// The initial users of the metadata log in `dir`, if it has any.
///
/// # Errors
/// The file is unreadable or corrupt.
pub fn read_initial_users(dir: &Path) -> io::Result<Vec<UserCredential>> {
    let path = dir.join(FILE);
    if !path.exists() {
        return Ok(Vec::new());
    }
    let text = fs::read_to_string(&path).map_err(|error| with_path(&path, &error))?;
    let users: Option<_> = text.lines().map(UserCredential::from_line).collect();
    let corrupt = "the file is corrupt; delete it, and format the directory again if it is new";
    users.ok_or_else(|| with_path(&path, &io::Error::other(corrupt)))
}

/// The initial users, in the form that a controller node takes.
pub(super) fn credentials(
    dir: &Path,
) -> Result<Vec<(String, ScramMechanism, ScramCredential)>, QuorumError> {
    let users = read_initial_users(dir).map_err(|error| QuorumError::Config(error.to_string()))?;
    Ok(users.into_iter().map(|user| (user.user, user.mechanism, user.credential)).collect())
}
