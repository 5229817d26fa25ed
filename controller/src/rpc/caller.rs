//! The identity of a gRPC caller.

use std::net::IpAddr;

use security::Principal;

/// The other end of a control plane connection. It is in the extensions of every gRPC request.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    /// The anonymous user on a PLAINTEXT listener, and on an SSL listener without a certificate.
    pub(super) principal: Principal,
    pub(super) address: IpAddr,
}
