//! Authentication and authorization, without I/O: principals, SASL and access control lists.
//!
//! The default `host` feature adds what needs certificates or the operating system's randomness.

pub mod acl;
#[cfg_attr(clippy, deprecated = "use the successor that this adapter calls")]
mod compat;
pub mod jaas;
#[cfg(feature = "host")]
pub mod mtls;
mod principal;
pub mod sasl;
pub mod scram;
#[cfg(feature = "host")]
pub mod stores;
#[cfg(feature = "host")]
pub mod trust;

pub use principal::Principal;
