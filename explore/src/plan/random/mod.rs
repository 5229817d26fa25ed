//! Draws the plans of random runs.
//!
//! A run enables a random subset of the patterns and of the APIs (swarm testing), because one fault
//! often cures what another has broken. Its faults come in *episodes*: one fault, and at the same
//! time further ones that wait for the requests with which the client recovers from it. Some of those
//! requests are *held* for seconds, so that the client's timers and a further fault meet that state.
//! Those that name a partition or a broker name the same one, and a change to the cluster tends to
//! happen again.
//!
//! Every fault is drawn before the run, as a step that waits for a request during a window of time.
//! Those that were hit are therefore a scenario already.
//!
//! | module | responsibility |
//! |---|---|
//! | `pattern` | lists the patterns |
//! | `requests` | draws the faults that change a request or its response |
//! | `cluster` | draws what happens to brokers, groups and instances |

mod cluster;
mod pattern;
mod requests;
#[cfg(test)]
pub(super) mod tests;

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use protocol::ApiKey;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;
use scenarios::file::printable;
use testkit::model::{ClientFault, ClientFaultAction};
use twox_hash::XxHash3_64;

pub(crate) use self::pattern::Pattern;
use self::pattern::{ClusterPattern, RequestPattern};
use super::step::{Effect, pause, release};
use super::{Fault, Moment, Plan, Topology};
use crate::Shard;
use crate::behavior::{Behavior, Site};
use crate::input::{Flow, Input};

/// How long the faults of a run last, if its program has work for so long.
pub(crate) const RUN_MS: RangeInclusive<u64> = 20_000..=30_000;
/// How long a fault waits for its request.
const WAIT_MS: u64 = 4000;
/// A run has at most one episode in this time on average, or in the second if its faults last.
const EPISODE_MS: [u64; 2] = [1500, 5000];
/// The share of the patterns that a run enables, and of the APIs.
const PATTERN_SHARE: Range<f64> = 0.2..0.6;
const API_SHARE: f64 = 0.8;
/// The lengths of the runs' faults, each as likely as the others.
const LENGTHS: [Length; 4] = [Length::Brief, Length::Mixed, Length::Mixed, Length::Lasting];
/// The chance that an episode holds a request for recovery, unless its faults are brief.
const HOLD_CHANCE: f64 = 0.3;
/// The chance that it has another fault for an API. It is lower for one that the program sends all the
/// time, because such a fault is always hit, unless it waits for the retry of the first fault's request.
const FOLLOW_UP_CHANCE: f64 = 0.4;
const ROUTINE_FOLLOW_UP_CHANCE: f64 = 0.2;
/// How much likelier it is that a further change to the cluster repeats the episode's first one.
const REPEAT_WEIGHT: f64 = 4.0;
/// The APIs that a client needs only late or after a failure, each with one that it always uses.
const IMPLIED_APIS: [(ApiKey, ApiKey); 4] = [
    (ApiKey::OffsetForLeaderEpoch, ApiKey::Fetch),
    (ApiKey::ListOffsets, ApiKey::Fetch),
    (ApiKey::Heartbeat, ApiKey::JoinGroup),
    (ApiKey::LeaveGroup, ApiKey::JoinGroup),
];
/// A cluster takes at most 100 client faults, and a file 1,000 steps.
const MAX_WAITING_FAULTS: usize = 60;
const MAX_FAULTS: usize = 150;

/// An endless supply of plans. The seed and the shard decide each one.
pub(crate) struct RandomPlans {
    /// The input with each number of partitions.
    inputs: Arc<[Input]>,
    services: Vec<Behavior>,
    /// Whether a `--check` needs the program to finish its work.
    has_check: bool,
    seed: u64,
    drawn: usize,
}

impl RandomPlans {
    pub(crate) fn new(
        inputs: Arc<[Input]>,
        services: &[Behavior],
        has_check: bool,
        (seed, shard): (u64, Option<Shard>),
    ) -> Self {
        let shard = shard.filter(|shard| shard.count > 1);
        let seed = XxHash3_64::oneshot(format!("{seed} {shard:?}").as_bytes());
        let services = services.iter().filter(|it| !it.apis.is_empty()).cloned().collect();
        Self { inputs, services, has_check, seed, drawn: 0 }
    }

    /// The time from its first request in which the program has work, unless its input flows.
    fn busy_ms(&self) -> u64 {
        let times = self.services.iter().map(|it| it.busy_time.saturating_sub(it.start_time));
        times.max().unwrap_or_default().as_millis() as u64
    }

