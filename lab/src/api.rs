//! Dispatches the requests of `lab/web/api.d.ts` to a source.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};

use crate::error::{Error, Kind, Result};
use crate::frame::{self, View};
use crate::live::{self, Live, LiveCluster};
use crate::recording::Recording;
use crate::request::{Level, Op, Request, required};
use crate::responses::{Busy, Shown, Source, hello};
use crate::sim::{self, Runs};
use crate::text::shortened;
use crate::timeline::{self, Filter};
use crate::{clients, pace, record, rules};

/// How far a simulator runs to find the next meaningful event.
const STEP_HORIZON_US: u64 = 30_000_000;
const MAX_EVENTS_PER_PAGE: usize = 500;
const MAX_PARTITIONS_PER_PAGE: usize = 200;

/// Answers the requests of the lab's page, for a simulator or for a live cluster.
///
/// ```
/// let mut lab = lab::Lab::new();
/// let shown: serde_json::Value = serde_json::from_str(&lab.handle(r#"{"op": "open"}"#))?;
/// assert_eq!(shown["frame"]["counters"]["committed"], 3);
/// # Ok::<(), serde_json::Error>(())
/// ```
pub struct Lab {
    backend: Backend,
}

enum Backend {
    Simulator(Runs),
    Live(Live),
}

impl std::fmt::Debug for Lab {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Lab({:?})", self.source())
    }
}

impl Default for Lab {
    fn default() -> Self {
        Self::new()
    }
}

fn to_json(response: &impl Serialize) -> Result<String> {
    serde_json::to_string(response).map_err(|error| Error::new(Kind::Failed, error.to_string()))
}

impl Lab {
    /// A simulator without runs.
    pub fn new() -> Self {
        Self { backend: Backend::Simulator(Runs::default()) }
    }

    /// Shows a recording that the caller keeps feeding, and passes actions to `cluster`.
    pub fn live(
        title: &str,
        recording: Arc<Mutex<Recording>>,
        cluster: Box<dyn LiveCluster>,
    ) -> Self {
        Self { backend: Backend::Live(Live { title: title.to_owned(), recording, cluster }) }
    }

    /// Returns the JSON response to a JSON request. Failures are responses too.
    ///
    /// A request does a bounded amount of work, but forking a long run can take seconds.
    pub fn handle(&mut self, request: &str) -> String {
        let response = Request::parse(request).and_then(|request| {
            catch_unwind(AssertUnwindSafe(|| self.dispatch(&request))).unwrap_or_else(|_| {
                // A historical bug can lead to a state in which a broker's own assertions fail.
                if let (Backend::Simulator(runs), Ok(run)) = (&mut self.backend, request.run()) {
                    runs.close(run);
                }
                Err(Error::new(Kind::Failed, "The run has crashed. Start a new one."))
            })
        });
        response.unwrap_or_else(|error| json!({ "error": error }).to_string())
    }

    fn source(&self) -> Source {
        match self.backend {
            Backend::Simulator(_) => Source::Simulator,
            Backend::Live(_) => Source::Live,
        }
    }

    fn dispatch(&mut self, request: &Request) -> Result<String> {
        let view = &request.view;
        match (request.op, &mut self.backend) {
            (Op::Hello, _) => to_json(&hello(self.source())),
            (Op::Rule, _) => {
                let id = shortened(request.text_id()?, 20);
                to_json(
                    &rules::find(&id)
                        .ok_or_else(|| Error::invalid(format!("there is no rule {id:?}")))?,
                )
            }
            (Op::Frame, _) => to_json(&self.seek(request.run()?, request.at_us(), view)?),
            (Op::Play, _) => to_json(&self.play(request)?),
            (Op::Step, _) => to_json(&self.step(request)?),
            (Op::Events | Op::Event | Op::Sequence | Op::Marks | Op::Partitions, _) => {
                list(&self.recording(request.run()?)?.lock(), request)
            }
            (Op::Clients, backend) => {
                let is_simulated = matches!(backend, Backend::Simulator(_));
                let recording = self.recording(request.run()?)?;
                let mut recording = recording.lock();
                // A live cluster's thread reads its journal, and a simulator's waits until now.
                if is_simulated {
                    recording.read_journal();
                }
                let at_us = request.at_us().unwrap_or(u64::MAX);
                to_json(&clients::view(&recording, at_us, request.span_us))
            }
            (Op::Overview, _) => {
                let (recording, at_us) = (self.recording(request.run()?)?, request.at_us());
                let overview = frame::overview(&recording.lock(), at_us.unwrap_or(u64::MAX));
                to_json(&overview)
            }
            (Op::Record, _) => {
                let recording = self.recording(request.run()?)?;
                let cluster: Option<&mut dyn LiveCluster> = match &mut self.backend {
                    Backend::Simulator(_) => None,
                    Backend::Live(live) => Some(live.cluster.as_mut()),
                };
                to_json(&record::find(&recording, cluster, request)?)
            }
            (_, Backend::Simulator(_)) => self.simulate(request),
            (Op::Close, Backend::Live(_)) => to_json(&json!({})),
            (Op::Act, Backend::Live(live)) => {
                live.act(request.actions()?)?;
                to_json(&live.show(u64::MAX, view))
            }
            (Op::Open, Backend::Live(live))
                if request.lesson.is_none() && request.link.is_none() && request.text.is_none() =>
            {
                to_json(&live.show(u64::MAX, view))
            }
            (_, Backend::Live(_)) => Err(needs_simulator()),
        }
    }

