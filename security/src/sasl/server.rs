//! The server's side of authentication, for the lifetime of one connection.
//!
//! A client may send one ApiVersions request, then SaslHandshake, then its tokens: bare after
//! version 0 of the handshake, and otherwise in SaslAuthenticate requests. If its session has a
//! lifetime, it must repeat the handshake as the same user before any request that follows the
//! expiry (KIP-368). A session that began with a bearer token ends no later than that token.
//!
//! Messages for the client are Kafka's. Causes are for the log. They quote no input except the name
//! of a known user, because a user name field sometimes holds a password.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::frame::{RequestStart, encode_response};
use protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use protocol::{ApiKey, ErrorCode, RequestBody, ResponseBody};

use super::oauthbearer::{ACKNOWLEDGEMENT, InitialResponse, TokenRejection};
use super::{Mechanism, SaslSettings};
use crate::Principal;
use crate::scram::{Challenge, ClientFirst, ScramCredential, ScramMechanism};

/// A handshake that follows another re-authentication this closely is an ordinary request.
const MIN_REAUTHENTICATION_INTERVAL: Duration = Duration::from_secs(1);
const OTHER_IDENTITY: &str =
    "Authentication failed: Client requested an authorization id that is different from username";

/// What a server does with a frame.
pub enum ServerStep {
    /// Handle it as an ordinary request. Before authentication, only ApiVersions is.
    Serve,
    /// Send this frame.
    Respond(Bytes),
    /// Look up this user's credential and call [`ServerSession::on_credential`].
    FindCredential(String, ScramMechanism),
    /// Wait for the failure delay, send the response if there is one, and close the connection.
    Fail {
        /// The frame to send.
        response: Option<Bytes>,
        /// The cause, for the log.
        cause: String,
    },
    /// Close the connection for this cause.
    Close(String),
}

enum State {
    AwaitingHandshake { allows_api_versions: bool },
    AwaitingFirstToken,
    AwaitingCredential(ClientFirst, ScramMechanism),
    AwaitingProof(Challenge),
    AwaitingAcknowledgement(TokenRejection),
    Authenticated { expires_at: Option<Duration> },
    Failed,
}

/// The authentication state of a connection. Times are measured from any fixed instant.
pub struct ServerSession {
    settings: Arc<SaslSettings>,
    state: State,
    /// The mechanism of the latest handshake, and its session lifetime.
    chosen: (Mechanism, Option<Duration>),
    /// Whether tokens are in SaslAuthenticate requests.
    is_framed: bool,
    /// The correlation id and version of the request being answered.
    request: (i32, i16),
    /// The result of the first authentication, which later ones must repeat.
    identity: Option<(Principal, Mechanism)>,
    reauthenticated_at: Option<Duration>,
}

impl ServerSession {
    /// The state of a new connection.
    pub fn new(settings: Arc<SaslSettings>) -> ServerSession {
        ServerSession {
            settings,
            state: State::AwaitingHandshake { allows_api_versions: true },
            chosen: (Mechanism::Plain, None),
            is_framed: false,
            request: (0, 0),
            identity: None,
            reauthenticated_at: None,
        }
    }

    /// The listener's settings.
    pub fn settings(&self) -> &SaslSettings {
        &self.settings
    }

    /// The client, unless it has yet to complete an authentication or re-authentication.
    pub fn principal(&self) -> Option<&Principal> {
        let is_authenticated = matches!(self.state, State::Authenticated { .. });
        self.identity.as_ref().filter(|_| is_authenticated).map(|(principal, _)| principal)
    }

    /// Whether the client has a session that never expires, so that all its frames are served.
    pub fn is_final(&self) -> bool {
        matches!(self.state, State::Authenticated { expires_at: None })
    }

    /// Whether a frame is an ordinary request within a valid session.
    pub fn admits(&self, frame: &[u8], now: Duration) -> bool {
        match self.state {
            State::Authenticated { expires_at } => expires_at.is_none_or(|expires_at| {
                now <= expires_at && !self.begins_reauthentication(frame, now)
            }),
            _ => false,
        }
    }

