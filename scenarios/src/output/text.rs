//! Numbers and lists in the sentences of verdicts and their explanations.

use std::fmt::Display;

use crate::file::printable;

/// Further items of a list are only counted.
const MAX_LISTED: usize = 4;

/// Formats a number with its noun, as in `1 record` and `2 records`.
pub fn count(number: usize, noun: &str) -> String {
    let suffix = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{suffix}")
}

/// Formats items as `a, b and c`, or as `a, b, c, d and 5 more`.
pub fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut items = items.into_iter();
    let mut shown: Vec<String> = items.by_ref().take(MAX_LISTED).map(|it| it.to_string()).collect();
    let last = match items.count() {
        0 => shown.pop().unwrap_or_default(),
        rest => format!("{rest} more"),
    };
    if shown.is_empty() { last } else { format!("{} and {last}", shown.join(", ")) }
}

/// The last line of a command's output in parentheses, after a space. It is empty if there is none.
pub(super) fn last_line(output: &str) -> String {
    output.trim().lines().last().map_or(String::new(), |line| format!(" ({})", printable(line)))
}
