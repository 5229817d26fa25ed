//! The lab's side of a real cluster: a recording that someone else feeds.

use std::ops::Range;
use std::sync::Arc;

use broker::core::details::RecordContents;
use parking_lot::Mutex;
use protocol::TopicPartition;
use testkit::model::Action;

use crate::actions;
use crate::error::{Error, Kind, Result};
use crate::frame::{self, View};
use crate::recording::Recording;
use crate::responses::{RunInfo, Shown};

/// The id of a live source's only run.
pub(crate) const RUN: u64 = 1;

/// A real cluster, for [`Lab::live`](crate::Lab::live). No lock is held during these calls.
pub trait LiveCluster: Send {
    /// Starts valid actions without waiting for them. A later failure belongs in
    /// [`Recording::note`].
    ///
    /// # Errors
    /// The reason why none of them was started.
    fn perform(&mut self, actions: Vec<Action>) -> Result<(), String>;

    /// Reports what a page is showing, so that its details and record values can be recorded.
    fn focus(&mut self, partition: &TopicPartition, offsets: Range<i64>);

    /// Returns the record at an offset in each running replica that has one. The default is none.
    fn read_record(&mut self, _partition: &TopicPartition, _offset: i64) -> Vec<RecordContents> {
        Vec::new()
    }
}

pub(crate) struct Live {
    pub(crate) title: String,
    pub(crate) recording: Arc<Mutex<Recording>>,
    pub(crate) cluster: Box<dyn LiveCluster>,
}

impl Live {
    pub(crate) fn show(&mut self, at_us: u64, view: &View) -> Shown {
        let recording = self.recording.lock();
        let run = RunInfo { open_ended: true, ..RunInfo::of(&recording, RUN, &self.title) };
        let frame = frame::draw(&recording, at_us, view, true);
        drop(recording);
        if let Some(shown) = &frame.partition {
            let name = TopicPartition::new(shown.topic.as_str(), shown.index);
            self.cluster.focus(&name, shown.window.from..shown.window.to);
        }
        Shown { run, frame, busy: None, notice: None, lesson: None }
    }

    /// A real cluster has only a present, so the cursor does not matter.
    pub(crate) fn act(&mut self, mut actions: Vec<Action>) -> Result<()> {
        let recording = self.recording.lock();
        actions.iter_mut().try_for_each(|action| actions::direct(&recording, action))?;
        let at_us = recording.end_us;
        let texts: Vec<String> =
            actions.iter().filter_map(|action| actions::describe(&recording, action)).collect();
        drop(recording);
        self.cluster.perform(actions).map_err(|message| Error::new(Kind::Rejected, message))?;
        let mut recording = self.recording.lock();
        texts.iter().for_each(|text| recording.note(at_us, text, false));
        Ok(())
    }
}