    fn begins_reauthentication(&self, frame: &[u8], now: Duration) -> bool {
        frame.starts_with(&ApiKey::SaslHandshake.to_i16().to_be_bytes())
            && self.reauthenticated_at.is_none_or(|at| now >= at + MIN_REAUTHENTICATION_INTERVAL)
    }

    /// Processes a frame from the client. A bearer token is checked against `unix_time`, the time
    /// since the Unix epoch.
    pub fn on_frame_at(&mut self, frame: &Bytes, now: Duration, unix_time: Duration) -> ServerStep {
        if self.admits(frame, now) {
            return ServerStep::Serve;
        }
        // Every path that does not fail sets the next state.
        let step = match std::mem::replace(&mut self.state, State::Failed) {
            State::AwaitingHandshake { allows_api_versions } => {
                self.on_handshake(frame, allows_api_versions)
            }
            State::Authenticated { .. } if self.begins_reauthentication(frame, now) => {
                self.reauthenticated_at = Some(now);
                self.on_handshake(frame, false)
            }
            State::Authenticated { .. } if self.chosen.0 == Mechanism::OAuthBearer => {
                Err("the session expired (the token's exp, or connections.max.reauth.ms)"
                    .to_owned())
            }
            State::Authenticated { .. } => {
                Err("the session expired (connections.max.reauth.ms)".to_owned())
            }
            State::AwaitingFirstToken => {
                self.token(frame).map(|it| self.on_first_token(&it, now, unix_time))
            }
            State::AwaitingAcknowledgement(rejection) => self.token(frame).map(|token| {
                if token == ACKNOWLEDGEMENT {
                    return self.reject(Some(&rejection.challenge), rejection.cause);
                }
                // As in Kafka, the client may try another token instead.
                self.on_bearer_token(&token, now, unix_time)
            }),
            State::AwaitingProof(challenge) => self.token(frame).map(|token| {
                let user = &challenge.first.user;
                match challenge.verify(&token) {
                    Ok(signature) => self.complete(user, signature.into(), now, None),
                    Err(cause) => self.reject(None, &format!("{cause} for user {user:?}")),
                }
            }),
            State::AwaitingCredential(..) | State::Failed => Err("unexpected request".to_owned()),
        };
        step.unwrap_or_else(ServerStep::Close)
    }

    /// Continues after [`ServerStep::FindCredential`]. `nonce` must be random and printable.
    pub fn on_credential(&mut self, found: Option<ScramCredential>, nonce: &str) -> ServerStep {
        let state = std::mem::replace(&mut self.state, State::Failed);
        let (State::AwaitingCredential(first, mechanism), Some(credential)) = (state, found) else {
            return self.reject(None, "unknown user");
        };
        if first.authorization_id.as_ref().is_some_and(|other| *other != first.user) {
            return self.reject(Some(OTHER_IDENTITY), "the authorization id is not the user name");
        }
        let challenge = first.challenge(mechanism, credential, nonce);
        let step = self.respond(challenge.message.clone().into(), None);
        self.state = State::AwaitingProof(challenge);
        step
    }

    fn read_header(&mut self, frame: &Bytes) -> Result<RequestStart, String> {
        let start = RequestStart::read(frame.clone()).map_err(|_| "malformed request")?;
        self.request = (start.header.correlation_id, start.api_version);
        Ok(start)
    }

