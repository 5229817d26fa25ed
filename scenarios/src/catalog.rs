//! Looks up the built-in scenarios by name, id or subject.

use std::sync::LazyLock;

use anyhow::{Result, anyhow, bail};
use testkit::model::{BackendKind, did_you_mean};

use crate::ScenarioSpec;
use crate::embedded::Embedded;
use crate::file::ScenarioFile;
use crate::library::{ENTRIES, SUBJECTS};

/// A built-in scenario and its names.
pub(crate) struct Entry {
    /// The subject, a slash, and a name within the subject.
    pub(crate) name: &'static str,
    /// The value of [`ScenarioSpec::name`], so that a lookup parses no file.
    pub(crate) id: &'static str,
    pub(crate) definition: Definition,
}

pub(crate) enum Definition {
    Script(&'static LazyLock<ScenarioSpec>),
    File(&'static str, &'static LazyLock<Embedded>),
}

/// A catalog entry for a scenario that is written in Rust.
macro_rules! script {
    ($name:literal, $id:literal, $describe:path) => {{
        use std::sync::LazyLock;
        static SCENARIO: LazyLock<$crate::ScenarioSpec> = LazyLock::new($describe);
        $crate::catalog::Entry {
            name: $name,
            id: $id,
            definition: $crate::catalog::Definition::Script(&SCENARIO),
        }
    }};
}
pub(crate) use script;

impl Entry {
    fn scenario(&self) -> &'static ScenarioSpec {
        match self.definition {
            Definition::Script(scenario) => scenario,
            Definition::File(_, file) => &file.scenario,
        }
    }
}

impl ScenarioSpec {
    /// The name of a built-in scenario, including its subject. For any other scenario, this is
    /// [`ScenarioSpec::name`].
    ///
    /// ```
    /// assert_eq!(scenarios::catalog::find("T01")?.full_name(), "truncation/kip-101-restart");
    /// # Ok::<(), anyhow::Error>(())
    /// ```
    pub fn full_name(&self) -> &'static str {
        full_name(self.name)
    }
}

pub(crate) fn full_name(id: &'static str) -> &'static str {
    ENTRIES.iter().find(|entry| entry.id == id).map_or(id, |entry| entry.name)
}

/// The file of a built-in scenario.
pub(crate) fn file(id: &str) -> Option<&'static ScenarioFile> {
    match ENTRIES.iter().find(|entry| entry.id == id)?.definition {
        Definition::File(_, embedded) => Some(&embedded.file),
        Definition::Script(_) => None,
    }
}

/// Returns every built-in scenario, grouped by subject.
pub fn list() -> impl ExactSizeIterator<Item = &'static ScenarioSpec> {
    ENTRIES.iter().map(Entry::scenario)
}

fn split(name: &str) -> (&str, &str) {
    name.split_once('/').unwrap_or(("", name))
}

/// Finds a built-in scenario by name (`truncation/kip-101-restart`) or id (`T01`), ignoring case.
///
/// # Errors
/// Fails if there is no match, and suggests a similar name.
pub fn find(name: &str) -> Result<&'static ScenarioSpec> {
    entry(name).map(Entry::scenario)
}

/// Returns the YAML text of a built-in scenario.
///
/// ```
/// assert!(scenarios::source("truncation/kip-101-restart")?.contains("steps:"));
/// # Ok::<(), anyhow::Error>(())
/// ```
///
/// # Errors
/// As [`find`], and if the scenario is written in Rust.
pub fn source(name: &str) -> Result<&'static str> {
    let entry = entry(name)?;
    match entry.definition {
        Definition::File(text, _) => Ok(text),
        Definition::Script(_) => bail!(
            "{} is written in Rust and has no scenario file; see scenarios/src/library/{}",
            entry.name,
            split(entry.name).0.replace('-', "_")
        ),
    }
}

fn entry(name: &str) -> Result<&'static Entry> {
    let is_match = |candidate: &str| candidate.eq_ignore_ascii_case(name);
    if let Some(found) = ENTRIES.iter().find(|it| is_match(it.name) || is_match(it.id)) {
        return Ok(found);
    }
    if let Some(first) = in_subject(name).first() {
        bail!("{name:?} is a subject; name one of its scenarios, such as {}", first.full_name());
    }
    let hint = suggestion(name).map_or(String::new(), |it| format!(" did you mean {it}?"));
    Err(anyhow!("unknown scenario {name:?};{hint} `highwater scenario list` prints all names"))
}

