//! Adapts the test client to JSON requests, including unsupported versions and malformed bodies.

use std::io::{self, ErrorKind};
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use protocol::frame::{decode_response, encode_request, request_header};
use protocol::reflect::Value;
use protocol::{ApiKey, RequestBody, join_parts};
use serde_json::json;
use testkit::client::{Client, ClientSecurity, Mechanism};

use super::language::value::raw;
use crate::support::secured;

/// A connection to one broker.
#[derive(Debug)]
pub struct Connection {
    client: Client,
    correlation_id: i32,
    /// The API and version of the last request, needed to decode its response.
    sent: (ApiKey, i16),
}

/// The result of a request.
#[derive(Debug)]
pub enum Response {
    Body(Value),
    /// No response, although the next request got one.
    Omitted,
    Closed,
    TimedOut,
    /// A response that cannot be decoded in the request's version.
    Undecodable(String),
}

impl Response {
    /// Converts to the form that is compared and recorded.
    pub fn into_value(self) -> Value {
        match self {
            Response::Body(value) => value,
            Response::Omitted => json!("no response, as expected"),
            Response::Closed => json!("connection closed"),
            Response::TimedOut => json!("timed out"),
            Response::Undecodable(problem) => json!(format!("undecodable: {problem}")),
        }
    }
}

impl Connection {
    pub fn open(address: &str, timeout: Duration, user: Option<&str>) -> Result<Connection> {
        let mut security = ClientSecurity::default();
        security.login = user.map(|user| secured::login(Mechanism::Plain, user));
        let client = Client::connect_with(address, timeout, &security)?;
        Ok(Connection { client, correlation_id: 0, sent: (ApiKey::ApiVersions, 0) })
    }

    /// Sends a request. A string body is sent as raw bytes. If `version` is unsupported,
    /// `written_as` gives the version in which to encode the header and body.
    pub fn send(
        &mut self,
        api_key: ApiKey,
        version: i16,
        body: &Value,
        written_as: Option<i16>,
    ) -> Result<()> {
        self.correlation_id += 1;
        self.sent = (api_key, version);
        let form = written_as.unwrap_or(version);
        let header = request_header(api_key, form, self.correlation_id, Some("compare"));
        let (fields, bytes) = match body {
            Value::String(_) => (json!({}), Some(raw(body)?)),
            fields => (fields.clone(), None),
        };
        let request = RequestBody::from_json(api_key, &fields, form)?;
        let mut frame = join_parts(encode_request(header, &request)?)?.to_vec();
        if let Some(bytes) = bytes {
            let header_length = frame.len() - request.to_bytes(form)?.len();
            frame.truncate(header_length);
            frame.extend(bytes);
            let size = frame.len() as i32 - 4;
            frame[..4].copy_from_slice(&size.to_be_bytes());
        }
        frame[6..8].copy_from_slice(&version.to_be_bytes());
        // If the broker has already closed the connection, the next read reports it.
        let _ = self.client.send_raw(&[&frame]);
        Ok(())
    }

    /// Reads the response to the last request.
    pub fn receive(&mut self) -> Response {
        let (api_key, version) = self.sent;
        match self.frame() {
            Ok(frame) => match decode_response(frame, self.correlation_id, api_key, version) {
                Ok(body) => Response::Body(body.to_json(version)),
                Err(error) => Response::Undecodable(error.to_string()),
            },
            Err(response) => response,
        }
    }

    /// Checks that the last request gets no response, by sending a probe after it.
    pub fn receive_nothing(&mut self) -> Result<Response> {
        let (sent, first) = (self.sent, self.correlation_id);
        self.send(ApiKey::ApiVersions, 0, &json!({}), None)?;
        let frame = match self.frame() {
            Ok(frame) => frame,
            Err(response) => return Ok(response),
        };
        if frame.get(..4) == Some(&self.correlation_id.to_be_bytes()) {
            return Ok(Response::Omitted);
        }
        let body = decode_response(frame, first, sent.0, sent.1);
        // Discard the response to the probe.
        if let Err(response) = self.frame() {
            return Ok(response);
        }
        Ok(match body {
            Ok(body) => Response::Body(body.to_json(sent.1)),
            Err(error) => Response::Undecodable(error.to_string()),
        })
    }

    fn frame(&mut self) -> Result<Bytes, Response> {
        self.client.read_frame().map_err(|error| match error.downcast_ref().map(io::Error::kind) {
            Some(ErrorKind::WouldBlock | ErrorKind::TimedOut) => Response::TimedOut,
            _ => Response::Closed,
        })
    }
}