    fn on_handshake(
        &mut self,
        frame: &Bytes,
        allows_api_versions: bool,
    ) -> Result<ServerStep, String> {
        let start = self.read_header(frame)?;
        if start.api_key == ApiKey::ApiVersions && allows_api_versions {
            // After UNSUPPORTED_VERSION, the client asks again with an older version.
            let allows_api_versions = start.is_unknown_api_versions();
            self.state = State::AwaitingHandshake { allows_api_versions };
            return Ok(ServerStep::Serve);
        }
        self.is_framed = start.api_version > 0;
        let RequestBody::SaslHandshake(request) = read_body(start, ApiKey::SaslHandshake)? else {
            unreachable!("the API key was checked");
        };
        let enabled = &self.settings.mechanisms;
        let mechanisms = enabled.iter().map(|(own, _)| own.name().to_owned()).collect();
        let mut response = SaslHandshakeResponse { mechanisms, ..Default::default() };
        let Some(&chosen) = enabled.iter().find(|(own, _)| own.name() == request.mechanism) else {
            response.error_code = ErrorCode::UnsupportedSaslMechanism.code();
            let cause = match request.mechanism.parse::<Mechanism>() {
                Ok(known) => format!("{known} is not in sasl.enabled.mechanisms"),
                Err(unsupported) if request.mechanism == "GSSAPI" => unsupported.to_string(),
                Err(_) => "the mechanism is not in sasl.enabled.mechanisms".to_owned(),
            };
            return Ok(ServerStep::Fail { response: Some(self.encode(response.into())), cause });
        };
        (self.chosen, self.state) = (chosen, State::AwaitingFirstToken);
        Ok(ServerStep::Respond(self.encode(response.into())))
    }

    fn token(&mut self, frame: &Bytes) -> Result<Bytes, String> {
        if !self.is_framed {
            return Ok(frame.clone());
        }
        match read_body(self.read_header(frame)?, ApiKey::SaslAuthenticate)? {
            RequestBody::SaslAuthenticate(request) => Ok(request.auth_bytes),
            _ => unreachable!("the API key was checked"),
        }
    }

    fn on_first_token(&mut self, token: &[u8], now: Duration, unix_time: Duration) -> ServerStep {
        if self.identity.as_ref().is_some_and(|(_, first)| *first != self.chosen.0) {
            let cause = "re-authentication must keep the mechanism".to_owned();
            return ServerStep::Fail { response: None, cause };
        }
        if self.chosen.0 == Mechanism::OAuthBearer {
            return self.on_bearer_token(token, now, unix_time);
        }
        let Some(mechanism) = self.chosen.0.scram() else { return self.on_plain(token, now) };
        match ClientFirst::parse(token) {
            Ok(first) => {
                let step = ServerStep::FindCredential(first.user.clone(), mechanism);
                self.state = State::AwaitingCredential(first, mechanism);
                step
            }
            Err(cause) => self.reject(None, cause),
        }
    }

    fn on_plain(&mut self, token: &[u8], now: Duration) -> ServerStep {
        const INVALID: Option<&str> = Some("Authentication failed: Invalid username or password");
        let text = String::from_utf8_lossy(token);
        let fields: Vec<&str> = text.splitn(4, '\0').collect();
        let &[identity, user, password] = fields.as_slice() else {
            let count = fields.len();
            let message = format!("Invalid SASL/PLAIN response: expected 3 tokens, got {count}");
            return self.reject(Some(&message), "malformed PLAIN message");
        };
        if user.is_empty() || password.is_empty() {
            let field = if user.is_empty() { "username" } else { "password" };
            let cause = format!("{field} not specified");
            return self.reject(Some(&format!("Authentication failed: {cause}")), &cause);
        }
        match self.settings.verify_plain(user, password) {
            None => self.reject(INVALID, "unknown user"),
            Some(false) => self.reject(INVALID, &format!("wrong password for user {user:?}")),
            Some(true) if !identity.is_empty() && identity != user => {
                self.reject(Some(OTHER_IDENTITY), "the authorization id is not the user name")
            }
            Some(true) => self.complete(user, Bytes::new(), now, None),
        }
    }

