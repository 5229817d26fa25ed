//! The identity of a client.

use std::fmt;
use std::sync::Arc;

const ANONYMOUS_NAME: &str = "ANONYMOUS";

/// An authenticated user, displayed as `User:name`. Cloning is cheap, and free for the anonymous
/// user.
///
/// ```
/// use security::Principal;
///
/// assert_eq!(Principal::user("alice").to_string(), "User:alice");
/// assert_eq!(Principal::parse("User:ANONYMOUS"), Some(Principal::ANONYMOUS));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal(Option<Arc<str>>);

impl Principal {
    /// The principal of a client that has not authenticated.
    pub const ANONYMOUS: Principal = Principal(None);

    /// The principal type. Kafka's built-in mechanisms produce no other.
    pub const TYPE: &str = "User";

    /// The user with this name.
    pub fn user(name: &str) -> Principal {
        Principal((name != ANONYMOUS_NAME).then(|| name.into()))
    }

    /// Parses `User:name`.
    pub fn parse(text: &str) -> Option<Principal> {
        text.strip_prefix("User:").map(Principal::user)
    }

    /// The user name, without the type.
    pub fn name(&self) -> &str {
        self.0.as_deref().unwrap_or(ANONYMOUS_NAME)
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", Self::TYPE, self.name())
    }
}
