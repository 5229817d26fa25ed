//! Fires a coordinator's timeouts early, for the supervisor of a test cluster and the simulator.

use coordinator::Session;
use protocol::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::core::Broker;

/// The timeouts to fire.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Expiry {
    /// The sessions of a group's members that match every filter that is set.
    Members {
        /// The group id.
        group: String,
        /// A member id or `group.instance.id`.
        member: Option<String>,
        /// A `client.id`.
        client_id: Option<String>,
    },
    /// The ongoing transaction with this transactional id.
    Transaction(String),
}

impl Broker {
    /// Fires the timeouts, and returns the ids of the members or transaction that had one. The
    /// records that result may not be committed yet.
    ///
    /// # Errors
    /// This broker is not the coordinator, is loading, or cannot append.
    #[doc(hidden)]
    pub fn expire(&self, expiry: &Expiry) -> Result<Vec<String>, ErrorCode> {
        match expiry {
            Expiry::Members { group, member, client_id } => {
                self.groups.expire_sessions(group, &|session: &Session| {
                    let is_named = |name: &String| {
                        *name == session.member_id || session.instance_id.as_ref() == Some(name)
                    };
                    member.as_ref().is_none_or(is_named)
                        && client_id.as_ref().is_none_or(|id| *id == session.client_id)
                })
            }
            Expiry::Transaction(id) => {
                Ok(Vec::from_iter(self.transactions.expire(id)?.then(|| id.clone())))
            }
        }
    }
}
