//! Selects a tool by name, parses its arguments and turns its result into an exit code.

use std::ffi::OsString;
use std::io::{self, Write};
use std::sync::atomic::AtomicBool;

use anyhow::Result;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

use crate::error::{Tolerated, is_broken_pipe};
use crate::{
    acls, api_versions, cluster_id, configs, consume, cub, format, get_offsets, groups, produce,
    quorum, topics,
};

/// The id of the words that belong to no option.
const STRAY: &str = "stray";

/// One of Kafka's tools.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Tool {
    /// `kafka-topics`.
    Topics,
    /// `kafka-console-producer`.
    Produce,
    /// `kafka-console-consumer`.
    Consume,
    /// `kafka-consumer-groups`.
    Groups,
    /// `kafka-configs`.
    Configs,
    /// `kafka-broker-api-versions`.
    ApiVersions,
    /// `kafka-storage`.
    Storage,
    /// Confluent's `cub`.
    Cub,
    /// `kafka-acls`.
    Acls,
    /// `kafka-get-offsets`.
    GetOffsets,
    /// `kafka-metadata-quorum`.
    MetadataQuorum,
    /// `kafka-cluster`.
    Cluster,
}

/// Each tool's program name and, if it has one, its `highwater` subcommand.
pub(crate) const NAMES: [(Tool, &str, Option<&str>); 12] = [
    (Tool::Topics, "kafka-topics", Some("topics")),
    (Tool::Produce, "kafka-console-producer", Some("produce")),
    (Tool::Consume, "kafka-console-consumer", Some("consume")),
    (Tool::Groups, "kafka-consumer-groups", Some("groups")),
    (Tool::Configs, "kafka-configs", Some("configs")),
    (Tool::ApiVersions, "kafka-broker-api-versions", None),
    (Tool::Storage, "kafka-storage", None),
    (Tool::Cub, "cub", None),
    (Tool::Acls, "kafka-acls", None),
    (Tool::GetOffsets, "kafka-get-offsets", None),
    (Tool::MetadataQuorum, "kafka-metadata-quorum", None),
    (Tool::Cluster, "kafka-cluster", None),
];

/// A tool and the name that it was called by.
#[derive(Clone, Copy, Debug)]
pub struct Invocation {
    tool: Tool,
    name: &'static str,
    is_subcommand: bool,
}

/// What a running tool gets from its process.
pub(crate) struct Context<'a> {
    pub(crate) out: &'a mut dyn Write,
    /// Set when the process receives a shutdown signal.
    pub(crate) stop: &'static AtomicBool,
    /// Whether the bootstrap server defaults to the cluster of `highwater up`.
    pub(crate) defaults_to_local: bool,
}

impl Invocation {
    /// The tool with this program name, as in `kafka-topics` or `kafka-topics.sh`.
    pub fn of_program(name: &str) -> Option<Invocation> {
        let wanted = name.strip_suffix(".sh").unwrap_or(name);
        let (tool, name, _) = NAMES.into_iter().find(|(_, name, _)| *name == wanted)?;
        Some(Invocation { tool, name, is_subcommand: false })
    }

    /// The tools that are subcommands of `highwater`.
    pub fn subcommands() -> impl Iterator<Item = Invocation> {
        NAMES.into_iter().filter_map(|(tool, _, name)| {
            Some(Invocation { tool, name: name?, is_subcommand: true })
        })
    }

    /// The tool that `highwater NAME` runs, where `name` is a subcommand or a program name.
    pub fn of_subcommand(name: &str) -> Option<Invocation> {
        Self::subcommands().find(|one| one.name == name).or_else(|| Self::of_program(name))
    }

    /// The selected tool.
    pub fn tool(self) -> Tool {
        self.tool
    }

    /// The tool's options, for parsing, help and shell completions.
    pub fn command(self) -> Command {
        let augment = match self.tool {
            Tool::Topics => topics::Options::augment_args,
            Tool::Produce => produce::Options::augment_args,
            Tool::Consume => consume::Options::augment_args,
            Tool::Groups => groups::Options::augment_args,
            Tool::Configs => configs::Options::augment_args,
            Tool::ApiVersions => api_versions::Options::augment_args,
            Tool::Storage => format::Options::augment_args,
            Tool::Cub => cub::Options::augment_args,
            Tool::Acls => acls::Options::augment_args,
            Tool::GetOffsets => get_offsets::Options::augment_args,
            Tool::MetadataQuorum => quorum::Options::augment_args,
            Tool::Cluster => cluster_id::Options::augment_args,
        };
        let mut command = augment(Command::new(self.name))
            .version(env!("CARGO_PKG_VERSION"))
            .args_override_self(true);
        if let Some(examples) = examples(self.tool).filter(|_| self.is_subcommand) {
            command = command.after_help(crate::internal::help_examples(self.name, examples));
        }
        if command.has_subcommands() {
            return command;
        }
        command.arg(Arg::new(STRAY).action(ArgAction::Append).hide(true))
    }

