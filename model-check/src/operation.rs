//! What an operator can do, as a request, a scenario step and a sentence.

use std::fmt;

use controller::ConfigResourceType;
use protocol::{NodeId, RequestBody};
use serde_json::{Value, json};
use testkit::client::internal::{cancel_reassignment_request, unregister_request};
use testkit::client::{reassignment_request, set_config_request};

use crate::cluster::{Id, Ids};
use crate::settings::{MIN_ISR, TOPIC};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Operation {
    /// Starts a reassignment, or gives it another target.
    Reassign(Ids),
    CancelReassignment,
    SetMinIsr(u8),
    Unregister(Id),
    FailOver,
}

fn numbers(ids: Ids) -> Vec<i32> {
    ids.iter().map(NodeId::get).collect()
}

impl Operation {
    /// A failover has none.
    pub(crate) fn request(self) -> Option<RequestBody> {
        Some(match self {
            Self::Reassign(ids) => reassignment_request(TOPIC, 0, &numbers(ids)).into(),
            Self::CancelReassignment => cancel_reassignment_request(TOPIC, 0).into(),
            Self::SetMinIsr(value) => set_config_request(
                ConfigResourceType::Topic.code(),
                TOPIC,
                MIN_ISR,
                &value.to_string(),
            )
            .into(),
            Self::Unregister(id) => unregister_request(NodeId::from(id).get()).into(),
            Self::FailOver => return None,
        })
    }

    /// The arguments of `run-task`.
    pub(crate) fn task(self) -> Value {
        match self {
            Self::Reassign(ids) => {
                json!({"task": "reassign", "topic": TOPIC, "replicas": numbers(ids)})
            }
            Self::CancelReassignment => json!({"task": "cancel-reassignment", "topic": TOPIC}),
            Self::SetMinIsr(value) => {
                json!({"task": "set-min-isr", "topic": TOPIC, "min_isr": value})
            }
            Self::Unregister(id) => {
                json!({"task": "unregister-broker", "node": NodeId::from(id).get()})
            }
            Self::FailOver => json!({"task": "fail-over"}),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Reassign(ids) => write!(f, "the partition is reassigned to {:?}", numbers(ids)),
            Self::CancelReassignment => f.write_str("the reassignment is cancelled"),
            Self::SetMinIsr(value) => write!(f, "{MIN_ISR} is set to {value}"),
            Self::Unregister(id) => write!(f, "broker {} is unregistered", NodeId::from(id)),
            Self::FailOver => f.write_str("the controller fails over, and forgets the log reports"),
        }
    }
}