    fn on_bearer_token(
        &mut self,
        message: &[u8],
        now: Duration,
        unix_time: Duration,
    ) -> ServerStep {
        let message = match InitialResponse::parse(message) {
            Ok(message) => message,
            Err(cause) => return self.reject(None, cause),
        };
        let validator = self.settings.validator.as_ref().expect("the mechanism is enabled");
        let token = match validator.validate(message.token, unix_time) {
            Ok(token) => token,
            Err(rejection) => {
                let step = self.respond(rejection.challenge.clone().into(), None);
                self.state = State::AwaitingAcknowledgement(rejection);
                return step;
            }
        };
        if let Some(other) = message.authorization_id.filter(|other| *other != token.user) {
            let message = format!(
                "Authentication failed: Client requested an authorization id ({other}) that is \
                 different from the token's principal name ({})",
                token.user
            );
            return self.reject(Some(&message), "the authorization id is not the user name");
        }
        self.complete(&token.user, Bytes::new(), now, Some(token.remaining))
    }

    /// Starts a session for a user whose credentials are right, and expire after `valid_for`.
    fn complete(
        &mut self,
        user: &str,
        token: Bytes,
        now: Duration,
        valid_for: Option<Duration>,
    ) -> ServerStep {
        let ((mechanism, limit), principal) = (self.chosen, Principal::user(user));
        let lifetime = limit.into_iter().chain(valid_for).min();
        if let Some((first, _)) = self.identity.as_ref().filter(|(first, _)| *first != principal) {
            let message = format!(
                "Cannot change principals during re-authentication from User.{}: User.{user}",
                first.name()
            );
            return self.reject(Some(&message), "re-authentication must keep the user");
        }
        self.identity = Some((principal, mechanism));
        self.state = State::Authenticated { expires_at: lifetime.map(|it| now.saturating_add(it)) };
        self.respond(token, lifetime)
    }

    fn respond(&self, token: Bytes, lifetime: Option<Duration>) -> ServerStep {
        if !self.is_framed {
            let size = (token.len() as u32).to_be_bytes();
            return ServerStep::Respond([&size[..], &token[..]].concat().into());
        }
        let lifetime_ms = lifetime.unwrap_or_default().as_millis();
        let response = SaslAuthenticateResponse {
            error_message: Some(String::new()),
            auth_bytes: token,
            session_lifetime_ms: i64::try_from(lifetime_ms).unwrap_or(i64::MAX),
            ..Default::default()
        };
        ServerStep::Respond(self.encode(response.into()))
    }

    /// Fails with `message`, or else with one that does not reveal whether the user exists.
    fn reject(&self, message: Option<&str>, cause: &str) -> ServerStep {
        let (mechanism, again) = (self.chosen.0, if self.identity.is_some() { "re-" } else { "" });
        let general = format!(
            "Authentication failed during {again}authentication due to invalid credentials with \
             SASL mechanism {mechanism}"
        );
        let response = SaslAuthenticateResponse {
            error_code: ErrorCode::SaslAuthenticationFailed.code(),
            error_message: Some(message.map_or(general, str::to_owned)),
            ..Default::default()
        };
        let response = self.is_framed.then(|| self.encode(response.into()));
        ServerStep::Fail { response, cause: format!("{cause} with {mechanism}") }
    }

    /// Encodes a response. Only a message with user names over 32 KiB cannot be, and is left out.
    fn encode(&self, body: ResponseBody) -> Bytes {
        let (correlation_id, version) = self.request;
        let parts = encode_response(correlation_id, body.api_key(), version, &body);
        protocol::join_parts(parts.unwrap_or_default()).unwrap_or_default()
    }
}

/// Decodes a request of the expected API. No other API's decoder is exposed before authentication.
fn read_body(start: RequestStart, expected: ApiKey) -> Result<RequestBody, String> {
    const BUDGET_BYTES: usize = 1 << 20;
    if start.api_key != expected {
        return Err(format!(
            "received {} instead of {expected}; the listener requires SASL, so check the client's \
             security.protocol",
            start.api_key
        ));
    }
    start.read_body_within(BUDGET_BYTES).map_err(|_| format!("malformed {expected} request"))
}
