//! The timelines at one moment. Names are part of the lab's JSON API.

use serde::Serialize;

use super::Timelines;
use super::fact::{Fact, Kind, MAX_AFFECTED, STALL_US, Tone, fold};
use super::lane::Lane;
use super::sentences::duration;
use crate::journal::ProgramChange;
use crate::text::{count, quote};

/// A client that has done nothing for this long is idle.
const IDLE_US: u64 = 3_000_000;
/// Equal facts this close together are one item. In a long view, the gap is larger.
const FOLD_US: u64 = 2_000_000;
/// Marks of one kind this close together are one mark.
const MARK_FOLD_US: u64 = 100_000;
/// The items of all clients together, and of one client however many there are.
const MAX_ITEMS: usize = 600;
const MIN_ITEMS: usize = 20;
const MAX_MARKS: usize = 100;

/// The timelines in a span of time.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct View {
    /// The start of the span.
    pub from_us: u64,
    /// Its end, at which each client's status applies.
    pub at_us: u64,
    /// Those that have exited come last.
    pub clients: Vec<Client>,
    /// What happened to the cluster, in order.
    pub marks: Vec<Mark>,
    /// What the timelines do not cover, one sentence each.
    pub omissions: Vec<String>,
    /// The wall-clock time from which the other times count, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origin_unix_us: Option<u64>,
}

/// What a client does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Role {
    /// It writes.
    Producer,
    /// It reads, or is a member of a group.
    Consumer,
    /// It has done neither.
    #[default]
    Client,
}

/// One client's timeline.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Client {
    /// Unique in the view, and the same in later ones.
    pub id: String,
    /// Its `client.id`, after the instance of its service if that has a name.
    pub name: String,
    /// What it does.
    pub role: Role,
    /// Its role, with its group or transactional id.
    pub description: String,
    /// How it is doing.
    pub status: Status,
    /// Its totals since it appeared, such as "2 errors". Kinds that did not occur are left out.
    pub totals: Vec<(Kind, Tone, String)>,
    /// In order of their start.
    pub items: Vec<Item>,
}

/// How a client is doing.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Status {
    /// The state.
    pub state: State,
    /// A sentence.
    pub text: String,
    /// The sentence's tone.
    pub tone: Tone,
}

/// The state of a client, from the most to the least urgent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum State {
    /// It waits for a response, or has made no progress since a failure.
    Stalled,
    /// Something has just happened to it.
    Active,
    /// Nothing has happened to it for a while.
    Idle,
    /// It has closed its connections.
    Exited,
}

/// Something that happened to a client, once or repeatedly.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Item {
    /// What happened.
    pub kind: Kind,
    /// The kind's tone.
    pub tone: Tone,
    /// When it began.
    pub from_us: u64,
    /// When it ended.
    pub at_us: u64,
    /// A sentence.
    pub text: String,
    /// The last of several folded facts, or the journal's line for evidence.
    pub detail: Option<String>,
    /// Whether it explains a finding.
    pub evidence: bool,
}

/// Where a mark comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MarkKind {
    /// A fault or another action.
    Action,
    /// A new leader or coordinator.
    Leader,
    /// The program under test started or ended.
    Program,
}

/// Something that happened to the cluster.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Mark {
    /// When it happened.
    pub at_us: u64,
    /// Where it comes from.
    pub kind: MarkKind,
    /// A sentence.
    pub text: String,
    /// Whether it explains a finding.
    pub evidence: bool,
    /// What happened to the program, if the mark is about that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) change: Option<ProgramChange>,
}

impl Mark {
    /// A mark that is not evidence.
    pub fn new(at_us: u64, kind: MarkKind, text: String) -> Self {
        Self { at_us, kind, text, evidence: false, change: None }
    }
}

