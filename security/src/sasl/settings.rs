//! The SASL settings of one listener.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use subtle::ConstantTimeEq;

use super::oauthbearer::TokenValidator;
use super::{LoginError, Mechanism};
use crate::jaas::LoginModule;
use crate::scram::ScramMechanism;

/// The mechanisms, PLAIN users and limits of a listener. `Debug` omits the users.
#[derive(Clone)]
pub struct SaslSettings {
    /// `sasl.server.max.receive.size`: the frame size limit until a client has authenticated.
    pub max_receive_bytes: usize,
    /// `connection.failed.authentication.delay.ms`: how long to wait before reporting a failure.
    pub failure_delay: Duration,
    /// The enabled mechanisms in configuration order, with their session lifetimes.
    pub(super) mechanisms: Vec<(Mechanism, Option<Duration>)>,
    /// Passwords are hashed, so that the time to compare them does not depend on their length.
    plain_users: BTreeMap<String, Vec<u8>>,
    /// Set if OAUTHBEARER is enabled.
    pub(super) validator: Option<TokenValidator>,
}

impl SaslSettings {
    /// Creates settings with no mechanism enabled.
    pub fn new(max_receive_bytes: usize, failure_delay: Duration) -> SaslSettings {
        let (mechanisms, plain_users, validator) = Default::default();
        SaslSettings { max_receive_bytes, failure_delay, mechanisms, plain_users, validator }
    }

    /// Enables a mechanism. `lifetime` is `connections.max.reauth.ms`, or `None` for no limit. The
    /// users of PLAIN are the `user_NAME` options of its `modules`.
    ///
    /// # Errors
    /// OAUTHBEARER has no login module, or an invalid `unsecuredValidator` option.
    pub fn try_enable(
        &mut self,
        mechanism: Mechanism,
        lifetime: Option<Duration>,
        modules: &[LoginModule],
    ) -> Result<(), LoginError> {
        if mechanism == Mechanism::OAuthBearer {
            self.validator = Some(TokenValidator::from_modules(modules)?);
        }
        if !self.is_enabled(mechanism) {
            self.mechanisms.push((mechanism, lifetime));
        }
        if mechanism == Mechanism::Plain {
            let own = modules.iter().filter(|module| module.is(mechanism.module()));
            for (user, password) in own.flat_map(|module| module.options_with_prefix("user_")) {
                self.plain_users.entry(user.to_owned()).or_insert_with(|| digest(password));
            }
        }
        Ok(())
    }

    /// Whether clients may use a mechanism.
    pub fn is_enabled(&self, mechanism: Mechanism) -> bool {
        self.mechanisms.iter().any(|(enabled, _)| *enabled == mechanism)
    }

    /// Whether a PLAIN password is right, or `None` if the user is unknown.
    pub(super) fn verify_plain(&self, user: &str, password: &str) -> Option<bool> {
        let given = digest(password);
        self.plain_users.get(user).map(|expected| expected.ct_eq(&given).into())
    }
}

fn digest(password: &str) -> Vec<u8> {
    ScramMechanism::Sha256.hash(password.as_bytes())
}

impl fmt::Debug for SaslSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaslSettings").field("mechanisms", &self.mechanisms).finish_non_exhaustive()
    }
}
