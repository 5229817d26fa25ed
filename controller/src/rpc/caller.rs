//! The identity of a gRPC caller.

use std::net::IpAddr;

use security::Principal;

/// The other end of a control plane connection. It is in the extensions of every gRPC request.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    /// The authenticated principal, or `None` on a PLAINTEXT listener, which trusts anyone. On an
    /// SSL listener, a caller without a certificate is the anonymous user.
    pub(super) principal: Option<Principal>,
    pub(super) address: IpAddr,
}
