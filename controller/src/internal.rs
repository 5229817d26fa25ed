//! Plumbing between Highwater's own crates, with no compatibility promise.

use protocol::UnknownTaggedField;
use protocol::messages::BrokerRegistrationRequest;

use crate::stand_in::{JoinRequest, JoinResponse};

/// The request that checks a broker's `join` of a ZooKeeper stand-in, without applying its settings.
pub fn join_dry_run(join: &JoinRequest) -> BrokerRegistrationRequest {
    JoinRequest { is_dry_run: true, ..join.clone() }.to_registration()
}

/// Whether a dry run has found another process with the broker's id.
pub fn is_id_in_use(response: &JoinResponse) -> bool {
    response.is_id_in_use
}

/// The tagged fields with which a broker's registration applies the settings of its `join`.
pub fn join_registration_fields(join: &JoinRequest) -> Vec<UnknownTaggedField> {
    join.to_registration_fields()
}
