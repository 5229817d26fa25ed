//! The options that change the nodes' decisions: `--bug` enables a historical bug in the simulator,
//! and `--rules` selects those that Apache Kafka has, on any backend.

use anyhow::{Result, bail};
use clap::Args;
use replication::Rules;
use replication::bugs::HistoricalBug;

/// The `--rules` option.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct RulesArgument {
    /// The rules that the nodes follow: `highwater` (the default), `kafka` for those of Apache Kafka
    /// 4.4.0, or names of single differences, separated by commas.
    #[arg(id = "rules", long, value_name = "RULES")]
    pub selected: Option<Rules>,
}

/// The `--bug` option.
#[derive(Clone, Debug, Default, Args)]
pub struct BugArgument {
    /// Enable a historical bug in the simulator (repeatable; an unknown name lists them all).
    #[arg(long = "bug", value_name = "NAME")]
    names: Vec<String>,
}

impl BugArgument {
    /// Resolves the names. Fails if one is unknown.
    pub fn bugs(&self) -> Result<Vec<HistoricalBug>> {
        let mut bugs = Vec::new();
        for name in &self.names {
            let Some(bug) = HistoricalBug::named(name) else {
                let known: Vec<String> = HistoricalBug::ALL
                    .iter()
                    .map(|bug| (bug.name(), bug.description()))
                    .map(|(name, about)| format!("  {name} ({}): {}", about.origin, about.what))
                    .collect();
                bail!("unknown bug {name}; available bugs:\n{}", known.join("\n"));
            };
            bugs.push(bug);
        }
        Ok(bugs)
    }

    /// Formats the option for a command line, with a leading space.
    pub fn to_command_line(&self) -> String {
        self.names.iter().map(|name| format!(" --bug {name}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(name: &str) -> Result<Vec<HistoricalBug>> {
        BugArgument { names: vec![name.into()] }.bugs()
    }

    #[test]
    fn current_and_released_names_select_the_same_bug() {
        for name in ["unverified-transaction", "transaction-begun-unasked"] {
            assert_eq!(resolve(name).expect("a known bug"), [HistoricalBug::UnverifiedTransaction]);
        }
    }

    #[test]
    fn unknown_name_lists_the_available_bugs() {
        let error = resolve("no-such").expect_err("no such bug").to_string();
        assert!(error.contains("truncate-to-high-watermark (KIP-101)"), "{error}");
    }
}
