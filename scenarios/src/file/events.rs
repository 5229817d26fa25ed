//! Steps that assert on the events of a transcript, which only a scenario has.

use std::time::Duration;

use anyhow::{Result, bail};
use serde::Deserialize;
use serde_json::Value;
use testkit::backend::{Capability, Node};
use utoipa::ToSchema;

use super::mistake::printable;
use crate::Runner;

/// Real nodes report their events through a file, with a delay.
const ATTEMPTS_ON_REAL: usize = 40;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A step that refers to the transcript's events.
#[derive(Clone, PartialEq, Debug, Deserialize, ToSchema)]
#[non_exhaustive]
pub enum EventStep {
    /// Makes later `expect-events` steps ignore the events so far.
    #[serde(rename = "mark")]
    Mark,
    /// Fails unless these events have happened since the last `mark`.
    #[serde(rename = "expect-events")]
    Expect(ExpectEvents),
}

/// The expected events of one transcript column.
#[derive(Clone, PartialEq, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExpectEvents {
    /// The broker. The default is the controller's column.
    #[serde(default)]
    pub node: Option<Node>,
    /// The kinds of event to compare.
    #[schema(min_items = 1)]
    pub kinds: Vec<EventKind>,
    /// The text of each event, as the transcript prints it.
    pub events: Vec<String>,
    /// Whether further events may follow the listed ones.
    #[serde(default)]
    pub more: bool,
}

/// A kind of event that transcripts show, named as in a trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize, ToSchema)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum EventKind {
    AppendedAsLeader,
    AppendedAsFollower,
    HighWatermarkMoved,
    FollowerProgressed,
    BecameLeader,
    BecameFollower,
    Truncated,
    TruncatedFully,
    FetchDiverged,
    FetchStopped,
    IsrProposed,
    IsrRejected,
    IsrChanged,
    LogRecovered,
    NodeStarted,
    NodeStopped,
    NodeCrashed,
    LeaderElected,
    BrokerFenced,
    BrokerUnfenced,
}

impl EventStep {
    /// Returns `None` if `name` is not an event step. The arguments must match the schema.
    pub(super) fn from_parts(name: &str, arguments: &Value) -> Option<Self> {
        match name {
            "mark" => Some(Self::Mark),
            "expect-events" => ExpectEvents::deserialize(arguments).ok().map(Self::Expect),
            _ => None,
        }
    }
}

impl ExpectEvents {
    /// Compares the events since `mark` with the expected ones.
    pub(super) fn check(
        &self,
        runner: &mut Runner<'_>,
        mark: usize,
        note: Option<&str>,
    ) -> Result<()> {
        let names: Vec<String> = self.kinds.iter().map(|kind| format!("{kind:?}")).collect();
        let kinds: Vec<&str> = names.iter().map(String::as_str).collect();
        let column = self.node.map_or("the controller".to_owned(), |node| format!("b{node}"));
        let subject = format!("{} events of {column}", kinds.join(" and "));
        let expected = format!("{:?}{}", self.events, if self.more { " at first" } else { "" });
        let what = note.map_or_else(|| printable(&format!("{subject}: {expected}")), String::from);
        let mut attempts = if runner.can(Capability::Events) { 1 } else { ATTEMPTS_ON_REAL };
        loop {
            let actual = runner.events_since(mark, self.node.unwrap_or(0), &kinds)?;
            if actual == self.events || (self.more && actual.starts_with(&self.events)) {
                return runner.assert(&what, true);
            }
            attempts -= 1;
            if attempts == 0 {
                runner.line(&format!("   FAILED: {what}"));
                bail!("{subject}: expected {expected}, actual {actual:?}");
            }
            runner.backend.pass(POLL_INTERVAL)?;
        }
    }
}
