//! Visits every state: those with the fewest faults first, and among them the nearest first.
//!
//! Threads expand a block of states, and one thread then adds the results in order. The counts and
//! the counterexample therefore do not depend on the number of threads.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use foldhash::HashMap;
use parking_lot::Mutex;
use replication::bugs::{self, SimulationScope};
use serde::Serialize;
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

use crate::cluster::{Budget, Choice, Model, State, Stepper};
use crate::properties::{Violation, violation};
use crate::shape::Fingerprint;

const BLOCK_STATES: usize = 1 << 12;
const CHUNK_STATES: usize = 1 << 7;
/// The visited states are in many small maps, so that growing one needs little extra memory.
const SHARDS: usize = 256;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// The resources that a search may use.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The longest duration.
    pub time: Option<Duration>,
    /// The most resident memory of this process.
    pub memory_bytes: u64,
    /// The number of threads.
    pub jobs: usize,
    /// Ends the search once it is set.
    pub is_interrupted: &'static AtomicBool,
}

/// A limit that has ended a search.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Limit {
    /// [`Limits::time`].
    Time,
    /// [`Limits::memory_bytes`], or the four billion states that can be numbered.
    Memory,
    /// [`Limits::is_interrupted`].
    Interrupt,
}

/// Bounds that may be tighter than the model's.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Pass {
    /// Faults, delays, operations and deletions together.
    pub(crate) events: u8,
    pub(crate) records: u8,
    pub(crate) has_delays: bool,
}

/// How far a search has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Counts {
    /// The distinct states of one pass.
    pub states: u64,
    /// Those that were reached through a leader election.
    pub after_election: u64,
    /// Those that were reached through a follower's truncation.
    pub after_truncation: u64,
    /// Those that were reached through an ISR change.
    pub after_isr_change: u64,
    /// The number of faults of the states that were visited last.
    pub faults: u8,
    /// The most steps that lead to a state.
    pub depth: usize,
    /// Whether the bound on leader epochs has kept the search from going further.
    pub reached_last_epoch: bool,
}

/// Why a search did not visit every state.
pub(crate) enum End {
    Limit(Limit),
    Violation(Violation, Vec<Choice>),
}

/// A state and its number.
type Numbered = (State, u32);

struct Successor {
    state: State,
    fingerprint: u64,
    origin: (u32, Choice),
    violation: Option<Violation>,
}

/// The budgets with which each fingerprint has been reached.
struct Visited(Vec<HashMap<u64, Budget>>);

impl Visited {
    /// A state is new unless it has been reached with at least its budget, since that was with at
    /// most its faults. Returns the key under which a new state belongs.
    fn vacancy(&self, fingerprint: u64, budget: Budget) -> Option<u64> {
        let mut key = fingerprint;
        loop {
            match self.0[key as usize % SHARDS].get(&key) {
                Some(known) if known.covers(budget) => return None,
                Some(known) if !budget.covers(*known) => key = key.wrapping_add(1),
                _ => return Some(key),
            }
        }
    }

    /// Returns whether the state is new.
    fn insert(&mut self, fingerprint: u64, budget: Budget) -> bool {
        let key = self.vacancy(fingerprint, budget);
        key.map(|key| self.0[key as usize % SHARDS].insert(key, budget)).is_some()
    }
}

pub(crate) struct Search<'a> {
    steppers: Vec<Stepper<'a>>,
    visited: Visited,
    /// For each state but the first, the state and the step that led to it.
    origins: Vec<(u32, Choice)>,
    /// Those of the current pass.
    pub(crate) counts: Counts,
    /// Those of the largest earlier pass.
    earlier: Counts,
    max_states: u64,
    limits: Limits,
    started: Instant,
    next_progress: Instant,
    on_progress: &'a mut dyn FnMut(&Counts),
}

