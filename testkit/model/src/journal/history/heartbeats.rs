//! Decides from the requests of one instance whether its heartbeats have stopped.

use std::time::Duration;

use protocol::ApiKey;

use super::{Call, Part};

/// A member that completes this many fetches after five default heartbeat intervals was not starved.
const SILENT_FETCHES: usize = 10;
const SILENCE: Duration = Duration::from_secs(15);
/// A client that sends its first heartbeat sooner may not have waited for its interval.
const MIN_FIRST_WAIT: Duration = Duration::from_secs(1);

/// The first time from a successful heartbeat to the next of its generation. No request has that
/// setting, and a retry or a rebalance in between would hide it. If there is no such pair because the
/// first heartbeat failed, it is the time from the assignment to that one.
pub fn heartbeat_interval<'a>(calls: impl Iterator<Item = Call<'a>> + Clone) -> Option<Duration> {
    let mut heartbeats = calls
        .clone()
        .filter(|call| matches!(call.api, ApiKey::Heartbeat | ApiKey::ConsumerGroupHeartbeat));
    let mut times =
        heartbeats.clone().flat_map(|call| call.times().map(move |at| (call, at))).peekable();
    let pair = std::iter::from_fn(|| Some((times.next()?, *times.peek()?)))
        .find(|((call, _), (next, _))| call.succeeded() && call.generation == next.generation);
    if let Some(((_, from), (_, until))) = pair {
        return Some(until.saturating_sub(from));
    }
    let first = heartbeats.next().filter(|call| !call.succeeded())?;
    let assignments = calls.filter(|call| call.assignment.is_some());
    let wait = assignments.filter_map(|call| first.started().checked_sub(call.ended())).min()?;
    (wait >= MIN_FIRST_WAIT).then_some(wait)
}

/// A time in which a member went on fetching its assignment without a heartbeat.
#[derive(Clone, Copy, Debug)]
pub struct Silence<'a> {
    pub group: &'a str,
    /// Its last contact with its coordinator.
    pub contact: Call<'a>,
    /// The fetch that completes the evidence.
    pub fetch: Call<'a>,
    /// How long it was allowed to be silent, and when that time was over.
    pub limit: Duration,
    pub exceeded_at: Duration,
}

impl<'a> Silence<'a> {
    /// If the instance may have been frozen, the time between its commits shows nothing.
    pub fn of(
        calls: impl DoubleEndedIterator<Item = Call<'a>> + Clone,
        was_frozen: bool,
    ) -> Option<Self> {
        let joined = calls.clone().rfind(|call| call.assignment.is_some() || call.is_leave())?;
        let contact = calls.clone().filter(is_contact).max_by_key(|call| call.last_ended())?;
        let limit = SILENCE.max(heartbeat_interval(calls.clone())? * 3);
        // Between two undisturbed commits, it could have sent one too, so a later contact excuses nothing.
        let contacts = calls.clone().filter(is_contact);
        let as_member = contacts.filter(|it| !it.is_commit() && it.api != ApiKey::FindCoordinator);
        let period = as_member.map(Call::last_ended).max()?..contact.started();
        let between = calls.clone().filter(|call| period.contains(&call.started()));
        let between = Vec::from_iter(between.filter(|call| call.is_commit() || is_contact(call)));
        let is_undisturbed =
            |call: &Call<'_>| call.api == ApiKey::OffsetCommit && !is_contact(call);
        let undisturbed =
            between.array_windows().filter(|pair| !was_frozen && pair.iter().all(is_undisturbed));
        let unused =
            undisturbed.map(|[one, next]| next.started().saturating_sub(one.ended())).sum();
        let exceeded_at = contact.last_ended().checked_add(limit.saturating_sub(unused))?;
        let is_assigned = |part: Part<'_>| {
            joined.assignment.iter().flatten().any(|it| it.topic == part.partition.topic)
        };
        let mut fetches =
            calls.filter(|call| call.api == ApiKey::Fetch && call.parts().any(is_assigned));
        let mut late = 0;
        let fetch = fetches.find(|call| {
            let times = call.times().rev().take_while(|at| *at > exceeded_at);
            late += times.take(SILENT_FETCHES).count();
            late >= SILENT_FETCHES
        })?;
        Some(Self { group: joined.request.group.as_deref()?, contact, fetch, limit, exceeded_at })
    }
}

/// A client that waits for its coordinator, or looks for it, cannot send heartbeats.
fn is_contact(call: &Call<'_>) -> bool {
    match call.is_commit() {
        true => !call.succeeded() || !call.faults.is_empty(),
        false => call.api == ApiKey::FindCoordinator || call.group.is_some(),
    }
}
