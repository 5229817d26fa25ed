//! The released API of `broker::core`.
//!
//! Its types are generic over the disk. Here they are thin handles to the non-generic
//! implementation, so using them does not compile the broker again.
#![allow(missing_docs)]

mod broker;
pub(crate) mod client_faults;
pub mod groups;
mod partition;
pub mod replicas;
pub(crate) mod reply;
pub mod transactions;

use replication::time::Instant;

use crate::core::CallContext;
use crate::core::counts::{ReplicaCounts, TopicCounters};
use crate::core::host::ClientIdentity;
use crate::core::lifecycle::BrokerLifecycle;
use crate::core::quotas::{Meter, QuotaManager};

pub mod root_names {
    pub use super::broker::BrokerCore;
    pub use super::reply::{Outcome, Responder};
    pub use super::{groups, replicas, transactions};

    pub mod directory {
        pub use crate::core::metadata_cache::{MetadataCache as Directory, registration};
    }
}

pub mod count_names {
    pub use crate::core::counts::TopicCounters as TopicNumbers;
}

pub mod host_names {
    pub use crate::core::host::ClientIdentity as AskingClient;
}

pub mod quota_names {
    pub use super::reply::{throttled, throttled as held_back};
}

#[doc(hidden)]
impl ReplicaCounts {
    pub fn elsewhere(&self) -> &TopicCounters {
        self.unattributed()
    }
}

#[doc(hidden)]
impl BrokerLifecycle {
    pub fn is_dir_failure_untold(&self, now: Instant) -> bool {
        self.is_dir_failure_unreported(now)
    }
}

#[doc(hidden)]
impl QuotaManager {
    pub fn asking_client(&self, context: &CallContext) -> ClientIdentity {
        self.client_identity(context)
    }

    pub fn most_fetched(&self, meter: &Meter) -> i32 {
        self.max_fetch_bytes(meter)
    }
}
