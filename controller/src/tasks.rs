//! Supervises the tasks and threads of one node.
//!
//! A panic can leave shared state half updated, and a dead task leaves a node that looks healthy
//! but makes no progress. So the first failure in a [`TaskGroup`] is fatal: its other tasks are not
//! polled again, and the node's owner learns the cause from [`TaskGroup::failed`].

use std::any::Any;
use std::fmt::Display;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::{JoinError, JoinHandle};

use crate::gate::Gate;

tokio::task_local! {
    static CURRENT: TaskGroup;
}

/// A task or thread that a node cannot run without has panicked or given up.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{task} failed: {cause}")]
pub struct TaskFailure {
    task: &'static str,
    cause: String,
}

/// The tasks and threads of one node, which fail together. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TaskGroup(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    runtime: Handle,
    gate: Option<Gate>,
    failure: OnceLock<TaskFailure>,
    failed: Notify,
}

impl TaskGroup {
    /// The group of the calling task, or a new group if it has none.
    ///
    /// # Panics
    /// If the caller is neither in a group nor on a tokio runtime.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_else(|_| {
            let (runtime, gate) = (Handle::current(), Gate::current());
            Self(Arc::new(Shared {
                runtime,
                gate,
                failure: OnceLock::new(),
                failed: Notify::new(),
            }))
        })
    }

    /// Makes this the [current](Self::current) group while `future` runs.
    pub fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    /// Spawns a supervised task, from any thread. `task` names it in a failure, such as "the
    /// heartbeat task". The result is `None` if the group failed first.
    pub fn spawn<T: Send + 'static>(
        &self,
        task: &'static str,
        future: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<Option<T>> {
        self.spawn_boxed(task, Box::pin(future))
    }

    /// Takes a boxed future so that tokio's task machinery is compiled once per result type.
    fn spawn_boxed<T: Send + 'static>(
        &self,
        task: &'static str,
        mut future: Pin<Box<dyn Future<Output = T> + Send>>,
    ) -> JoinHandle<Option<T>> {
        let group = self.clone();
        self.0.runtime.spawn(poll_fn(move |context| {
            if group.failure().is_some() {
                return Poll::Ready(None);
            }
            // A runtime polls some more tasks before it notices its shutdown and drops them.
            if group.gate().is_some_and(Gate::is_killed) {
                return Poll::Pending;
            }
            match group.run(task, || future.as_mut().poll(context)) {
                Ok(poll) => poll.map(Some),
                Err(_) => Poll::Ready(None),
            }
        }))
    }

    /// Runs `work` in this group on the calling thread.
    ///
    /// # Errors
    /// `work` panicked, which also fails the group.
    pub fn run<T>(&self, task: &'static str, work: impl FnOnce() -> T) -> Result<T, TaskFailure> {
        // The state that a panic leaves behind is not used again, because the node stops.
        catch_unwind(AssertUnwindSafe(|| CURRENT.sync_scope(self.clone(), work)))
            .map_err(|panic| self.fail(task, &format_args!("panic: {}", panic_message(&*panic))))
    }

    /// Fails the group. Returns its first failure, since later ones are usually consequences.
    pub fn fail(&self, task: &'static str, cause: &dyn Display) -> TaskFailure {
        let failure = self.0.failure.get_or_init(|| TaskFailure { task, cause: cause.to_string() });
        self.0.failed.notify_waiters();
        failure.clone()
    }

    /// The gate of the node, for its threads outside the runtime.
    pub(crate) fn gate(&self) -> Option<&Gate> {
        self.0.gate.as_ref()
    }

    /// The first failure, if there was one.
    pub fn failure(&self) -> Option<&TaskFailure> {
        self.0.failure.get()
    }

    /// Waits for the first failure.
    pub async fn failed(&self) -> TaskFailure {
        loop {
            let notified = self.0.failed.notified();
            match self.failure() {
                Some(failure) => return failure.clone(),
                None => notified.await,
            }
        }
    }
}

/// Continues a child task's panic in the supervised task that joined it. Returns `None` if the child
/// was cancelled.
pub fn propagate_panic<T>(joined: Result<T, JoinError>) -> Option<T> {
    match joined.map_err(JoinError::try_into_panic) {
        Ok(value) => Some(value),
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_cancelled)) => None,
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_failure_is_kept_and_stops_the_other_tasks() {
        let group = TaskGroup::current();
        let (wake, woken) = tokio::sync::oneshot::channel::<()>();
        let bystander = group.spawn("the bystander", woken);
        let offset = 7;
        group.spawn("the writer", async move { assert!(offset < 0, "bad offset {offset}") });
        assert_eq!(group.failed().await.to_string(), "the writer failed: panic: bad offset 7");
        assert_eq!(group.fail("the reader", &"a consequence"), group.failed().await);
        let _ = wake.send(());
        assert_eq!(bystander.await.unwrap(), None);
    }

    #[tokio::test]
    async fn nested_tasks_share_a_group_and_other_groups_are_unaffected() {
        let (group, other) = (TaskGroup::current(), TaskGroup::current());
        group.spawn("the parent", async {
            TaskGroup::current().spawn("the child", async {
                propagate_panic(tokio::task::spawn_blocking(|| panic!("broken")).await)
            });
        });
        assert_eq!(group.failed().await.to_string(), "the child failed: panic: broken");
        assert_eq!(other.spawn("a task", async { 1 }).await.unwrap(), Some(1));
    }

    #[tokio::test]
    async fn an_aborted_task_is_not_a_failure() {
        let group = TaskGroup::current();
        let task = group.spawn("a task", std::future::pending::<()>());
        task.abort();
        assert_eq!(propagate_panic(task.await), None);
        assert_eq!(group.failure(), None);
    }
}
