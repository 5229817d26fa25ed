//! The responses of `lab/web/api.d.ts` that surround a frame.

use scenarios::file::MAX_FILE_BYTES;
use scenarios::internal::TRACKS;
use scenarios::lesson::Page;
use serde::Serialize;
use serde_json::{Value, json};
use testkit::HistoricalBug;

use crate::frame::Frame;
use crate::recording::{MAX_EVENTS, Recording};
use crate::sim::{COMPARISONS, MAX_LINK_BYTES, MAX_RUN_US, MAX_RUNS};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Source {
    Simulator,
    Live,
    Trace,
}

#[derive(Debug, Serialize)]
pub(crate) struct Shown {
    pub(crate) run: RunInfo,
    pub(crate) frame: Frame,
    pub(crate) busy: Option<Busy>,
    pub(crate) notice: Option<&'static str>,
    pub(crate) lesson: Option<LessonView>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Busy {
    pub(crate) target_us: u64,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct RunInfo {
    pub(crate) id: u64,
    pub(crate) title: String,
    pub(crate) description: Option<String>,
    pub(crate) variant: Option<String>,
    pub(crate) seed: Option<u64>,
    pub(crate) rules: Option<testkit::model::Rules>,
    pub(crate) bugs: Vec<&'static str>,
    pub(crate) start_us: u64,
    pub(crate) end_us: u64,
    pub(crate) open_ended: bool,
    pub(crate) scripted: bool,
    pub(crate) halted: Option<String>,
    pub(crate) ignored: Option<String>,
    pub(crate) event_count: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct LessonView {
    pub(crate) title: String,
    pub(crate) page: Page,
    pub(crate) ready: bool,
    pub(crate) chosen: Option<usize>,
    pub(crate) choices: Vec<Option<usize>>,
    pub(crate) done: bool,
    pub(crate) score: Score,
    pub(crate) previous_run: Option<u64>,
    pub(crate) challenge: Option<ChallengeView>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ChallengeView {
    pub(crate) goal: String,
    pub(crate) hint: Option<String>,
    pub(crate) controls: Vec<String>,
    pub(crate) solved: bool,
    pub(crate) success: Option<String>,
    pub(crate) start_us: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct Score {
    pub(crate) right: usize,
    pub(crate) asked: usize,
}

impl RunInfo {
    pub(crate) fn of(recording: &Recording, id: u64, title: &str) -> Self {
        Self {
            id,
            title: title.to_owned(),
            start_us: recording.start_us(),
            end_us: recording.end_us,
            event_count: recording.event_count(),
            ..Self::default()
        }
    }
}

/// An element of `Hello.lessons`.
pub(crate) fn lesson_entry(id: &str, title: &str, summary: &str, is_challenge: bool) -> Value {
    let kind = if is_challenge { "challenge" } else { "lesson" };
    json!({ "id": id, "title": title, "summary": summary, "kind": kind })
}

pub(crate) fn hello(source: Source) -> Value {
    let simulates = source == Source::Simulator;
    let entry = |id, title, summary| json!({ "id": id, "title": title, "summary": summary });
    let lessons = TRACKS.iter().flat_map(|track| {
        track.lessons().map(|(number, it)| {
            let mut entry = lesson_entry(it.name, it.title, it.summary, it.is_challenge());
            (entry["number"], entry["track"]) = (number.into(), track.title.into());
            entry
        })
    });
    let tracks = TRACKS.map(|it| json!({ "title": it.title, "summary": it.summary }));
    let comparisons = COMPARISONS.iter().map(|it| entry(it.id, it.title, it.summary));
    let bugs = HistoricalBug::ALL.iter().map(|bug| {
        let description = bug.description();
        json!({ "name": bug.name(), "origin": description.origin, "summary": description.what })
    });
    json!({
        "source": source,
        "capabilities": {
            "act": source != Source::Trace,
            "simulate": simulates,
            "follow": source == Source::Live,
        },
        "lessons": lessons.filter(|_| simulates).collect::<Vec<_>>(),
        "tracks": tracks,
        "comparisons": comparisons.filter(|_| simulates).collect::<Vec<_>>(),
        "bugs": bugs.filter(|_| simulates).collect::<Vec<_>>(),
        "limits": {
            "runs": if simulates { MAX_RUNS } else { 1 },
            "file_bytes": MAX_FILE_BYTES,
            "link_bytes": MAX_LINK_BYTES,
            "run_us": MAX_RUN_US,
            "events": MAX_EVENTS,
        },
    })
}
