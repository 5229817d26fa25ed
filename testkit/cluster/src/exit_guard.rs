//! Cleans up after this process even if it is killed, when no destructor runs.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// A shell that waits on a pipe from this process, and runs a script if the pipe closes. Dropping
/// the guard cancels the script. The guard does nothing if no shell can be started.
#[derive(Debug)]
pub struct ExitGuard(Option<Child>);

impl ExitGuard {
    /// Starts the guard. The script receives `arguments` as `$1`, `$2` and so on.
    pub fn new(script: &str, arguments: &[&OsStr]) -> ExitGuard {
        let mut shell = Command::new("sh");
        // A group with a stopped process gets SIGHUP when its parent dies.
        shell.args(["-c", &format!("trap '' HUP; read end; {script}"), "sh"]).args(arguments);
        // Its own process group keeps Ctrl-C from reaching it.
        shell.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        ExitGuard(shell.spawn().ok())
    }

    /// The guard's process group, which other processes can join, or 0 if it has none.
    pub(crate) fn process_group(&self) -> i32 {
        self.0.as_ref().map_or(0, |shell| shell.id() as i32)
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        if let Some(shell) = &mut self.0 {
            let _ = shell.kill().and_then(|()| shell.wait());
        }
    }
}