impl Timelines {
    /// Returns what happened from `from_us` up to `at_us`, with the journal's marks and `marks`.
    pub fn view(&self, from_us: u64, at_us: u64, mut marks: Vec<Mark>) -> View {
        let mut lanes: Vec<&Lane> = self.lanes.iter().filter(|it| it.first_us <= at_us).collect();
        lanes.sort_by_key(|lane| (lane.identity.is_own(), &lane.identity.instance));
        marks.extend(self.marks.iter().cloned());
        marks.retain(|mark| (from_us..=at_us).contains(&mark.at_us));
        let (marks, omitted_marks) = fold_marks(marks);
        let starts = lanes.iter().map(|lane| lane.first_us).chain(marks.first().map(|it| it.at_us));
        let from_us = starts.min().unwrap_or(at_us).max(from_us).min(at_us);
        let max_items = (MAX_ITEMS / lanes.len().max(3)).max(MIN_ITEMS);
        let mut omissions = Vec::new();
        let clients = lanes.iter().map(|lane| {
            let (client, is_complete) = lane.view(from_us, at_us, max_items);
            if !is_complete {
                let (name, description) = (quote(&client.name), &client.description);
                omissions
                    .push(format!("The oldest events of {name} ({description}) are left out."));
            }
            client
        });
        let mut clients: Vec<Client> = clients.collect();
        // The lanes of a service stay together.
        if lanes.iter().all(|lane| lane.identity.instance.is_none()) {
            clients.sort_by_key(|client| client.status.state == State::Exited);
        }
        if self.dropped_lanes > 0 {
            let dropped = count(self.dropped_lanes, "client");
            omissions.push(format!("Left out: {dropped} that had been silent longest."));
        }
        if omitted_marks + self.dropped_marks > 0 {
            omissions.push("The oldest events of the cluster are left out.".to_owned());
        }
        View { from_us, at_us, clients, marks, omissions, origin_unix_us: None }
    }

    /// The status of the clients with this `client.id` and role; of several, the most urgent.
    pub fn status(&self, name: &str, role: Role, at_us: u64) -> Option<Status> {
        let lanes =
            self.lanes.iter().filter(|it| it.identity.name == name && it.identity.role == role);
        let statuses = lanes.filter(|lane| lane.first_us <= at_us).map(|lane| lane.status(at_us));
        statuses.min_by_key(|status| status.state)
    }
}

/// Sorts marks, and merges a burst such as the elections of one failover. Also returns how many of
/// the oldest are left out.
fn fold_marks(mut marks: Vec<Mark>) -> (Vec<Mark>, usize) {
    marks.sort_by_key(|mark| mark.at_us);
    let is_burst = |a: &Mark, b: &Mark| {
        [a.kind, b.kind] == [MarkKind::Leader; 2] && b.at_us - a.at_us <= MARK_FOLD_US
    };
    let bursts = marks.chunk_by(is_burst).flat_map(|burst| match burst {
        [first, rest @ ..] if rest.len() > 2 => {
            let text = format!("{}, and {} more such changes", first.text, rest.len());
            vec![Mark { text, ..first.clone() }]
        }
        _ => burst.to_vec(),
    });
    let mut marks: Vec<Mark> = bursts.collect();
    let excess = marks.len().saturating_sub(MAX_MARKS);
    let omitted = marks.extract_if(..excess, |mark| !mark.evidence).count();
    (marks, omitted)
}

impl Lane {
    fn facts_until(&self, at_us: u64) -> (&[Fact], &[Fact]) {
        self.facts.split_at(self.facts.partition_point(|fact| fact.at_us <= at_us))
    }

    /// The stall that is in progress at `at_us`, whether or not it has ended since.
    fn stall_at(&self, at_us: u64) -> Option<Fact> {
        let ended = self.facts_until(at_us).1.iter().filter(|fact| fact.kind == Kind::Stall);
        let open = self.trouble.iter().chain(&self.pending).chain(self.partitions.open());
        let ended = ended.filter(|it| it.from_us <= at_us).map(|it| Fact { at_us, ..it.clone() });
        let mut stalls = ended.chain(open.map(|wait| wait.stall_until(at_us)));
        let mut stall = stalls.next()?;
        stalls.for_each(|other| stall.merge_stall(&other));
        (at_us.saturating_sub(stall.from_us) >= STALL_US).then_some(stall)
    }

    fn status(&self, at_us: u64) -> Status {
        let status = |state, tone, text| Status { state, text, tone };
        if let Some(stall) = self.stall_at(at_us) {
            return status(State::Stalled, Tone::Waiting, sentence(&stall));
        }
        let Some(last) = self.facts_until(at_us).0.last() else {
            return status(State::Idle, Tone::Info, "Nothing has happened yet".to_owned());
        };
        let idle_us = at_us - last.at_us;
        match last.kind {
            Kind::Exit => status(State::Exited, Tone::Info, last.text.clone()),
            Kind::Stall => status(State::Active, Tone::Info, "Working again".to_owned()),
            _ if idle_us < IDLE_US => status(State::Active, last.kind.tone(), last.text.clone()),
            _ if last.in_transaction => {
                let text = format!(
                    "Its transaction is open, and it has been silent for {}",
                    duration(idle_us)
                );
                status(State::Stalled, Tone::Waiting, text)
            }
            _ if last.unacknowledged > 0 => {
                let (records, time) = (count(last.unacknowledged, "record"), duration(idle_us));
                let text =
                    format!("It has not acknowledged {records}, and has been silent for {time}");
                status(State::Stalled, Tone::Waiting, text)
            }
            _ => status(State::Idle, Tone::Info, format!("Idle for {}", duration(idle_us))),
        }
    }

