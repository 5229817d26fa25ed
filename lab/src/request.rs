//! Parses a request of `lab/web/api.d.ts`.

use serde::Deserialize;
use serde_json::Value;
use testkit::model::Action;
use testkit::model::action::Acks;

use crate::MAX_REQUEST_BYTES;
use crate::error::{Error, Kind, Result};
use crate::frame::View;
use crate::text::shortened;

const MAX_ACTIONS: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Op {
    Hello,
    Open,
    Close,
    Frame,
    Play,
    Step,
    Act,
    Fork,
    Vary,
    Compare,
    Share,
    Export,
    Events,
    Event,
    Marks,
    Sequence,
    Partitions,
    Clients,
    Overview,
    Record,
    Rule,
    Answer,
    Continue,
    Restart,
    Digest,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Level {
    Notable,
    Major,
    All,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(untagged, expecting = "expected {acks} with 0, 1 or all, or {bug, on}")]
pub(crate) enum Change {
    Acks { acks: Acks },
    Bug { bug: String, on: bool },
}

/// The arguments of all operations. Each checks for those that it needs.
#[derive(Debug, Deserialize)]
pub(crate) struct Request {
    pub(crate) op: Op,
    run: Option<u64>,
    /// A page computes times, so they can have a fraction.
    at_us: Option<f64>,
    #[serde(default)]
    pub(crate) view: View,
    pub(crate) lesson: Option<String>,
    pub(crate) link: Option<String>,
    pub(crate) text: Option<String>,
    pub(crate) name: Option<String>,
    pub(crate) seed: Option<u64>,
    pub(crate) rules: Option<testkit::model::Rules>,
    pub(crate) elapsed_ms: Option<f64>,
    pub(crate) speed: Option<f64>,
    pub(crate) slow_motion: Option<bool>,
    pub(crate) direction: Option<i8>,
    actions: Option<Vec<Value>>,
    pub(crate) change: Option<Change>,
    pub(crate) id: Option<Value>,
    pub(crate) level: Option<Level>,
    pub(crate) from: Option<usize>,
    pub(crate) count: Option<usize>,
    pub(crate) span_us: Option<u64>,
    pub(crate) query: Option<String>,
    pub(crate) offset: Option<i64>,
    pub(crate) epoch: Option<i32>,
    pub(crate) choice: Option<usize>,
    pub(crate) page: Option<usize>,
    #[serde(default)]
    pub(crate) choices: Vec<Option<usize>>,
}

pub(crate) fn required<T>(value: Option<T>, name: &str) -> Result<T> {
    value.ok_or_else(|| Error::invalid(format!("the request needs `{name}`")))
}

impl Request {
    pub(crate) fn parse(json: &str) -> Result<Self> {
        if json.len() > MAX_REQUEST_BYTES {
            let message =
                format!("the request has {} bytes; the limit is {MAX_REQUEST_BYTES}", json.len());
            return Err(Error::new(Kind::Limit, message));
        }
        let mut input = serde_json::Deserializer::from_str(json);
        let invalid =
            |error: String| Error::invalid(shortened(&format!("invalid request: {error}"), 500));
        let request =
            serde_path_to_error::deserialize(&mut input).map_err(|it| invalid(it.to_string()))?;
        input.end().map_err(|error| invalid(error.to_string()))?;
        Ok(request)
    }

    pub(crate) fn run(&self) -> Result<u64> {
        required(self.run, "run")
    }

    pub(crate) fn at_us(&self) -> Option<u64> {
        self.at_us.map(|at_us| at_us as u64)
    }

    pub(crate) fn cursor_us(&self) -> Result<u64> {
        required(self.at_us(), "at_us")
    }

    pub(crate) fn text_id(&self) -> Result<&str> {
        required(self.id.as_ref().and_then(Value::as_str), "id")
    }

    /// Parses and validates the actions.
    pub(crate) fn actions(&self) -> Result<Vec<Action>> {
        let actions = required(self.actions.as_ref(), "actions")?;
        if !(1..=MAX_ACTIONS).contains(&actions.len()) {
            let message =
                format!("the request has {} actions; send 1 to {MAX_ACTIONS}", actions.len());
            return Err(Error::invalid(message));
        }
        let parse = |json: &Value| -> Result<Action> {
            let action = Action::from_json(json.clone())?;
            action.validate()?;
            Ok(action)
        };
        actions.iter().map(parse).collect()
    }
}
