//! Draws a partition's producers and consumers.

use testkit::model::journal::timeline::State;

use super::arrows::client_id;
use super::scene::Scene;
use super::types::{Arrow, ArrowState, ClientView, EndpointId, Tone};
use crate::recording::messages::{Client, Part};
use crate::recording::partition::ClientState;
use crate::text::{acks_name, capitalized, count, error_name, offsets, produce_error_meaning};

const MAX_GROUPS: usize = 8;
/// A success that is older than this no longer shows that its client is working.
const RECENT_US: u64 = 3_000_000;

impl Scene<'_> {
    pub(super) fn clients(&self, arrows: &[Arrow]) -> Vec<ClientView> {
        let known = self.history.clients.iter().filter_map(|(client, history)| {
            Some((
                client.clone(),
                history.at(self.moment.at_us).filter(|it| it.node.is_some())?.clone(),
            ))
        });
        let mut clients: Vec<(Client, ClientState)> = known.collect();
        // A client whose first request is still parked has no history yet.
        for arrow in arrows {
            let (EndpointId::Client(id), EndpointId::Node(node)) = (&arrow.from, &arrow.to) else {
                continue;
            };
            let (kind, name) = id.split_once(':').unwrap_or_default();
            let client = Client {
                is_consumer: kind != "producer",
                name: name.into(),
                reads_committed: kind == "committed",
            };
            if clients.iter().all(|(known, _)| *known != client) {
                clients.push((client, ClientState { node: Some(*node), ..ClientState::default() }));
            }
        }
        clients.sort_by(|a, b| a.0.cmp(&b.0));
        let views = clients.iter().map(|(client, state)| self.client_view(client, state, arrows));
        let mut views: Vec<ClientView> = views.chain(self.groups()).collect();
        // A scripted client keeps its row, because it can act again.
        views.sort_by_key(|view| view.exited && !self.moment.recording.sees_messages);
        views
    }

    fn client_view(&self, client: &Client, state: &ClientState, arrows: &[Arrow]) -> ClientView {
        let id = client_id(client);
        let sender = EndpointId::Client(id.clone());
        let requests: Vec<&Arrow> = arrows.iter().filter(|arrow| arrow.from == sender).collect();
        let parked: Vec<_> = requests.iter().filter_map(|arrow| arrow.parked).collect();
        let pending = state.node.filter(|_| !requests.is_empty()).and_then(|node| {
            let is_response = |it: &Arrow| {
                it.to == sender && Some(it.sent_us) >= requests.last().map(|it| it.sent_us)
            };
            self.moment
                .outage(node)
                .filter(|_| !arrows.iter().any(is_response))
                .map(|outage| (node, outage))
        });
        let is_sending = requests.iter().any(|arrow| arrow.state == ArrowState::Flying);
        let (text, tone) = match (pending, parked.len()) {
            (Some((node, outage)), _) => {
                (format!("No response: broker {node} {outage}"), Tone::Waiting)
            }
            (_, 0) if is_sending => ("Sending a request".to_owned(), Tone::Info),
            (_, 0) => last_response(state),
            _ if client.is_consumer => ("Waiting for records".to_owned(), Tone::Info),
            (_, 1) => {
                ("Waiting for its write to be committed (acks=all)".to_owned(), Tone::Waiting)
            }
            (_, writes) => {
                (format!("Waiting for {writes} writes to be committed (acks=all)"), Tone::Waiting)
            }
        };
        let kind = if client.is_consumer { "consumer" } else { "producer" };
        let (text, tone, exited) = self.present_status(client, state, (text, tone));
        let is_removed = self.is_removed(client);
        let label = label_of(client) + if is_removed { " (removed)" } else { "" };
        let (node, position, read_committed) = (state.node, state.position, client.reads_committed);
        ClientView {
            id,
            kind,
            label,
            node,
            position,
            read_committed,
            exited: exited || is_removed,
            text,
            tone,
            parked: parked.first().copied(),
        }
    }

    /// Whether a scripted consumer has lost its membership. It has no connection that could close.
    fn is_removed(&self, client: &Client) -> bool {
        let (recording, at_us) = (self.moment.recording, self.moment.at_us);
        recording.sees_messages
            && client.is_consumer
            && recording.groups.has_removed(&client.name, at_us)
    }

    /// Corrects the last response of a program's client, which does not show that it has since
    /// stalled, gone idle or exited. A scripted client sends only what its script says.
    fn present_status(
        &self,
        client: &Client,
        state: &ClientState,
        (text, tone): (String, Tone),
    ) -> (String, Tone, bool) {
        let (recording, at_us) = (self.moment.recording, self.moment.at_us);
        if client.is_own() || recording.sees_messages {
            return (text, tone, false);
        }
        match recording.clients.status(client, at_us) {
            Some(it) if it.state == State::Stalled => return (it.text, Tone::Waiting, false),
            Some(it) if it.state == State::Exited => {
                return (format!("Disconnected. {text}"), Tone::Info, true);
            }
            _ => {}
        }
        let leader = state.node.filter(|node| self.decided.leader.is_none_or(|it| it == *node));
        let outage = leader.and_then(|node| Some((node, self.moment.outage(node)?)));
        let earlier = self.history.clients.get(client).zip(at_us.checked_sub(RECENT_US));
        let is_old = earlier.and_then(|(history, at_us)| history.at(at_us)) == Some(state);
        match (tone, outage) {
            (Tone::Ok, Some((node, outage))) => {
                (format!("Its leader, broker {node}, {outage}"), Tone::Waiting, false)
            }
            (Tone::Ok, None) if is_old => (format!("Idle. {text}"), Tone::Info, false),
            _ => (text, tone, false),
        }
    }

    /// The offsets that consumer groups have committed.
    fn groups(&self) -> impl Iterator<Item = ClientView> {
        let mut committed: Vec<_> =
            self.details().flat_map(|(.., details)| &details.committed).collect();
        committed.sort_by_key(|it| (&it.group, std::cmp::Reverse(it.offset)));
        committed.dedup_by_key(|it| &it.group);
        let (groups, at_us) = (&self.moment.recording.groups, self.moment.at_us);
        committed.sort_by_key(|it| !groups.has_members(&it.group, at_us));
        committed.into_iter().take(MAX_GROUPS).map(|committed| ClientView {
            id: format!("group:{}", committed.group),
            kind: "consumer",
            label: format!("Group {}", committed.group),
            node: None,
            position: Some(committed.offset),
            read_committed: false,
            exited: false,
            text: format!("Committed offset {}", committed.offset),
            tone: Tone::Info,
            parked: None,
        })
    }
}

