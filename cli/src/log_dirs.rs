//! Handles the commonest failure in a container: a log directory that belongs to another user.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use broker::config::BrokerConfig;
use rustix::fs::{Access, access};

/// The compatible image lets [`IMAGE_USER`] run this script as root.
const OWN_DIRECTORY: &str = "/usr/libexec/highwater/own-directory";
const IMAGE_USER: u32 = 1000;

/// Takes over the node's unwritable directories where the image allows it, and returns warnings.
/// Fails if no log directory is usable.
pub(crate) fn make_writable(config: &BrokerConfig) -> Result<Vec<String>> {
    let user = rustix::process::getuid().as_raw();
    let metadata_dir = config.roles.controller.then_some(&config.log.metadata_dir);
    let (mut warnings, mut cause) = (Vec::new(), String::new());
    if user == IMAGE_USER && Path::new(OWN_DIRECTORY).exists() {
        for dir in config.log.dirs.iter().chain(metadata_dir).filter(|dir| !is_writable(dir)) {
            warnings.push(match take_over(dir) {
                Ok(()) => format!("{dir:?} was not writable, so user {user} has become its owner"),
                Err(error) => {
                    cause = format!(" ({error:#})");
                    format!("user {user} cannot become the owner of {dir:?}{cause}")
                }
            });
        }
    }
    let dirs = &config.log.dirs;
    ensure!(
        dirs.iter().any(|dir| is_writable(dir)),
        "user {user} cannot write to the log directory {}{cause}; mount it read-write and run \
         `chown -R {user}` on it, or in a compose file, add `user: root` to the service or use a \
         named volume on the image's data path",
        dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(", ")
    );
    Ok(warnings)
}

/// A directory that is open to all may still hold another user's files, such as the lock file.
fn is_writable(dir: &Path) -> bool {
    let lock = dir.join(".lock");
    let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    access(existing, Access::WRITE_OK | Access::EXEC_OK).is_ok()
        && (!lock.exists() || access(&lock, Access::WRITE_OK).is_ok())
}

fn take_over(dir: &Path) -> Result<()> {
    let mut sudo = Command::new("/usr/bin/sudo");
    sudo.args(["--non-interactive", OWN_DIRECTORY]).arg(std::path::absolute(dir)?);
    let output = sudo.stdin(Stdio::null()).output().context("cannot run sudo")?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or("no cause"));
    }
    Ok(())
}
