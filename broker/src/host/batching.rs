//! Completes the followers' satisfied fetches once the worker has run its other ready tasks.

use std::sync::Arc;

use tokio::sync::Notify;

use crate::core::Broker;

/// Turns batching on, and returns the task that it needs.
pub(super) fn start(core: &Broker) -> impl Future<Output = ()> + use<> {
    let (replicas, ready) = (Arc::clone(&core.replicas), Arc::new(Notify::new()));
    let notify = Arc::clone(&ready);
    replicas.batch_follower_fetches(Box::new(move || notify.notify_one()));
    async move {
        loop {
            ready.notified().await;
            // From tokio 1.50 on, a task that blocks in place cannot hold this one up.
            tokio::task::yield_now().await;
            replicas.complete_ready_fetches();
        }
    }
}
