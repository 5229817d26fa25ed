//! Released names of renamed items. They keep working but are hidden from the documentation.
#![allow(missing_docs)]

pub(crate) mod node;
#[cfg(feature = "host")]
pub(crate) mod rpc;

use std::sync::{Arc, OnceLock};

use protocol::ErrorCode;

use crate::image::{ClientQuotas, ClusterImage, ScramCredentials};
use crate::quorum::QuorumError;
use crate::voters::{Voter, VoterSet};

#[cfg(feature = "host")]
pub(crate) mod handshake {
    pub use crate::handshake::{ReportedFailures as Told, explain_error as explained};
}

pub(crate) mod quorum {
    pub use crate::quorum::is_granted_vote as gives_vote;
}

pub(crate) mod quota {
    pub use crate::image::quota::QuotaKey as Counted;
}

#[cfg(feature = "host")]
#[doc(hidden)]
impl crate::handshake::ReportedFailures {
    pub fn is_news(&self, peer: &str, cause: &str) -> bool {
        self.record_failure(peer, cause)
    }

    pub fn is_mended(&self, peer: &str) -> bool {
        self.record_success(peer)
    }
}

#[cfg(feature = "host")]
#[doc(hidden)]
impl crate::quorum::FileQuorumStorage {
    pub fn folder(&self) -> &std::path::Path {
        self.dir()
    }
}

#[doc(hidden)]
impl QuorumError {
    pub fn is_harmless(&self) -> bool {
        self.is_recoverable()
    }
}

#[doc(hidden)]
impl VoterSet {
    pub fn newcomer(&self) -> Option<&Voter> {
        self.learner()
    }

    pub fn with_newcomer(&self, newcomer: Voter) -> Result<Self, ErrorCode> {
        self.with_learner(newcomer)
    }

    pub fn with_newcomer_voting(&self) -> Self {
        self.with_learner_promoted()
    }
}

/// The standard maps that released getters of an image return. Each is built on first use, and
/// reset by a record that changes it.
#[derive(Clone, Default)]
pub(crate) struct ReleasedMaps {
    pub(crate) quotas: OnceLock<Arc<ClientQuotas>>,
    pub(crate) credentials: OnceLock<Arc<ScramCredentials>>,
}

/// A cache does not distinguish images.
impl PartialEq for ReleasedMaps {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[doc(hidden)]
impl ClusterImage {
    pub fn quotas(&self) -> &Arc<ClientQuotas> {
        let all = self.quotas.iter().map(|(entity, values)| (entity.clone(), values.clone()));
        self.released.quotas.get_or_init(|| Arc::new(all.collect()))
    }

    pub fn scram_credentials(&self) -> &Arc<ScramCredentials> {
        let all = self.credentials.iter().map(|(user, own)| (user.clone(), own.clone()));
        self.released.credentials.get_or_init(|| Arc::new(all.collect()))
    }
}
