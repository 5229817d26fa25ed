//! What a share consumer acquires and acknowledges.

use std::collections::BTreeMap;

use super::fact::{Fact, Kind};
use super::sentences::{listed, name, offsets};
use crate::journal::{AcknowledgeType, Delivery, Entry, Partition, Request};
use crate::text::quote;

/// The most records of one client that are remembered.
const MAX_HELD: usize = 10_000;

#[derive(Debug)]
struct Held {
    connection: Option<u64>,
    /// False once the client has tried to acknowledge it, or its session has ended.
    is_awaited: bool,
}

/// The records that a client has acquired, and for which it has no confirmed acknowledgement.
#[derive(Debug, Default)]
pub(super) struct HeldRecords(BTreeMap<(String, i32, i64), Held>);

impl HeldRecords {
    /// The number of records for which no acknowledgement has arrived.
    pub(super) fn awaited(&self) -> usize {
        self.0.values().filter(|it| it.is_awaited).count()
    }

    pub(super) fn on_session_end(&mut self, connection: Option<u64>) {
        let own = self.0.values_mut().filter(|it| it.connection == connection);
        own.for_each(|it| it.is_awaited = false);
    }

    pub(super) fn on_request(&mut self, entry: &Entry, request: &Request, facts: &mut Vec<Fact>) {
        for partition in &request.partitions {
            self.on_acknowledgements(entry.at_us, request, partition, facts);
            if request.acknowledged(partition) {
                self.on_acquired(entry, request, partition, facts);
            }
        }
        if request.session_epoch == Some(-1) {
            self.on_session_end(entry.connection);
        }
    }

    fn on_acknowledgements(
        &mut self,
        at_us: u64,
        request: &Request,
        partition: &Partition,
        facts: &mut Vec<Fact>,
    ) {
        let is_confirmed = request.delivery == Delivery::Delivered
            && partition.applied
            && partition.acknowledge_error.is_none();
        let key = |offset| (partition.topic.clone(), partition.partition, offset);
        let ranges =
            || partition.acknowledgements.iter().filter(|it| it.first_offset <= it.last_offset);
        for range in ranges().filter(|it| it.kind != AcknowledgeType::Renew) {
            let keys = key(range.first_offset)..=key(range.last_offset);
            self.0.range_mut(keys.clone()).for_each(|(_, held)| held.is_awaited = false);
            if is_confirmed {
                let confirmed: Vec<_> = self.0.range(keys).map(|(key, _)| key.clone()).collect();
                for key in &confirmed {
                    self.0.remove(key);
                }
            }
        }
        let verbs = [
            (AcknowledgeType::Accept, "Accepted", Kind::Accept),
            (AcknowledgeType::Release, "Released", Kind::Release),
            (AcknowledgeType::Reject, "Rejected", Kind::Reject),
            (AcknowledgeType::Renew, "Renewed the locks of", Kind::Note),
        ];
        for (wanted, verb, kind) in verbs.into_iter().filter(|_| is_confirmed) {
            let ranges = ranges().filter(|it| it.kind == wanted);
            let Some((text, amount)) = describe(ranges.map(|it| (it.first_offset, it.last_offset)))
            else {
                continue;
            };
            let text = format!("{verb} {text} of {}", name(partition));
            let summary = format!("{verb} {{}} records of {}", quote(&partition.topic));
            facts.push(Fact { amount, ..Fact::routine(kind, at_us, text, summary) });
        }
    }

    fn on_acquired(
        &mut self,
        entry: &Entry,
        request: &Request,
        partition: &Partition,
        facts: &mut Vec<Fact>,
    ) {
        let (at_us, name) = (entry.at_us, name(partition));
        let limit = request.share_config.map(|it| it.delivery_count_limit);
        for range in &partition.acquired {
            let Some((text, amount)) =
                describe([(range.first_offset, range.last_offset)].into_iter())
            else {
                continue;
            };
            // A new leader does not know of its predecessor's deliveries, and counts from 1 again.
            let mut was_held = true;
            for offset in range.offsets().take(MAX_HELD) {
                let held = Held { connection: entry.connection, is_awaited: true };
                let key = (partition.topic.clone(), partition.partition, offset);
                was_held &= self.0.insert(key, held).is_some();
                if self.0.len() > MAX_HELD {
                    self.0.pop_first();
                }
            }
            let (text, count) = (format!("Acquired {text} of {name}"), range.delivery_count);
            let fact = if count > 1 || was_held {
                let last =
                    if limit.is_some_and(|limit| count >= limit) { ", the limit" } else { "" };
                Fact::new(
                    Kind::Redelivery,
                    at_us,
                    format!("{text} as a redelivery (delivery count {count}{last})"),
                )
            } else {
                let summary = format!("Acquired {{}} records of {}", quote(&partition.topic));
                Fact::routine(Kind::Read, at_us, text, summary)
            };
            facts.push(Fact { amount, ..fact });
        }
    }
}

/// "offsets 0 to 2 and offset 5", and the number of those offsets. The ranges are inclusive.
fn describe(ranges: impl Iterator<Item = (i64, i64)> + Clone) -> Option<(String, usize)> {
    let size = |(first, last): (i64, i64)| last.abs_diff(first).min(i32::MAX as u64) as usize + 1;
    let amount = ranges.clone().map(size).reduce(usize::saturating_add)?;
    let phrases = ranges.clone().map(|(first, last)| offsets(first, Some(last.saturating_add(1))));
    Some((listed(phrases, ranges.count()), amount))
}