    /// The operations that create or change simulated runs.
    fn simulate(&mut self, request: &Request) -> Result<String> {
        let Backend::Simulator(runs) = &mut self.backend else { return Err(needs_simulator()) };
        let view = &request.view;
        let cursor = || Ok::<_, Error>((request.run()?, request.cursor_us()?));
        let (run, at_us) = match request.op {
            Op::Open => runs.open(request)?,
            Op::Act => runs.act(cursor()?, request.actions()?)?,
            Op::Fork => runs.fork(cursor()?)?,
            Op::Vary => runs.vary(cursor()?, required(request.change.as_ref(), "change")?)?,
            Op::Answer => runs.answer(cursor()?, required(request.choice, "choice")?)?,
            Op::Continue => runs.turn_page(cursor()?)?,
            Op::Restart => runs.restart(request.run()?)?,
            Op::Compare => {
                let [left, right] = runs.compare(request.text_id()?)?;
                let (left, right) = (runs.show(left, 0, view)?, runs.show(right, 0, view)?);
                return to_json(&json!({ "left": left, "right": right }));
            }
            Op::Share => return to_json(&json!({ "link": runs.share(cursor()?, request.page)? })),
            Op::Export => {
                let (file_name, text) = runs.export(cursor()?)?;
                return to_json(&json!({ "file_name": file_name, "text": text }));
            }
            Op::Digest => {
                let (events, digest) = sim::digest(required(request.seed, "seed")?);
                return to_json(&json!({ "events": events, "digest": digest }));
            }
            _ => {
                runs.close(request.run()?);
                return to_json(&json!({}));
            }
        };
        to_json(&self.seek(run, Some(at_us), view)?)
    }

    fn recording(&mut self, run: u64) -> Result<Arc<Mutex<Recording>>> {
        match &mut self.backend {
            Backend::Simulator(runs) => runs.recording(run),
            Backend::Live(live) if run == live::RUN => Ok(live.recording.clone()),
            Backend::Live(_) => Err(Error::new(Kind::Gone, "This run is gone. Reload the page.")),
        }
    }

    /// Runs a simulator to `target_us`, or until `is_enough`. Returns false if it needs another
    /// request to get there.
    fn extend(
        &mut self,
        run: u64,
        target_us: u64,
        is_enough: &dyn Fn(&Recording) -> bool,
    ) -> Result<bool> {
        match &mut self.backend {
            Backend::Simulator(runs) => runs.extend(run, target_us, is_enough),
            Backend::Live(_) => self.recording(run).map(|_| true),
        }
    }

    fn show(&mut self, run: u64, at_us: u64, view: &View) -> Result<Shown> {
        match &mut self.backend {
            Backend::Simulator(runs) => runs.show(run, at_us, view),
            Backend::Live(live) => Ok(live.show(at_us, view)),
        }
    }

    fn seek(&mut self, run: u64, at_us: Option<u64>, view: &View) -> Result<Shown> {
        let is_reached = self.extend(run, at_us.unwrap_or(0), &|_| false)?;
        let busy = at_us.filter(|_| !is_reached).map(|target_us| Busy { target_us });
        Ok(Shown { busy, ..self.show(run, at_us.unwrap_or(u64::MAX), view)? })
    }

    /// The cursor within the recording, and the partition that is in view there.
    fn locate(&mut self, request: &Request) -> Result<(u64, Option<usize>)> {
        let recording = self.recording(request.run()?)?;
        let recording = recording.lock();
        let at_us = recording.clamp(request.cursor_us()?);
        Ok((at_us, recording.select(request.view.partition.as_deref(), at_us)))
    }

