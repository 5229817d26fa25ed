//! Selects the messages that a frame shows, and finds the state of each.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use testkit::model::action::Plane;
use testkit::model::snapshot::State;

use super::decode;
use super::scene::Scene;
use super::types::{Arrow, ArrowState, Countdown, EndpointId};
use crate::recording::messages::{Api, Client, Endpoint, Fetched, Message, Part};

/// A message stays visible this long after it has ended, unless a newer one replaces it.
const LINGER_US: u64 = 2_000_000;
/// No older message is considered, and no more than this number.
const MAX_AGE_US: u64 = 60_000_000;
const MAX_SEARCH: usize = 2000;
const MAX_ARROWS: usize = 40;
/// The ids of arrows that come from a broker's details start here, above those of messages.
const DETAILS_IDS: u64 = 1 << 48;

pub(super) fn client_id(client: &Client) -> String {
    match (client.is_consumer, client.reads_committed) {
        (false, _) => format!("producer:{}", client.name),
        (true, false) => format!("consumer:{}", client.name),
        (true, true) => format!("committed:{}", client.name),
    }
}

pub(super) fn endpoint_id(endpoint: &Endpoint) -> EndpointId {
    match endpoint {
        Endpoint::Node(node) => EndpointId::Node(*node),
        Endpoint::Client(client) => EndpointId::Client(client_id(client)),
    }
}