    /// The longest that the faults of a run last.
    pub(crate) fn longest_ms(&self) -> u64 {
        let can_flow = self.inputs.iter().any(Input::can_flow);
        if can_flow { *RUN_MS.end() } else { (self.busy_ms() + 2 * WAIT_MS).min(*RUN_MS.end()) }
    }
}

impl Iterator for RandomPlans {
    type Item = Plan;

    fn next(&mut self) -> Option<Plan> {
        self.drawn += 1;
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(self.seed.wrapping_add(self.drawn as u64));
        let variant = (0..self.inputs.len()).choose(&mut rng)?;
        let flow = Flow {
            number: self.drawn,
            variant,
            duration_ms: rng.random_range(RUN_MS).min(self.longest_ms()),
            backlog_percent: *[0, 0, 20, 50].choose(&mut rng)?,
            batch_records: *[1, 1, 3, 20].choose(&mut rng)?,
            burst: *[1, 1, 4, 8].choose(&mut rng)?,
            // A quick program must get its faults while it is still starting.
            spares_stalled: self.longest_ms() >= *RUN_MS.start(),
        };
        let (input, behavior) = (&self.inputs[variant], self.services.first()?);
        let work_ms = if input.can_flow() { flow.duration_ms } else { self.busy_ms() };
        let mut draw = Draw {
            plans: self,
            topology: Topology { input, behavior, unclean_elections: false, power_loss: false },
            length: Length::Mixed,
            at_ms: 0,
            focus: Focus::default(),
            role: Role::First,
            wait_ms: WAIT_MS,
            brokers_busy_ms: 0,
            has_rack_failed: false,
            scaled_until_ms: 0,
            faults: Vec::new(),
            rng,
        };
        // A subset may have nothing that applies to this program.
        while draw.faults.iter().all(|fault| !matches!(fault.moment, Moment::Window(..))) {
            draw.faults.clear();
            draw.run(work_ms.min(flow.duration_ms));
        }
        draw.faults.sort_by_key(|fault| {
            if let Moment::Window(from_ms, _) = fault.moment { from_ms } else { 0 }
        });
        Some(Plan { faults: draw.faults, flow: Some(flow), ..Plan::default() })
    }
}

/// How long the faults of a run are.
#[derive(Clone, Copy, PartialEq)]
enum Length {
    /// Every client should get over each of them. No other run can show that a program gives up.
    Brief,
    Mixed,
    /// Each that can goes on for seconds, so that the client runs out of retries or of time.
    Lasting,
}

/// What a fault is in its episode.
#[derive(Clone, Copy, PartialEq)]
enum Role {
    First,
    FollowUp,
    /// It happens while a request is held.
    DuringHold,
}

/// What the faults of an episode have in common.
#[derive(Default)]
struct Focus<'a> {
    /// A topic of the program, with its number of partitions and one of them.
    topic: Option<(&'a str, i32, i32)>,
    broker: i32,
    /// The share of its requests that a quick program has sent by then.
    progress: f64,
    /// Its first fault, if that changes the cluster.
    first: Option<Pattern>,
}

/// One plan while it is drawn.
struct Draw<'a> {
    plans: &'a RandomPlans,
    /// That of the service which the episode is about.
    topology: Topology<'a>,
    rng: Xoshiro256PlusPlus,
    length: Length,
    /// When the episode begins.
    at_ms: u64,
    focus: Focus<'a>,
    role: Role,
    /// How long the next fault waits for its request.
    wait_ms: u64,
    /// Until when a broker is down or cut off, or has yet to catch up.
    brokers_busy_ms: u64,
    /// Whether that failure is of a whole rack.
    has_rack_failed: bool,
    /// Until when there may be a second instance.
    scaled_until_ms: u64,
    faults: Vec<Fault>,
}

impl<'a> Draw<'a> {
    /// Draws the faults of a program that has work until `work_ms`.
    fn run(&mut self, work_ms: u64) {
        let share = self.rng.random_range(PATTERN_SHARE);
        let is_enabled = |it: &Pattern| !self.rng.random_bool((1.0 - share).powf(it.weight()));
        let mut patterns = Vec::from_iter(Pattern::all().filter(is_enabled));
        let spared = Vec::from_iter(ApiKey::ALL.into_iter().filter(|_| !self.chance(API_SHARE)));
        for pattern in patterns.extract_if(.., |it| *it >= Pattern::FetchLimit) {
            self.shape_log(pattern);
        }
        self.length = LENGTHS[self.rng.random_range(0..LENGTHS.len())];
        patterns.retain(|pattern| self.length != Length::Brief || pattern.can_be_brief());
        let most = (work_ms / EPISODE_MS[usize::from(self.length == Length::Lasting)]).max(2);
        let episodes = self.rng.random_range(most.div_ceil(3)..=most);
        let mut times = Vec::from_iter((0..episodes).map(|_| self.rng.random_range(0..=work_ms)));
        times.sort_unstable();
        // A client's first connections are a state of their own.
        if self.chance(0.67) || work_ms < WAIT_MS {
            times[0] = 0;
        }
        for at_ms in times {
            let Some(behavior) = self.plans.services.choose(&mut self.rng) else { return };
            (self.topology.behavior, self.at_ms) = (behavior, at_ms);
            self.focus = self.focus();
            let mut apis = self.apis();
            apis.retain(|api| !spared.contains(api));
            self.episode(&patterns, &apis);
        }
    }

