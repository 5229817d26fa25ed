//! Sends a driver's requests and receives their responses over sockets.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use protocol::{ApiKey, ResponseBody};
use testkit_client::{Client, ClientSecurity};
use testkit_model::driver::{Pending, Request};

const CONNECT_BACKOFF: Duration = Duration::from_millis(10);

/// The state of a request in a [`Pending`].
#[derive(Clone)]
struct InFlight {
    /// Shared with the requests that are pipelined on the same connection.
    client: Arc<Mutex<Client>>,
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    has_response: bool,
}

/// Sends a request. A node that was just started gets until the request's timeout to listen.
pub(crate) fn send(
    address: &str,
    security: &ClientSecurity,
    client_id: &str,
    request: Request,
    is_running: &mut dyn FnMut() -> bool,
) -> Result<Pending> {
    let deadline = Instant::now() + request.timeout;
    let client = loop {
        match Client::connect_with(address, request.timeout, security) {
            Ok(client) => break client,
            Err(error) if Instant::now() > deadline || !is_running() => return Err(error),
            Err(_) => std::thread::sleep(CONNECT_BACKOFF),
        }
    };
    send_with(client.with_client_id(client_id), request)
}

/// Sends a request on a new connection.
pub fn send_with(client: Client, request: Request) -> Result<Pending> {
    let client = if request.is_client { client } else { client.internal() };
    send_on(Arc::new(Mutex::new(client)), request)
}

/// Pipelines a request on the connection of `first`.
pub fn send_behind(first: &Pending, request: Request) -> Result<Pending> {
    let first: &InFlight = first.downcast_ref().context("not a request on a socket")?;
    send_on(Arc::clone(&first.client), request)
}

/// A handle that keeps the connection of `pending` open after its response.
pub(crate) fn keep_connection(pending: &Pending) -> Option<Pending> {
    Some(Box::new(pending.downcast_ref::<InFlight>()?.clone()))
}

fn send_on(client: Arc<Mutex<Client>>, request: Request) -> Result<Pending> {
    let (key, version, has_response) =
        (request.body.api_key(), request.version, request.has_response());
    let correlation_id = client.lock().send(version, request.body)?;
    Ok(Box::new(InFlight { client, key, version, correlation_id, has_response }))
}

/// Whether [`receive`] is known to return without waiting for the broker.
pub(crate) fn has_response(pending: &Pending) -> bool {
    pending.downcast_ref::<InFlight>().is_some_and(|request| request.client.lock().is_readable())
}

/// Waits for the response, or returns `None` if the broker sends none.
pub fn receive(pending: Pending) -> Result<Option<ResponseBody>> {
    let Ok(request) = pending.downcast::<InFlight>() else { bail!("not a request on a socket") };
    let InFlight { client, key, version, correlation_id, has_response } = *request;
    if has_response {
        return client.lock().receive_body(key, version, correlation_id).map(Some);
    }
    // A broker handles a connection's requests in order, so this returns after the append. If the
    // append failed, the broker closes the connection, which a producer with acks=0 ignores.
    if let Some(client) = Arc::into_inner(client) {
        let _ =
            client.into_inner().internal().call(12, testkit_client::metadata_request(Some(&[])));
    }
    Ok(None)
}
