//! Stores the SCRAM users of a new cluster where its first controller finds them. They come from
//! `kafka-storage format --add-scram` or from `highwater.initial.scram.users`.

use std::io;
use std::path::Path;

use controller::rpc::{read_initial_users, write_initial_users};
use security::scram::UserCredential;
use storage::METADATA_DIR;

use super::errors::StartError;
use crate::config::{BrokerConfig, parse_initial_users};

/// Stores `--add-scram` values such as `SCRAM-SHA-256=[name=admin,password=secret]` for the node
/// whose `metadata.log.dir` is `metadata_log_dir`. The directory must be formatted. No password is
/// stored.
///
/// # Errors
/// A value is invalid, in which case nothing is written, or the directory is not writable.
pub fn write_bootstrap_credentials(
    metadata_log_dir: &Path,
    add_scram: &[String],
) -> io::Result<()> {
    let users = parse_initial_users(add_scram.iter().map(String::as_str))
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    if users.is_empty() {
        return Ok(());
    }
    write_initial_users(&metadata_log_dir.join(METADATA_DIR), &users)
}

fn start_error(error: io::Error) -> StartError {
    StartError::Properties(format!("initial SCRAM users: {error}"))
}

/// The stored users, or else the `configured` ones.
pub(super) fn stored_or(
    config: &BrokerConfig,
    configured: &[UserCredential],
) -> Result<Vec<UserCredential>, StartError> {
    let dir = config.log.metadata_dir.join(METADATA_DIR);
    let stored = read_initial_users(&dir).map_err(start_error)?;
    Ok(if stored.is_empty() { configured.to_vec() } else { stored })
}

/// Stores the `configured` users, unless the directory already has some.
pub(super) fn store(
    config: &BrokerConfig,
    configured: &[UserCredential],
) -> Result<(), StartError> {
    let dir = config.log.metadata_dir.join(METADATA_DIR);
    if configured.is_empty() || !read_initial_users(&dir).map_err(start_error)?.is_empty() {
        return Ok(());
    }
    write_initial_users(&dir, configured).map_err(start_error)
}
