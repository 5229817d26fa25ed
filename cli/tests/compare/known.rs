//! Parses `known.txt`, the table of deliberate or accepted differences. An entry that matches
//! nothing fails the comparison, which keeps the table current.

use anyhow::{Context, Result, ensure};

use super::diff::{Difference, shown};

/// One line of `known.txt`: `case | path | ours | kafka | reason`. In the first four columns `*` is
/// a wildcard.
#[derive(Debug)]
pub struct Known {
    case: String,
    path: String,
    ours: String,
    kafka: String,
    pub used: usize,
}

/// Parses the table.
pub fn table(text: &str) -> Result<Vec<Known>> {
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
    lines.map(|line| entry(line).with_context(|| line.to_owned())).collect()
}

fn entry(line: &str) -> Result<Known> {
    let parts: Vec<String> = line.split(" | ").map(|part| part.trim().to_owned()).collect();
    let [case, path, ours, kafka, reason]: [String; 5] =
        parts.try_into().ok().context("expected five columns separated by |")?;
    ensure!(!reason.is_empty(), "the reason is missing");
    Ok(Known { case, path, ours, kafka, used: 0 })
}

impl Known {
    /// Whether this entry matches the difference.
    pub fn covers(&self, case: &str, difference: &Difference) -> bool {
        matches(&self.case, case)
            && matches(&self.path, &difference.path)
            && matches(&self.ours, &shown(&difference.ours, false))
            && matches(&self.kafka, &shown(&difference.kafka, false))
    }

    /// Formats the entry as in the table, without its reason.
    pub fn line(&self) -> String {
        format!("{} | {} | {} | {}", self.case, self.path, self.ours, self.kafka)
    }
}

/// Whether `text` matches `pattern`, in which `*` is a wildcard.
fn matches(pattern: &str, text: &str) -> bool {
    let mut pieces = pattern.split('*');
    let first = pieces.next().unwrap_or_default();
    let Some(mut rest) = text.strip_prefix(first) else { return false };
    let mut last = None;
    for piece in pieces {
        if let Some(before) = last.replace(piece) {
            match rest.find(before) {
                Some(index) => rest = &rest[index + before.len()..],
                None => return false,
            }
        }
    }
    match last {
        None => rest.is_empty(),
        Some(end) => rest.len() >= end.len() && rest.ends_with(end),
    }
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn star_is_the_only_wildcard() {
        for (pattern, text) in
            [("*", ""), ("a*", "a"), ("*b", "ab"), ("a*b*c", "a-bb-c"), ("a", "a")]
        {
            assert!(matches(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [("a", "ab"), ("a*b", "a"), ("a*a", "a"), ("*b*c", "cb"), ("", "a")]
        {
            assert!(!matches(pattern, text), "{pattern} {text}");
        }
    }
}
