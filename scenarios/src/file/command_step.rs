//! The steps that control the user's program.

use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

/// A step that controls the user's program. The program itself is never named in the file.
#[derive(Clone, PartialEq, Debug, Deserialize, ToSchema)]
#[non_exhaustive]
pub enum CommandStep {
    /// Starts the command. Without this step, it starts before the first step.
    #[serde(rename = "start-command")]
    Start,
    /// Waits for the command to exit.
    #[serde(rename = "wait-for-command")]
    Wait(WaitForCommand),
    /// Sends SIGTERM to the command and waits for it to exit.
    #[serde(rename = "stop-command")]
    Stop,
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
}

impl CommandStep {
    pub(super) const WAIT: &str = "wait-for-command";

    /// Returns `None` if `name` is not a command step. The arguments must match the schema.
    pub(super) fn from_parts(name: &str, arguments: &Value) -> Option<Self> {
        match name {
            Self::WAIT => WaitForCommand::deserialize(arguments).ok().map(Self::Wait),
            _ => Self::deserialize(Value::from(name)).ok(),
        }
    }
}