/// Returns all scenarios of a subject (`truncation`), or else the one that [`find`] returns.
///
/// ```
/// assert!(scenarios::catalog::select("truncation")?.len() > 1);
/// assert_eq!(scenarios::catalog::select("T01")?.len(), 1);
/// # Ok::<(), anyhow::Error>(())
/// ```
///
/// # Errors
/// As [`find`].
pub fn select(name: &str) -> Result<Vec<&'static ScenarioSpec>> {
    let group = in_subject(name);
    if group.is_empty() { Ok(vec![find(name)?]) } else { Ok(group) }
}

fn in_subject(subject: &str) -> Vec<&'static ScenarioSpec> {
    let subject = subject.trim_end_matches('/');
    let members = ENTRIES.iter().filter(|entry| split(entry.name).0.eq_ignore_ascii_case(subject));
    members.map(Entry::scenario).collect()
}

/// The subject is compared separately, because a long common prefix makes any two names similar.
fn suggestion(name: &str) -> Option<&'static str> {
    let (subject, rest) = split(name);
    let subjects = SUBJECTS.iter().copied();
    let within = ENTRIES.iter().map(|entry| split(entry.name).1);
    let ids = ENTRIES.iter().map(|entry| entry.id);
    let similar = did_you_mean(rest, within.chain(ids).chain(subjects.clone()))
        .or_else(|| did_you_mean(subject, subjects))?;
    let entry = ENTRIES.iter().find(|entry| split(entry.name).1 == similar);
    Some(entry.map_or(similar, |entry| entry.name))
}

/// Returns the text of `highwater scenario list`: one line per scenario, grouped by subject, with
/// its id, rules, name and title. Scripts rely on the positions of the first two columns.
pub fn listing() -> String {
    let columns =
        |it: &ScenarioSpec| [it.name.to_owned(), it.rules.join(","), it.full_name().into()];
    let rows: Vec<[String; 3]> = list().map(columns).collect();
    // A scenario without an id has its name in both columns, and must not widen the first.
    let [ids, rules, names] = [0, 1, 2].map(|at| {
        rows.iter().filter(|row| row[0] != row[2]).map(|row| row[at].len()).max().unwrap_or(0)
    });
    let mut text = String::new();
    for ([id, cited, name], scenario) in rows.iter().zip(list()) {
        let label = format!("{id:<ids$}  {cited}");
        let (width, title) = (ids + 2 + rules, scenario.title);
        let note =
            if scenario.missing_on(BackendKind::Real).is_some() { " (simulator only)" } else { "" };
        text.push_str(&format!("{label:<width$}  {name:<names$}  {title}{note}\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_and_id_finds_its_own_scenario_in_any_case() {
        for (name, scenario) in ENTRIES.iter().map(|entry| (entry.name, entry.scenario())) {
            for key in [name, scenario.name, &name.to_uppercase(), &scenario.name.to_lowercase()] {
                assert!(std::ptr::eq(find(key).unwrap(), scenario), "{key}");
            }
        }
    }

    #[test]
    fn the_list_is_grouped_by_subject() {
        let mut subjects: Vec<&str> = ENTRIES.iter().map(|entry| split(entry.name).0).collect();
        subjects.dedup();
        assert_eq!(subjects, SUBJECTS);
    }

    #[test]
    fn a_subject_selects_its_scenarios() {
        let ids = |name| select(name).unwrap().iter().map(|it| it.name).collect::<Vec<_>>();
        assert_eq!(ids("Producers/"), ["X01", "X02", "X03", "X05"]);
        assert_eq!(ids("isr/network-partition"), ["cut"]);
        assert!(find("quorum").unwrap_err().to_string().contains("is a subject"));
        assert!(select("").is_err());
    }

    #[test]
    fn unknown_names_get_a_suggestion() {
        for (typed, expected) in [
            ("truncation/kip-101-restrat", Some("truncation/kip-101-restart")),
            ("zombie-leader", Some("brokers/zombie-leader")),
            ("isr/zombie_leader", Some("brokers/zombie-leader")),
            ("truncaton", Some("truncation")),
            ("quorum/xyz", Some("quorum")),
            ("C02again", Some("C02-again")),
            ("xyz", None),
        ] {
            assert_eq!(suggestion(typed), expected, "{typed}");
        }
        let error = find("zombie").unwrap_err().to_string();
        assert!(error.contains("did you mean brokers/zombie-leader?"), "{error}");
    }
}
