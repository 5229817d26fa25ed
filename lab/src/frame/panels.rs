//! Fills the tables of messages, epoch caches, purgatories and fetch sessions.

use super::scene::Scene;
use super::types::{ArrowState, Panel};
use crate::recording::messages::{Client, Endpoint};
use crate::text::{acks_name, capitalized, duration, offsets};

const MAX_MESSAGES: usize = 16;
const MAX_ROWS: usize = 100;

type Rows = Vec<Vec<String>>;

pub(super) fn draw(scene: Option<&Scene<'_>>) -> Vec<Panel> {
    let mut panels = vec![
        Panel {
            id: "messages",
            title: "Messages",
            caption: "The latest requests and responses for this partition, newest first.",
            columns: &["Time", "From", "To", "Message", "Fields"],
            rows: scene.map(Scene::message_rows).unwrap_or_default(),
            empty: "No recent messages.",
        },
        Panel {
            id: "epochs",
            title: "Epoch cache",
            caption: "Where each leader epoch starts in each log. A follower compares epochs with \
                      its leader to find where their logs diverge.",
            columns: &["Broker", "Leader epoch", "Start offset", "End offset"],
            rows: scene.map(Scene::epoch_rows).unwrap_or_default(),
            empty: "No replica has an epoch yet.",
        },
        Panel {
            id: "purgatory",
            title: "Purgatory",
            caption: "Requests that a broker delays until a condition holds or their time is up.",
            columns: &["Broker", "Request", "From", "Waits for", "Time left"],
            rows: scene.map(Scene::purgatory_rows).unwrap_or_default(),
            empty: "No request is waiting.",
        },
        Panel {
            id: "sessions",
            title: "Fetch sessions",
            caption: "What a broker remembers about each reader, so that a fetch names only the \
                      partitions that changed.",
            columns: &[
                "Broker",
                "Session",
                "Reader",
                "Epoch",
                "Partitions",
                "Fetch offset",
                "High watermark sent",
            ],
            rows: scene.map(Scene::session_rows).unwrap_or_default(),
            empty: "No fetch session includes this partition.",
        },
    ];
    panels.iter_mut().for_each(|panel| panel.rows.truncate(MAX_ROWS));
    panels
}