pub(super) fn label_of(client: &Client) -> String {
    match (client.is_own() || client.name.is_empty(), client.reads_committed) {
        (true, true) => "Consumer (read_committed)".to_owned(),
        (true, false) => if client.is_consumer { "Consumer" } else { "Producer" }.to_owned(),
        (false, _) => client.name.to_string(),
    }
}

fn last_response(state: &ClientState) -> (String, Tone) {
    match state.response {
        Some(Part::ProduceResponse { error: 0, acks: Some(0), .. }) => {
            ("Sent without waiting for a response (acks=0)".to_owned(), Tone::Info)
        }
        Some(Part::ProduceResponse { error: 0, acks, written: Some((from, end)) }) => {
            let acks = acks_name(acks.unwrap_or(-1));
            (format!("{} acknowledged ({acks})", capitalized(&offsets(from, end))), Tone::Ok)
        }
        Some(Part::ProduceResponse { error, .. }) => {
            (format!("{}: {}", error_name(error), produce_error_meaning(error)), Tone::Danger)
        }
        Some(Part::FetchResponse(fetched)) => {
            match (fetched.error, fetched.diverging, fetched.records) {
                (0, Some((_, end)), _) => {
                    (format!("The log was truncated to offset {end}"), Tone::Danger)
                }
                (0, _, Some((from, end))) if end - from > 20 => {
                    (format!("Read {}", count(end - from, "record")), Tone::Ok)
                }
                (0, _, Some((from, end))) => (format!("Read {}", offsets(from, end)), Tone::Ok),
                (0, ..) => ("No new records to read".to_owned(), Tone::Info),
                (error, ..) => (error_name(error).to_owned(), Tone::Danger),
            }
        }
        Some(Part::JoinResponse { error: 0, generation }) => {
            (format!("Joined its group in generation {generation}"), Tone::Info)
        }
        Some(Part::OffsetCommit { offset, error: Some(0), .. }) => {
            (format!("Committed offset {offset}"), Tone::Ok)
        }
        Some(Part::JoinResponse { error, .. } | Part::OffsetCommit { error: Some(error), .. }) => {
            (error_name(error).to_owned(), Tone::Danger)
        }
        _ => ("Waiting for a response".to_owned(), Tone::Info),
    }
}