    fn focus(&mut self) -> Focus<'a> {
        let site = self.sites().filter(|site| !site.partitions.is_empty()).choose(&mut self.rng);
        let topic = site.and_then(|site| {
            let partitions = self.topology.partitions(site);
            Some((site.subject.as_deref()?, partitions, self.rng.random_range(0..partitions)))
        });
        let brokers = self.topology.brokers();
        let broker = brokers[self.rng.random_range(0..brokers.len() as i32) as usize];
        Focus { topic, broker, progress: self.rng.random(), first: None }
    }

    /// The APIs that the service uses, or would use after a failure.
    fn apis(&self) -> Vec<ApiKey> {
        let used = &self.topology.behavior.apis;
        let implied = IMPLIED_APIS
            .into_iter()
            .filter(|(api, sign)| used.contains_key(sign) && !used.contains_key(api));
        used.keys().copied().chain(implied.map(|(api, _)| api)).collect()
    }

    fn episode(&mut self, patterns: &[Pattern], apis: &[ApiKey]) {
        // While nothing has failed, only a starting client sends the other requests.
        let routine = apis.iter().filter(|api| self.at_ms == 0 || self.is_routine(**api));
        let (routine, known) = (Vec::from_iter(routine), self.faults.len());
        (self.role, self.wait_ms) = (Role::First, WAIT_MS);
        // The first choice may not apply to this program, or not at this time.
        for _ in patterns {
            if let Some(api) = routine.choose(&mut self.rng).filter(|_| self.faults.len() == known)
            {
                self.draw(patterns, |_| true, **api);
            }
        }
        let Some(Fault { pattern, moment: Moment::Window(_, Some(until_ms)), effect, .. }) =
            self.faults.get(known)
        else {
            return;
        };
        // A client also recovers when an outage has ended.
        if *pattern == Some(Pattern::Cluster(ClusterPattern::Outage)) {
            self.wait_ms += until_ms - self.at_ms;
        }
        let is_cluster = |pattern: Pattern| matches!(pattern, Pattern::Cluster(_));
        self.focus.first = pattern.filter(|it| is_cluster(*it));
        let retried = effect.fault.api.clone().filter(|_| self.focus.first.is_none());
        for &api in apis {
            let is_routine = self.is_routine(api);
            let is_rare = is_routine && retried.as_deref() != Some(api.name());
            let chance = if is_rare { ROUTINE_FOLLOW_UP_CHANCE } else { FOLLOW_UP_CHANCE };
            self.role = Role::FollowUp;
            if !is_routine && self.length != Length::Brief && self.chance(HOLD_CHANCE) {
                self.role = Role::DuringHold;
                if self.chance(0.5) {
                    self.draw(patterns, is_cluster, api);
                }
                self.draw(&[Pattern::Request(RequestPattern::ApiLatency)], |_| true, api);
            } else if self.chance(chance) {
                // A change to the cluster makes the client start its recovery over, so it is rarer.
                let changes_cluster = self.chance(0.25);
                self.draw(patterns, |pattern| is_cluster(pattern) == changes_cluster, api);
            }
        }
    }

    /// Adds a fault of a fitting pattern at a request of `api`, if there is one.
    fn draw(&mut self, patterns: &[Pattern], fits: impl Fn(Pattern) -> bool, api: ApiKey) {
        let weight = |pattern: Pattern| match pattern {
            Pattern::Cluster(change) if !self.is_possible(change) => 0.0,
            _ if self.focus.first == Some(pattern) => REPEAT_WEIGHT * pattern.weight(),
            _ => pattern.weight(),
        };
        let fitting =
            Vec::from_iter(patterns.iter().filter(|it| fits(**it)).map(|it| (*it, weight(*it))));
        let Ok(&(pattern, _)) = fitting.choose_weighted(&mut self.rng, |it| it.1) else { return };
        let is_waiting = |fault: &&Fault| matches!(fault.moment, Moment::Window(_, until) if until.is_none_or(|ms| ms >= self.at_ms));
        if self.faults.len() >= MAX_FAULTS
            || self.faults.iter().filter(is_waiting).count() >= MAX_WAITING_FAULTS
        {
            return;
        }
        let drawn = match pattern {
            Pattern::Request(pattern) => self.request_fault(pattern, api),
            Pattern::Cluster(pattern) => self.cluster_fault(pattern, api),
            Pattern::FetchLimit | Pattern::IrregularLog => None,
        };
        drawn.into_iter().for_each(|drawn| self.add(pattern, drawn));
    }

    fn add(&mut self, pattern: Pattern, Drawn { mut effect, text, duration_ms }: Drawn) {
        let name = self.name();
        effect.undo.insert(0, release(&name));
        effect.fault.name = Some(name);
        effect.fault.service.clone_from(&self.topology.behavior.service);
        let until_ms = self.until_ms(duration_ms);
        let sender = effect.fault.service.as_ref().map_or(String::new(), |it| format!(" ({it})"));
        let text = format!("{}: {text}{sender}", describe_window(self.at_ms, until_ms));
        self.push(pattern, Moment::Window(self.at_ms, Some(until_ms)), effect, &text);
    }

    /// The end of a fault of the episode.
    fn until_ms(&self, duration_ms: u64) -> u64 {
        (self.at_ms + duration_ms).min(*RUN_MS.end())
    }

    fn push(&mut self, pattern: Pattern, moment: Moment, effect: Effect, text: &str) {
        self.faults.push(Fault {
            id: self.faults.len(),
            pattern: Some(pattern),
            moment,
            text: (printable(text), String::new()),
            ..Fault::new(pattern.category(), effect, "", "")
        });
    }

    /// Adds a fault that changes what a consumer's fetches return, for the whole run.
    fn shape_log(&mut self, pattern: Pattern) {
        let services = &self.plans.services;
        if pattern == Pattern::IrregularLog {
            let logs = self.topology.input.irregularities(services.iter());
            if let Some((topic, irregularity)) = logs.choose(&mut self.rng) {
                let moment = Moment::Input(topic.clone(), *irregularity);
                self.push(pattern, moment, pause([]), &irregularity.describe(topic));
            }
        } else if services.iter().any(|service| service.sends(ApiKey::Fetch)) {
            let mut fault = ClientFault::new(ClientFaultAction::LimitFetch);
            let (max_bytes, text) = match self.log_uniform(100..=2000) {
                _ if self.chance(0.5) => (1, "one batch".to_owned()),
                bytes => (bytes, format!("{bytes} bytes, but at least one batch,")),
            };
            fault.max_bytes = Some(max_bytes as i32);
            let text = format!("return {text} for each Fetch");
            self.push(pattern, Moment::Window(0, None), fault.into(), &text);
        }
    }

    /// The name of the next fault.
    fn name(&self) -> String {
        format!("fault-{}", self.faults.len() + 1)
    }

    /// Whether the program keeps sending this request while nothing fails.
    fn is_routine(&self, api: ApiKey) -> bool {
        use ApiKey::*;
        let is_periodic = matches!(api, Heartbeat | ConsumerGroupHeartbeat | ShareGroupHeartbeat);
        is_periodic
            || matches!(api, AddPartitionsToTxn | AddOffsetsToTxn)
            || self.sites().any(|site| site.api == api && site.has_data)
    }

    fn sites(&self) -> impl Iterator<Item = &'a Site> + use<'a> {
        self.topology.behavior.sites.iter()
    }

    /// Whether the next fault goes on for long. That is the `mixed_chance` in a run of all lengths.
    fn is_long(&mut self, mixed_chance: f64) -> bool {
        match self.length {
            Length::Brief => false,
            Length::Mixed => self.chance(mixed_chance),
            Length::Lasting => true,
        }
    }

    fn chance(&mut self, probability: f64) -> bool {
        self.rng.random_bool(probability)
    }

    /// A number whose every order of magnitude is equally likely.
    fn log_uniform(&mut self, range: RangeInclusive<u64>) -> u64 {
        let (least, most) = (*range.start() as f64, *range.end() as f64);
        (least * (most / least).powf(self.rng.random())).round() as u64
    }
}

/// A fault without its name and its time.
struct Drawn {
    effect: Effect,
    text: String,
    /// How long it waits for its request, and lasts.
    duration_ms: u64,
}

fn describe_window(from_ms: u64, until_ms: u64) -> String {
    format!("from {:.1} to {:.1} s", from_ms as f64 / 1000.0, until_ms as f64 / 1000.0)
}
