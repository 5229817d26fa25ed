//! `describe --watch`: polls the cluster, and redraws a terminal or appends each change to a pipe.

use std::io::{self, IsTerminal};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use serde_json::Value;

use super::{printable, render};
use crate::output::is_reader_gone;

/// Moves the cursor to the top left corner and clears the screen.
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// How changes are shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Style {
    Redraw,
    Append,
    JsonLines,
}

/// Turns a series of responses into output.
pub(super) struct Watcher {
    style: Style,
    /// The part of the last output that decides whether the next one is a change.
    last: Option<String>,
}

impl Watcher {
    pub(super) fn new(style: Style) -> Self {
        Self { style, last: None }
    }

    /// The output for a response or an error, if it differs from the previous one. A countdown
    /// alone is a change only on a terminal.
    pub(super) fn next(
        &mut self,
        response: &Result<Value, String>,
        now: SystemTime,
    ) -> Result<Option<String>> {
        let format = |cluster: &Value| match self.style {
            Style::JsonLines => Ok(format!("{cluster}\n")),
            Style::Redraw | Style::Append => render(cluster),
        };
        let (text, key) = match response {
            Ok(cluster) if self.style == Style::Redraw => (format(cluster)?, None),
            Ok(cluster) => (format(cluster)?, Some(format(&without_countdowns(cluster.clone()))?)),
            Err(error) if self.style == Style::JsonLines => {
                (format(&serde_json::json!({ "error": error }))?, None)
            }
            Err(error) => (format!("{}; retrying\n", printable(error)), None),
        };
        let key = key.unwrap_or_else(|| text.clone());
        if self.last.as_ref() == Some(&key) {
            return Ok(None);
        }
        self.last = Some(key);
        Ok(Some(match self.style {
            Style::Redraw => format!("{CLEAR_SCREEN}last change at {}\n{text}", time_of_day(now)),
            Style::Append => format!("--- {}\n{text}\n", time_of_day(now)),
            Style::JsonLines => text,
        }))
    }
}

fn without_countdowns(mut value: Value) -> Value {
    fn clear(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(clear),
            Value::Object(fields) => {
                if let Some(countdown) = fields.get_mut("leaves_isr_in_ms") {
                    *countdown = Value::Null;
                }
                fields.values_mut().for_each(clear);
            }
            _ => {}
        }
    }
    clear(&mut value);
    value
}

fn time_of_day(now: SystemTime) -> String {
    let elapsed = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let (seconds, millis) = (elapsed.as_secs(), elapsed.subsec_millis());
    let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    format!("{hour:02}:{minute:02}:{second:02}.{millis:03} UTC")
}

/// Shows `first` and then every change, until the reader of standard output is gone. It outlasts a
/// restart of the cluster.
pub(super) fn run(
    first: Value,
    fetch: &dyn Fn() -> Result<Value>,
    interval: Duration,
    json: bool,
) -> Result<()> {
    let can_redraw =
        io::stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb");
    let mut watcher = Watcher::new(match (json, can_redraw) {
        (true, _) => Style::JsonLines,
        (false, true) => Style::Redraw,
        (false, false) => Style::Append,
    });
    let mut response = Ok(first);
    loop {
        if let Some(text) = watcher.next(&response, SystemTime::now())? {
            print!("{text}");
        }
        if is_reader_gone() {
            return Ok(());
        }
        std::thread::sleep(interval);
        response = fetch().map_err(|error| error.to_string());
    }
}
