//! Authorizes the client on whose behalf a broker has forwarded a request.
//!
//! The broker vouches for the client's principal and address; `rpc` has checked that the broker may
//! do so. Decisions use the working image, so an ACL applies to the very next request.

use protocol::ApiKey;
use replication::time::Now;
use security::Principal;
use security::acl::{Access, CLUSTER_NAME, Client, Operation, ResourceType};

use super::{ApiError, ControllerState, RequestContext};
use crate::config::ConfigResourceType;

/// The operation on the cluster that an API requires. `None` if its handler instead authorizes each
/// topic or config resource.
pub(super) fn cluster_operation(api: ApiKey) -> Option<Operation> {
    use ApiKey::*;
    Some(match api {
        CreateTopics | DeleteTopics | CreatePartitions | AlterConfigs | IncrementalAlterConfigs => {
            return None;
        }
        DescribeQuorum | ListPartitionReassignments => Operation::Describe,
        AlterClientQuotas => Operation::AlterConfigs,
        AddRaftVoter
        | AlterPartitionReassignments
        | AlterUserScramCredentials
        | CreateAcls
        | DeleteAcls
        | ElectLeaders
        | RemoveRaftVoter
        | UnregisterBroker
        | UnregisterController
        | UpdateFeatures => Operation::Alter,
        // The APIs of brokers, and any that is added without a rule.
        _ => Operation::ClusterAction,
    })
}

impl ControllerState {
    /// The client's permissions. `None` without an authorizer, and for a node's own request.
    pub(super) fn access_of(
        &self,
        context: &RequestContext,
        api: ApiKey,
        now: Now,
    ) -> Option<Access> {
        let authorizer = self.authorizer.as_ref().filter(|_| !context.principal.is_empty())?;
        let client = Client {
            principal: Principal::parse(&context.principal).unwrap_or_default(),
            address: context.client_address.parse().ok(),
        };
        Some(authorizer.access(Some(self.image.acls.clone()), client, api.name(), now.monotonic.0))
    }

    /// Whether the client has the permission on the cluster that `api` requires.
    pub(crate) fn admits(&self, context: &RequestContext, api: ApiKey, now: Now) -> bool {
        let required = cluster_operation(api).zip(self.access_of(context, api, now));
        required.is_none_or(|(operation, access)| access.authorize_cluster(operation))
    }

    /// Whether the current client may perform an operation on a topic. A denial is not logged.
    pub(super) fn allows_topic(&self, operation: Operation, topic: &str) -> bool {
        let access = self.access.as_ref();
        access.is_none_or(|access| access.allows(operation, ResourceType::Topic, topic))
    }

    /// Whether the current client may create or delete any topic, by a permission on the cluster.
    pub(super) fn allows_all_topics(&self, operation: Operation) -> bool {
        self.access.as_ref().is_none_or(|access| access.allows_cluster(operation))
    }

    /// Fails unless the current client may perform an operation on a resource.
    pub(super) fn authorize(
        &self,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> Result<(), ApiError> {
        match &self.access {
            Some(access) if !access.authorize(operation, kind, name) => {
                let message = format!("{operation:?} permission on this {kind:?} is required");
                Err(ApiError::new(kind.error(), message))
            }
            _ => Ok(()),
        }
    }

    /// Fails unless the current client may alter the configs of a resource.
    pub(super) fn authorize_configs(
        &self,
        kind: ConfigResourceType,
        name: &str,
    ) -> Result<(), ApiError> {
        let (kind, name) = match kind {
            ConfigResourceType::Topic => (ResourceType::Topic, name),
            ConfigResourceType::Group => (ResourceType::Group, name),
            _ => (ResourceType::Cluster, CLUSTER_NAME),
        };
        self.authorize(Operation::AlterConfigs, kind, name)
    }
}
