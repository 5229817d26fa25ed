//! Authorizes gRPC callers. Replicating, reading the metadata log and acting for a client all need
//! ClusterAction on the cluster. As in Kafka, a caller without credentials is `User:ANONYMOUS`.

use std::sync::Arc;

use protocol::ErrorCode;
use security::Principal;
use security::acl::{AclSet, Authorizer, Client, Operation};
use tonic::{Request, Status};

use super::MonotonicClock;
use super::caller::Caller;
use crate::image::{ClusterImage, ConfigMap};
use crate::node::NodeStatus;

/// Decides which callers may use the control plane. The controller thread keeps it up to date.
#[derive(Debug)]
pub(super) struct CallerPolicy {
    authorizer: Arc<Authorizer>,
    clock: MonotonicClock,
    /// `None` until this controller has caught up with a leader. Older ACLs could admit a caller
    /// whose permission has since been revoked.
    acls: parking_lot::Mutex<Option<Arc<AclSet>>>,
}

impl CallerPolicy {
    /// Returns `None` if `properties` configure no authorizer.
    pub(super) fn new(properties: &ConfigMap, clock: MonotonicClock) -> Option<Arc<Self>> {
        let authorizer = Authorizer::configured(properties)?;
        Some(Arc::new(Self { authorizer, clock, acls: parking_lot::Mutex::default() }))
    }

    /// Adopts the ACLs of the committed image.
    pub(super) fn update(&self, image: &ClusterImage, status: &NodeStatus) {
        let mut acls = self.acls.lock();
        if acls.is_some() || (status.leader.is_some() && image.epoch().get() == status.epoch) {
            *acls = Some(image.acls().clone());
        }
    }
}

/// The check for one call. A stream repeats it, so that revoking the permission ends the stream.
pub(super) struct CallerCheck {
    /// `None` if there is no authorizer.
    subject: Option<(Arc<CallerPolicy>, Client)>,
    method: &'static str,
}

impl CallerCheck {
    pub(super) fn new<T>(
        policy: Option<&Arc<CallerPolicy>>,
        request: &Request<T>,
        method: &'static str,
    ) -> Self {
        let caller = request.extensions().get::<Caller>();
        let client = Client {
            principal: caller.map_or(Principal::ANONYMOUS, |caller| caller.principal.clone()),
            address: caller.map(|caller| caller.address),
        };
        Self { subject: policy.map(|policy| (Arc::clone(policy), client)), method }
    }

    pub(super) fn run(&self) -> Result<(), Status> {
        let Some((policy, client)) = &self.subject else { return Ok(()) };
        let (acls, now) = (policy.acls.lock().clone(), policy.clock.now().monotonic.0);
        let is_loaded = acls.is_some();
        let access = policy.authorizer.access(acls, client.clone(), self.method, now);
        if access.authorize_cluster(Operation::ClusterAction) {
            return Ok(());
        }
        let (code, principal) = (DENIED.kafka_name(), client.principal.to_string());
        let remedy = if client.principal == Principal::ANONYMOUS {
            "with an authorizer, a node needs ClusterAction, so give the controller listener SASL \
             or client certificates on every node, and add the nodes' principal to super.users"
        } else if is_loaded {
            "allow it ClusterAction on the cluster, or add it to super.users"
        } else {
            "until the controller has loaded the ACLs, it admits only super.users"
        };
        Err(Status::permission_denied(format!("{code}: {principal:?} is denied; {remedy}")))
    }
}

const DENIED: ErrorCode = ErrorCode::ClusterAuthorizationFailed;

/// Whether `status` comes from [`CallerCheck::run`].
pub(super) fn is_denial(status: &Status) -> bool {
    status.message().starts_with(DENIED.kafka_name())
}

#[cfg(test)]
mod tests {
    use protocol::{LeaderEpoch, NodeId};
    use security::acl::{Acl, CLUSTER_NAME, ResourceType, STANDARD_AUTHORIZER};

    use super::*;
    use crate::image::ImageDelta;
    use crate::quorum::QuorumRole;
    use crate::records::AccessControlEntry;

    #[test]
    fn a_caller_needs_cluster_action_under_current_acls() {
        let settings =
            [("authorizer.class.name", STANDARD_AUTHORIZER), ("super.users", "User:root")];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let policy = CallerPolicy::new(&settings.into(), MonotonicClock::start()).unwrap();
        let checks = ["ANONYMOUS", "root", "broker", "alice"].map(|user| {
            let mut request = Request::new(());
            let (principal, address) = (Principal::user(user), [127, 0, 0, 1].into());
            request.extensions_mut().insert(Caller { principal, address });
            CallerCheck::new(Some(&policy), &request, "Test")
        });
        let mut image = ClusterImage::default();
        let mut admitted_after = |record: AccessControlEntry, epoch| {
            let (offset, delta) = (image.offset().next(), &mut ImageDelta::default());
            image.apply_batch(offset, LeaderEpoch(epoch), &[record.into()], delta).unwrap();
            let status = NodeStatus {
                node_id: NodeId(1),
                role: QuorumRole::Follower,
                leader: Some(NodeId(2)),
                epoch: 2,
                high_watermark: offset,
                is_active: false,
                is_voter: true,
            };
            policy.update(&image, &status);
            checks.each_ref().map(|check| !check.run().is_err_and(|status| is_denial(&status)))
        };
        let acl = Acl::allow(
            "User:broker",
            Operation::ClusterAction,
            ResourceType::Cluster,
            CLUSTER_NAME,
        );
        let (grant, revoke) =
            (AccessControlEntry::adding(&acl), AccessControlEntry::removing(&acl));
        assert_eq!(admitted_after(grant.clone(), 1), [false, true, false, false], "still loading");
        assert_eq!(admitted_after(grant, 2), [false, true, true, false]);
        assert_eq!(admitted_after(revoke, 2), [false, true, false, false]);
    }
}
