//! The steps that control the user's program.

use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

/// The name of the instance that a step without `name` refers to.
pub const MAIN_INSTANCE: &str = "main";

/// A step that controls the user's program. The program itself is never named in the file.
#[derive(Clone, PartialEq, Debug, Deserialize, ToSchema)]
#[non_exhaustive]
pub enum CommandStep {
    /// Starts the command. Without this step, the main instance starts before the first step.
    #[serde(rename = "start-command")]
    Start,
    /// Waits for the command to exit.
    #[serde(rename = "wait-for-command")]
    Wait(WaitForCommand),
    /// Sends SIGTERM to the command and waits for it to exit.
    #[serde(rename = "stop-command")]
    Stop,
    /// Crashes the command with SIGKILL.
    #[serde(rename = "kill-command")]
    Kill(InstanceName),
    /// Suspends the command with SIGSTOP. Its connections stay open.
    #[serde(rename = "freeze-command")]
    Freeze(InstanceName),
    /// Resumes a frozen command.
    #[serde(rename = "thaw-command")]
    Thaw(InstanceName),
    /// `start-command` with a `name`.
    #[serde(skip)]
    StartNamed(String),
    /// `stop-command` with a `name`.
    #[serde(skip)]
    StopNamed(String),
    /// Sends SIGTERM to the command without waiting, and SIGKILL if it still runs after 10 seconds.
    #[serde(rename = "terminate-command")]
    Terminate(TerminateCommand),
    /// Waits until the command has sent a request to a group or a partition, has exited, or is idle.
    #[serde(rename = "await-command")]
    Await(InstanceName),
}

/// Ends an instance as an orchestrator does.
#[derive(Clone, PartialEq, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TerminateCommand {
    /// The instance's name. The default is `main`.
    #[serde(default)]
    pub name: Option<String>,
    /// Whether the instance is started again once it has exited.
    #[serde(default)]
    pub replace: bool,
}

/// Selects one of the command's instances.
#[derive(Clone, PartialEq, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct InstanceName {
    /// The instance's name. The default is `main`.
    #[serde(default)]
    pub name: Option<String>,
}

/// Waits for the command to exit.
#[derive(Clone, PartialEq, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct WaitForCommand {
    /// The expected exit status. The default is 0.
    #[serde(default)]
    #[schema(maximum = 255)]
    pub status: u8,
    /// The longest time to wait. The default is the value of `--command-timeout`.
    #[serde(default)]
    pub timeout_ms: Option<u64>,
    /// The instance's name. The default is `main`.
    #[serde(default)]
    pub name: Option<String>,
}

impl CommandStep {
    /// Whether `name` is that of a command step.
    pub(super) fn has_name(name: &str) -> bool {
        name.ends_with("-command")
    }

    /// Returns `None` if `name` is not a command step. The arguments must match the schema.
    pub(super) fn from_parts(name: &str, arguments: &Value) -> Option<Self> {
        let instance = arguments["name"].as_str().map(String::from);
        match name {
            "start-command" => Some(instance.map_or(Self::Start, Self::StartNamed)),
            "stop-command" => Some(instance.map_or(Self::Stop, Self::StopNamed)),
            _ => Self::deserialize(Value::from_iter([(name, arguments.clone())])).ok(),
        }
    }

    /// The step's `name`, if it has one.
    pub(crate) fn given_name(&self) -> Option<&str> {
        match self {
            Self::Start | Self::Stop => None,
            Self::StartNamed(name) | Self::StopNamed(name) => Some(name),
            Self::Wait(wait) => wait.name.as_deref(),
            Self::Terminate(it) => it.name.as_deref(),
            Self::Kill(it) | Self::Freeze(it) | Self::Thaw(it) | Self::Await(it) => {
                it.name.as_deref()
            }
        }
    }

    /// The instance that the step refers to.
    pub fn instance(&self) -> &str {
        self.given_name().unwrap_or(MAIN_INSTANCE)
    }

    /// Whether the step starts an instance.
    pub fn is_start(&self) -> bool {
        matches!(self, Self::Start | Self::StartNamed(_))
    }
}
