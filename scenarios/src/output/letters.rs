//! Decides which missing records went to a dead-letter topic, and so are not lost.

use std::collections::BTreeSet;

use testkit::model::journal::Entry;

use super::observation::{is_internal, written_batches};
use super::{Difference, Expectation, Observation, Record, input_records};

/// The distinct letters that a run without faults does not write. Unless the output topics are
/// named, a letter is also what the program wrote to any topic that is not compared.
fn letters(expectation: &Expectation, observation: &Observation, journal: &[Entry]) -> Vec<Record> {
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
    let mut seen = BTreeSet::new();
    let all = declared.cloned().chain(others);
    all.filter(|it| seen.insert((it.topic.clone(), it.key.clone(), it.value.clone()))).collect()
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
    let known: BTreeSet<String> = expectation.copies().into_keys().map(|it| it.id).collect();
    let mut unmatched = Vec::new();
    for letter in &letters(expectation, observation, journal) {
        let id = expectation.id.of(letter).ok();
        let is_same = |it: &Difference| id.as_ref() == Some(&it.record.id);
        let is_known = id.as_ref().is_some_and(|id| known.contains(id));
        // The longest id wins, because `order-12` also holds `order-1`.
        let fit = |it: &Difference| match is_known {
            true => is_same(it).then_some(0),
            false => letter.contains(it.record.id.as_bytes()).then_some(it.record.id.len()),
        };
        let is_letter = !expectation.acked
            && (missing.iter().any(|it| fit(it).is_some())
                || (!is_known
                    && (expectation.dead_letters.contains(&letter.topic)
                        || !letter.quoted(&input).is_empty())));
        for topic in expectation.judged_topics() {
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
