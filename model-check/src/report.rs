//! Runs a search, and states its verdict with what that covers.

use std::fmt;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use replication::internal::RulesCause;
use serde::Serialize;
use testkit::model::action::Acks;

use crate::cluster::{Choice, Model, Stepper};
use crate::explain::{Path, REPEATED, START};
use crate::passes::{Outcome, find_cause, search, used_bounds};
use crate::properties::{Property, Violation};
use crate::remedy::remedy;
use crate::replay::Replay;
use crate::search::{Counts, Limit, Limits, enable_bugs};
use crate::settings::Settings;

/// The result of a search.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// What was found.
    #[serde(flatten)]
    pub verdict: Verdict,
    /// What was searched.
    pub settings: Settings,
    /// What can happen in a real cluster, but was not searched.
    pub left_out: Vec<&'static str>,
    /// How far the search came.
    pub counts: Counts,
    /// Its duration, without the replay.
    pub seconds: f64,
}

/// Whether the properties hold.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "lowercase", tag = "verdict")]
pub enum Verdict {
    /// They hold in every state within the bounds.
    Holds,
    /// One does not.
    Violated {
        /// The way there.
        counterexample: Counterexample,
        /// Whether it is known to have the fewest faults, and among those the fewest steps.
        is_shortest: bool,
    },
    /// They hold in the states that were visited before a limit ended the search.
    Incomplete {
        /// The limit.
        limit: Limit,
        /// Every state with up to this many faults was visited.
        holds_up_to_faults: Option<u8>,
        /// So was every state with up to this many faults, delays, operations and deletions together.
        holds_up_to_events: Option<u8>,
    },
}

/// A way to violate a property, which the whole simulator has confirmed.
#[derive(Clone, Debug, Serialize)]
pub struct Counterexample {
    /// The property.
    pub property: Property,
    /// The number of faults.
    pub faults: u8,
    /// The number of delays.
    pub delays: u8,
    /// The number of operations.
    pub operations: u8,
    /// What happens, in order.
    pub steps: Vec<String>,
    /// What is wrong after the last step.
    pub conclusion: String,
    /// A scenario file that takes the steps, and then fails. As a lesson, it has a page for each step.
    pub scenario: String,
    /// What the rules have to do with it, unless they are Highwater's.
    pub cause: Option<RulesCause>,
    /// The setting or action that prevents it.
    pub remedy: String,
}

/// Searches every state within the bounds of `settings`.
///
/// # Errors
/// The settings are invalid, or the simulator does not confirm a counterexample.
pub fn check(
    settings: Settings,
    limits: Limits,
    on_progress: &mut dyn FnMut(&Counts),
) -> Result<Report> {
    settings.validate()?;
    ensure!(limits.jobs > 0, "--jobs must be at least 1");
    let (model, started) = (Model::new(settings.clone()), Instant::now());
    let (counts, end) = search(&model, limits, on_progress);
    let seconds = started.elapsed().as_secs_f64();
    let verdict = match end {
        Outcome::Holds => Verdict::Holds,
        Outcome::Incomplete { limit, holds_up_to_faults, holds_up_to_events } => {
            Verdict::Incomplete { limit, holds_up_to_faults, holds_up_to_events }
        }
        Outcome::Violated { violation, steps, is_shortest } => Verdict::Violated {
            counterexample: confirm(&model, violation, &steps, limits)?,
            is_shortest,
        },
    };
    Ok(Report { verdict, left_out: settings.left_out(), settings, counts, seconds })
}

fn confirm(
    model: &Model,
    violation: Violation,
    steps: &[Choice],
    limits: Limits,
) -> Result<Counterexample> {
    let path = {
        let _bugs = enable_bugs(model);
        Path::new(&mut Stepper::new(model), steps)
    };
    let chosen = path.moves.iter().enumerate().filter(|(_, it)| !it.is_forced);
    let steps: Vec<String> = chosen.map(|(at, _)| path.describe(at)).collect();
    let ((faults, delays), conclusion) =
        (path.faults_and_delays(), path.describe_violation(violation));
    let title =
        format!("A violation of {} with {}", violation.property, count(faults.into(), "fault"));
    let used = used_bounds(&model.settings, violation.property, &path);
    let cause = find_cause(&used, limits);
    let remedy = remedy(&used, cause, limits);
    let closing = match cause {
        Some(cause) => format!("{}\n{remedy}", cause.to_string().replace("\n ", "")),
        None => remedy.clone(),
    };
    let scenario = Replay::of(&model.settings, &path)
        .and_then(|replay| replay.into_scenario(violation, &title, &closing));
    let scenario = scenario.with_context(|| {
        let steps = steps.join("\n");
        format!("the model has a defect, because the simulator does not confirm this counterexample:\n{steps}\n{conclusion}\n")
    })?;
    let operations = path.moves[0].before.left.operations - path.end().left.operations;
    Ok(Counterexample {
        property: violation.property,
        faults,
        delays,
        operations,
        steps,
        conclusion,
        scenario,
        cause,
        remedy,
    })
}

