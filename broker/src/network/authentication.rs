//! Establishes the principal of a connection, from its certificate or by SASL.
//!
//! SASL frames are handled here and never reach the service or the request log. SASL adds no layer
//! to the stream, so an authenticated SASL_PLAINTEXT connection uses `sendfile` like any other.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use controller::handshake::Authentication;
use protocol::Part;
use security::Principal;
use security::sasl::{ServerSession, ServerStep, unix_time};
use security::scram::random_nonce;

use super::close_reason::CloseReason;
use super::connection::Connection;
use super::writer::Sent;

/// The pause between the response to a failed login and closing the connection.
const CLOSE_DELAY: std::time::Duration = std::time::Duration::from_millis(100);

/// Who the client of a connection is.
pub(super) struct Identity {
    /// Anonymous until SASL completes.
    pub(super) principal: Principal,
    /// `None` without SASL, and once the client has a session that never expires.
    sasl: Option<Box<ServerSession>>,
}

impl Identity {
    /// The identity after the TLS handshake. Fails if no mapping rule matches the certificate.
    pub(super) fn new(listener: &Authentication, certificate: Option<&[u8]>) -> io::Result<Self> {
        let sasl =
            listener.sasl.as_ref().map(|sasl| Box::new(ServerSession::new(Arc::clone(sasl))));
        let principal = listener.mapper.principal(certificate.filter(|_| sasl.is_none()));
        Ok(Identity { principal: principal.map_err(io::Error::other)?, sasl })
    }

    /// The frame size limit, which is lower while a client is authenticating.
    pub(super) fn max_frame_bytes(&self, max_request_bytes: usize) -> usize {
        let pending = self.sasl.as_ref().filter(|session| session.principal().is_none());
        let limit = pending.map_or(usize::MAX, |session| session.settings().max_receive_bytes);
        limit.min(max_request_bytes)
    }
}

impl Connection {
    /// Whether a frame can be served without [`Connection::authenticate`].
    pub(super) fn admits(&self, frame: &[u8]) -> bool {
        let sasl = self.identity.sasl.as_ref();
        sasl.is_none_or(|session| session.admits(frame, self.shared.started.elapsed()))
    }

    /// Passes a frame to the SASL session. Returns whether it is a request to be served.
    pub(super) async fn authenticate(&mut self, frame: &Bytes) -> Result<bool, CloseReason> {
        let Some(session) = &mut self.identity.sasl else { return Ok(true) };
        let mut step = session.on_frame_at(frame, self.shared.started.elapsed(), unix_time());
        let response = loop {
            match step {
                ServerStep::Serve => return Ok(true),
                ServerStep::Respond(response) => break response,
                ServerStep::FindCredential(user, mechanism) => {
                    let credential = self.shared.service.scram_credential(&user, mechanism);
                    step = session.on_credential(credential, &random_nonce());
                }
                ServerStep::Close(cause) => return Err(CloseReason::Unauthenticated(cause)),
                ServerStep::Fail { response, cause } => {
                    // The delay keeps a client with a wrong password from retrying in a tight loop.
                    let delay = tokio::time::sleep(session.settings().failure_delay);
                    self.unless_stopped(delay).await?;
                    if let Some(response) = response {
                        // The cause is logged even if the client has gone.
                        let _ = self.send_sasl(response).await;
                    }
                    // kafka-python discards a response that it reads together with the close.
                    let _ = self.unless_stopped(tokio::time::sleep(CLOSE_DELAY)).await;
                    return Err(CloseReason::Unauthenticated(cause));
                }
            }
        };
        if let Some(principal) = session.principal() {
            tracing::debug!(peer = %self.handle.info.peer, user = ?principal.name(), "authenticated");
            self.identity.principal = principal.clone();
        }
        self.identity.sasl.take_if(|session| session.is_final());
        self.inbound
            .set_max_frame_bytes(self.identity.max_frame_bytes(self.shared.max_request_bytes));
        self.send_sasl(response).await.map(|()| false)
    }

    async fn send_sasl(&mut self, frame: Bytes) -> Result<(), CloseReason> {
        let mut sent = Sent::default();
        let result =
            self.stream.send(vec![Part::Bytes(frame)], self.shared.max_idle, &mut sent).await;
        self.record_sent(&sent);
        Ok(result?)
    }
}
