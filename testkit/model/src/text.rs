//! Formats user-supplied text and lists for one-line messages.

use std::fmt::Display;

use crate::did_you_mean;

const MAX_CHARS: usize = 60;
pub(crate) const MAX_ITEMS: usize = 20;

/// Returns a plain word as it is. Other text is quoted, escaped and shortened.
pub(crate) fn quote(text: &str) -> String {
    let shown: String = text.chars().take(MAX_CHARS).collect();
    let is_plain = |c: char| c.is_alphanumeric() || "-_.:".contains(c);
    if shown.len() < text.len() {
        format!("{shown:?}...")
    } else if !text.is_empty() && text.chars().all(is_plain) {
        shown
    } else {
        format!("{shown:?}")
    }
}

/// Formats a list as `[a, b]`. A long list is shortened.
pub(crate) fn list<T: Display>(items: &[T]) -> String {
    let mut shown: Vec<String> =
        items.iter().take(MAX_ITEMS).map(|item| quote(&item.to_string())).collect();
    if items.len() > MAX_ITEMS {
        shown.push(format!("and {} more", items.len() - MAX_ITEMS));
    }
    format!("[{}]", shown.join(", "))
}

/// Formats a number with its noun, as in `1 record` and `2 records`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Returns `; did you mean X?`, or nothing if no candidate is similar to `name`.
pub(crate) fn suggestion<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> String {
    did_you_mean(name, candidates).map_or(String::new(), |near| format!("; did you mean {near}?"))
}
