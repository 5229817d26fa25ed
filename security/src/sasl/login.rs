//! The supported mechanisms, and the credentials with which a client authenticates.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::oauthbearer::TokenIssuer;
use crate::jaas::{JaasError, LoginModule};
use crate::scram::{Password, ScramCredential, ScramMechanism};

/// A supported SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Mechanism {
    /// PLAIN (RFC 4616), which sends the password itself.
    Plain,
    /// SCRAM-SHA-256.
    ScramSha256,
    /// SCRAM-SHA-512.
    ScramSha512,
    /// OAUTHBEARER (RFC 7628) with unsecured tokens, which prove nothing. For tests only.
    OAuthBearer,
}

impl Mechanism {
    /// Every mechanism.
    pub const SUPPORTED: &[Mechanism] =
        &[Mechanism::Plain, Mechanism::ScramSha256, Mechanism::ScramSha512, Mechanism::OAuthBearer];

    /// The mechanisms that check a password.
    pub const WITH_PASSWORD: [Mechanism; 3] =
        [Mechanism::Plain, Mechanism::ScramSha256, Mechanism::ScramSha512];

    /// The name used in configuration and on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::OAuthBearer => "OAUTHBEARER",
            _ => self.scram().map_or("PLAIN", ScramMechanism::name),
        }
    }

    /// The hash function, for a SCRAM mechanism.
    pub fn scram(self) -> Option<ScramMechanism> {
        match self {
            Mechanism::Plain | Mechanism::OAuthBearer => None,
            Mechanism::ScramSha256 => Some(ScramMechanism::Sha256),
            Mechanism::ScramSha512 => Some(ScramMechanism::Sha512),
        }
    }

    /// The name of its JAAS login module, without the package.
    pub(super) fn module(self) -> &'static str {
        match self {
            Mechanism::Plain => "PlainLoginModule",
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => "ScramLoginModule",
            Mechanism::OAuthBearer => "OAuthBearerLoginModule",
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Mechanism {
    type Err = LoginError;

    fn from_str(name: &str) -> Result<Self, LoginError> {
        let found = Self::SUPPORTED.iter().copied().find(|mechanism| mechanism.name() == name);
        found.ok_or_else(|| LoginError::Mechanism(name.to_owned()))
    }
}

/// Invalid SASL settings.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LoginError {
    /// The mechanism with this name is not supported.
    #[error(
        "the SASL mechanism {} is not supported; use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or \
         OAUTHBEARER",
        .0.escape_debug()
    )]
    Mechanism(String),
    /// The JAAS configuration is malformed.
    #[error(transparent)]
    Jaas(#[from] JaasError),
    /// No login module has both credentials.
    #[error("the JAAS configuration needs the options username and password")]
    NoCredentials,
    /// OAUTHBEARER lacks its login module.
    #[error("the JAAS configuration needs an OAuthBearerLoginModule")]
    NoTokenModule,
    /// A JAAS option is missing or invalid.
    #[error("the JAAS option {} must be {expected}", .name.escape_debug())]
    #[non_exhaustive]
    InvalidOption {
        /// The name of the option.
        name: String,
        /// What is expected of it.
        expected: &'static str,
    },
}

/// A mechanism, a user name, and a password or the claims of tokens. `Debug` omits the last two.
///
/// ```
/// use security::sasl::{Login, Mechanism};
///
/// let jaas = r#"ScramLoginModule required username="alice" password="secret";"#;
/// let login = Login::from_jaas("SCRAM-SHA-512", jaas)?;
/// assert_eq!(login, Login::new(Mechanism::ScramSha512, "alice", "secret"));
/// # Ok::<(), security::sasl::LoginError>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Login {
    pub(super) mechanism: Mechanism,
    pub(super) user: Arc<str>,
    pub(super) password: Arc<Password>,
    /// Set if the mechanism is OAUTHBEARER.
    pub(super) issuer: Option<Arc<TokenIssuer>>,
}

impl Login {
    /// Creates a login. OAUTHBEARER ignores the password, and makes the user its tokens' subject.
    pub fn new(mechanism: Mechanism, user: &str, password: &str) -> Login {
        let issuer =
            (mechanism == Mechanism::OAuthBearer).then(|| Arc::new(TokenIssuer::for_user(user)));
        Login { mechanism, user: user.into(), password: Arc::new(Password::new(password)), issuer }
    }

    /// Creates a login from the values of `sasl.mechanism` and `sasl.jaas.config`.
    pub fn from_jaas(mechanism: &str, jaas_config: &str) -> Result<Login, LoginError> {
        Login::from_modules(mechanism.parse()?, &[LoginModule::parse(jaas_config)?])
    }

    /// Takes the credentials from the mechanism's own login module, or else from any that has them.
    /// For OAUTHBEARER, they are the `unsecuredLogin` options of its own module.
    pub fn from_modules(
        mechanism: Mechanism,
        modules: &[LoginModule],
    ) -> Result<Login, LoginError> {
        if mechanism == Mechanism::OAuthBearer {
            let issuer = TokenIssuer::from_modules(modules)?;
            let login = Login::new(mechanism, &issuer.user, "");
            return Ok(Login { issuer: Some(Arc::new(issuer)), ..login });
        }
        let own = modules.iter().filter(|module| module.is(mechanism.module()));
        let login = own.chain(modules).find_map(|module| {
            Some(Login::new(mechanism, module.option("username")?, module.option("password")?))
        });
        login.ok_or(LoginError::NoCredentials)
    }

    /// The mechanism.
    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// The user name.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The credential with which a server accepts this login, if it uses SCRAM.
    pub fn scram_credential(&self, salt: &[u8]) -> Option<ScramCredential> {
        let (mechanism, iterations) = (self.mechanism.scram()?, ScramMechanism::MIN_ITERATIONS);
        let salted = self.password.salted(mechanism, salt, iterations);
        Some(ScramCredential::from_salted_password(mechanism, &salted, salt, iterations))
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login")
            .field("mechanism", &self.mechanism)
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}
