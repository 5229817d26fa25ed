//! Splits the journal among the services, and decides for all of them together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use testkit::model::internal::{ApiKey, Call, program_calls};
use testkit::model::journal::{Entry, Event, Page};

use super::activity::Activity;
use super::decision::{Decision, Input, Life, Situation};
use crate::application::instances::Instances;
use crate::output::End;

/// One service of the program.
#[derive(Debug, Default)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) activity: Activity,
    /// `None` before the logs were read.
    pub(super) input: Option<Input>,
    /// The restarts since a fault last hit, was repaired, or an offset was committed.
    pub(super) futile_restarts: usize,
}

impl Service {
    /// The regular instances that are not running. While others are, only those that have failed.
    pub(super) fn down(&self, instances: &Instances) -> Vec<String> {
        let is_running = instances.alive().any(|it| it.instance.service == self.name);
        let mut names = instances.command().instance_names(&self.name);
        names
            .retain(|name| !is_running || instances.latest(name).is_some_and(|it| it.has_failed()));
        names
    }

    pub(super) fn life(&self, instances: &Instances, may_restart: bool) -> Life {
        let (activity, is_application) = (&self.activity, instances.command().is_application());
        let alive = Vec::from_iter(instances.alive().filter(|it| it.instance.service == self.name));
        match alive[..] {
            [] if activity.has_succeeded => Life::Succeeded,
            [] => Life::Failed,
            _ if is_application && may_restart && !self.down(instances).is_empty() => Life::Failed,
            _ if activity.connected_at.is_some() || activity.has_fetched => Life::Running,
            // A service may connect only when it has work, or never.
            _ if is_application
                && !activity.consumes()
                && !alive.iter().any(|it| it.is_starting()) =>
            {
                Life::Running
            }
            [_, _, ..] if !is_application => Life::Running,
            _ => Life::Starting,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Services {
    pub(super) all: Vec<Service>,
    /// The output topics, if the step selects some.
    selected: BTreeSet<String>,
    /// The sum of [`Activity::milestones`] when the futile restarts were last reset.
    milestones: u64,
    /// On the journal's clock, when an instance last changed, or a request that a fault hit ended.
    pub(super) last_hit: Duration,
    /// The topics that steps or the workload have written, and whether the program had been started.
    fed: BTreeMap<String, bool>,
    is_started: bool,
    /// When the last `supervise` step was due to end, and the time of start-ups that none has counted.
    pub(super) schedule: Option<Instant>,
    pub(super) uncounted: Duration,
}

impl Services {
    pub(super) fn new(instances: &Instances, selected: BTreeSet<String>) -> Self {
        let names = instances.command().service_names();
        let all = names.map(|name| Service { name: name.to_owned(), ..Service::default() });
        Self { all: all.collect(), selected, ..Self::default() }
    }

    /// The topics that may be input which no service has got to. A pattern finds a late one only
    /// when the client next refreshes its metadata.
    pub(super) fn undiscovered(&self) -> BTreeSet<String> {
        let is_undiscovered = |(topic, is_late): &(&String, &bool)| {
            let is_used = |it: &Activity| {
                let is_assigned = it.history.groups().values().any(|it| it.topics.contains(*topic));
                is_assigned || it.fetched.contains(*topic) || it.written.contains(*topic)
            };
            let is_named = |it: &Activity| it.named.contains(*topic);
            !self.activities().any(is_used) && (**is_late || self.activities().any(is_named))
        };
        self.fed.iter().filter(is_undiscovered).map(|(topic, _)| topic.clone()).collect()
    }

    pub(super) fn activities(&self) -> impl Iterator<Item = &Activity> {
        self.all.iter().map(|it| &it.activity)
    }

    /// The latest of the services' times.
    pub(super) fn latest(&self, time: impl Fn(&Activity) -> Duration) -> Duration {
        self.activities().map(time).max().unwrap_or_default()
    }

    /// Restarts the clocks. After a repair, restarts are worth trying again.
    pub(super) fn disturb(&mut self, now: Duration, is_repair: bool) {
        for service in &mut self.all {
            service.activity.disturb(now);
            service.futile_restarts *= usize::from(!is_repair);
        }
    }

    /// See [`Activity::is_orphaned_transaction`]. Services can have a transactional id in common.
    pub(super) fn is_orphaned_transaction(&self, id: &str) -> Option<bool> {
        self.activities().filter_map(|it| it.is_orphaned_transaction(id)).min()
    }

    /// The index of an entry's service. One of unknown origin counts for the first.
    fn index_of(&self, entry: &Entry) -> usize {
        self.all.iter().position(|it| entry.sender.service.as_ref() == Some(&it.name)).unwrap_or(0)
    }

    /// Takes account of a page of the journal. Returns whether a write is in flight.
    pub(super) fn observe(&mut self, page: &Page, now: Duration) -> bool {
        let calls = program_calls(&page.entries).chain(program_calls(&page.pending));
        let writes = calls.filter(|it| it.api == ApiKey::Produce && !self.selected.is_empty());
        for topic in writes.flat_map(Call::parts).map(|it| &it.partition.topic) {
            if !self.selected.contains(topic) {
                self.all.iter_mut().for_each(|it| _ = it.activity.ignored.insert(topic.clone()));
            }
        }
        let is_hit = |it: &&Entry| {
            matches!(it.event, Event::Program { .. })
                || it.request().is_some_and(|it| !it.faults.is_empty())
        };
        self.last_hit =
            page.entries.iter().filter(is_hit).map(Entry::at).fold(self.last_hit, Duration::max);
        for entry in &page.entries {
            self.is_started |= matches!(entry.event, Event::Program { .. });
            let write = Call::of(entry).filter(|call| call.api == ApiKey::Produce);
            for batch in
                write.filter(|_| !entry.is_from_program()).into_iter().flat_map(Call::parts)
            {
                self.fed.insert(batch.partition.topic.clone(), self.is_started);
            }
            let own = self.index_of(entry);
            for (index, service) in self.all.iter_mut().enumerate() {
                if index == own || matches!(entry.event, Event::Step { .. }) {
                    service.activity.observe(entry, now);
                }
            }
        }
        let milestones = self.activities().map(|it| it.milestones).sum();
        if std::mem::replace(&mut self.milestones, milestones) != milestones {
            self.all.iter_mut().for_each(|it| it.futile_restarts = 0);
        }
        let pending =
            Vec::from_iter(program_calls(&page.pending).map(|it| (self.index_of(it.entry), it)));
        let writing = self.all.iter_mut().enumerate().map(|(index, service)| {
            let own = pending.iter().filter(|it| it.0 == index).map(|it| it.1);
            service.activity.observe_pending(own, now)
        });
        writing.fold(false, |any, next| any | next)
    }
}

/// The decision for the whole program, with the index of the service that it is about. The program
/// has not finished while its workload `is_pending`.
pub(super) fn decide(situations: &[Situation], is_pending: bool) -> (Decision, usize) {
    let first =
        |wanted| situations.iter().position(|it| it.decide() == wanted).map(|at| (wanted, at));
    // The others would wait forever for a service that is not restarted.
    let gone = situations.iter().position(|it| {
        it.life == Life::Failed && !it.may_restart && it.decide() == Decision::Finished
    });
    let failing = situations
        .iter()
        .position(|it| is_pending && it.life == Life::Failed && it.decide() == Decision::Stuck);
    (first(Decision::Restart))
        .or(gone.map(|at| (Decision::Finished, at)))
        .or(failing.map(|at| (Decision::Stuck, at)))
        .or(first(Decision::Wait))
        .or(is_pending.then_some((Decision::Wait, 0)))
        .or(first(Decision::Stuck))
        .unwrap_or((Decision::Finished, 0))
}

/// How the program has ended: as the service that has fared worst.
pub(super) fn end(situations: &[Situation]) -> End {
    let ends = Vec::from_iter(situations.iter().map(|it| it.end(it.decide())));
    let mut worst = [End::KeptFailing, End::Failed, End::Stalled].into_iter();
    worst.find(|it| ends.contains(it)).unwrap_or(End::Finished)
}