/// Puts the model's historical bugs into effect on this thread.
pub(crate) fn enable_bugs(model: &Model) -> SimulationScope {
    bugs::enable(&[&model.settings.bugs[..], &model.settings.rules.differences()].concat());
    SimulationScope::enter()
}

/// The state from which every search starts.
pub(crate) fn initial(stepper: &mut Stepper<'_>) -> State {
    let (created, prelude) = (stepper.created(), stepper.prelude());
    let take = |state, step| stepper.advance(&state, step, &mut |_, _| ());
    prelude.into_iter().try_fold(created, take).expect("a follower can fetch")
}

fn resident_bytes() -> u64 {
    let Ok(pid) = sysinfo::get_current_pid() else { return 0 };
    let Ok(mut system) = System::new() else { return 0 };
    let memory = ProcessRefreshKind::nothing().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[pid]), false, memory);
    system.process(pid).map_or(0, sysinfo::Process::memory)
}

impl<'a> Search<'a> {
    pub(crate) fn new(
        model: &'a Model,
        limits: Limits,
        on_progress: &'a mut dyn FnMut(&Counts),
    ) -> Self {
        let started = Instant::now();
        Self {
            steppers: (0..limits.jobs).map(|_| Stepper::new(model)).collect(),
            visited: Visited(Vec::new()),
            origins: Vec::new(),
            counts: Counts::default(),
            earlier: Counts::default(),
            max_states: 0,
            limits,
            started,
            next_progress: started + PROGRESS_INTERVAL,
            on_progress,
        }
    }

    pub(crate) fn largest_counts(&self) -> Counts {
        std::cmp::max_by_key(self.earlier, self.counts, |counts| counts.states)
    }

    /// Starts afresh, but keeps the known transitions of the components.
    pub(crate) fn run(&mut self, pass: Pass, max_states: u64) -> Result<(), End> {
        (self.earlier, self.max_states) = (self.largest_counts(), max_states);
        self.counts = Counts { states: 1, ..Counts::default() };
        (self.visited, self.origins) = (Visited(vec![HashMap::default(); SHARDS]), Vec::new());
        for stepper in &mut self.steppers {
            (stepper.has_delays, stepper.has_reached_last_epoch) = (pass.has_delays, false);
        }
        let end = self.visit_all(pass);
        self.counts.reached_last_epoch =
            self.steppers.iter().any(|stepper| stepper.has_reached_last_epoch);
        end
    }

    fn visit_all(&mut self, pass: Pass) -> Result<(), End> {
        let mut first = initial(&mut self.steppers[0]);
        first.left = first.left.with_events(pass.events);
        first.left.records = pass.records;
        let settings = &self.steppers[0].model.settings;
        let max_faults = settings.all_faults().min(pass.events);
        self.visited.insert(first.fingerprint(settings, &mut Fingerprint::default()), first.left);
        // Fresh memory is slow, so the two buffers are reused.
        let (mut frontier, mut next) = (vec![(first, 0)], Vec::new());
        // The states with one fault fewer, by their depth.
        let mut previous: Vec<Vec<Numbered>> = Vec::new();
        for faults in 0..=max_faults {
            self.counts.faults = faults;
            let (mut seeds, mut depth) = (std::mem::take(&mut previous).into_iter(), 0);
            while !frontier.is_empty() || seeds.len() > 0 {
                self.expand(&frontier, false, &mut next)?;
                self.expand(&seeds.next().unwrap_or_default(), true, &mut next)?;
                if faults < max_faults {
                    previous.push(frontier.clone());
                }
                frontier.clear();
                std::mem::swap(&mut frontier, &mut next);
                self.counts.depth = self.counts.depth.max(depth);
                depth += 1;
            }
        }
        Ok(())
    }