    /// Returns the client, and whether it has all of its items in the span.
    fn view(&self, from_us: u64, at_us: u64, max_items: usize) -> (Client, bool) {
        let ongoing = self.stall_at(at_us);
        let facts = || self.facts_until(at_us).0.iter().chain(&ongoing);
        // A folded run that the moment divides is shown whole.
        let divided = self.facts_until(at_us).1.iter();
        let divided = divided.filter(|fact| fact.summary.is_some() && fact.from_us <= at_us);
        let shown = facts().chain(divided).filter(|fact| fact.at_us >= from_us);
        let mut items = fold(shown, FOLD_US.max((at_us - from_us) / 100));
        items.sort_by_key(|fact| fact.from_us);
        let excess = items.len().saturating_sub(max_items);
        let omitted = items.extract_if(..excess, |fact| fact.evidence.is_none()).count();

        let mut amounts = self.dropped.clone();
        let stalls = fold(facts().filter(|fact| fact.kind == Kind::Stall), 0);
        for fact in facts().filter(|fact| fact.kind != Kind::Stall).chain(&stalls) {
            *amounts.entry(fact.kind).or_default() += fact.amount;
        }
        let totals = amounts.into_iter().filter_map(|(kind, amount)| {
            let (one, many) = kind.nouns()?;
            Some((kind, kind.tone(), format!("{amount} {}", if amount == 1 { one } else { many })))
        });
        let identity = &self.identity;
        let description = match (identity.role, &identity.transactional_id, &self.group) {
            (Role::Producer, Some(id), _) => {
                format!("producer with transactional id {}", quote(id))
            }
            (Role::Producer, ..) => "producer".to_owned(),
            (Role::Consumer, _, Some(group)) if self.is_share_consumer => {
                format!("consumer in share group {}", quote(group))
            }
            (Role::Consumer, _, Some(group)) => format!("consumer in group {}", quote(group)),
            (Role::Consumer, ..) => "consumer".to_owned(),
            (Role::Client, ..) => match (&identity.worker_group, &identity.instance) {
                (Some(group), _) => format!("worker in group {}", quote(group)),
                (_, Some(instance)) if *instance == identity.name => "service".to_owned(),
                _ => "client".to_owned(),
            },
        };
        let client = Client {
            id: format!(
                "{:?} {:?} {:?}",
                identity.role,
                identity.name,
                identity.transactional_id.as_ref().or(identity.worker_group.as_ref())
            ),
            name: identity.name.clone(),
            role: identity.role,
            description,
            status: self.status(at_us),
            totals: totals.collect(),
            items: items.into_iter().map(item).collect(),
        };
        (client, omitted == 0 && self.dropped_until_us.is_none_or(|until_us| until_us < from_us))
    }
}

fn sentence(fact: &Fact) -> String {
    match &fact.summary {
        _ if fact.kind == Kind::Stall => {
            let time = duration(fact.at_us - fact.from_us);
            format!("Stalled for {time}: {}{}", fact.text, affected(fact))
        }
        _ if fact.repeats == 1 => fact.text.clone(),
        Some(summary) => summary.replacen("{}", &fact.amount.to_string(), 1),
        None => format!("{} ({} times)", fact.text, fact.repeats),
    }
}

/// " (affects t-0, t-1)", unless the stall's cause names its only partition.
fn affected(stall: &Fact) -> String {
    let names = stall.affected.iter().map(|(topic, index)| format!("{}-{index}", quote(topic)));
    let names = Vec::from_iter(names.take(MAX_AFFECTED)).join(", ");
    match stall.affected.len() {
        0 | 1 if stall.text.contains(&names) => String::new(),
        all if all <= MAX_AFFECTED => format!(" (affects {names})"),
        _ => format!(" (affects {names} and more)"),
    }
}

fn item(fact: Fact) -> Item {
    let text = sentence(&fact);
    let has_last =
        fact.repeats > 1 && fact.summary.is_some() && fact.text.contains(char::is_numeric);
    Item {
        kind: fact.kind,
        tone: fact.kind.tone(),
        from_us: fact.from_us,
        at_us: fact.at_us,
        text,
        evidence: fact.evidence.is_some(),
        detail: fact.evidence.or_else(|| has_last.then(|| format!("Last: {}", fact.text))),
    }
}
