//! A blocking client for the control API.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;
use ureq::http::{Method, Request, StatusCode};

use super::{ControlToken, TokenError, token_files};

/// The server's own limit, which leaves time for the longest wait.
const TIMEOUT: Duration = Duration::from_secs(120);
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// A client for the control API. Requests that the server rejects fail with its error message.
///
/// ```no_run
/// use testkit_cluster::control::{ControlClient, DEFAULT_ADDRESS};
///
/// let client = ControlClient::new(DEFAULT_ADDRESS);
/// client.post("/faults/kill", &serde_json::json!({ "node": 1 }))?;
/// assert_eq!(client.get("/cluster")?["nodes"][0]["state"], "down");
/// # anyhow::Ok(())
/// ```
#[derive(Clone, Debug)]
pub struct ControlClient {
    address: String,
    agent: ureq::Agent,
    token: Result<Option<ControlToken>, TokenError>,
}

impl ControlClient {
    /// Creates a client for `HOST:PORT`, a bare port on loopback, or the lab's URL. It sends the
    /// token in that URL, or else that of [`ControlToken::from_env`], or else the one that this user's
    /// cluster at the address has generated.
    pub fn new(address: &str) -> Self {
        let url = address.trim_start_matches("http://").split('#').next().unwrap_or_default();
        let (address, token) = match url.split_once("?token=") {
            Some((address, token)) => (address, token.parse().map(Some)),
            None => (url, ControlToken::from_env()),
        };
        let address = super::expand_address(address.trim_end_matches('/'));
        Self { address, agent: crate::http::agent(TIMEOUT), token }
    }

    /// Sends this token instead of the one in the environment.
    #[must_use]
    pub fn with_token(self, token: ControlToken) -> Self {
        Self { token: Ok(Some(token)), ..self }
    }

    /// Sends a GET request and returns the response body.
    pub fn get(&self, path: &str) -> Result<Value> {
        self.send(Method::GET, path, "")
    }

    /// Sends a POST request and returns the response body.
    pub fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.send(Method::POST, path, &body.to_string())
    }

    fn send(&self, method: Method, path: &str, body: &str) -> Result<Value> {
        let address = &self.address;
        let mut request = Request::builder();
        // A generated token changes when its cluster restarts, so it is read for each request.
        if let Some(token) = self.token.clone()?.or_else(|| token_files::read(address)) {
            request = request.header("authorization", token.authorization());
        }
        let request = request
            .method(method)
            .uri(format!("http://{address}{path}"))
            .header("content-type", "application/json")
            .body(body)
            .ok()
            .filter(|request| request.uri().port().is_some())
            .with_context(|| format!("invalid control address {address:?}; expected HOST:PORT"))?;
        let mut response = self.agent.run(request).with_context(|| {
            format!(
                "no control API at {address} (start one with `highwater up --control {address}`)"
            )
        })?;
        let body = response.body_mut().with_config().limit(MAX_RESPONSE_BYTES).read_to_vec();
        let body = body.with_context(|| format!("incomplete response from {address}"))?;
        let unexpected = || format!("no control API at {address}: unexpected response");
        let value: Value = serde_json::from_slice(&body).with_context(unexpected)?;
        if response.status() != StatusCode::OK {
            bail!("{}", value["error"].as_str().with_context(unexpected)?);
        }
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};

    use super::*;

    /// Sends a request to a server that replies with `response`.
    fn get(response: &'static [u8]) -> Result<Value> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        let client = ControlClient::new(&listener.local_addr()?.port().to_string());
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            stream.write_all(response).unwrap();
        });
        client.get("/faults")
    }

    #[test]
    fn returns_the_body_or_the_servers_error_message() {
        assert_eq!(get(b"HTTP/1.1 200 OK\r\n\r\n[1]").unwrap()[0], 1);
        let error = get(b"HTTP/1.1 409 Conflict\r\nx: y\r\n\r\n{\"error\": \"node 2 is down\"}");
        assert_eq!(error.unwrap_err().to_string(), "node 2 is down");
    }

    #[test]
    fn detects_other_kinds_of_server() {
        for response in
            [&b""[..], b"\xff\xff", b"HTTP/1.1 200 OK\r\n\r\nhello", b"HTTP/1.1 2\r\n\r\n{}"]
        {
            let error = get(response).unwrap_err().to_string();
            assert!(error.contains("no control API"), "{error}");
        }
    }
}
