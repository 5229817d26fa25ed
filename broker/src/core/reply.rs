//! How a request handler replies to its host.

use std::time::Duration;

use protocol::ResponseBody;

/// The action to take on the connection when a request completes.
#[derive(Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// Send the response.
    Response(ResponseBody),
    /// Send the response (`None` for acks=0), then mute the connection for this long.
    Throttled(Option<ResponseBody>, Duration),
    /// Send nothing (acks=0).
    NoResponse,
    /// Close the connection, which is how an acks=0 error is signalled.
    Close,
}

/// Receives the outcome of a request. Called once, from any thread.
pub type Responder = Box<dyn FnOnce(Outcome) + Send>;

/// The outcome that sends `response` and, unless the duration is zero, throttles the client.
pub(crate) fn throttled(mut response: ResponseBody, throttle: Duration) -> Outcome {
    if throttle.is_zero() {
        return Outcome::Response(response);
    }
    response.set_throttle_time_ms(i32::try_from(throttle.as_millis()).unwrap_or(i32::MAX));
    Outcome::Throttled(Some(response), throttle)
}
