//! Loads the case files, selects sequences and runs them in order.

use std::collections::BTreeMap;
use std::fs;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::language::{CaseFile, Sequence, parse};
use super::runner::{Outcome, Runner};
use super::versions;
use crate::support::{env_var, workspace_root};

/// Applied to both brokers, to save time or because their launchers have different defaults.
const SETTINGS: [(&str, &str); 13] = [
    ("num.partitions", "3"),
    ("offsets.topic.num.partitions", "4"),
    ("transaction.state.log.num.partitions", "4"),
    ("offsets.topic.replication.factor", "1"),
    ("default.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    // The cases' record timestamps are years old.
    ("log.retention.ms", "-1"),
    ("group.coordinator.append.linger.ms", "0"),
    ("controller.quota.window.num", "2"),
];

/// Added for the suites that use share groups. No member expires, however slow the machine is.
const SHARE_SETTINGS: [(&str, &str); 7] = [
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.append.linger.ms", "0"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.max.size", "3"),
    ("group.share.session.timeout.ms", "600000"),
    ("group.share.max.session.timeout.ms", "600000"),
];

/// Added for tiered storage. Tasks run often, and no read times out on a slow machine.
const TIERED_SETTINGS: [(&str, &str); 5] = [
    ("remote.log.storage.system.enable", "true"),
    ("remote.log.manager.task.interval.ms", "30"),
    ("remote.fetch.max.wait.ms", "5000"),
    ("log.retention.check.interval.ms", "30"),
    ("log.initial.task.delay.ms", "0"),
];

type Settings = Vec<(&'static str, &'static str)>;

/// One broker's outcomes, by sequence name.
pub type Responses = BTreeMap<String, Vec<Outcome>>;

/// The cases that share one recording.
pub struct Source {
    /// The file name without its extension.
    pub name: String,
    /// A checksum of the cases, without comments, and of the broker settings.
    pub fingerprint: u32,
    pub cases: CaseFile,
}

/// All cases in execution order, and the filter that selects those to compare.
pub struct Suite {
    pub sources: Vec<Source>,
    /// The table of accepted differences.
    pub known: &'static str,
    /// Applied to both brokers.
    pub settings: Settings,
    filter: String,
}

impl Suite {
    pub fn from_env() -> Result<Suite> {
        Suite::load(&env_var("COMPARE").unwrap_or_default())
    }

    pub fn load(filter: &str) -> Result<Suite> {
        let mut sources = read_sources("cases", &SETTINGS)?;
        sources.push(Source {
            name: "versions".into(),
            fingerprint: fingerprint(&versions::inputs(), &SETTINGS),
            cases: CaseFile { lets: Vec::new(), sequences: versions::sequences() },
        });
        Suite::of(sources, include_str!("known.txt"), SETTINGS.to_vec(), filter)
    }

    /// The cases for a broker with an authorizer. `COMPARE` does not apply to them.
    pub fn with_acls() -> Result<Suite> {
        Suite::with_share_settings("acl_cases", include_str!("known_with_acls.txt"))
    }

    /// The cases for share groups, which get their own broker. `COMPARE` does not apply to them.
    pub fn with_share_groups() -> Result<Suite> {
        Suite::with_share_settings("share_cases", include_str!("known_with_share_groups.txt"))
    }

    /// The cases for tiered storage, which get their own broker. `COMPARE` does not apply to them.
    pub fn with_tiered_storage() -> Result<Suite> {
        let settings = [&SETTINGS[..], &SHARE_SETTINGS, &TIERED_SETTINGS].concat();
        let known = include_str!("known_with_tiered_storage.txt");
        Suite::of(read_sources("tiered_cases", &settings)?, known, settings, "")
    }

    fn with_share_settings(directory: &str, known: &'static str) -> Result<Suite> {
        let settings = [&SETTINGS[..], &SHARE_SETTINGS].concat();
        Suite::of(read_sources(directory, &settings)?, known, settings, "")
    }

    fn of(
        sources: Vec<Source>,
        known: &'static str,
        settings: Settings,
        filter: &str,
    ) -> Result<Suite> {
        let suite = Suite { sources, known, settings, filter: filter.to_owned() };
        let mut names = Vec::new();
        for (_, Sequence { name, steps, .. }) in suite.sequences() {
            ensure!(!steps.is_empty(), "sequence {name:?} is empty");
            ensure!(!names.contains(&name), "two sequences are named {name:?}");
            names.push(name);
        }
        ensure!(names[0] == "setup", "the setup sequence must run first");
        ensure!(suite.selected().next().is_some(), "COMPARE={filter} matches none of {names:?}");
        Ok(suite)
    }

    pub fn is_filtered(&self) -> bool {
        !self.filter.is_empty()
    }

    /// The names of the sequences to compare.
    pub fn selected(&self) -> impl Iterator<Item = &str> {
        let names = self.sequences().map(|(_, sequence)| sequence.name.as_str());
        names.filter(|name| name.contains(&self.filter))
    }

    /// Runs every sequence up to the last selected one.
    pub fn run(&self, mut runner: Runner) -> Responses {
        let last = self.selected().last();
        let mut responses = Responses::new();
        for (file, sequence) in self.sequences() {
            let start = Instant::now();
            responses.insert(sequence.name.clone(), runner.run(file, sequence));
            println!("{:6.2} s  {}", start.elapsed().as_secs_f32(), sequence.name);
            if last == Some(&sequence.name) {
                break;
            }
        }
        responses
    }

    fn sequences(&self) -> impl Iterator<Item = (&CaseFile, &Sequence)> {
        let files = self.sources.iter().map(|source| &source.cases);
        files.flat_map(|file| file.sequences.iter().map(move |sequence| (file, sequence)))
    }
}

fn read_sources(directory: &str, settings: &[(&str, &str)]) -> Result<Vec<Source>> {
    let mut sources = Vec::new();
    for entry in fs::read_dir(workspace_root().join("cli/tests/compare").join(directory))? {
        let path = entry?.path();
        let text = fs::read_to_string(&path)?;
        sources.push(Source {
            name: path.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
            fingerprint: fingerprint(&text, settings),
            cases: parse::case_file(&text).with_context(|| path.display().to_string())?,
        });
    }
    sources.sort_by(|left, right| left.name.cmp(&right.name));
    Ok(sources)
}

fn fingerprint(text: &str, settings: &[(&str, &str)]) -> u32 {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let settings = settings.iter().flat_map(|&(key, value)| [key, value]);
    lines.chain(settings).fold(0, |crc, part| crc32c::crc32c_append(crc, part.as_bytes()))
}

#[test]
fn a_filter_that_matches_nothing_fails() {
    let error = Suite::load("fetsh").err().expect("an error").to_string();
    assert!(error.contains("COMPARE=fetsh") && error.contains("fetch sessions"), "{error}");
}

#[test]
fn the_fingerprint_covers_cases_and_settings_but_not_comments() {
    assert_eq!(fingerprint("pause 1", &[]), fingerprint("# A comment.\n\npause 1\n", &[]));
    assert_ne!(fingerprint("pause 1", &[]), fingerprint("pause 2", &[]));
    assert_ne!(fingerprint("pause 1", &[]), fingerprint("pause 1", &SETTINGS));
}
