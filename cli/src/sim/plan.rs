//! The options that make a [`RunPlan`]; [`RunPlan::command`] is the way back.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use clap::builder::PossibleValuesParser;
use testkit::sim::{Faults, RunPlan, Theme};

use crate::bugs::BugArgument;

/// The longest run: its trace and its logs are all in memory.
const DAY_SECONDS: u64 = 24 * 60 * 60;

/// What a run does.
#[derive(Clone, Debug, Args)]
pub struct PlanArguments {
    /// For how long things break, in simulated seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 6, value_parser = clap::value_parser!(u64).range(..=DAY_SECONDS))]
    duration: u64,
    /// How long the healed cluster may take, in simulated seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 40, value_parser = clap::value_parser!(u64).range(..=DAY_SECONDS))]
    patience: u64,
    /// The kinds of single faults that runs draw from; all of them otherwise.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = or_none(Faults::ALL.names()))]
    faults: Vec<String>,
    /// The incidents of several faults that runs draw from; all of them otherwise.
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = or_none(Theme::ALL.map(Theme::name)))]
    themes: Vec<String>,
    /// The mean pause between two faults, in simulated milliseconds.
    #[arg(long, value_name = "N", default_value_t = 400, value_parser = clap::value_parser!(u32).range(10..))]
    pause_ms: u32,
    /// The pause between two batches of a producer, in simulated milliseconds; 0 draws it.
    #[arg(long, value_name = "N", default_value_t = 0)]
    interval_ms: u32,
    /// Partitions of the topic, at most 3.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..=3))]
    partitions: i32,
    /// min.insync.replicas; 0 draws it.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(i32).range(0..=3))]
    min_isr: i32,
    /// Members of a classic consumer group.
    #[arg(long, value_name = "N", default_value_t = 0)]
    members: u8,
    /// Members of the new consumer protocol, which come and go.
    #[arg(long, value_name = "N", default_value_t = 0)]
    subscribers: u8,
    /// Producers of transactions, with as many consumers of what they commit as there are partitions.
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with = "unclean")]
    transactions: u8,
    /// Let a late EndTxn reach the next transaction of a producer that does not raise its epoch. No broker can
    /// refuse it (KIP-890), so a rare run fails.
    #[arg(long, requires = "transactions")]
    late_ends: bool,
    /// Compacted topics and eager cleaners.
    #[arg(long)]
    cleaning: bool,
    /// Nodes in racks, and consumers that read from the replica in theirs.
    #[arg(long)]
    racks: bool,
    /// Allow unclean elections.
    #[arg(long)]
    unclean: bool,
    #[command(flatten)]
    pub bug: BugArgument,
}

fn or_none(names: impl IntoIterator<Item = &'static str>) -> PossibleValuesParser {
    PossibleValuesParser::new(names.into_iter().chain(["none"]))
}

impl PlanArguments {
    /// The plan; an error for a bug that cannot be had.
    pub fn plan(&self) -> Result<RunPlan> {
        let has =
            |names: &[String], name: &str| names.is_empty() || names.iter().any(|it| it == name);
        Ok(RunPlan {
            duration: Duration::from_secs(self.duration),
            patience: Duration::from_secs(self.patience),
            faults: Faults::named(|name| has(&self.faults, name)),
            themes: Theme::ALL
                .into_iter()
                .filter(|theme| has(&self.themes, theme.name()))
                .collect(),
            pause: Duration::from_millis(self.pause_ms.into()),
            interval: Duration::from_millis(self.interval_ms.into()),
            partitions: self.partitions,
            min_isr: self.min_isr,
            members: self.members.into(),
            subscribers: self.subscribers.into(),
            transactions: self.transactions.into(),
            late_ends: self.late_ends,
            cleaning: self.cleaning,
            racks: self.racks,
            unclean: self.unclean,
            bugs: self.bug.bugs()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    fn plan_of(options: &str) -> RunPlan {
        let command = PlanArguments::augment_args(Command::new("sim").no_binary_name(true));
        let matches = command.try_get_matches_from(options.split_whitespace()).expect("options");
        PlanArguments::from_arg_matches(&matches).expect("options").plan().expect("a plan")
    }

    #[test]
    fn what_is_usual_here_is_what_is_usual_in_the_simulator() {
        assert_eq!(plan_of(""), RunPlan::default());
        assert_eq!(plan_of("").command(7, &[]), "highwater sim --seed 7");
    }

    #[test]
    fn the_command_that_repeats_a_run_has_everything_that_is_not_usual() {
        for options in [
            "--duration 3 --patience 4 --faults none --themes lonely,moves --pause-ms 50 --interval-ms 6",
            "--faults lossy-crashes,holds --themes none --partitions 3 --min-isr 2 --members 1 --unclean",
            "--subscribers 2 --transactions 4 --late-ends --cleaning --racks --bug no-epoch-fencing",
        ] {
            let command = format!("highwater sim --seed 8 {options} --only-events 1,12");
            assert_eq!(plan_of(options).command(8, &[1, 12]), command);
        }
    }
}
