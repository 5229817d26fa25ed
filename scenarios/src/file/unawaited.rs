//! Attributes the engine's pending requests to the steps that sent them.

use std::collections::{BTreeMap, VecDeque};

use testkit::model::Engine;

use super::StepAction;

/// The lines of the steps whose responses have not been read.
#[derive(Default)]
pub(super) struct Unawaited {
    /// By the name of the action that would read them, oldest first.
    pending: BTreeMap<&'static str, VecDeque<usize>>,
    /// The requests that the engine dropped, as `reset` does.
    dropped: Vec<(usize, &'static str)>,
}

impl Unawaited {
    /// Takes account of what the step on `line` has done.
    pub(super) fn after(&mut self, line: usize, action: &StepAction, engine: &Engine) {
        for (awaiting, count) in engine.pending_requests() {
            let (name, lines) = (awaiting.name(), self.pending.entry(awaiting.name()).or_default());
            if *action == StepAction::Cluster(awaiting) {
                lines.pop_front();
            }
            let surplus = lines.len().saturating_sub(count);
            self.dropped.extend(lines.drain(..surplus).map(|line| (line, name)));
            lines.resize(count, line);
        }
    }

    /// Describes each unread response, in the order of the file.
    pub(super) fn omissions(self) -> Vec<String> {
        let mut unread = self.dropped;
        for (name, lines) in self.pending {
            unread.extend(lines.into_iter().map(|line| (line, name)));
        }
        unread.sort_unstable();
        let describe = |(line, name)| {
            format!("not checked: the response to line {line}, because no `{name}` follows")
        };
        unread.into_iter().map(describe).collect()
    }
}
