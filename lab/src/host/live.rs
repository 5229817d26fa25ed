//! A real cluster as the page's source.
//!
//! One thread polls the nodes' state, merges it with their streamed events and fills the
//! [`Recording`]. The page's requests only read that, so no node ever waits for a browser. The
//! same thread reads the client journal.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use broker::core::details::{CoordinatorView, MAX_RECORDS, RecordContents};
use broker::host::agent::{PartitionReport, PartitionRequest};
use parking_lot::Mutex;
use protocol::TopicPartition;
use testkit::invariants::Violation;
use testkit::model::snapshot::State;
use testkit::model::{Action, NodeId, Snapshot};
use testkit::real::control::Site;
use testkit::real::follow::SharedCluster;

use super::client_journal::ClientJournal;
use super::inbox::Inbox;
use super::node_states::NodeStates;
use crate::{Lab, LiveCluster, Recording, frame};

/// The time between two updates of the recording.
const TICK: Duration = Duration::from_millis(80);
/// Events are recorded this late, so that those of all nodes have arrived and can be ordered.
const EVENT_DELAY: Duration = Duration::from_millis(30);
/// The time between two polls while no page is open.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A large cluster is polled less often, to keep polling below this share of the time.
const POLL_SHARE: u32 = 10;
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// A partition counts as shown for this long after a page requested a frame of it.
const FOCUS_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_FOCUSED_PARTITIONS: usize = 4;
/// Records beyond the page's window that are read too, because the window follows the log end.
const READ_AHEAD_RECORDS: usize = 32;
/// The time between two reads of records that are off screen, and that the counters need.
const BACKFILL_INTERVAL: Duration = Duration::from_millis(300);
const MAX_RUNNING_ACTIONS: usize = 16;

/// Starts following `cluster`, and returns the lab on it. Dropping the site stops that. The page
/// also shows the `violations` that a checker sends.
///
/// # Errors
/// A node does not start its trace stream, or a thread cannot be started.
pub fn live_site(cluster: SharedCluster, violations: mpsc::Receiver<Violation>) -> Result<Site> {
    let (clock, inbox) = (Clock::start(), Arc::new(Mutex::new(Inbox::default())));
    let receiver = inbox.clone();
    cluster.stream_trace(move |node, batch| receiver.lock().push(node, batch, unix_time_us()))?;
    let recording = Arc::new(Mutex::new(Recording::default()));
    let (focus, node_states) = Default::default();
    let journal = Mutex::new(ClientJournal::new(clock.0));
    let follower = Follower {
        cluster,
        recording: recording.clone(),
        inbox,
        clock,
        focus,
        node_states,
        journal,
    };
    // The page's first frame needs the nodes.
    follower.record(Some(follower.poll()));
    let (follower, (stop, stopped)) = (Arc::new(follower), mpsc::channel());
    let own = follower.clone();
    let thread =
        thread::Builder::new().name("lab".into()).spawn(move || own.run(&stopped, &violations))?;
    let live = Live { follower, stop, threads: vec![thread] };
    let mut lab = Lab::live("Live cluster", recording, Box::new(live));
    Ok(super::site(Box::new(move |request| lab.handle(request))))
}

fn running_brokers(snapshot: &Snapshot) -> Vec<NodeId> {
    let brokers = snapshot.nodes.iter().filter(|it| it.broker && it.state == State::Running);
    brokers.map(|node| node.id).collect()
}

fn unix_time_us() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}

/// The recording's clock, which starts at zero and ignores changes to the system time.
struct Clock(Instant);

impl Clock {
    fn start() -> Self {
        Self(Instant::now())
    }

    fn now_us(&self) -> u64 {
        self.0.elapsed().as_micros() as u64
    }

    /// The Unix time, on which nodes report events, of this clock's zero.
    fn origin_us(&self) -> u64 {
        unix_time_us().saturating_sub(self.now_us())
    }
}

/// A partition that a page shows.
#[derive(Clone)]
struct Focus {
    partition: TopicPartition,
    offsets: Range<i64>,
    at: Instant,
}

/// The nodes' state at one time.
struct Poll {
    at_us: u64,
    snapshot: Snapshot,
    /// The nodes that have changed state since the previous poll.
    changes: Vec<String>,
    reports: Vec<(TopicPartition, BTreeMap<NodeId, PartitionReport>)>,
    coordinators: BTreeMap<NodeId, CoordinatorView>,
}

