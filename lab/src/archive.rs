//! Packs a recording's frames and events into the data of an offline page.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Serialize;
use serde_json::{Value, json};

use crate::frame::{self, View};
use crate::overview::PartitionRow;
use crate::recording::{PartitionIndex, Recording};
use crate::responses::{RunInfo, Source, hello};
use crate::timeline::{self, EventView};
use crate::{clients, rules};

const CHUNK_SIZE: usize = 200;
/// The most frames of all partitions together. Each partition gets at least two.
const MAX_FRAMES: usize = 10_000;
/// The most marks of all partitions together.
const MAX_MARKS: usize = 10_000;
/// The size of all views of the clients' timelines together, before compression.
const MAX_CLIENTS_BYTES: usize = 4 << 20;

#[derive(Serialize)]
struct ArchivedEvent {
    #[serde(flatten)]
    event: EventView,
    caused_by: Option<usize>,
}

/// The positions of the major events of one partition, or of the cluster.
type Majors = BTreeMap<Option<PartitionIndex>, Vec<usize>>;

impl Recording {
    /// Returns the JSON of the `Archive` in `lab/web/api.d.ts`. It is not escaped for HTML.
    pub fn archive(mut self, title: &str) -> String {
        let is_truncated = self.first_event > 0;
        self.hide_boot();
        // An archived event's id is its position.
        self.first_event = 0;
        let mut majors = Majors::new();
        for (position, event) in self.events.iter().enumerate().filter(|(_, it)| it.is_major) {
            majors.entry(event.partition).or_default().push(position);
        }
        let (partitions, is_sampled) = self.archive_partitions(&majors);
        let slots: BTreeMap<_, _> = partitions.iter().map(|(index, _)| *index).zip(0..).collect();
        let events = (0..self.events.len()).map(|position| {
            let event = timeline::view(&self, position);
            ArchivedEvent { event, caused_by: timeline::caused_by(&self, position) }
        });
        let chunks = chunks(events);
        let mut run = RunInfo::of(&self, 0, title);
        let notes = [
            is_truncated.then_some("The trace is long, so its oldest events are left out."),
            is_sampled.then_some("The trace is long, so stepping skips some events."),
        ];
        run.description = notes.into_iter().flatten().map(String::from).reduce(|a, b| a + " " + &b);
        let overview = self.archive_overview(&partitions, is_sampled);
        let slot = |index| slots.get(&index).copied().unwrap_or(-2);
        json!({
            "version": 1,
            "hello": hello(Source::Trace),
            "run": run,
            "chunk_size": CHUNK_SIZE,
            "clients": self.archive_clients(),
            "overview": overview,
            "partitions": partitions.into_iter().map(|(_, json)| json).collect::<Vec<_>>(),
            "events": {
                "at_us": self.events.iter().map(|it| it.at_us).collect::<Vec<_>>(),
                "partition": self.events.iter().map(|it| it.partition.map_or(-1, slot)).collect::<Vec<i32>>(),
                "major": self.events.iter().map(|it| u8::from(it.is_major)).collect::<Vec<_>>(),
                "notable": self.events.iter().map(|it| u8::from(timeline::is_notable(it))).collect::<Vec<_>>(),
                "chunks": chunks,
            },
            "rules": rules::all().map(|rule| (rule.id.clone(), rule)).collect::<BTreeMap<_, _>>(),
        })
        .to_string()
    }

    /// Views of the clients' timelines, at a sample of the times of their items and marks.
    fn archive_clients(&self) -> Value {
        let last = clients::view(self, self.end_us, None);
        let items = last.clients.iter().flat_map(|client| &client.items);
        let times = items.flat_map(|item| [item.from_us, item.at_us]);
        let times = times.chain(last.marks.iter().map(|mark| mark.at_us)).chain([0]);
        let times: BTreeSet<u64> = times.map(|at_us| self.clamp(at_us)).collect();
        let most = (MAX_CLIENTS_BYTES / json!(last).to_string().len()).clamp(2, CHUNK_SIZE - 1);
        let sampled = times.iter().step_by(times.len().div_ceil(most)).copied();
        let times: Vec<u64> = sampled.chain([self.end_us]).collect();
        let views = chunks(times.iter().map(|at_us| clients::view(self, *at_us, None)));
        json!({ "at_us": times, "views": views })
    }

