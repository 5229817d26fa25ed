//! What a share consumer acquires and acknowledges.

use super::fact::{Fact, Kind};
use super::sentences::{listed, name, offsets};
use crate::journal::history::{Change, Part};
use crate::journal::{AcknowledgeType, Delivery};
use crate::text::quote;

pub(super) fn add_facts(part: Part<'_>, change: &Change, facts: &mut Vec<Fact>) {
    let Part { call, partition } = part;
    let (at_us, name, topic) = (call.entry.at_us, name(partition), quote(&partition.topic));
    let is_confirmed = call.delivery == Delivery::Delivered
        && partition.applied
        && partition.acknowledge_error.is_none();
    let verbs = [
        (AcknowledgeType::Accept, "Accepted", Kind::Accept),
        (AcknowledgeType::Release, "Released", Kind::Release),
        (AcknowledgeType::Reject, "Rejected", Kind::Reject),
        (AcknowledgeType::Renew, "Renewed the locks of", Kind::Note),
    ];
    for (wanted, verb, kind) in verbs.into_iter().filter(|_| is_confirmed) {
        let ranges = partition.acknowledgements.iter().filter(|it| it.kind == wanted);
        let ranges = ranges.map(|it| (it.first_offset, it.last_offset)).filter(|it| it.0 <= it.1);
        let Some((text, amount)) = describe(ranges) else { continue };
        let (text, summary) =
            (format!("{verb} {text} of {name}"), format!("{verb} {{}} records of {topic}"));
        facts.push(Fact { amount, ..Fact::routine(kind, at_us, text, summary) });
    }
    let limit = call.share_config.map(|it| it.delivery_count_limit);
    for range in partition.acquired.iter().filter(|_| part.is_acknowledged()) {
        let ends = (range.first_offset, range.last_offset);
        let Some((text, amount)) = describe([ends].into_iter()) else { continue };
        let (text, count) = (format!("Acquired {text} of {name}"), range.delivery_count);
        // A new leader does not know of its predecessor's deliveries, and counts from 1 again.
        let was_held = change.reacquired.contains(&(part.id(), range.first_offset));
        let fact = if count > 1 || was_held {
            let last = if limit.is_some_and(|limit| count >= limit) { ", the limit" } else { "" };
            let text = format!("{text} as a redelivery (delivery count {count}{last})");
            Fact::new(Kind::Redelivery, at_us, text)
        } else {
            Fact::routine(Kind::Read, at_us, text, format!("Acquired {{}} records of {topic}"))
        };
        facts.push(Fact { amount, ..fact });
    }
}

/// "offsets 0 to 2 and offset 5", and the number of those offsets. The ranges are inclusive.
fn describe(ranges: impl Iterator<Item = (i64, i64)> + Clone) -> Option<(String, usize)> {
    let size = |(first, last): (i64, i64)| last.abs_diff(first).min(i32::MAX as u64) as usize + 1;
    let amount = ranges.clone().map(size).reduce(usize::saturating_add)?;
    let phrases = ranges.clone().map(|(first, last)| offsets(first, Some(last.saturating_add(1))));
    Some((listed(phrases, ranges.count()), amount))
}
