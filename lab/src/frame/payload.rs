//! Finds the records that a message carries.

use broker::core::details::RecordKind;

use super::scene::Scene;
use super::types::ArrowRecord;
use crate::recording::messages::{Endpoint, Fetched, Message, Part, Produced, SHOWN_RECORDS};
use crate::recording::replica::ReplicaState;

impl Scene<'_> {
    /// The first of a message's records for this partition, and the number of all of them.
    pub(super) fn payload(&self, message: &Message) -> (Vec<ArrowRecord>, i64) {
        match message.part(self.index) {
            Some(&Part::FetchResponse(Fetched { records: Some((from, end)), .. })) => {
                let logged = |offset| self.logged(&message.from, message.sent_us, offset);
                let log = self.log_of(&message.from, message.sent_us);
                let gaps = || log.iter().flat_map(|log| log.gaps.iter());
                let missing: i64 =
                    gaps().map(|it| (it.end.min(end) - it.start.max(from)).max(0)).sum();
                let kept = (from..end).filter(|offset| !gaps().any(|gap| gap.contains(offset)));
                (kept.take(SHOWN_RECORDS).map(logged).collect(), end - from - missing)
            }
            Some(&Part::ProduceRequest { records: Some(count), .. }) => {
                let record = |position| ArrowRecord {
                    value: self.produced_value(message, position),
                    ..ArrowRecord::default()
                };
                ((0..count).take(SHOWN_RECORDS).map(record).collect(), count)
            }
            _ => (Vec::new(), 0),
        }
    }

    fn produced_value(&self, request: &Message, position: i64) -> Option<String> {
        match &request.produced.iter().find(|(index, _)| *index == self.index)?.1 {
            Produced::Values(values) => values.get(position as usize)?.clone(),
            Produced::At(from) => {
                self.logged(&request.to, request.ended_us?, from.saturating_add(position)).value
            }
        }
    }

    fn log_of(&self, broker: &Endpoint, at_us: u64) -> Option<&ReplicaState> {
        self.history.replicas.get(&broker.node()?)?.at(at_us)
    }

    /// The record that a broker had at `at_us`. It may have truncated it since.
    fn logged(&self, broker: &Endpoint, at_us: u64, offset: i64) -> ArrowRecord {
        let epoch = self.log_of(broker, at_us).and_then(|log| log.epoch_at(offset));
        let key = epoch.map(|epoch| (self.decided.generation, offset, epoch));
        let record = key.and_then(|key| self.history.records.get(&key));
        ArrowRecord {
            offset: Some(offset),
            value: record.and_then(|record| match &record.key {
                Some(key) if self.compacts() => {
                    Some(format!("{key}={}", record.value.as_deref().unwrap_or("∅")))
                }
                _ => record.value.clone(),
            }),
            epoch,
            marker: record.and_then(|record| match record.kind {
                RecordKind::Commit => Some("commit"),
                RecordKind::Abort => Some("abort"),
                _ => None,
            }),
        }
    }
}
