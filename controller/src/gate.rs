//! Freezes and kills the threads of a node that shares its process, and so cannot be sent a signal.
//!
//! The node's owner [installs](Gate::install) one [`Gate`] on every thread of the node's runtime.
//! Code that acts outside the runtime's worker takes [the current gate](Gate::current) and passes
//! it before each effect. A node in its own process has no gate.
//!
//! | thread | stops at |
//! |---|---|
//! | flusher, maintenance, cleaner, remote log | each file operation |
//! | sync and recovery threads, large appends | each file operation |
//! | streaming threads | each request and each send |
//! | controller | each step and each metadata write |
//! | request log and trace writers | each batch of lines |
//! | a connection or fetcher that left the worker to block | its return, before it sends |
//! | metrics and agent requests, name lookups | their results, which only the worker can send |

use std::cell::OnceCell;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

thread_local! {
    static CURRENT: OnceCell<Gate> = const { OnceCell::new() };
}

/// The node was killed, so the operation did not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node was killed")]
#[non_exhaustive]
pub struct Killed;

impl From<Killed> for io::Error {
    fn from(killed: Killed) -> Self {
        io::Error::other(killed)
    }
}

/// Blocks a node's threads while it is frozen, and fails their operations once it is killed. Cheap
/// to clone.
#[derive(Clone, Debug, Default)]
pub struct Gate(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    is_frozen: bool,
    is_killed: bool,
    /// Calls of [`Gate::run`] in progress.
    operations: usize,
}

impl Gate {
    /// The gate of the calling thread's node, if it has one.
    pub fn current() -> Option<Gate> {
        CURRENT.try_with(|gate| gate.get().cloned()).ok().flatten()
    }

    /// Makes this the calling thread's gate, unless it already has one.
    pub fn install(&self) {
        CURRENT.with(|gate| drop(gate.set(self.clone())));
    }

    /// Blocks while the node is frozen.
    ///
    /// # Errors
    /// The node was killed.
    pub fn pass(&self) -> Result<(), Killed> {
        self.open().map(drop)
    }

    /// Passes the gate and runs `operation`, which [`Gate::drain`] then waits for. It must be
    /// short, and must neither pass the gate again nor take a lock whose holder may do so.
    ///
    /// # Errors
    /// The node was killed.
    pub fn run<T>(&self, operation: impl FnOnce() -> T) -> Result<T, Killed> {
        self.open()?.operations += 1;
        let _operation = Operation(&self.0);
        Ok(operation())
    }

    /// Whether the node was killed. Never blocks.
    pub fn is_killed(&self) -> bool {
        self.0.state.lock().is_killed
    }

    /// Freezes or thaws the node.
    pub fn set_frozen(&self, is_frozen: bool) {
        self.0.state.lock().is_frozen = is_frozen;
        self.0.changed.notify_all();
    }

    /// Kills the node, whether or not it is frozen.
    pub fn kill(&self) {
        self.0.state.lock().is_killed = true;
        self.0.changed.notify_all();
    }

    /// Waits for the operations that began before a freeze or kill. Returns false on timeout.
    pub fn drain(&self, timeout: Duration) -> bool {
        let mut state = self.0.state.lock();
        self.0.changed.wait_while_for(&mut state, |state| state.operations > 0, timeout);
        state.operations == 0
    }

    fn open(&self) -> Result<MutexGuard<'_, State>, Killed> {
        let mut state = self.0.state.lock();
        self.0.changed.wait_while(&mut state, |state| state.is_frozen && !state.is_killed);
        if state.is_killed { Err(Killed) } else { Ok(state) }
    }
}

/// Ends an operation, even if it panics.
struct Operation<'a>(&'a Shared);

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.operations -= 1;
        if state.operations == 0 {
            self.0.changed.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BRIEFLY: Duration = Duration::from_millis(20);

    #[test]
    fn a_freeze_waits_for_operations_that_have_begun() {
        let gate = Gate::default();
        let drained = gate.run(|| {
            gate.set_frozen(true);
            gate.drain(BRIEFLY)
        });
        assert_eq!(drained, Ok(false));
        assert!(gate.drain(Duration::ZERO));
    }

    #[test]
    fn a_blocked_operation_runs_after_a_thaw_but_not_after_a_kill() {
        let thaw: fn(&Gate) = |gate| gate.set_frozen(false);
        for (release, expected) in [(thaw, Ok(7)), (Gate::kill, Err(Killed))] {
            let gate = Gate::default();
            gate.set_frozen(true);
            std::thread::scope(|scope| {
                let blocked = scope.spawn(|| gate.run(|| 7));
                std::thread::sleep(BRIEFLY);
                assert!(!blocked.is_finished());
                release(&gate);
                assert_eq!(blocked.join().unwrap(), expected);
            });
        }
    }
}
