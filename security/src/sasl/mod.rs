//! SASL authentication in the Kafka protocol (KIP-43, KIP-152, KIP-368), as state machines that
//! consume and produce frames. Frames that they take have no size prefix; those they return do.

mod client;
mod login;
mod oauthbearer;
mod server;
mod settings;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod token_tests;

pub use client::{ClientHandshake, ClientStep, SaslError};
pub use login::{Login, LoginError, Mechanism};
pub use server::{ServerSession, ServerStep};
pub use settings::SaslSettings;

/// The system clock, as the time since the Unix epoch that tokens are issued and checked at.
#[cfg(feature = "host")]
pub fn unix_time() -> std::time::Duration {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
}
