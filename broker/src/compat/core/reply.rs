//! The released `Outcome`, and the functions that mention it.

use std::sync::Arc;
use std::time::Duration;

use protocol::{RequestBody, ResponseBody};

use crate::core::{Broker, CallContext, reply};

/// The action to take on the connection when a request completes.
#[derive(Debug)]
pub enum Outcome {
    /// Send the response.
    Answer(ResponseBody),
    /// Throttle: send the response (`None` for acks=0), then mute the connection for this long.
    HeldBack(Option<ResponseBody>, Duration),
    /// Send nothing (acks=0).
    NoResponse,
    /// Close the connection, which is how an acks=0 error is signalled.
    Close,
}

/// Receives the outcome of a request. Called once, from any thread.
pub type Responder = Box<dyn FnOnce(Outcome) + Send>;

fn released(outcome: reply::Outcome) -> Outcome {
    match outcome {
        reply::Outcome::Response(response) => Outcome::Answer(response),
        reply::Outcome::Throttled(response, throttle) => Outcome::HeldBack(response, throttle),
        reply::Outcome::NoResponse => Outcome::NoResponse,
        reply::Outcome::Close => Outcome::Close,
    }
}

pub fn throttled(response: ResponseBody, throttle: Duration) -> Outcome {
    released(reply::throttled(response, throttle))
}

pub fn handle(core: &Arc<Broker>, context: CallContext, request: RequestBody, reply: Responder) {
    let reply = Box::new(move |outcome| reply(released(outcome)));
    crate::handlers::handle_request(core, context, request, reply);
}
