//! The broker's authorizer, and the ACLs that it currently applies.

use std::sync::Arc;

use controller::ClusterImage;
use parking_lot::RwLock;
use protocol::ApiKey;
use security::acl::{Access, AclSet, Authorizer, Client};

use super::settings::StaticConfigs;
use super::{Broker, CallContext};

#[derive(Debug)]
pub(crate) struct Authorization {
    authorizer: Arc<Authorizer>,
    /// The ACLs and a count of their changes. The ACLs are `None` until the metadata is current.
    acls: RwLock<(Option<Arc<AclSet>>, u64)>,
}

impl Authorization {
    /// Returns `None` unless `authorizer.class.name` is set.
    pub(super) fn new(configs: &StaticConfigs) -> Option<Self> {
        Some(Self { authorizer: Authorizer::configured(configs)?, acls: RwLock::default() })
    }

    /// Call this before `image` is served, so that no topic appears ahead of its ACLs.
    pub(super) fn on_metadata(&self, image: &ClusterImage) {
        let mut acls = self.acls.write();
        if acls.0.as_ref().is_none_or(|known| !Arc::ptr_eq(known, image.acls())) {
            *acls = (Some(image.acls().clone()), acls.1 + 1);
        }
    }

    /// Changes whenever the ACLs do. A later [`Broker::access`] uses at least this version.
    pub(crate) fn version(&self) -> u64 {
        self.acls.read().1
    }
}

impl Broker {
    /// The permissions of a request's client. `None` if there is no authorizer.
    pub(crate) fn access(&self, context: &CallContext, api: ApiKey) -> Option<Access> {
        let Authorization { authorizer, acls } = self.authorization.as_ref()?;
        let client =
            Client { principal: context.principal().clone(), address: context.peer.parse().ok() };
        let (acls, now) = (acls.read().0.clone(), self.host.clock.now().monotonic);
        Some(authorizer.access(acls, client, api.name(), now.0))
    }
}
