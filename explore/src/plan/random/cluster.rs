//! Draws what happens to brokers, groups and instances at a request.

use protocol::ApiKey;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};
use scenarios::internal::PAUSED_TRANSACTION;
use testkit::model::action::Cut;
use testkit::model::{Action, ClientFault, Target};

use super::pattern::ClusterPattern::{self, *};
use super::{Draw, Drawn, RUN_MS, Role, WAIT_MS};
use crate::behavior::Site;
use crate::plan::placement::move_coordinator;
use crate::plan::step::Step::{self, Cluster};
use crate::plan::step::{Effect, pause, release, sleep};
use crate::plan::topology::MAX_GATHERED_PARTITIONS;

/// The time in which a broker that has returned catches up, or an instance shuts down.
const CATCH_UP_MS: u64 = 1500;

impl Drawn {
    /// Makes its steps follow those of `outage`, during which no request could start them.
    fn during(self, mut outage: Self) -> Self {
        outage.effect.steps.extend(self.effect.steps);
        Self { text: format!("{}, and {}", outage.text, self.text), ..outage }
    }
}

impl Draw<'_> {
    /// Whether the episode can have such a fault now.
    pub(super) fn is_possible(&self, pattern: ClusterPattern) -> bool {
        let is_busy = self.at_ms < self.brokers_busy_ms;
        match pattern {
            // One broker fails at a time, and a fault that may never be hit must not reserve that.
            BrokerStop | BrokerCrash | DeposedLeader => !is_busy && self.role == Role::First,
            Scaling => self.at_ms >= self.scaled_until_ms,
            Outage | Sigterm | Crash => true,
            // These steps would wait for a broker that only a later step brings back.
            _ => !is_busy || (!self.has_rack_failed && self.topology.can_do_without_a_broker()),
        }
    }

    /// A fault at the next request of `api`.
    pub(super) fn cluster_fault(&mut self, pattern: ClusterPattern, api: ApiKey) -> Option<Drawn> {
        let Drawn { mut effect, text, duration_ms } = match pattern {
            BrokerStop | BrokerCrash | DeposedLeader => self.fail_broker(pattern),
            Outage => self.outage(),
            Sigterm if self.chance(0.33) => self.change_instances(pattern)?.during(self.outage()),
            Scaling | Sigterm | Crash => self.change_instances(pattern)?,
            _ => self.change_roles(pattern)?,
        };
        effect.fault = effect.fault.api(api.name()).skip(self.skip(api));
        let request = match effect.fault.skip {
            0 => format!("the next {}", api.name()),
            skip => format!("{} number {}", api.name(), skip + 1),
        };
        let moment = match self.rng.random_range(0..3) {
            choice if choice == 0 || self.role == Role::DuringHold => "just before",
            1 => {
                effect = effect.after();
                "before the response to"
            }
            _ => {
                let delivery = [release(&self.name()), sleep(self.log_uniform(1..=200))];
                effect.steps.splice(..0, delivery);
                effect = effect.after();
                "just after the response to"
            }
        };
        Some(Drawn { effect, text: format!("{text} {moment} {request}"), duration_ms })
    }

    /// Most failures are over in seconds, but some outlast a client's retries.
    fn failure_ms(&mut self) -> u64 {
        let range = if self.is_long(0.25) { 8000..=*RUN_MS.end() } else { 1000..=8000 };
        self.log_uniform(range)
    }

    fn fail_broker(&mut self, pattern: ClusterPattern) -> Drawn {
        let (broker, duration_ms) = (self.focus.broker, self.failure_ms());
        let cluster = self.topology.input.cluster();
        let rack = cluster.rack_of(broker).filter(|_| !cluster.rack_names.is_empty());
        let has_others =
            self.topology.brokers().into_iter().any(|other| cluster.rack_of(other) != rack);
        let rack = rack.filter(|_| has_others && self.chance(0.5));
        let subject =
            rack.as_ref().map_or(format!("broker {broker}"), |rack| format!("rack {rack}"));
        self.has_rack_failed = rack.is_some();
        let target = rack.map_or(broker.into(), Target::Rack);
        let start = Cluster(Action::Start(target.clone()));
        let (action, undo, mut text) = match pattern {
            BrokerStop => (Action::Stop(target), start, "stop"),
            BrokerCrash => (Action::Kill(target), start, "kill"),
            _ => {
                let (mut cut, name) = (Cut::default(), format!("{}-cut", self.name()));
                (cut.from, cut.name) = (Some(target), Some(name.clone()));
                (Action::Cut(cut), release(&name), "isolate")
            }
        };
        let mut effect = Effect { undo: vec![undo], ..pause([Cluster(action)]) };
        // A program may know only the first broker.
        let can_stay = pattern == BrokerCrash
            && !self.has_rack_failed
            && broker != self.topology.brokers()[0]
            && self.topology.can_do_without_a_broker();
        self.brokers_busy_ms = self.until_ms(duration_ms) + CATCH_UP_MS;
        if can_stay && self.chance(0.5) {
            (effect.undo, effect.is_lasting) = (Vec::new(), true);
            (self.brokers_busy_ms, text) = (u64::MAX, "kill and leave down");
        }
        Drawn { effect, text: format!("{text} {subject}"), duration_ms }
    }

    fn outage(&mut self) -> Drawn {
        let name = format!("{}-outage", self.name());
        let (mut fault, mut subject) =
            (ClientFault::unreachable().named(&name), "every broker".into());
        if self.chance(0.33) {
            let broker = self.focus.broker;
            (fault, subject) = (fault.node(broker), format!("broker {broker}"));
        }
        let effect = pause([Cluster(Action::ClientFault(fault))]);
        Drawn {
            effect: Effect { undo: vec![release(&name)], ..effect },
            text: format!("make {subject} unreachable"),
            duration_ms: self.failure_ms(),
        }
    }

    fn change_roles(&mut self, pattern: ClusterPattern) -> Option<Drawn> {
        let behavior = self.topology.behavior;
        let (actions, text) = match pattern {
            LeaderMove => {
                let (topic, partitions, index) = self.focus.topic?;
                self.topology.replication_factor(topic).filter(|replicas| *replicas > 1)?;
                let (indexes, text) = if self.chance(0.5) {
                    (0..partitions.min(MAX_GATHERED_PARTITIONS), format!("leaders of {topic}"))
                } else {
                    (index..index + 1, format!("leader of {topic}-{index}"))
                };
                let moves = indexes.map(|index| Action::move_leader(topic, index, None));
                (moves.collect(), format!("move the {text}"))
            }
            CoordinatorMove => {
                let keys = self.sites().filter_map(Site::coordinator);
                let key =
                    keys.choose(&mut self.rng).filter(|_| self.topology.can_move_coordinators())?;
                (vec![move_coordinator(key, None)], format!("move the coordinator of {}", key.1))
            }
            ExpiredMember => {
                let group =
                    behavior.groups.choose(&mut self.rng).filter(|_| behavior.consumes())?;
                (vec![Action::expire_members(group)], format!("expire the members of {group}"))
            }
            _ => {
                let ids = self.sites().filter_map(|site| site.transaction.as_deref());
                let id = ids.filter(|id| *id != PAUSED_TRANSACTION).choose(&mut self.rng)?;
                (vec![Action::expire_transaction(id)], format!("time out the transaction of {id}"))
            }
        };
        Some(Drawn {
            effect: pause(actions.into_iter().map(Cluster)),
            text,
            duration_ms: self.wait_ms,
        })
    }

    fn change_instances(&mut self, pattern: ClusterPattern) -> Option<Drawn> {
        let (behavior, mut duration_ms) = (self.topology.behavior, self.wait_ms);
        let (name, replace) = (behavior.service.clone(), behavior.is_restarted());
        let (effect, text) = match pattern {
            Scaling if behavior.consumes() && !behavior.groups.is_empty() => {
                let name = behavior.second_instance();
                let leave = Step::TerminateCommand { name: Some(name.clone()), replace: false };
                let join = pause([Step::StartCommand { name }]);
                duration_ms = behavior.start_time.as_millis() as u64
                    + self.rng.random_range(1000..=3 * WAIT_MS);
                self.scaled_until_ms = self.until_ms(duration_ms) + CATCH_UP_MS;
                (Effect { undo: vec![leave], ..join }, "start a second instance")
            }
            Sigterm if replace => (
                pause([Step::TerminateCommand { name, replace }]),
                "replace the program after SIGTERM",
            ),
            Sigterm if !self.plans.has_check => {
                (pause([Step::TerminateCommand { name, replace }]), "send SIGTERM to the program")
            }
            Crash if replace => (pause([Step::KillCommand]), "crash the program"),
            _ => return None,
        };
        Some(Drawn { effect, text: text.to_owned(), duration_ms })
    }
}
