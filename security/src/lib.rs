//! Authentication and authorization, without I/O: principals, SASL and access control lists.
//!
//! The default `host` feature adds what needs certificates or the operating system's randomness.

pub mod acl;
mod principal;
pub mod scram;

pub use principal::Principal;