    /// The rows of each partition: at its frames, and wherever the controller changes it.
    fn archive_overview(&self, entries: &[(PartitionIndex, Value)], is_sampled: bool) -> Value {
        let mut entries: Vec<&(PartitionIndex, Value)> = entries.iter().collect();
        entries.sort_by_key(|(index, _)| &self.partitions[*index].name);
        let changes = entries.iter().map(|(index, entry)| {
            let frames = entry["at_us"].as_array().into_iter().flatten().filter_map(Value::as_u64);
            let decisions = self.partitions[*index].decided.change_times_us();
            let times: BTreeSet<u64> = frames.chain(decisions.map(|it| self.clamp(it))).collect();
            let rows = times.into_iter().map(|at| (at, frame::partition_row(self, *index, at)));
            let mut rows: Vec<(u64, Option<PartitionRow>)> = rows.collect();
            rows.dedup_by(|later, earlier| later.1 == earlier.1);
            rows
        });
        let rows = serde_json::to_vec(&changes.collect::<Vec<_>>()).expect("rows serialize");
        let mut totals = self.partitions.iter().filter_map(|it| it.totals.last());
        let is_partial = is_sampled || totals.any(|totals| totals.is_incomplete);
        let note = "The trace is long, so offsets and lag can be older than the cursor.";
        json!({ "rows": pack(&rows), "notes": Vec::from_iter(is_partial.then_some(note)) })
    }

    /// Returns each partition's entry, and whether some moments have no frame.
    fn archive_partitions(&self, majors: &Majors) -> (Vec<(PartitionIndex, Value)>, bool) {
        let of = |partition| majors.get(&partition).map_or(&[][..], Vec::as_slice);
        let mut order: Vec<PartitionIndex> = (0..self.partitions.len()).collect();
        order.sort_by_key(|index| self.partitions[*index].is_internal());
        // The cluster's events count for every partition, so many partitions get a sample of them.
        let shared = of(None)
            .iter()
            .step_by((of(None).len() * order.len()).div_ceil(10 * MAX_FRAMES).max(1));
        let shared: Vec<usize> = shared.copied().collect();
        let wanted = order.iter().map(|index| of(Some(*index)).len() + shared.len()).sum::<usize>();
        let (mut entries, mut is_sampled) = (Vec::new(), shared.len() < of(None).len());
        for &index in &order {
            let history = &self.partitions[index];
            let mut positions = [of(Some(index)), &shared].concat();
            positions.sort_unstable();
            let times = positions.iter().map(|position| self.events[*position].at_us);
            let mut times: Vec<u64> =
                [self.start_us()].into_iter().chain(times).chain([self.end_us]).collect();
            times.retain(|at_us| history.exists_at(*at_us));
            times.dedup();
            let Some(&last) = times.last() else { continue };
            let share = (MAX_FRAMES * positions.len() / wanted.max(MAX_FRAMES)).max(2);
            if wanted > MAX_FRAMES && times.len() > share {
                is_sampled = true;
                let stride = times.len().div_ceil(share - 1);
                times = times.into_iter().step_by(stride).chain([last]).collect();
                times.dedup();
            }
            let view =
                View { partition: Some(history.name.to_string()), panels: true, ..View::default() };
            positions.retain(|position| timeline::is_notable(&self.events[*position]));
            let stride = (positions.len() * order.len()).div_ceil(MAX_MARKS).max(1);
            let marks: Vec<usize> = positions.into_iter().step_by(stride).collect();
            let entry = json!({
                "summary": frame::summary(self, index, last),
                "frames": chunks(times.iter().map(|at_us| frame::draw(self, *at_us, &view, false))),
                "at_us": times,
                "marks": timeline::sample_marks(self, &marks),
            });
            entries.push((index, entry));
        }
        (entries, is_sampled)
    }
}

fn chunks<T: Serialize>(mut items: impl Iterator<Item = T>) -> Vec<String> {
    let mut chunks = Vec::new();
    loop {
        let chunk: Vec<T> = items.by_ref().take(CHUNK_SIZE).collect();
        if chunk.is_empty() {
            return chunks;
        }
        chunks.push(pack(&serde_json::to_vec(&chunk).expect("frames and events serialize")));
    }
}

fn pack(json: &[u8]) -> String {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::new(3));
    let packed = encoder.write_all(json).and_then(|()| encoder.finish());
    STANDARD.encode(packed.expect("writing to memory succeeds"))
}
