//! Reads the JAAS options of OAUTHBEARER.

use std::str::FromStr;

use crate::jaas::LoginModule;
use crate::sasl::{LoginError, Mechanism};

/// The options of the mechanism's login module that start with one prefix.
pub(super) struct Options<'a> {
    module: &'a LoginModule,
    prefix: &'static str,
}

impl<'a> Options<'a> {
    pub(super) fn find(
        modules: &'a [LoginModule],
        prefix: &'static str,
    ) -> Result<Self, LoginError> {
        let own = modules.iter().find(|module| module.is(Mechanism::OAuthBearer.module()));
        Ok(Options { module: own.ok_or(LoginError::NoTokenModule)?, prefix })
    }

    /// An option's trimmed value, unless that is empty.
    pub(super) fn text(&self, name: &str) -> Option<&'a str> {
        let value = self.module.option(&format!("{}{name}", self.prefix))?;
        Some(value.trim()).filter(|value| !value.is_empty())
    }

    pub(super) fn number<T: FromStr>(
        &self,
        name: &str,
        expected: &'static str,
    ) -> Result<Option<T>, LoginError> {
        self.text(name).map(str::parse).transpose().map_err(|_| self.invalid(name, expected))
    }

    /// The name of the claim with the user.
    pub(super) fn principal_claim(&self) -> &'a str {
        self.text("PrincipalClaimName").unwrap_or("sub")
    }

    /// The names, without the prefix, and values of all options.
    pub(super) fn all(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.module.options_with_prefix(self.prefix)
    }

    pub(super) fn invalid(&self, name: &str, expected: &'static str) -> LoginError {
        LoginError::InvalidOption { name: format!("{}{name}", self.prefix), expected }
    }
}