    /// Runs the tool on the standard streams and returns its exit code. Setting `stop` makes it
    /// finish early; a consumer first commits its offsets and leaves its group.
    pub fn run(self, arguments: Vec<OsString>, stop: &'static AtomicBool) -> u8 {
        let prefix = if self.is_subcommand { "highwater " } else { "" };
        let program = format!("{prefix}{}", self.name);
        let command = self.command().no_binary_name(true).bin_name(&program);
        let arguments = with_two_dashes(&command, arguments);
        let matches = match command.try_get_matches_from(arguments) {
            Ok(matches) => matches,
            Err(mut error) => {
                self.replace_tip(&mut error);
                // There is nowhere left to report a failure to print.
                let _ = error.print();
                let usage_code = if self.tool == Tool::Cub { 2 } else { 1 };
                return if error.use_stderr() { usage_code } else { 0 };
            }
        };
        if let Ok(Some(words)) = matches.try_get_many::<String>(STRAY) {
            // Kafka ignores them too. They are not quoted, because they may be part of a password.
            eprintln!("{program}: ignoring {} argument(s) that belong to no option", words.len());
        }
        let mut out = io::BufWriter::new(io::stdout());
        let mut context = Context { out: &mut out, stop, defaults_to_local: self.is_subcommand };
        let result = self.execute(&matches, &mut context);
        let flushed = out.flush();
        match result.and_then(|()| Ok(flushed?)) {
            Ok(()) => 0,
            Err(error) if is_broken_pipe(&error) => 0,
            Err(error) => {
                let tolerated = error.downcast_ref::<Tolerated>();
                eprintln!("{program}: {:#}", tolerated.map_or(&error, |inner| &inner.0));
                u8::from(tolerated.is_none() || self.is_subcommand)
            }
        }
    }

    /// For an unknown option, clap suggests passing it as a value, which these tools would ignore.
    fn replace_tip(self, error: &mut clap::Error) {
        if error.kind() != ErrorKind::UnknownArgument {
            return;
        }
        error.remove(ContextKind::Suggested);
        let Some(ContextValue::String(option)) = error.get(ContextKind::InvalidArg) else { return };
        let cause = match option.as_str() {
            _ if matches!(self.tool, Tool::Storage | Tool::Cub) => return,
            "--zookeeper" => "this tool does not use ZooKeeper",
            "--bootstrap-controller" => "controllers do not serve clients",
            _ => return,
        };
        let tip =
            format!("{cause}; use '--bootstrap-server HOST:PORT' with the address of a broker");
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }

    fn execute(self, matches: &ArgMatches, context: &mut Context<'_>) -> Result<()> {
        match self.tool {
            Tool::Topics => topics::run(&FromArgMatches::from_arg_matches(matches)?, context),
            Tool::Produce => produce::run(&FromArgMatches::from_arg_matches(matches)?, context),
            Tool::Consume => consume::run(&FromArgMatches::from_arg_matches(matches)?, context),
            Tool::Groups => groups::run(&FromArgMatches::from_arg_matches(matches)?, context),
            Tool::Configs => configs::run(&configs::Options::parse(matches)?, context),
            Tool::ApiVersions => {
                api_versions::run(&FromArgMatches::from_arg_matches(matches)?, context)
            }
            Tool::Storage => format::run(&FromArgMatches::from_arg_matches(matches)?, context),
            Tool::Cub => cub::run(&FromArgMatches::from_arg_matches(matches)?, context),
            Tool::Acls => acls::run(&FromArgMatches::from_arg_matches(matches)?, context),
            Tool::GetOffsets => {
                get_offsets::run(&FromArgMatches::from_arg_matches(matches)?, context)
            }
            Tool::MetadataQuorum => {
                quorum::run(&FromArgMatches::from_arg_matches(matches)?, context)
            }
            Tool::Cluster => cluster_id::run(&FromArgMatches::from_arg_matches(matches)?, context),
        }
    }
}

/// Rewrites `-topic` as `--topic`. Kafka's option parser accepts both.
fn with_two_dashes(command: &Command, mut arguments: Vec<OsString>) -> Vec<OsString> {
    for argument in &mut arguments {
        let Some(rest) = argument.to_str().and_then(|text| text.strip_prefix('-')) else {
            continue;
        };
        let name = rest.split_once('=').map_or(rest, |(name, _)| name);
        if command.get_arguments().any(|option| option.get_long() == Some(name)) {
            *argument = format!("--{rest}").into();
        }
    }
    arguments
}

/// The arguments of two examples for a subcommand's help.
fn examples(tool: Tool) -> Option<[&'static str; 2]> {
    Some(match tool {
        Tool::Topics => ["--create --topic orders --partitions 3", "--describe --topic orders"],
        Tool::Produce => {
            ["--topic orders < orders.txt", "--topic orders --property parse.key=true"]
        }
        Tool::Consume => {
            ["--topic orders --from-beginning", "--topic orders --sample 50 > orders.jsonl"]
        }
        Tool::Groups => ["--list", "--describe --group billing"],
        Tool::Configs => {
            ["--describe --topic orders", "--alter --topic orders --add-config retention.ms=60000"]
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tool_has_consistent_options() {
        for (tool, name, _) in NAMES {
            let invocation = Invocation::of_program(&format!("{name}.sh")).unwrap();
            assert_eq!(invocation.tool(), tool);
            invocation.command().debug_assert();
        }
        assert!(Invocation::of_program("topics").is_none());
    }

    #[test]
    fn long_options_may_have_one_dash() {
        let command = Invocation::of_program("kafka-topics").unwrap().command();
        let given = ["-list", "-topic=a", "--partitions", "-1"].map(OsString::from);
        let expected = ["--list", "--topic=a", "--partitions", "-1"];
        assert_eq!(with_two_dashes(&command, given.to_vec()), expected);
    }
}
