//! Reads and writes Kafka's recorded responses. `testdata/kafka-responses/README.md` describes the
//! format.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::runner::Outcome;
use super::suite::{Responses, Source, Suite};
use crate::support::workspace_root;

/// The command that rewrites all recordings.
pub const RECORD_COMMAND: &str =
    "RECORD_KAFKA=1 cargo test -p highwater --test main compare::live_kafka -- --ignored";

/// Shorter objects stay inline even if they repeat, which keeps most lines readable.
const MIN_SHARED_BYTES: usize = 90;

/// The directory of the committed recordings.
pub fn directory() -> PathBuf {
    workspace_root().join("testdata/kafka-responses")
}

/// Loads the recording of every case file. Fails if one is missing or stale.
pub fn load(directory: &Path, suite: &Suite) -> Result<Responses> {
    let mut responses = Responses::new();
    for source in &suite.sources {
        let path = directory.join(&source.name).with_extension("txt");
        read(&path, source, &mut responses).with_context(|| {
            format!("cannot use {}; record it with `{RECORD_COMMAND}`", path.display())
        })?;
    }
    Ok(responses)
}

/// Writes one recording per case file.
pub fn save(directory: &Path, suite: &Suite, responses: &Responses) -> Result<()> {
    for source in &suite.sources {
        let names = source.cases.sequences.iter().map(|sequence| &sequence.name);
        let mut shared = SharedObjects::default();
        for outcome in names.clone().flat_map(|name| &responses[name]) {
            shared.count(&outcome.response);
        }
        let mut text = header(source)? + "\n";
        for name in names {
            writeln!(text, "\nsequence\t{name}")?;
            for outcome in &responses[name] {
                let label = outcome.case[name.len()..].strip_prefix(' ').context("no label")?;
                writeln!(text, "{label}\t{}", shared.compress(&outcome.response))?;
            }
        }
        text.push('\n');
        for (reference, object) in shared.definitions {
            writeln!(text, "{reference}\t{object}")?;
        }
        fs::write(directory.join(&source.name).with_extension("txt"), text)?;
    }
    Ok(())
}

/// The first line of a current recording.
fn header(source: &Source) -> Result<String> {
    let pom = fs::read_to_string(workspace_root().join("tools/reference-kafka/pom.xml"))?;
    let version = pom
        .split_once("<artifactId>kafka_")
        .and_then(|(_, rest)| rest.split_once("<version>")?.1.split('<').next())
        .context("no Kafka version in pom.xml")?;
    Ok(format!(
        "# Recorded from Apache Kafka {version}; case fingerprint {:08x}",
        source.fingerprint
    ))
}

fn read(path: &Path, source: &Source, responses: &mut Responses) -> Result<()> {
    let text = fs::read_to_string(path)?;
    let mut lines = text.lines().filter(|line| !line.is_empty());
    ensure!(
        lines.next() == Some(&header(source)?),
        "the recording is stale: the cases, broker settings or Kafka version have changed"
    );
    let mut definitions = BTreeMap::new();
    let mut cases = Vec::new();
    let mut sequence = "";
    for line in lines {
        match line.rsplit_once('\t').with_context(|| format!("no tab in {line:?}"))? {
            ("sequence", name) => sequence = name,
            (reference, json) if reference.starts_with('$') => {
                definitions.insert(reference, serde_json::from_str(json)?);
            }
            (label, json) => cases.push((sequence, label, serde_json::from_str(json)?)),
        }
    }
    for (sequence, label, response) in cases {
        responses.entry(sequence.to_owned()).or_default().push(Outcome {
            case: format!("{sequence} {label}"),
            request: Value::Null,
            response: expand(&response, &definitions),
        });
    }
    Ok(())
}

fn expand(value: &Value, definitions: &BTreeMap<&str, Value>) -> Value {
    let value = value.as_str().and_then(|text| definitions.get(text)).unwrap_or(value);
    map_children(value, &mut |child| expand(child, definitions))
}

fn map_children(value: &Value, map: &mut dyn FnMut(&Value) -> Value) -> Value {
    match value {
        Value::Array(list) => list.iter().map(map).collect(),
        Value::Object(fields) => {
            fields.iter().map(|(key, child)| (key.clone(), map(child))).collect()
        }
        scalar => scalar.clone(),
    }
}

/// Stores repeated objects once. References are content checksums, so they survive re-recording.
#[derive(Default)]
struct SharedObjects {
    occurrences: BTreeMap<String, usize>,
    definitions: BTreeMap<String, Value>,
}

impl SharedObjects {
    fn count(&mut self, value: &Value) {
        match value {
            Value::Array(list) => list.iter().for_each(|child| self.count(child)),
            Value::Object(fields) => {
                let occurrences = self.occurrences.entry(value.to_string()).or_default();
                *occurrences += 1;
                if *occurrences == 1 {
                    fields.values().for_each(|child| self.count(child));
                }
            }
            _ => {}
        }
    }

    fn compress(&mut self, value: &Value) -> Value {
        let compressed = map_children(value, &mut |child| self.compress(child));
        let json = value.to_string();
        if json.len() < MIN_SHARED_BYTES || self.occurrences.get(&json) < Some(&2) {
            return compressed;
        }
        let reference = format!("${:08x}", crc32c::crc32c(json.as_bytes()));
        let defined = self.definitions.entry(reference.clone()).or_insert(compressed.clone());
        // After a checksum collision the second object stays inline.
        if *defined == compressed { reference.into() } else { compressed }
    }
}

#[test]
fn a_missing_or_stale_recording_fails_and_names_the_record_command() -> Result<()> {
    let mut suite = Suite::load("")?;
    suite.sources.truncate(2);
    let copy = tempfile::tempdir()?;
    let failure = |suite: &Suite| format!("{:#}", load(copy.path(), suite).expect_err("unusable"));
    assert!(failure(&suite).contains(RECORD_COMMAND));

    let recorded = load(&directory(), &suite)?;
    save(copy.path(), &suite, &recorded)?;
    assert!(load(copy.path(), &suite)? == recorded, "the format does not round-trip");

    suite.sources[1].fingerprint ^= 1;
    let error = failure(&suite);
    assert!(error.contains("stale") && error.contains(RECORD_COMMAND), "{error}");
    Ok(())
}
