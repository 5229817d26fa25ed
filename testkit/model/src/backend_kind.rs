//! The kinds of cluster that perform actions, and the actions that each supports.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::text::{quote, suggestion};
use crate::{Action, Error, ErrorKind};

/// A kind of cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum BackendKind {
    /// The deterministic simulator.
    Simulated,
    /// Highwater nodes with real sockets and files.
    Real,
    /// Apache Kafka.
    Kafka,
}

impl BackendKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Simulated, Self::Real, Self::Kafka];

    /// `simulated`, `real` or `kafka`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Simulated => "simulated",
            Self::Real => "real",
            Self::Kafka => "kafka",
        }
    }

    /// Whether this kind of cluster can perform `action`.
    ///
    /// ```
    /// use testkit_model::{Action, BackendKind};
    ///
    /// assert!(BackendKind::Kafka.supports(&Action::kill(1)));
    /// assert!(!BackendKind::Kafka.supports(&Action::RepairDisk(1.into())));
    /// ```
    pub fn supports(self, action: &Action) -> bool {
        self.check(action).is_ok()
    }

    /// Like [`BackendKind::supports`], with the reason.
    ///
    /// # Errors
    /// [`ErrorKind::Unsupported`], with the field if only one argument is unsupported.
    pub fn check(self, action: &Action) -> Result<(), Error> {
        let is_set = |argument: &str| action.arguments().contains_key(argument);
        let mut lacking = action.spec().unsupported.iter().filter(|(kind, _)| *kind == self);
        let Some(&(_, field)) = lacking.find(|(_, field)| field.is_none_or(is_set)) else {
            return Ok(());
        };
        let argument = field.map_or(String::new(), |field| format!(" with {field}"));
        let message = format!("the {self} backend does not support {}{argument}", action.name());
        Err(Error { field, ..Error::new(ErrorKind::Unsupported, message) })
    }
}

impl fmt::Display for BackendKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for BackendKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
            let hint = suggestion(text, Self::ALL.map(Self::name));
            format!("unknown backend {}; expected simulated, real or kafka{hint}", quote(text))
        })
    }
}