    fn play(&mut self, request: &Request) -> Result<Shown> {
        let (run, (at_us, partition)) = (request.run()?, self.locate(request)?);
        let elapsed_ms = required(request.elapsed_ms, "elapsed_ms")?;
        let real_us = (elapsed_ms * 1000.0 * request.speed.unwrap_or(1.0)).max(0.0);
        let (recording, slows) = (self.recording(run)?, request.slow_motion.unwrap_or(true));
        let slowed = pace::slowed(&recording.lock(), partition, at_us, real_us).filter(|_| slows);
        let target_us = slowed.unwrap_or(at_us.saturating_add(real_us.ceil() as u64));
        let next =
            |it: &Recording| pace::next_flight(it, partition, at_us, target_us).filter(|_| slows);
        self.extend(run, target_us, &|recording| next(recording).is_some())?;
        let stop_us = next(&recording.lock()).unwrap_or(target_us);
        self.show(run, stop_us, &request.view)
    }

    fn step(&mut self, request: &Request) -> Result<Shown> {
        let (run, (at_us, partition)) = (request.run()?, self.locate(request)?);
        let (recording, filter) = (self.recording(run)?, Filter::major(partition));
        if required(request.direction, "direction")? < 0 {
            let previous = timeline::previous_moment(&recording.lock(), filter, at_us);
            return self.show(run, previous.unwrap_or(0), &request.view);
        }
        let next = |recording: &Recording| timeline::next_moment(recording, filter, at_us);
        let horizon_us = at_us.saturating_add(STEP_HORIZON_US);
        self.extend(run, horizon_us, &|recording| next(recording).is_some())?;
        let found = next(&recording.lock());
        let mut shown = self.show(run, found.unwrap_or(u64::MAX), &request.view)?;
        if found.is_none()
            && shown.lesson.as_ref().is_none_or(|it| it.done || it.challenge.is_some())
        {
            shown.notice = Some(match self.source() {
                Source::Simulator if shown.run.open_ended => {
                    "Nothing happens: the cluster is idle. Produce a record or break something."
                }
                _ => "There is no later event.",
            });
        }
        Ok(shown)
    }
}

fn needs_simulator() -> Error {
    let message = "A live cluster cannot do this. Run `highwater lab` for the simulator.";
    Error::new(Kind::Unsupported, message)
}

/// The operations that list parts of a recording.
fn list(recording: &Recording, request: &Request) -> Result<String> {
    let at_us = recording.clamp(request.at_us().unwrap_or(u64::MAX));
    let name = request.view.partition.as_deref();
    let partition = recording.select(name, at_us).or(recording.select(name, recording.end_us));
    let count = request.count.unwrap_or(100);
    match request.op {
        Op::Events => {
            let filter = Filter { partition, level: request.level.unwrap_or(Level::Major) };
            to_json(&timeline::page(
                recording,
                filter,
                at_us,
                request.from,
                count.min(MAX_EVENTS_PER_PAGE),
            ))
        }
        Op::Event => {
            let id = required(request.id.as_ref().and_then(Value::as_u64), "id")?;
            if !(recording.first_event..recording.event_count()).contains(&id) {
                return Err(Error::invalid(format!(
                    "Event {id} is not in the recording any more."
                )));
            }
            let position = (id - recording.first_event) as usize;
            let event = timeline::view(recording, position);
            let caused_by =
                timeline::caused_by(recording, position).map(|it| timeline::view(recording, it));
            let rule = event.rule.as_deref().and_then(rules::find);
            to_json(&json!({ "event": event, "rule": rule, "caused_by": caused_by }))
        }
        Op::Sequence => to_json(&frame::sequence::draw(recording, partition, at_us)),
        Op::Marks => to_json(&json!({ "marks": timeline::marks(recording, partition) })),
        _ => {
            let query = request.query.as_deref().unwrap_or("").trim().to_lowercase();
            let mut found: Vec<usize> = recording.names.values().copied().collect();
            found.retain(|index| {
                let history = &recording.partitions[*index];
                history.exists_at(at_us) && history.name.to_string().to_lowercase().contains(&query)
            });
            found.sort_by_key(|index| recording.partitions[*index].is_internal());
            let from = request.from.unwrap_or(0).min(found.len());
            let page = found[from..].iter().take(count.min(MAX_PARTITIONS_PER_PAGE));
            let page: Vec<_> =
                page.filter_map(|index| frame::summary(recording, *index, at_us)).collect();
            to_json(&json!({ "total": found.len(), "from": from, "partitions": page }))
        }
    }
}