    /// Adds the new states that one fault, or one other step, leads to from `states`.
    fn expand(
        &mut self,
        states: &[Numbered],
        faults: bool,
        next: &mut Vec<Numbered>,
    ) -> Result<(), End> {
        for block in states.chunks(BLOCK_STATES) {
            self.check_limits().map_err(End::Limit)?;
            for &Successor { ref state, fingerprint, origin, violation } in
                self.successors(block, faults).iter().flatten()
            {
                if !self.visited.insert(fingerprint, state.left) {
                    continue;
                }
                self.origins.push(origin);
                let number =
                    u32::try_from(self.origins.len()).map_err(|_| End::Limit(Limit::Memory))?;
                self.counts.states += 1;
                self.counts.after_election += u64::from(state.history.has_election);
                self.counts.after_truncation += u64::from(state.history.has_truncation);
                self.counts.after_isr_change += u64::from(state.history.has_isr_change);
                if let Some(violation) = violation {
                    return Err(End::Violation(violation, self.path_to(number)));
                }
                next.push((*state, number));
            }
        }
        Ok(())
    }

    fn successors(&mut self, block: &[Numbered], faults: bool) -> Vec<Vec<Successor>> {
        let mut found: Vec<Vec<Successor>> =
            block.chunks(CHUNK_STATES).map(|_| Vec::new()).collect();
        let (threads, visited) = (found.len(), &self.visited);
        let chunks = Mutex::new(block.chunks(CHUNK_STATES).zip(&mut found));
        let next_chunk = || chunks.lock().next();
        let work = |stepper: &mut Stepper<'_>| {
            while let Some((chunk, found)) = next_chunk() {
                *found = new_successors(stepper, visited, chunk, faults);
            }
        };
        let (own, others) = self.steppers.split_first_mut().expect("there is a job");
        std::thread::scope(|scope| {
            for stepper in others.iter_mut().take(threads - 1) {
                scope.spawn(|| {
                    let _bugs = enable_bugs(stepper.model);
                    work(stepper);
                });
            }
            work(own);
        });
        found
    }

    fn path_to(&self, mut number: u32) -> Vec<Choice> {
        let mut path = Vec::new();
        while number > 0 {
            let (parent, step) = self.origins[number as usize - 1];
            path.push(step);
            number = parent;
        }
        path.reverse();
        path
    }

    fn check_limits(&mut self) -> Result<(), Limit> {
        let now = Instant::now();
        if self.limits.time.is_some_and(|limit| now - self.started >= limit) {
            return Err(Limit::Time);
        }
        if self.limits.is_interrupted.load(Ordering::Relaxed) {
            return Err(Limit::Interrupt);
        }
        if self.counts.states > self.max_states {
            return Err(Limit::Memory);
        }
        if now < self.next_progress {
            return Ok(());
        }
        self.next_progress = now + PROGRESS_INTERVAL;
        let counts = self.largest_counts();
        (self.on_progress)(&counts);
        if resident_bytes() > self.limits.memory_bytes { Err(Limit::Memory) } else { Ok(()) }
    }
}

fn new_successors(
    stepper: &mut Stepper<'_>,
    visited: &Visited,
    chunk: &[Numbered],
    faults: bool,
) -> Vec<Successor> {
    let (mut found, settings) = (Vec::with_capacity(2 * chunk.len()), &stepper.model.settings);
    // Neighbouring states have many successors in common, and checking one is expensive.
    let (mut parts, mut budgets) = (Fingerprint::default(), HashMap::default());
    for (before, number) in chunk {
        stepper.successors(before, faults, |choice, state| {
            let fingerprint = state.fingerprint(settings, &mut parts);
            if budgets.insert(fingerprint, state.left) != Some(state.left) {
                found.push(Successor {
                    state,
                    fingerprint,
                    origin: (*number, choice),
                    violation: None,
                });
            }
        });
    }
    // In a loop of their own, the cache misses of these lookups overlap.
    found
        .retain(|successor| visited.vacancy(successor.fingerprint, successor.state.left).is_some());
    for successor in &mut found {
        successor.violation = violation(stepper, &successor.state);
    }
    found
}
