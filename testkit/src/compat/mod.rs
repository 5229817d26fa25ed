//! Released interfaces and names, kept for source compatibility.

#![allow(deprecated)]

pub mod backend;
mod released;

use anyhow::Result;

use backend::{Backend, Node, PartitionDescription, PendingRequest, TransactionalProducer};
use released::{Released, ReleasedHost};

/// The released name of [`crate::backend`].
#[cfg(feature = "host")]
pub mod stage {
    pub use crate::backend::*;
    pub use crate::backend::{
        Backend as Stage, BackendEvent as StageEvent, Capability as Ability,
        ClusterRequirements as ClusterNeeds, FetchParams as Ask, FetchResult as Fetched,
        KafkaBackend as KafkaStage, PartitionDescription as Standing, PendingRequest as Sent,
        ProduceResult as Answered, RealBackend as RealStage, SessionFetchParams as SessionAsk,
        SessionFetchResult as SessionAnswer, SimBackend as SimStage,
        TransactionalProducer as Transactor, responses as answers,
    };
}

impl dyn Backend + '_ {
    #[doc(hidden)]
    pub fn standing(&mut self, node: Node, topic: &str) -> Result<PartitionDescription> {
        self.describe_partition(node, topic)
    }

    #[doc(hidden)]
    pub fn transactor(&mut self, id: &str) -> Result<TransactionalProducer> {
        self.init_transactions(id)
    }

    #[doc(hidden)]
    pub fn ask_brokers_behind(&mut self, first: PendingRequest) -> Result<PendingRequest> {
        self.pipeline_metadata(first)
    }

    #[doc(hidden)]
    pub fn brokers_answered(&mut self, sent: PendingRequest) -> Result<Vec<Node>> {
        self.receive_brokers(sent)
    }
}
