//! The host's end of its node's agent link, which lasts while supervisors come and go.
//!
//! It forwards requests in both directions. Without a supervisor, the node's requests fail at once:
//! a request that matches a client fault is served, and events and journal reports count as lost.

use std::net::SocketAddr;
use std::sync::Arc;

use broker::core::client_faults::RULES_KEY;
use broker::core::client_faults::rule::RuleSet;
use broker::host::agent::link::{Connection, Link, LinkError, Request, decode, encode};
use broker::host::agent::{ADDRESS_KEY, JOURNAL, PUBLISH, State, TOKEN_KEY};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use super::{AGENT_CLOSED, FaultDescriptions};
use crate::Faults;
use crate::agent::{is_same, new_token, read_token};
use crate::proxy::{LINK_RULES_KEY, LinkRules};
use crate::spec::Settings;

#[derive(Default)]
struct Links {
    node: Option<Link>,
    supervisor: Option<Link>,
    /// What a node gets when it starts.
    published: State,
    /// The client faults that can still hit.
    client_faults: FaultDescriptions,
    /// The journal reports that the supervisor has neither received nor been notified of.
    lost_reports: u64,
}

/// The part of the published client faults that brokers ignore.
#[derive(Deserialize)]
struct Described {
    #[serde(default)]
    descriptions: FaultDescriptions,
}

pub(super) struct Relay {
    token: String,
    /// The faults of the host's proxy.
    pub(super) faults: Faults,
    links: Mutex<Links>,
}

impl Relay {
    pub(super) fn new(faults: Faults) -> Relay {
        Relay { token: new_token(), faults, links: Mutex::default() }
    }

    /// The settings with which the node connects, if the relay is served at `address`.
    pub(super) fn settings(&self, address: SocketAddr) -> Settings {
        let settings = [(ADDRESS_KEY, address.to_string()), (TOKEN_KEY, self.token.clone())];
        settings.map(|(key, value)| (key.to_owned(), value)).into()
    }

    /// Authenticates the node's connection and drives it until it closes.
    pub(super) async fn drive_node(self: Arc<Self>, stream: TcpStream) -> Option<()> {
        let mut connection = Connection::new(stream).ok()?;
        read_token(&mut connection).await.filter(|token| is_same(token, &self.token))?;
        let (link, driver) = Link::open();
        let state = {
            let mut links = self.links.lock();
            links.node = Some(link);
            encode(&links.published).ok()?
        };
        connection.write_line(&state).await.ok()?;
        let relay = self.clone();
        driver.run(connection, Box::new(move |request| relay.on_node_request(request))).await;
        let closed = forward(self.supervisor().as_ref(), AGENT_CLOSED, "null");
        closed.await.ok().map(drop)
    }

    pub(super) fn supervisor(&self) -> Option<Link> {
        self.links.lock().supervisor.clone()
    }

    /// Sends the node's requests to a supervisor from now on.
    pub(super) fn attach(&self, supervisor: Link, is_new: bool) {
        let mut links = self.links.lock();
        links.supervisor = Some(supervisor);
        if is_new {
            links.lost_reports = 0;
        }
    }

    /// Forgets the supervisor, and clears and returns the client faults, which need its verdicts.
    pub(super) fn detach(&self) -> Result<FaultDescriptions, String> {
        let cleared = {
            let mut links = self.links.lock();
            links.supervisor = None;
            std::mem::take(&mut links.client_faults)
        };
        self.replace(RULES_KEY, encode(&RuleSet::default())?).map(|()| cleared)
    }

    /// Clears the link faults, which delivers what they hold, and returns them.
    pub(super) fn clear_link_faults(&self) -> Result<FaultDescriptions, String> {
        let cleared = self.faults.active().iter().map(|it| (it.id.0, it.description())).collect();
        self.replace(LINK_RULES_KEY, encode(&LinkRules::default())?).map(|()| cleared)
    }

    /// A frozen node applies the change when it is thawed, so nothing waits for it.
    fn replace(&self, key: &str, value: String) -> Result<(), String> {
        self.publish(&encode(&State::from([(key.to_owned(), value)]))?).map(drop)
    }

    pub(super) fn forget_exhausted(&self, ids: &[u64]) {
        self.links.lock().client_faults.retain(|id, _| !ids.contains(id));
    }

    pub(super) fn on_supervisor_request(&self, request: Request) {
        if request.name != PUBLISH {
            let response = forward(self.links.lock().node.as_ref(), &request.name, &request.body);
            tokio::spawn(async move {
                request.respond(response.await.map_err(|error| error.to_string()));
            });
            return;
        }
        match self.publish(&request.body) {
            Ok(applied) => drop(tokio::spawn(async move {
                request.respond(match applied.await {
                    // A node that is down gets the state when it starts.
                    Ok(_) | Err(LinkError::Closed) => encode(&()),
                    Err(error) => Err(error.to_string()),
                });
            })),
            Err(error) => request.respond(Err(error)),
        }
    }

    /// Applies changes of the state to the proxy, and sends them to the node.
    fn publish(
        &self,
        body: &str,
    ) -> Result<impl Future<Output = Result<String, LinkError>> + use<>, String> {
        let changes: State = decode(body)?;
        if let Some(rules) = changes.get(LINK_RULES_KEY) {
            self.faults.apply(decode(rules)?)?;
        }
        let mut links = self.links.lock();
        if let Some(rules) = changes.get(RULES_KEY) {
            links.client_faults = decode::<Described>(rules)?.descriptions;
        }
        links.published.extend(changes);
        Ok(forward(links.node.as_ref(), PUBLISH, body))
    }

    fn on_node_request(self: &Arc<Self>, mut request: Request) {
        let reports = if request.name == JOURNAL { self.add_lost(&mut request.body) } else { 0 };
        let response = forward(self.supervisor().as_ref(), &request.name, &request.body);
        let relay = self.clone();
        tokio::spawn(async move {
            let response = response.await;
            if response.is_err() {
                relay.links.lock().lost_reports += reports;
            }
            // The node must not see a closed link, because it would stop tracing for good.
            request.respond(response.map_err(|_| "the supervisor is not available".to_owned()));
        });
    }

    /// Adds the reports that were lost here to a journal request's own count. Returns the number of
    /// reports that the request then stands for.
    fn add_lost(&self, body: &mut String) -> u64 {
        let Ok((report, lost)) = decode::<(Box<RawValue>, u64)>(body) else { return 1 };
        let lost = lost + std::mem::take(&mut self.links.lock().lost_reports);
        *body = format!("[{report},{lost}]");
        lost + 1
    }
}

/// Sends a request before it returns, which keeps requests in order.
fn forward(
    link: Option<&Link>,
    name: &str,
    body: &str,
) -> impl Future<Output = Result<String, LinkError>> + use<> {
    let (sender, response) = oneshot::channel();
    let on_response = Box::new(move |result| drop(sender.send(result)));
    let call = link.ok_or(LinkError::Closed).and_then(|it| it.request(name, body, on_response));
    async move {
        let _call = call?;
        response.await.unwrap_or(Err(LinkError::Closed))
    }
}
