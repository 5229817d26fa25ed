//! Real implementations of the core's clock, controller link and wake-up timer.

use std::sync::Arc;
use std::time::Duration;

use controller::client::{CallContext, CallError as ClientError, ControllerClient};
use controller::internal::RunningClock;
use controller::rpc::MonotonicClock;
use controller::tasks::TaskGroup;
use protocol::RequestBody;
use replication::time::{Instant, Now};
use tokio::sync::Notify;

use crate::core::host::{CallError, ClientIdentity, Clock, ControllerLink, ControllerReply};

/// The system clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct RealClock(pub(super) MonotonicClock);

impl Clock for RealClock {
    fn now(&self) -> Now {
        self.0.now()
    }
}

impl Clock for RunningClock {
    fn now(&self) -> Now {
        RunningClock::now(self)
    }

    fn stalled(&self) -> Duration {
        RunningClock::stalled(self)
    }
}

/// Calls the active controller over gRPC, one task per call.
pub(super) struct RealControllerLink {
    client: ControllerClient,
    tasks: TaskGroup,
}

impl RealControllerLink {
    pub(super) fn new(client: ControllerClient) -> Self {
        Self { client, tasks: TaskGroup::current() }
    }

    fn send(
        &self,
        client: Option<(ClientIdentity, &str)>,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    ) {
        let (controller, mut context) = (self.client.clone(), self.client.own_context());
        if let Some((ClientIdentity { user, client_id }, address)) = client {
            let (principal, client_address) = (format!("User:{user}"), address.to_owned());
            context = CallContext { principal, client_id, client_address, ..context };
        }
        self.tasks.spawn("a controller request", async move {
            let response = controller.call_as(&context, version, &request, timeout).await;
            reply(response.map_err(|error| match error {
                ClientError::TimedOut { .. } => CallError::TimedOut,
                other => CallError::Failed(other.to_string()),
            }));
        });
    }
}

impl ControllerLink for RealControllerLink {
    fn call(
        &self,
        client: Option<ClientIdentity>,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    ) {
        self.send(client.map(|client| (client, "")), version, request, timeout, reply);
    }

    fn forward(
        &self,
        client: ClientIdentity,
        address: &str,
        version: i16,
        request: RequestBody,
        timeout: Duration,
        reply: ControllerReply,
    ) {
        self.send(Some((client, address)), version, request, timeout, reply);
    }
}

/// The deadline of the core's next tick. Any thread can make it earlier.
///
/// Only a deadline before the scheduled one wakes the tick task. Every delayed request registers a
/// deadline, and almost none of them is the earliest.
#[derive(Debug)]
pub(super) struct WakeUp {
    plan: parking_lot::Mutex<Plan>,
    notify: Notify,
}

#[derive(Debug, Default)]
struct Plan {
    /// The next scheduled tick or, during a tick, the earliest deadline requested since it began.
    earliest: Option<Instant>,
    /// Whether a tick is running. It picks up new deadlines when it ends.
    is_ticking: bool,
}

impl WakeUp {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self { plan: parking_lot::Mutex::default(), notify: Notify::new() })
    }

    /// Requests a tick no later than `at`.
    pub(super) fn by(&self, at: Instant) {
        let wake = {
            let mut plan = self.plan.lock();
            let earlier = plan.earliest.is_none_or(|known| at < known);
            if earlier {
                plan.earliest = Some(at);
            }
            earlier && !plan.is_ticking
        };
        if wake {
            self.notify.notify_one();
        }
    }

    /// Starts a tick, which satisfies all earlier requests.
    pub(super) fn begin(&self) {
        let mut plan = self.plan.lock();
        plan.earliest = None;
        plan.is_ticking = true;
    }

    /// Ends a tick. Returns the earlier of `next` and any deadline requested during the tick.
    pub(super) fn end(&self, next: Instant) -> Instant {
        let mut plan = self.plan.lock();
        plan.is_ticking = false;
        let due = plan.earliest.map_or(next, |requested| requested.min(next));
        plan.earliest = Some(due);
        due
    }

    /// Waits until an earlier tick is requested.
    pub(super) async fn changed(&self) {
        self.notify.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Waker};

    fn at(milliseconds: u64) -> Instant {
        Instant(Duration::from_millis(milliseconds))
    }

    fn is_woken(wake_up: &WakeUp) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        pin!(wake_up.changed()).poll(&mut context).is_ready()
    }

    #[test]
    fn only_an_earlier_deadline_wakes_the_task() {
        let wake_up = WakeUp::new();
        wake_up.begin();
        assert_eq!(wake_up.end(at(100)), at(100));
        wake_up.by(at(100));
        wake_up.by(at(5000));
        assert!(!is_woken(&wake_up));
        wake_up.by(at(99));
        assert!(is_woken(&wake_up));
    }

    #[test]
    fn deadline_requested_during_a_tick_is_kept_without_waking() {
        let wake_up = WakeUp::new();
        wake_up.begin();
        wake_up.by(at(50));
        wake_up.by(at(70));
        assert!(!is_woken(&wake_up));
        assert_eq!(wake_up.end(at(100)), at(50));
    }
}
