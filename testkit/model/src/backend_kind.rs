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
    /// assert!(!BackendKind::Kafka.supports(&Action::isolate(1)));
    /// ```
    pub fn supports(self, action: &Action) -> bool {
        self.check(action).is_ok()
    }

    /// Like [`BackendKind::supports`], with the reason.
    ///
    /// # Errors
    /// [`ErrorKind::Unsupported`], with the field if only one argument is unsupported.
    pub fn check(self, action: &Action) -> Result<(), Error> {
        let field = match (self, action) {
            (Self::Simulated, Action::Slow(slow)) if slow.bytes_per_second.is_some() => {
                Some("bytes_per_second")
            }
            (Self::Kafka, Action::Wait(condition) | Action::Expect(condition))
                if condition.fault.is_some() =>
            {
                Some("fault")
            }
            (Self::Kafka, _) if needs_fault_injection(action) => None,
            _ => return Ok(()),
        };
        let argument = field.map_or(String::new(), |field| format!(" with {field}"));
        let message = format!("the {self} backend does not support {}{argument}", action.name());
        Err(Error { field, ..Error::new(ErrorKind::Unsupported, message) })
    }
}

/// Whether an action needs more than process control and the Kafka protocol.
fn needs_fault_injection(action: &Action) -> bool {
    matches!(
        action,
        Action::PowerLoss(_)
            | Action::Wipe(_)
            | Action::FailDisk(_)
            | Action::SlowDisk(_)
            | Action::FullDisk(_)
            | Action::RepairDisk(_)
            | Action::Isolate(_)
            | Action::Cut(_)
            | Action::Slow(_)
            | Action::Hold(_)
            | Action::Drop(_)
            | Action::ClientFault(_)
            | Action::Release(_)
            | Action::LoseRecords(_)
    )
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
