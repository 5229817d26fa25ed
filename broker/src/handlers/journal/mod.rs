//! Observes a client's request from outside the client faults, so that the client journal, the trace
//! and the event log report what the client got, and not what its handler returned.
//!
//! | file | responsibility |
//! |---|---|
//! | `requests.rs`, `responses.rs` | the fields of each API that the journal lists |
//! | `share.rs` | those of ShareFetch and ShareAcknowledge |
//! | `wire.rs` | what the response of an Apache Kafka broker shows of a request's effect |
//! | `trace.rs` | trace events and log lines for the effects of client faults |

mod requests;
mod responses;
mod share;
#[cfg(test)]
pub(super) mod tests;
mod trace;
mod wire;

use std::borrow::Cow;
use std::sync::{Arc, Weak};

use protocol::{RequestBody, ResponseBody, Uuid};
use security::Principal;

#[cfg(feature = "host")]
pub(crate) use self::requests::keeps_alive;
use super::client_service::ClientService;
use crate::core::client_faults::{is_client_api, is_internal_client};
use crate::core::journal::{Delivery, Observation};
use crate::core::metadata_cache::MetadataCache;
use crate::core::reply::{Outcome, Responder};
use crate::core::{CallContext, ClientGone};

/// Whether a request comes from an application, and not from a broker or one of our tools.
pub(super) fn is_from_client(context: &CallContext, request: &RequestBody) -> bool {
    let is_follower = matches!(request, RequestBody::Fetch(fetch)
        if fetch.replica_id >= 0 || fetch.replica_state.replica_id >= 0);
    !is_follower
        && is_client_api(request.api_key())
        && !context.client_id.as_deref().is_some_and(is_internal_client)
}

/// Begins to observe a request. Returns the context and the responder with which to handle it.
pub(super) fn observe(
    core: &Arc<dyn ClientService>,
    context: CallContext,
    request: &RequestBody,
    reply: Responder,
) -> (CallContext, Responder) {
    let (connection, client_id) = (Arc::<dyn ClientGone>::from(context.gone), &context.client_id);
    let mut summary =
        requests::summarize(request, context.api_version, &core.metadata(), core.journal().is_on());
    share::note_request(&mut summary, &**core, request);
    let origin = (connection.connection(), client_id.as_deref());
    let observation = Observation::begin(core.journal(), core.clock(), origin, summary);
    let gone =
        Box::new(Observed { connection: connection.clone(), observation: observation.clone() });
    let (core, client_id) = (Arc::downgrade(core), client_id.clone());
    let mut ending = Ending { core, client_id, connection, observation };
    let reply = Box::new(move |outcome| ending.finish(Some((outcome, reply))));
    (CallContext { gone, ..context }, reply)
}

/// Returns a responder that notes the handler's own outcome, if the request is observed.
pub(super) fn observe_handler(
    core: &Arc<dyn ClientService>,
    context: &CallContext,
    reply: Responder,
) -> Responder {
    let observation = context.observation();
    if !observation.is_active() {
        return reply;
    }
    observation.on_reaching_handler();
    let (metadata, is_own) = (core.metadata(), core.broker().is_some());
    Box::new(move |outcome| {
        observation.update(|summary| {
            responses::note_own(summary, response_of(&outcome), &metadata);
            if !is_own {
                wire::note(summary, response_of(&outcome), &metadata);
            }
        });
        reply(outcome);
    })
}

pub(super) fn response_of(outcome: &Outcome) -> Option<&ResponseBody> {
    match outcome {
        Outcome::Response(response) => Some(response),
        Outcome::Throttled(response, _) => response.as_ref(),
        Outcome::NoResponse | Outcome::Close => None,
    }
}

/// The name of a topic that a message gives by name or by id.
fn topic_name<'a>(metadata: &'a MetadataCache, name: &'a str, id: Uuid) -> Cow<'a, str> {
    match metadata.image.topic_name(id) {
        _ if !name.is_empty() || id.is_zero() => Cow::Borrowed(name),
        Some(name) => Cow::Borrowed(&**name),
        None => Cow::Owned(id.to_base64()),
    }
}

/// A connection that carries the observation of its request to the faults and the handler.
struct Observed {
    connection: Arc<dyn ClientGone>,
    observation: Observation,
}

impl ClientGone for Observed {
    fn on_gone(&self, callback: Box<dyn FnOnce() + Send>) {
        self.connection.on_gone(callback);
    }

    fn principal(&self) -> &Principal {
        self.connection.principal()
    }

    fn connection(&self) -> Option<u64> {
        self.connection.connection()
    }

    fn is_gone(&self) -> bool {
        self.connection.is_gone()
    }

    fn observation(&self) -> Observation {
        self.observation.clone()
    }
}

/// Reports the end of a request, also if its responder is dropped without an outcome.
struct Ending {
    core: Weak<dyn ClientService>,
    client_id: Option<String>,
    connection: Arc<dyn ClientGone>,
    /// Empty once the end is reported.
    observation: Observation,
}

impl Ending {
    fn finish(&mut self, result: Option<(Outcome, Responder)>) {
        let observation = std::mem::take(&mut self.observation);
        let mut summary = observation.take();
        let outcome = result.as_ref().map(|(outcome, _)| outcome);
        summary.request.delivery = match outcome {
            Some(Outcome::NoResponse | Outcome::Throttled(None, _)) => Delivery::NotExpected,
            _ if self.connection.is_gone() => Delivery::ClientGone,
            Some(Outcome::Close) => Delivery::Closed,
            Some(_) => Delivery::Delivered,
            None => Delivery::BrokerStopped,
        };
        if let Some(outcome) = outcome
            && let Some(core) = self.core.upgrade()
        {
            if let Some(response) = response_of(outcome) {
                responses::note_sent(&mut summary, response, &core.metadata());
            }
            let is_closed = matches!(outcome, Outcome::Close);
            if let Some(core) = core.broker() {
                trace::emit(core, &mut summary, self.client_id.as_deref(), is_closed);
            }
        }
        let respond = result.map(|(outcome, reply)| Box::new(move || reply(outcome)) as _);
        observation.report(summary.request, respond);
    }
}

impl Drop for Ending {
    fn drop(&mut self) {
        if self.observation.is_active() {
            self.finish(None);
        }
    }
}
