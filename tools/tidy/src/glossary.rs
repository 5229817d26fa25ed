//! Identifiers use Kafka's terms, not everyday paraphrases of them.

use std::collections::BTreeSet;

use regex::Regex;

use crate::{assert_none, files};

/// Each pattern matches words of an identifier in snake case, and is followed by the term to use.
const PARAPHRASES: &[(&str, &str)] = &[
    ("ask(s|ed|ing)?", "request or query"),
    ("(un)?answer(s|ed|ing)?", "response"),
    ("tells?|(un)?told|says", "report or log"),
    ("story|stories", "scenario"),
    ("patience", "timeout"),
    ("folders?", "directory"),
    ("held_back", "throttled or delayed"),
    ("judge[sd]?", "check"),
    ("seeing", "observability"),
    ("themes?", "fault pattern"),
    ("harms?", "effect"),
    ("flaws?", "error"),
    ("mend(s|ed)?", "repair"),
    ("anew", "again"),
    ("found(s|ing|ers?)", "bootstrap"),
    ("transactors?", "transactional producer"),
];

/// Lessons ask questions, and readers answer them.
const QUIZZES: &[&str] =
    &["scenarios/", "cli/src/lesson", "lab/src/responses.rs", "lab/src/sim/reading.rs"];

/// Identifiers that predate the check. Some are also names in stored traces.
const EXCEPTIONS: &[&str] = &[
    "AlterPartitionAnswered",
    "Answer",
    "AskingEarliest",
    "AskingLatest",
    "FetchAnswerDropped",
    "LeaderToldUs",
    "ProduceAnswered",
    "StaleFetchAnswer",
    "Untold",
    "answer",
    "folder",
    "seeing",
];

#[test]
fn no_identifier_paraphrases_a_term() {
    let identifier = Regex::new(r"(?-u)\w+").unwrap();
    let mut unused: BTreeSet<&str> = EXCEPTIONS.iter().copied().collect();
    let not_code = Regex::new(r##"(?s)//[^\n]*|r#".*?"#|'(\\.|[^'\\])'|"(\\.|[^"\\])*""##).unwrap();
    let boundary = Regex::new("([a-z0-9])([A-Z])").unwrap();
    let patterns: Vec<(Regex, &str)> = PARAPHRASES
        .iter()
        .map(|(words, term)| (Regex::new(&format!("(^|_)({words})(_|$)")).unwrap(), *term))
        .collect();
    let mut problems = Vec::new();
    let mut seen = BTreeSet::new();
    for (path, text) in files("", ".rs") {
        if path.contains("compat") || path.contains("released") {
            continue;
        }
        let is_quiz = QUIZZES.iter().any(|prefix| path.starts_with(prefix));
        let code = format!("{path} {}", not_code.replace_all(&text, " "));
        for name in identifier.find_iter(&code).map(|it| it.as_str()) {
            unused.remove(name);
            if EXCEPTIONS.contains(&name) || !seen.insert((name.to_owned(), is_quiz)) {
                continue;
            }
            let words = boundary.replace_all(name, "${1}_$2").to_lowercase();
            let checked = &patterns[if is_quiz { 2 } else { 0 }..];
            if let Some((_, term)) = checked.iter().find(|(pattern, _)| pattern.is_match(&words)) {
                problems.push(format!("{path}: `{name}`: write \"{term}\""));
            }
        }
    }
    problems.extend(unused.iter().map(|name| format!("`{name}` no longer needs its exception")));
    assert_none(&problems);
}
