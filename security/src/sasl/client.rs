//! The client's side of authentication: SaslHandshake, then SaslAuthenticate until it completes.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use protocol::frame::{decode_response, encode_request, request_header};
use protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use protocol::{ApiKey, ErrorCode, RequestBody, ResponseBody};

use super::oauthbearer::ACKNOWLEDGEMENT;
use super::{Login, Mechanism};
use crate::scram::ScramClient;

/// The version of both APIs: the first in which tokens are framed and sessions have a lifetime.
const VERSION: i16 = 1;
/// Far from the ids of a connection's other requests.
const CORRELATION_ID: i32 = i32::MAX;

/// Authentication failed. Trying again with the same settings will not help.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SaslError {
    /// The server rejected the credentials, with this message.
    #[error("{}", .0.escape_debug().to_string().replace("\\\"", "\""))]
    Rejected(String),
    /// The listener does not offer the mechanism.
    #[error(
        "the SASL mechanism {mechanism} is not enabled on the listener, which offers [{}]",
        .enabled.join(", ").escape_debug()
    )]
    UnsupportedMechanism {
        /// The requested mechanism.
        mechanism: Mechanism,
        /// The mechanisms that the listener offers.
        enabled: Vec<String>,
    },
    /// The server's response was unexpected.
    #[error("SASL authentication failed: {0}")]
    Protocol(String),
}

fn protocol_error(cause: impl fmt::Display) -> SaslError {
    SaslError::Protocol(cause.to_string())
}

/// What a client does after a response.
pub enum ClientStep {
    /// Send this frame and read another response.
    Send(Bytes),
    /// The client has authenticated.
    Done {
        /// If the session expires, when to authenticate again: after 80% of its lifetime.
        renew_after: Option<Duration>,
    },
}

/// One authentication or re-authentication of a connection.
pub struct ClientHandshake {
    login: Login,
    client_id: String,
    nonce: String,
    awaited: ApiKey,
    scram: Option<ScramClient>,
    unix_time: Duration,
    /// Whether the server has rejected the bearer token with an error challenge.
    is_challenged: bool,
}

impl ClientHandshake {
    /// Maximum size of a response frame.
    pub const MAX_RESPONSE_BYTES: usize = 64 * 1024;

    /// Returns the state and the first frame to send. `nonce` must be random and printable.
    /// A bearer token is issued at `unix_time`, the time since the Unix epoch.
    pub fn start_at(
        login: &Login,
        client_id: &str,
        nonce: String,
        unix_time: Duration,
    ) -> Result<(Self, Bytes), SaslError> {
        let (login, client_id) = (login.clone(), client_id.to_owned());
        let mechanism = login.mechanism.name().to_owned();
        let mut handshake = ClientHandshake {
            login,
            client_id,
            nonce,
            awaited: ApiKey::SaslHandshake,
            scram: None,
            unix_time,
            is_challenged: false,
        };
        let frame = handshake.encode(SaslHandshakeRequest { mechanism }.into())?;
        Ok((handshake, frame))
    }

    /// Processes the response to the last frame.
    pub fn on_response(&mut self, frame: Bytes) -> Result<ClientStep, SaslError> {
        let response = decode_response(frame, CORRELATION_ID, self.awaited, VERSION);
        let token = match response.map_err(protocol_error)? {
            ResponseBody::SaslHandshake(response) => {
                match ErrorCode::from_code(response.error_code) {
                    ErrorCode::None => self.first_token(),
                    ErrorCode::UnsupportedSaslMechanism => {
                        let (mechanism, enabled) = (self.login.mechanism, response.mechanisms);
                        return Err(SaslError::UnsupportedMechanism { mechanism, enabled });
                    }
                    code => {
                        return Err(protocol_error(format_args!(
                            "{}; check that the listener uses SASL",
                            code.kafka_name()
                        )));
                    }
                }
            }
            ResponseBody::SaslAuthenticate(response) if response.error_code != 0 => {
                let name = || ErrorCode::from_code(response.error_code).kafka_name().to_owned();
                return Err(SaslError::Rejected(
                    response.error_message.clone().unwrap_or_else(name),
                ));
            }
            ResponseBody::SaslAuthenticate(_) if self.is_challenged => {
                return Err(protocol_error("the server did not fail after its error challenge"));
            }
            ResponseBody::SaslAuthenticate(response)
                if self.login.issuer.is_some() && !response.auth_bytes.is_empty() =>
            {
                self.is_challenged = true;
                ACKNOWLEDGEMENT.to_owned()
            }
            ResponseBody::SaslAuthenticate(response) => {
                let next = match &mut self.scram {
                    Some(scram) => scram.on_message(&response.auth_bytes, &self.login.password),
                    None => Ok(None),
                };
                let Some(token) = next.map_err(protocol_error)? else {
                    let lifetime = u64::try_from(response.session_lifetime_ms).unwrap_or(0);
                    let renew_after =
                        (lifetime > 0).then(|| Duration::from_millis(lifetime / 5 * 4));
                    return Ok(ClientStep::Done { renew_after });
                };
                token
            }
            _ => return Err(protocol_error("the response is for another API")),
        };
        let request = SaslAuthenticateRequest { auth_bytes: token.into(), ..Default::default() };
        self.encode(request.into()).map(ClientStep::Send)
    }

    fn first_token(&mut self) -> String {
        let Login { mechanism, user, password, issuer } = &self.login;
        if let Some(issuer) = issuer {
            return issuer.initial_response(self.unix_time);
        }
        let Some(mechanism) = mechanism.scram() else {
            return format!("\0{user}\0{}", password.text);
        };
        let (scram, token) = ScramClient::start(mechanism, user, &self.nonce);
        self.scram = Some(scram);
        token
    }

    fn encode(&mut self, request: RequestBody) -> Result<Bytes, SaslError> {
        self.awaited = request.api_key();
        let header = request_header(self.awaited, VERSION, CORRELATION_ID, Some(&self.client_id));
        let parts = encode_request(header, &request).map_err(protocol_error)?;
        protocol::join_parts(parts).map_err(protocol_error)
    }
}
