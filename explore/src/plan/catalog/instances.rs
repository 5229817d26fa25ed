//! The single faults that crash, freeze, replace or add an instance of the program.

use protocol::ApiKey;
use testkit::model::Action;

use super::Catalog;
use crate::behavior::{Behavior, is_for_group_coordinator};
use crate::plan::Category::*;
use crate::plan::step::Step::{self, Cluster, FreezeCommand, KillCommand, ThawCommand};
use crate::plan::step::{Effect, pause, release, sleep};

/// How long two instances share the work before the second leaves.
const SHARED_MS: u64 = 1000;
/// Outlasts the default heartbeat interval, after which a member has heard of a rebalance.
const HEARTBEAT_MS: u64 = 4000;
/// How long a request is held after SIGTERM.
const SHUTDOWN_MS: u64 = 1500;

impl Catalog<'_> {
    pub(super) fn crash(&mut self, rank: usize, text: &str, effect: Effect) {
        if self.topology.behavior.is_restarted() {
            self.add(rank, Crash, text, effect.discarded());
        }
    }

    pub(super) fn crash_before(&mut self, rank: usize) {
        self.crash(rank, "crash the program just before @", pause([KillCommand]));
    }

    pub(super) fn crash_after(&mut self, rank: usize) {
        self.crash(rank, "crash the program just after @", pause([KillCommand]).after());
    }

    /// A service that sends no request is crashed and frozen at those of another.
    pub(super) fn bystander(&mut self, service: &str) {
        let name = || service.to_owned();
        self.add(
            1,
            Crash,
            &format!("crash {service} at @"),
            pause([Step::KillNamed { name: name() }]),
        );
        let steps =
            [Step::FreezeNamed { name: name() }, sleep(2000), Step::ThawNamed { name: name() }];
        self.add(30, Freeze, &format!("freeze {service} for 2 s at @"), pause(steps));
    }

    /// The group that the program is a member of when it sends this request.
    fn group(&self) -> Option<String> {
        let behavior = self.topology.behavior;
        let named = self.site.group.as_ref().filter(|it| behavior.groups.contains(it));
        let first = behavior.groups.first().filter(|_| !is_for_group_coordinator(self.site.api));
        named.or(first).filter(|_| behavior.consumes()).cloned()
    }

    pub(super) fn expire_members(&mut self, rank: usize) {
        let Some(group) = self.group() else { return };
        let action = Action::expire_members(&group);
        self.before(rank, Rebalance, "expire the consumer's session", action);
    }

    /// The steps that start a second instance, and give it the time that the first worked for.
    fn second_instance(&self, min_ms: u64) -> [Step; 3] {
        let Behavior { busy_time, start_time, .. } = self.topology.behavior;
        let busy_ms = busy_time.saturating_sub(*start_time).as_millis() as u64;
        let sleep_ms = (busy_ms * 3 / 2).next_multiple_of(1000).clamp(min_ms, 20_000);
        let name = || self.topology.behavior.second_instance();
        [Step::StartCommand { name: name() }, Step::AwaitCommand { name: name() }, sleep(sleep_ms)]
    }

    pub(super) fn add_member(&mut self, rank: usize) {
        if self.group().is_some() {
            let [start, join, wait] = self.second_instance(HEARTBEAT_MS);
            let leave = Step::TerminateCommand {
                name: Some(self.topology.behavior.second_instance()),
                replace: false,
            };
            let steps = [start, join, wait, release("scaling"), sleep(SHARED_MS), leave];
            let text = "start a second instance during @, and stop it later";
            self.add(rank, Scaling, text, pause(steps).named("scaling"));
        }
    }

    /// The request is lost in the end, so that a shutdown which does not wait for it loses its records.
    pub(super) fn deploy(&mut self, rank: usize) {
        if self.topology.behavior.is_restarted() {
            let stop = Step::TerminateCommand { name: None, replace: true };
            let (text, effect) = match self.site.api {
                ApiKey::Fetch | ApiKey::ShareFetch => (
                    "send SIGTERM to the program just after @, and replace it",
                    pause([release("deployment"), sleep(50), stop]).named("deployment"),
                ),
                _ => (
                    "send SIGTERM to the program during @, and replace it",
                    pause([sleep(200), stop, sleep(SHUTDOWN_MS)]).discarded(),
                ),
            };
            self.add(rank, Deployment, text, effect);
        }
    }

    /// A group member becomes a zombie: it resumes after another instance has taken over its work.
    pub(super) fn freeze(&mut self, rank: usize) {
        let Some(group) = self.group() else {
            let steps = [FreezeCommand, sleep(2000), ThawCommand];
            let text = "freeze the program for 2 s at @";
            return self.add(rank + 30, Freeze, text, pause(steps));
        };
        let ([start, join, sleep], expire) =
            (self.second_instance(2000), Action::expire_members(&group));
        let steps = [FreezeCommand, Cluster(expire), start, join, sleep, ThawCommand];
        let text = "freeze the program at @ until a second instance has taken over";
        self.add(rank, Freeze, text, pause(steps));
    }
}
