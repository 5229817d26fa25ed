//! Decides which missing records went to a dead-letter topic, and so are not lost.

use std::collections::BTreeSet;

use testkit::model::journal::Entry;

use super::identity::fingerprint;
use super::observation::{is_internal, written_batches};
use super::{Difference, Expectation, Identity, Observation, Record, RecordId, input_records};

/// The distinct letters that a run without faults does not write. Unless the output topics are
/// named, a letter is also what the program wrote to any topic that is not compared.
pub(super) fn letters(
    expectation: &Expectation,
    observation: &Observation,
    journal: &[Entry],
) -> Vec<Record> {
    let Expectation { records, topics, dead_letters, acked, .. } = expectation;
    let is_other = |topic: &String| {
        topics.is_empty()
            && !acked
            && !records.contains_key(topic)
            && !dead_letters.contains(topic)
            && !is_internal(topic)
    };
    let others =
        written_batches(journal).filter(|it| is_other(&it.topic)).flat_map(Record::of_batch);
    let expected = expectation.copies();
    let declared = observation.records.iter().filter(|it| {
        dead_letters.contains(&it.topic)
            && !expectation.identify(it).is_ok_and(|id| expected.contains_key(&id))
    });
    // Two letters about one record may differ in a timestamp.
    let (mut seen, input) = (BTreeSet::new(), input_records(journal));
    let subject = |it: &Record| match (expectation.id_of(it), &it.quoted(&input)[..]) {
        (Ok(id), _) if *expectation.identity(&it.topic) != Identity::Value => Some(id.into_bytes()),
        (_, [quoted]) => quoted.value.clone(),
        _ => it.value.clone(),
    };
    let all = declared.cloned().chain(others);
    all.filter(|it| seen.insert((it.topic.clone(), it.key.clone(), subject(it)))).collect()
}

/// The shortfall in the letters that differ between runs, of which only the number is known.
pub(super) fn missing_unlisted(
    expectation: &Expectation,
    records: &[Record],
) -> Option<Difference> {
    let topics = Vec::from_iter(expectation.counted_topics().cloned());
    let letters = records.iter().filter(|it| topics.contains(&it.topic));
    let found = Vec::from_iter(letters.map(|it| (it.partition, it.offset)));
    let (topic, id) = (topics.join(" or "), "a letter that differs between runs".to_owned());
    let (record, expected) = (RecordId { topic, key: None, id }, expectation.unlisted_letters);
    (!topics.is_empty() && found.len() < expected).then_some(Difference { record, expected, found })
}

/// Whether `id` is in a letter as a whole word, unlike `order-1` in `order-12`.
fn mentions(letter: &Record, id: &str) -> bool {
    let text = letter.value.as_deref().unwrap_or_default();
    let is_edge = |byte: Option<&u8>| byte.is_none_or(|it| !it.is_ascii_alphanumeric());
    memchr::memmem::find_iter(text, id)
        .any(|at| is_edge(text[..at].last()) && is_edge(text.get(at + id.len())))
}

/// Removes the records that have a letter, and returns their number.
///
/// A letter holds either an output record or the input behind it. It stands for one record in each
/// output topic, since the program may have skipped the rest of that input's work.
pub(super) fn remove_diverted(
    expectation: &Expectation,
    missing: &mut Vec<Difference>,
    observation: &Observation,
    journal: &[Entry],
) -> usize {
    if missing.is_empty() {
        return 0;
    }
    let (before, input) = (missing.len(), input_records(journal));
    let outputs =
        expectation.copies().into_keys().filter(|it| !expectation.dead_letters.contains(&it.topic));
    let known: BTreeSet<String> = outputs.map(|it| fingerprint(&it.id).to_owned()).collect();
    let (mut unmatched, mut poison) = (Vec::new(), expectation.unlisted_letters);
    for letter in &letters(expectation, observation, journal) {
        // A letter can hold a record of any output topic, or have an id of its own that names one.
        let topics = expectation.checked_topics().into_iter().chain([letter.topic.clone()]);
        let ids = topics.filter_map(|topic| expectation.id_in(&topic, letter).ok());
        let ids = BTreeSet::from_iter(ids.map(|id| fingerprint(&id).to_owned()));
        let is_same = |it: &Difference| ids.contains(fingerprint(&it.record.id));
        let is_known = !ids.is_disjoint(&known);
        let fit = |it: &Difference| match is_known {
            true => is_same(it).then_some(0),
            false => mentions(letter, &it.record.id).then_some(it.record.id.len()),
        };
        // A fault can change an offset or a count of attempts in the letter of a poison record.
        let changed = missing.iter().position(|it| it.record.topic == letter.topic);
        if !is_known
            && missing.iter().all(|it| it.record.topic == letter.topic || fit(it).is_none())
        {
            if let Some(position) = changed {
                missing.remove(position);
                continue;
            } else if poison > 0 {
                poison -= 1;
                continue;
            }
        }
        let is_letter = !expectation.acked
            && (missing.iter().any(|it| fit(it).is_some())
                || (!is_known
                    && (expectation.dead_letters.contains(&letter.topic)
                        || !letter.quoted(&input).is_empty())));
        for topic in expectation.checked_topics() {
            let own = missing.iter().enumerate().filter(|(_, it)| it.record.topic == topic);
            match own.filter_map(|(position, it)| Some((fit(it)?, position))).max() {
                Some((_, position)) => _ = missing.remove(position),
                None => unmatched.extend(is_letter.then_some(topic)),
            }
        }
    }
    // A letter that names no output record may stand for any.
    for topic in unmatched {
        if let Some(position) = missing.iter().rposition(|it| it.record.topic == topic) {
            missing.remove(position);
        }
    }
    before - missing.len()
}
