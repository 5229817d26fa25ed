//! One start of an instance, with its part of the journal.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{ApiKey, ErrorCode};
use scenarios::internal::Lifetime;
use scenarios::output::is_fatal_produce_error;
use testkit::model::internal::{Call, ClientHistory, MAIN_SERVICE, Part, is_change, program_calls};
use testkit::model::journal::{Entry, Event, ProgramChange, has_failed};

use crate::explain::Recording;
use crate::plan::is_recoverable;

/// Failures that last longer are not brief. Load can only lengthen them, and so causes no warning.
const BRIEF: Duration = Duration::from_secs(5);

pub(super) struct Life<'a> {
    pub(super) recording: &'a Recording,
    /// The history of the whole run.
    pub(super) clients: &'a ClientHistory,
    pub(super) lifetime: &'a Lifetime,
    /// Its requests, in the order of their ends.
    pub(super) calls: Vec<Call<'a>>,
    /// When it wrote or acknowledged records, or read or committed others than the last time.
    pub(super) progress: Vec<Duration>,
    /// The divisor of the limits on requests and CPU time.
    pub(super) margin: u64,
}

impl<'a> Life<'a> {
    pub(super) fn new(
        recording: &'a Recording,
        clients: &'a ClientHistory,
        lifetime: &'a Lifetime,
        margin: u64,
    ) -> Self {
        let (calls, progress) = (Vec::new(), Vec::new());
        let mut life = Self { recording, clients, lifetime, calls, progress, margin };
        life.calls =
            program_calls(&recording.journal).filter(|call| life.owns(call.entry)).collect();
        let mut last = BTreeMap::new();
        let mut is_progress = |part: &Part<'_>| match part.call.api {
            _ if !part.is_done() => false,
            ApiKey::Produce => true,
            _ if !part.partition.acknowledgements.is_empty() => true,
            api if part.call.is_write() || !part.offsets().is_empty() => {
                last.insert((api, part.id()), part.offsets()) != Some(part.offsets())
            }
            _ => false,
        };
        life.progress =
            life.parts().filter(&mut is_progress).map(|part| part.call.ended()).collect();
        life
    }

    /// An entry of unknown origin counts for every instance that it could be from.
    pub(super) fn owns(&self, entry: &Entry) -> bool {
        let Lifetime { name, service, from, until, .. } = self.lifetime;
        (from..=until).contains(&&entry.started())
            && entry.sender.instance.as_ref().is_none_or(|instance| instance == name)
            && entry.sender.service.as_ref().is_none_or(|own| own == service)
    }

    pub(super) fn parts(&self) -> impl Iterator<Item = Part<'a>> {
        self.calls.iter().flat_map(|call| call.parts())
    }

    /// Names it at the start of a sentence.
    pub(super) fn subject(&self) -> String {
        match self.lifetime.name.as_str() {
            MAIN_SERVICE => "The program".to_owned(),
            name => format!("The instance {name}"),
        }
    }

    pub(super) fn has_progress(&self, after: Duration, until: Duration) -> bool {
        let next = self.progress.get(self.progress.partition_point(|at| *at <= after));
        next.is_some_and(|at| *at <= until)
    }

    /// The positions of its SIGTERM and of its end.
    pub(super) fn end(&self) -> Vec<usize> {
        let is_own = |entry: &Entry| matches!(&entry.event, Event::Program { name, .. } if *name == self.lifetime.name);
        let own = self.recording.journal.iter().enumerate().filter(|(_, entry)| is_own(entry));
        let stop = own
            .clone()
            .find(|(_, entry)| self.owns(entry) && is_change(entry, ProgramChange::Stopped));
        let end = own.clone().find(|(_, entry)| entry.at() >= self.lifetime.until);
        stop.into_iter().chain(end).map(|(position, _)| position).collect()
    }

    /// The failures that it lived to see, and that runs without faults do not have.
    pub(super) fn failures(&self) -> impl DoubleEndedIterator<Item = Call<'a>> {
        let is_seen = |call: &Call<'_>| call.ended() < self.lifetime.until;
        self.calls
            .iter()
            .copied()
            .filter(is_seen)
            .filter(|call| self.recording.is_new_failure(*call))
    }

    /// The failure that may have ended it. One that leaves its group after a failure is ending already.
    pub(super) fn last_failure(&self) -> Option<Call<'a>> {
        let began_end = |call: &Call<'_>| {
            self.stopped_at().is_none() && !self.has_progress(call.ended(), Duration::MAX)
        };
        let earlier = self.failures().rfind(|call| !call.is_leave());
        earlier.filter(began_end).or_else(|| self.failures().next_back())
    }

    pub(super) fn was_frozen(&self) -> bool {
        let is_freeze = |entry: &Entry| self.owns(entry) && is_change(entry, ProgramChange::Frozen);
        self.recording.journal.iter().any(is_freeze)
    }

    /// When it was sent SIGTERM.
    pub(super) fn stopped_at(&self) -> Option<Duration> {
        let is_stop = |entry: &&Entry| self.owns(entry) && is_change(entry, ProgramChange::Stopped);
        self.recording.journal.iter().find(is_stop).map(Entry::at)
    }

    /// Whether a failure, and the earlier ones that it had not overcome, were brief and retriable.
    pub(super) fn is_brief(&self, last: Call<'a>) -> bool {
        let is_overcome = |failure: &Call<'_>| {
            let is_retry = |call: &&Call<'_>| {
                (call.api, call.entry.node) == (failure.api, failure.entry.node)
                    && call.succeeded()
                    && call.started() >= failure.ended()
                    && failure.parts().all(|part| call.parts().any(|it| it.has_partition_of(part)))
            };
            let retry = self.calls.iter().find(is_retry);
            retry.is_some_and(|retry| self.has_progress(retry.ended(), last.started()))
        };
        let earlier = self.failures().take_while(|failure| failure.position <= last.position);
        let failures = Vec::from_iter(earlier.filter(|failure| !is_overcome(failure)));
        let is_related = |earlier: &Call<'_>, later: &Call<'_>| {
            later.started() < earlier.ended() + BRIEF
                || !self.has_progress(earlier.ended(), later.started())
        };
        let series = failures.chunk_by(is_related).next_back().into_iter().flatten();
        let began = series.map(|call| call.started()).fold(last.started(), Duration::min);
        // A refused connection leaves nothing in the journal, so only a success shows an outage's end.
        let is_recovery = |call: &&Call<'_>| {
            call.api == last.api && call.succeeded() && call.started() >= last.ended()
        };
        let recovered =
            self.calls.iter().find(is_recovery).map_or(self.lifetime.until, |call| call.started());
        let is_wait = |call: &&Call<'_>| {
            let is_rebalance = matches!(call.api, ApiKey::JoinGroup | ApiKey::SyncGroup);
            let is_disturbed =
                has_failed(call) || !call.errors.is_empty() || !call.faults.is_empty();
            (is_rebalance || is_disturbed) && !call.is_leave() && call.started() < recovered
        };
        let waits = self.calls.iter().filter(is_wait).map(|call| call.ended().min(recovered));
        let waited = waits.fold(last.ended(), Duration::max);
        let ended = if self.recording.was_reachable { waited } else { recovered };
        // Clients disagree on whether a corrupt batch is retriable.
        let is_final = |call: &Call<'_>| {
            call.errors
                .iter()
                .any(|error| is_fatal_produce_error(error) && !is_recoverable(call.api, error))
                || call.has_error(ErrorCode::CorruptMessage)
        };
        // A client probes for versions and topics, and expects those errors.
        let is_counted = |call: &Call<'_>| !call.is_lookup() || !call.faults.is_empty();
        let mut recent =
            self.calls.iter().filter(|call| call.ended().saturating_add(BRIEF) >= began);
        let mut failed = recent.clone().filter(|call| has_failed(call) && is_counted(call));
        let is_long = |call: &Call<'_>| {
            call.faults.iter().any(|hit| self.recording.long_faults.contains(&hit.id))
        };
        let is_excused = recent.any(is_long) || failed.any(is_final) || self.was_frozen();
        ended.saturating_sub(began) < BRIEF && !is_excused
    }

    /// Shows `visit` each of its requests with the history before that, until it returns a result.
    pub(super) fn replay<T>(
        &self,
        mut visit: impl FnMut(&ClientHistory, Call<'a>) -> Option<T>,
    ) -> Option<T> {
        let (mut history, mut own) = (ClientHistory::default(), self.calls.iter().peekable());
        program_calls(&self.recording.journal).find_map(|call| {
            let is_own = own.next_if(|next| next.position == call.position).is_some();
            let result = is_own.then(|| visit(&history, call)).flatten();
            history.add(call.position, call.entry);
            result
        })
    }
}