struct Follower {
    cluster: SharedCluster,
    recording: Arc<Mutex<Recording>>,
    inbox: Arc<Mutex<Inbox>>,
    clock: Clock,
    /// The most recently shown partitions, newest first.
    focus: Mutex<Vec<Focus>>,
    node_states: Mutex<NodeStates>,
    journal: Mutex<ClientJournal>,
}

impl Follower {
    fn run(&self, stopped: &mpsc::Receiver<()>, violations: &mpsc::Receiver<Violation>) {
        let (mut polled, mut cost) = (Instant::now(), Duration::ZERO);
        let (mut backfilled, mut next_unread) = (Instant::now(), 0);
        let mut cleared = BTreeSet::new();
        loop {
            let is_shown = self.is_shown();
            let shortest = if is_shown { TICK } else { IDLE_POLL_INTERVAL };
            let interval = (cost * POLL_SHARE).clamp(shortest, MAX_POLL_INTERVAL);
            let poll = (polled.elapsed() >= interval).then(|| {
                polled = Instant::now();
                let poll = self.poll();
                cost = polled.elapsed();
                poll
            });
            if is_shown && backfilled.elapsed() >= BACKFILL_INTERVAL.max(interval) {
                next_unread = self.backfill(next_unread).unwrap_or(0);
                backfilled = Instant::now();
            }
            // The events that precede the poll arrive during this wait.
            if stopped.recv_timeout(TICK) != Err(mpsc::RecvTimeoutError::Timeout) {
                return;
            }
            self.record(poll);
            let ended = self.cluster.cleared_faults().into_iter();
            let ended = ended.map(|it| format!("Cleared when the supervisor restarted: {it}"));
            let lapses = self.cluster.fault_lapses().into_iter().map(|it| format!("Warning: {it}"));
            for text in ended.chain(lapses) {
                if cleared.insert(text.clone()) {
                    self.recording.lock().note(self.recorded_us(), &text, false);
                }
            }
            for Violation { invariant, what } in violations.try_iter() {
                self.recording.lock().violation(self.recorded_us(), invariant, &what);
            }
        }
    }

    /// The time up to which all events have arrived.
    fn recorded_us(&self) -> u64 {
        self.clock.now_us().saturating_sub(EVENT_DELAY.as_micros() as u64)
    }

    /// Whether a page is open.
    fn is_shown(&self) -> bool {
        self.focus.lock().first().is_some_and(|focus| focus.at.elapsed() < FOCUS_TIMEOUT)
    }

    fn poll(&self) -> Poll {
        let (at_us, snapshot) = (self.clock.now_us(), self.cluster.snapshot(false));
        let brokers = running_brokers(&snapshot);
        let coordinators = self.cluster.groups(&brokers);
        let mut focus = self.focus.lock().clone();
        // The last partition is kept, so that its records are known when the page returns.
        let shown = focus.iter().filter(|focus| focus.at.elapsed() < FOCUS_TIMEOUT).count();
        focus.truncate(shown.max(1));
        let reports = focus.into_iter().map(|Focus { partition, offsets, .. }| {
            let width = usize::try_from(offsets.end.saturating_sub(offsets.start)).unwrap_or(0);
            let request = PartitionRequest {
                topic: partition.topic.to_string(),
                partition: partition.partition,
                from: offsets.start,
                max_records: width.min(MAX_RECORDS) + READ_AHEAD_RECORDS,
            };
            (partition, self.cluster.partition(&brokers, &request))
        });
        let changes = self.node_states.lock().update(&snapshot);
        Poll { at_us, reports: reports.collect(), snapshot, changes, coordinators }
    }

    /// Reads the shown partition's first unread records from offset `from` on, and returns where to
    /// continue. A compacted offset stays unread, so starting over each time could get no further.
    fn backfill(&self, from: i64) -> Option<i64> {
        let name = self.focus.lock().first()?.partition.clone();
        let (leader, mut unread) = frame::unread_offsets(&self.recording.lock(), &name)?;
        unread.retain(|offset| *offset >= from);
        let (from, last) = (*unread.first()?, *unread.last()?);
        let max_records = usize::try_from(last - from + 1).ok()?.min(MAX_RECORDS);
        let (topic, partition) = (name.topic.to_string(), name.partition);
        let request = PartitionRequest { topic, partition, from, max_records };
        let records = self.cluster.partition(&[leader], &request).remove(&leader)?.records;
        self.recording.lock().records(&name, &records);
        Some(records.last()?.offset + 1)
    }