impl<'a> Scene<'a> {
    /// The messages that concern this partition, newest first.
    pub(super) fn messages(&self) -> impl Iterator<Item = &'a Message> {
        let (messages, at_us) = (&self.moment.recording.messages, self.moment.at_us);
        let sent = messages.range(..messages.partition_point(|message| message.sent_us <= at_us));
        let recent =
            sent.rev().take(MAX_SEARCH).take_while(move |it| at_us - it.sent_us < MAX_AGE_US);
        recent.filter(|message| message.from != message.to && self.concerns(message))
    }

    pub(super) fn concerns(&self, message: &Message) -> bool {
        let (sender, server) = match message.is_response {
            true => (&message.to, &message.from),
            false => (&message.from, &message.to),
        };
        let is_replica =
            |it: &Endpoint| it.node().is_some_and(|it| self.decided.replicas.contains(&it));
        match message.api {
            _ if message.part(self.index).is_some() => true,
            // An incremental fetch covers the partitions of its session without naming them.
            Api::Fetch => match sender {
                Endpoint::Node(follower) => self.replica(*follower).leader == server.node(),
                Endpoint::Client(client) => {
                    let state =
                        self.history.clients.get(client).and_then(|it| it.at(self.moment.at_us));
                    let has_session = message.fetch.is_some_and(|fetch| fetch.session_id != 0);
                    has_session && state.is_some_and(|state| state.node == server.node())
                }
            },
            Api::Metadata => is_replica(sender),
            Api::BrokerHeartbeat => is_replica(sender) && message.arrives_us.is_none(),
            Api::WriteTxnMarkers => is_replica(server),
            Api::EndTxn => true,
            Api::Produce | Api::AlterPartition | Api::JoinGroup | Api::OffsetCommit => false,
        }
    }

    /// In the order in which they were sent.
    pub(super) fn arrows(&self) -> Vec<Arrow> {
        let (at_us, mut seen, mut arrows) = (self.moment.at_us, BTreeSet::new(), Vec::new());
        let (mut fetchers, mut served) = (BTreeSet::new(), BTreeSet::new());
        for message in self.messages() {
            let is_latest = seen.insert((&message.from, &message.to, message.api));
            // A follower that has turned to another leader no longer waits for this fetch.
            let is_fetch = message.api == Api::Fetch && !message.is_response;
            let is_abandoned = is_fetch && !fetchers.insert(&message.from);
            // An empty response follows within milliseconds, and must not hide the records.
            let has_records = matches!(
                message.part(self.index),
                Some(Part::FetchResponse(Fetched { records: Some(_), .. }))
            );
            let has_last_records = has_records && served.insert(&message.to);
            let state = self.state_of(message);
            let ended_us = message.arrives_us.unwrap_or(message.sent_us);
            let is_recent = at_us.saturating_sub(ended_us) < LINGER_US;
            let is_shown = match state {
                _ if message.discarded_us.is_some_and(|discarded| discarded <= at_us) => false,
                ArrowState::Flying | ArrowState::Parked => true,
                ArrowState::Held => is_latest,
                ArrowState::Delivered if has_last_records => is_recent,
                _ => is_latest && !is_abandoned && (is_recent || self.is_awaited(message)),
            };
            if is_shown && arrows.len() < MAX_ARROWS {
                arrows.push(self.arrow(message, state));
            }
        }
        arrows.reverse();
        if !self.moment.recording.sees_messages {
            self.add_parked(&mut arrows);
        }
        arrows
    }

    /// Whether a request still explains why its sender waits: it arrived and has no response yet,
    /// or the fault that dropped it is still active.
    fn is_awaited(&self, message: &Message) -> bool {
        let (moment, sender) = (self.moment, message.from.node());
        let is_open = !message.is_response && message.ended_us.is_none_or(|end| end > moment.at_us);
        let is_faulty = |ends| {
            [Plane::Data, Plane::Control].iter().any(|it| moment.effects(ends, *it).count() > 0)
        };
        is_open
            && sender.is_none_or(|node| moment.state(node) != State::Down)
            && (message.arrives_us.is_some() || sender.zip(message.to.node()).is_none_or(is_faulty))
    }

    pub(super) fn state_of(&self, message: &Message) -> ArrowState {
        let (moment, at_us) = (self.moment, self.moment.at_us);
        let freed_us = message.released_us.or(message.discarded_us);
        if message.is_held && freed_us.is_none_or(|freed| freed > at_us) {
            return ArrowState::Held;
        }
        let Some(arrives_us) = message.arrives_us else { return ArrowState::Dropped };
        let is_served = message.to.node().is_some_and(|node| moment.is_running(node));
        let is_open =
            message.max_wait_ms.is_some() && message.ended_us.is_none_or(|end| end > at_us);
        match at_us < arrives_us {
            true => ArrowState::Flying,
            false if is_open && is_served => ArrowState::Parked,
            false => ArrowState::Delivered,
        }
    }

    pub(super) fn arrow(&self, message: &Message, state: ArrowState) -> Arrow {
        let at_us = self.moment.at_us;
        let progress = match (state, message.flight_us()) {
            (ArrowState::Flying, Some((start, end))) => {
                at_us.saturating_sub(start) as f64 / end.saturating_sub(start).max(1) as f64
            }
            (ArrowState::Held | ArrowState::Dropped, _) => 0.5,
            _ => 1.0,
        };
        let wait =
            message.arrives_us.zip(message.max_wait_ms).filter(|_| state == ArrowState::Parked);
        let part = message.part(self.index);
        let (records, record_count) = self.payload(message);
        Arrow {
            id: message.id,
            from: endpoint_id(&message.from),
            to: endpoint_id(&message.to),
            kind: if message.is_response { "response" } else { "request" },
            api: decode::api_name(message.api),
            label: decode::label(message, part.or(self.implied_part(message).as_ref())),
            state,
            sent_us: message.sent_us,
            arrives_us: message.arrives_us.filter(|_| state != ArrowState::Held),
            progress,
            parked: wait.map(|(since_us, ms)| {
                Countdown::between(
                    since_us,
                    since_us.saturating_add(ms.saturating_mul(1000)),
                    at_us,
                )
            }),
            major: message.is_major(Some(self.index)),
            tone: decode::tone(message, part, state),
            fields: decode::fields(message, part),
            records,
            record_count,
        }
    }

    /// A follower's incremental fetch leaves out its offset, which is still its log end.
    fn implied_part(&self, message: &Message) -> Option<Part> {
        let is_fetch = message.api == Api::Fetch && !message.is_response;
        let follower = message.from.node().filter(|_| is_fetch)?;
        let offset = self.history.replicas.get(&follower)?.at(message.sent_us)?.log_end;
        Some(Part::FetchRequest { offset, last_epoch: None, leader_epoch: None })
    }

    /// A live broker reports a request only with its response. Until then, its purgatory shows it.
    fn add_parked(&self, arrows: &mut Vec<Arrow>) {
        let at_us = self.moment.at_us;
        let reported = arrows.len();
        for (node, taken_us, details) in
            self.details().filter(|(node, ..)| self.moment.is_running(*node))
        {
            let fetches = details.fetches.iter().map(|it| {
                let from = Endpoint::reader(it.reader, it.client_id.as_deref(), it.read_committed);
                let part = Part::FetchRequest {
                    offset: it.fetch_offset,
                    last_epoch: None,
                    leader_epoch: None,
                };
                (from, Api::Fetch, part, it.fetch_offset, (it.waited_ms, it.remaining_ms))
            });
            let high_watermark = self.replica(node).high_watermark;
            let produces = details.produces.iter().filter(|it| it.required_offset > high_watermark);
            let produces = produces.map(|it| {
                let from = Endpoint::Client(Client::producer(it.client_id.as_deref()));
                let records = Some(it.required_offset - it.base_offset);
                let part = Part::ProduceRequest { acks: Some(it.acks), records, sequence: None };
                (from, Api::Produce, part, it.base_offset, (it.waited_ms, it.remaining_ms))
            });
            for (from, api, part, offset, (waited_ms, remaining_ms)) in fetches.chain(produces) {
                let (sender, server) = (endpoint_id(&from), EndpointId::Node(node));
                let is_reported = arrows[..reported].iter().any(|it| match it.kind {
                    "request" => {
                        it.from == sender && it.to == server && it.state != ArrowState::Delivered
                    }
                    _ => it.to == sender && it.from == server && it.sent_us > taken_us,
                });
                let has_expired = taken_us + remaining_ms * 1000 < at_us;
                if is_reported || has_expired || arrows.len() >= MAX_ARROWS {
                    continue;
                }
                let arrived_us = taken_us.saturating_sub(waited_ms * 1000);
                let mut hasher = DefaultHasher::new();
                (format!("{sender:?}"), node, offset).hash(&mut hasher);
                let mut message = Message::request(from, Endpoint::Node(node), api, arrived_us);
                message.id = DETAILS_IDS + hasher.finish() % DETAILS_IDS;
                message.parts.push((self.index, part, api == Api::Produce));
                message.arrives_us = Some(arrived_us);
                message.max_wait_ms = Some(waited_ms + remaining_ms);
                arrows.push(self.arrow(&message, ArrowState::Parked));
            }
        }
    }
}