/// Writes a number with thousands separators, and its noun.
pub(crate) fn count(number: u64, noun: &str) -> String {
    let plural = match number {
        1 => "",
        _ if noun.ends_with('s') => "es",
        _ => "s",
    };
    format!("{} {noun}{plural}", grouped(number))
}

fn grouped(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}

impl Settings {
    /// The cluster and the partition, each in a phrase.
    pub(crate) fn describe(&self) -> [String; 2] {
        let acks = if self.acks == Acks::All { "all" } else { "1" };
        let elections = if self.unclean { "unclean" } else { "clean" };
        let mut replicas = count(self.replicas.into(), "replica");
        if self.brokers > self.replicas {
            replicas += &format!(", {} brokers", self.brokers);
        }
        let (min_isr, flush) = (self.min_isr, if self.flush { ", flush.messages=1" } else { "" });
        let elr = if self.elr { "with" } else { "without" };
        [
            format!("{}, {elr} the ELR", self.rules.title()),
            format!("{replicas}, min ISR {min_isr}, acks={acks}, {elections} elections{flush}"),
        ]
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [cluster, partition] = self.describe();
        writeln!(f, "Cluster: {cluster}\nPartition: {partition}")?;
        let bounds = [
            (self.faults, "plain fault"),
            (self.power_losses, "power loss"),
            (self.wipes, "wiped volume"),
            (self.operations, "operation"),
            (self.records, "record"),
            (self.deletions, "deletion"),
        ];
        let bounds = bounds.map(|(number, noun)| count(number.into(), noun)).join(", ");
        writeln!(f, "Bounds: {bounds}, leader epochs up to {}", self.epochs)?;
        write!(
            f,
            "Delays of messages: {}, and one more for each fault that a run does not use",
            self.delays
        )?;
        self.bugs.iter().try_for_each(|bug| write!(f, "\nBug: {}", bug.name()))
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}, with up to {}",
            count(self.states, "state"),
            count(self.faults.into(), "fault")
        )
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { verdict, settings, left_out, counts, seconds } = self;
        let [elections, truncations, changes] =
            [counts.after_election, counts.after_truncation, counts.after_isr_change].map(grouped);
        writeln!(f, "Searched {counts}, in {seconds:.1} s")?;
        writeln!(
            f,
            "  after an election: {elections}; after a truncation: {truncations}; after an ISR change: {changes}"
        )?;
        if counts.reached_last_epoch {
            writeln!(f, "  Elections beyond leader epoch {} were left out", settings.epochs)?;
        }
        let promises = |is_checked: bool| {
            let all = Property::ALL
                .into_iter()
                .filter(move |it| settings.properties.contains(it) == is_checked);
            all.map(|it| format!("\n  {it}: {}", it.promise())).collect::<String>()
        };
        match verdict {
            Verdict::Holds => {
                write!(f, "\nWithin these bounds, these properties hold:{}", promises(true))?
            }
            Verdict::Incomplete { limit, holds_up_to_faults, holds_up_to_events } => {
                let cause = match limit {
                    Limit::Time => {
                        "the limit of --seconds ended the search. Raise it, or lower a bound"
                    }
                    Limit::Memory => {
                        "the limit of --memory-mb ended the search. Raise it, or lower a bound"
                    }
                    Limit::Interrupt => "the search was interrupted",
                };
                write!(f, "\nIncomplete: {cause}.")?;
                let Some(events) = *holds_up_to_events else { return Ok(()) };
                write!(
                    f,
                    "\nWith up to {} (faults, delays, operations or deletions)",
                    count(events.into(), "event")
                )?;
                if let Some(faults) = *holds_up_to_faults {
                    write!(f, ", or with up to {}", count(faults.into(), "fault"))?;
                }
                write!(f, ", these properties hold:{}", promises(true))?;
            }
            Verdict::Violated { counterexample, is_shortest } => {
                if !is_shortest {
                    writeln!(
                        f,
                        "  A shorter counterexample may exist; --seconds sets the time to look for one"
                    )?;
                }
                return write!(f, "\n{counterexample}");
            }
        }
        if !settings.bugs.is_empty() && matches!(verdict, Verdict::Holds) {
            write!(
                f,
                "\nThis search did not reach the bug. It needs looser bounds, or something that is left out."
            )?;
        }
        if !promises(false).is_empty() {
            write!(f, "\nNot checked:{}", promises(false))?;
        }
        write!(f, "\nLeft out:\n  {}", left_out.join("\n  "))
    }
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { property, faults, delays, operations, steps, conclusion, .. } = self;
        writeln!(f, "Violated: {} ({property})", property.promise())?;
        let mut events = count((*faults).into(), "fault");
        for (number, noun) in [(*delays, "delay"), (*operations, "operation")] {
            if number > 0 {
                events += &format!(" and {}", count(number.into(), noun));
            }
        }
        writeln!(f, "It takes {events}. {START}\n")?;
        (1..).zip(steps).try_for_each(|(number, step)| writeln!(f, "{number:>3}. {step}"))?;
        write!(f, "\n{conclusion}\nA replay in the simulator has confirmed this.")?;
        self.cause.iter().try_for_each(|cause| write!(f, "\n\n{REPEATED} {cause}"))?;
        write!(f, "\n\n{}", self.remedy)
    }
}
