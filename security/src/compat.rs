//! Released SASL items that predate OAUTHBEARER, kept as adapters.

use std::time::Duration;

use bytes::Bytes;

use crate::jaas::LoginModule;
#[cfg(feature = "host")]
use crate::sasl::unix_time;
use crate::sasl::{
    ClientHandshake, Login, Mechanism, SaslError, SaslSettings, ServerSession, ServerStep,
};

/// Without a clock, every token counts as expired.
#[cfg(not(feature = "host"))]
fn unix_time() -> Duration {
    Duration::MAX
}

impl Mechanism {
    /// Use [`Mechanism::WITH_PASSWORD`] or [`Mechanism::SUPPORTED`].
    pub const ALL: [Mechanism; 3] = Mechanism::WITH_PASSWORD;
}

impl SaslSettings {
    /// Like [`SaslSettings::try_enable`]. A mechanism with invalid options stays disabled.
    pub fn enable(
        &mut self,
        mechanism: Mechanism,
        lifetime: Option<Duration>,
        modules: &[LoginModule],
    ) {
        let _ = self.try_enable(mechanism, lifetime, modules);
    }
}

impl ServerSession {
    /// [`ServerSession::on_frame_at`] with the system clock.
    pub fn on_frame(&mut self, frame: &Bytes, now: Duration) -> ServerStep {
        self.on_frame_at(frame, now, unix_time())
    }
}

impl ClientHandshake {
    /// [`ClientHandshake::start_at`] with the system clock.
    pub fn start(
        login: &Login,
        client_id: &str,
        nonce: String,
    ) -> Result<(Self, Bytes), SaslError> {
        Self::start_at(login, client_id, nonce, unix_time())
    }
}