impl Scene<'_> {
    fn endpoint_name(&self, endpoint: &Endpoint) -> String {
        match endpoint {
            Endpoint::Node(node) => capitalized(&self.moment.cluster.name_of(*node)),
            Endpoint::Client(client) if !client.is_own() => client.name.to_string(),
            Endpoint::Client(Client { is_consumer: true, .. }) => "Consumer".to_owned(),
            Endpoint::Client(_) => "Producer".to_owned(),
        }
    }

    /// Idle fetches would crowd out everything else, so only the latest ones are listed.
    fn message_rows(&self) -> Rows {
        let recent = self.messages().enumerate();
        let listed =
            recent.filter(|(age, it)| *age < MAX_MESSAGES / 2 || it.is_major(Some(self.index)));
        let rows = listed.take(MAX_MESSAGES).map(|(_, message)| {
            let arrow = self.arrow(message, self.state_of(message));
            let fate = match arrow.state {
                ArrowState::Flying => ", in flight",
                ArrowState::Parked => ", parked",
                ArrowState::Held => ", held",
                ArrowState::Dropped => ", dropped",
                ArrowState::Delivered => "",
            };
            let fields = arrow.fields.iter().map(|(name, value)| format!("{name}: {value}"));
            vec![
                format!("{:.4} s", message.sent_us as f64 / 1e6),
                self.endpoint_name(&message.from),
                self.endpoint_name(&message.to),
                format!("{} {}{fate}", arrow.api, arrow.kind),
                fields.collect::<Vec<_>>().join("; "),
            ]
        });
        rows.collect()
    }

    fn epoch_rows(&self) -> Rows {
        let mut rows = Vec::new();
        for (node, replica) in &self.replicas {
            let ends =
                replica.epochs.iter().skip(1).map(|(_, start)| *start).chain([replica.log_end]);
            rows.extend(replica.epochs.iter().zip(ends).map(|((epoch, start), end)| {
                [i64::from(*node), i64::from(*epoch), *start, end].map(|it| it.to_string()).to_vec()
            }));
        }
        rows
    }

    fn purgatory_rows(&self) -> Rows {
        let mut rows = Vec::new();
        for (node, taken_us, details) in self.details() {
            let passed_ms = self.moment.at_us.saturating_sub(taken_us) / 1000;
            let mut add =
                |request: String, from: Endpoint, condition: String, remaining_ms: u64| {
                    let left = duration(remaining_ms.saturating_sub(passed_ms));
                    rows.push(vec![
                        node.to_string(),
                        request,
                        self.endpoint_name(&from),
                        condition,
                        left,
                    ]);
                };
            for it in &details.produces {
                let request = format!(
                    "Produce of {}, {}",
                    offsets(it.base_offset, it.required_offset),
                    acks_name(it.acks)
                );
                let from = Endpoint::Client(Client::producer(it.client_id.as_deref()));
                add(
                    request,
                    from,
                    format!("high watermark {}", it.required_offset),
                    it.remaining_ms,
                );
            }
            for it in &details.fetches {
                let from = Endpoint::reader(it.reader, it.client_id.as_deref(), it.read_committed);
                let data = match (it.reader, it.read_committed) {
                    (0.., _) => "new records",
                    (_, false) => "committed records",
                    (_, true) => "stable records",
                };
                let condition = match it.min_bytes {
                    ..=1 => data.to_owned(),
                    bytes => format!("{bytes} bytes of {data}"),
                };
                add(
                    format!("Fetch from offset {}", it.fetch_offset),
                    from,
                    condition,
                    it.remaining_ms,
                );
            }
        }
        if self.history.details.is_empty() { self.parked_rows() } else { rows }
    }

    /// Without details, as in a trace, the parked messages show what is in the purgatory.
    fn parked_rows(&self) -> Rows {
        let rows = self.messages().filter_map(|message| {
            let state =
                Some(self.state_of(message)).filter(|state| *state == ArrowState::Parked)?;
            let arrow = self.arrow(message, state);
            let condition = if arrow.api == "Produce" { "the high watermark" } else { "records" };
            let (node, from) = (message.to.node()?, self.endpoint_name(&message.from));
            let left = duration(arrow.parked?.remaining_ms);
            Some(vec![node.to_string(), arrow.label, from, condition.to_owned(), left])
        });
        rows.collect()
    }

    fn session_rows(&self) -> Rows {
        if self.history.details.is_empty() {
            return self.session_rows_from_messages();
        }
        let known = |value: i64| if value < 0 { "none".to_owned() } else { value.to_string() };
        let sessions =
            self.details().flat_map(|(node, _, it)| it.sessions.iter().map(move |it| (node, it)));
        let rows = sessions.map(|(node, session)| {
            let reader = match (session.reader, session.is_follower) {
                (reader @ 0.., _) => format!("Broker {reader}"),
                (_, true) => "Follower".to_owned(),
                (_, false) => "Consumer".to_owned(),
            };
            vec![
                node.to_string(),
                session.id.to_string(),
                reader,
                session.epoch.to_string(),
                session.partitions.to_string(),
                known(session.fetch_offset),
                known(session.sent_high_watermark),
            ]
        });
        rows.collect()
    }

    /// Without details, each reader's last request names its session.
    fn session_rows_from_messages(&self) -> Rows {
        let mut rows: Rows = Vec::new();
        for message in self.messages().filter(|message| !message.is_response) {
            let (Some(fetch), Some(node)) = (message.fetch, message.to.node()) else { continue };
            let reader = self.endpoint_name(&message.from);
            let follower = message.from.node().map(|follower| self.replica(follower));
            let is_current = follower.is_none_or(|follower| follower.leader == Some(node));
            if is_current && fetch.session_id != 0 && rows.iter().all(|row| row[2] != reader) {
                let (id, epoch) = (fetch.session_id.to_string(), fetch.session_epoch.to_string());
                let unknown = std::iter::repeat_n("unknown".to_owned(), 3);
                rows.push(
                    [node.to_string(), id, reader, epoch].into_iter().chain(unknown).collect(),
                );
            }
        }
        rows.sort();
        rows
    }
}