    /// Records the events so far, and `poll` at its place among them.
    fn record(&self, mut poll: Option<Poll>) {
        let (links, clients) = (self.cluster.link_faults(), self.cluster.client_faults());
        let origin_us = self.clock.origin_us();
        let until_us = self.recorded_us();
        let (events, gaps) = {
            let mut inbox = self.inbox.lock();
            (inbox.take_events(origin_us + until_us), inbox.take_gaps())
        };
        // The journal shows which of these responses reached their clients.
        self.journal.lock().update(&self.cluster, &self.recording, self.is_shown());
        let mut recording = self.recording.lock();
        recording.origin_unix_us = Some(origin_us);
        for (node, event) in events {
            let at_us = event.at_us.saturating_sub(origin_us);
            if let Some(poll) = poll.take_if(|poll| poll.at_us < at_us) {
                poll.record(&mut recording);
            }
            recording.event(at_us, node, &event.event, event.request.as_ref());
        }
        if let Some(poll) = poll {
            poll.record(&mut recording);
        }
        for (node, dropped) in gaps {
            recording.gap(until_us, node, dropped);
        }
        recording.faults(until_us, &links, &clients);
        recording.advance(until_us);
    }

    /// Performs actions in order, up to the first that fails.
    fn perform(&self, actions: &[Action]) {
        let failure = actions.iter().find_map(|action| {
            self.cluster.perform(action).err().map(|error| format!("{action} failed: {error}"))
        });
        if let Some(text) = failure {
            self.recording.lock().note(self.recorded_us(), &text, true);
        }
    }
}

impl Poll {
    fn record(self, recording: &mut Recording) {
        recording.snapshot(self.at_us, &self.snapshot);
        recording.coordinators(self.at_us, &self.coordinators);
        self.changes.iter().for_each(|text| recording.note(self.at_us, text, false));
        for (partition, reports) in self.reports {
            for (node, report) in reports {
                recording.details(self.at_us, node, &partition, &report.details);
                recording.records(&partition, &report.records);
            }
        }
    }
}

/// The lab's handle on the cluster. It owns the threads, which must end before the cluster does.
struct Live {
    follower: Arc<Follower>,
    stop: mpsc::Sender<()>,
    /// The follower's thread, and one for each click whose actions are in progress.
    threads: Vec<JoinHandle<()>>,
}

impl LiveCluster for Live {
    fn perform(&mut self, actions: Vec<Action>) -> Result<(), String> {
        self.threads.retain(|thread| !thread.is_finished());
        if self.threads.len() > MAX_RUNNING_ACTIONS {
            return Err(format!(
                "{MAX_RUNNING_ACTIONS} actions are in progress; wait for one to end"
            ));
        }
        let (follower, builder) = (self.follower.clone(), thread::Builder::new());
        let thread = builder.name("lab-action".into()).spawn(move || follower.perform(&actions));
        self.threads.push(thread.map_err(|error| format!("cannot start a thread: {error}"))?);
        Ok(())
    }

    fn focus(&mut self, partition: &TopicPartition, offsets: Range<i64>) {
        let mut focus = self.follower.focus.lock();
        focus.retain(|other| other.partition != *partition);
        focus.insert(0, Focus { partition: partition.clone(), offsets, at: Instant::now() });
        focus.truncate(MAX_FOCUSED_PARTITIONS);
    }

    fn read_record(&mut self, partition: &TopicPartition, offset: i64) -> Vec<RecordContents> {
        let (topic, partition) = (partition.topic.to_string(), partition.partition);
        let request = PartitionRequest { topic, partition, from: offset, max_records: 1 };
        let cluster = &self.follower.cluster;
        let brokers = running_brokers(&cluster.snapshot(false));
        cluster.contents(&brokers, &request).into_values().flatten().collect()
    }
}

impl Drop for Live {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        // Actions fail promptly once the cluster is shutting down.
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}
