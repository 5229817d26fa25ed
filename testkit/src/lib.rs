//! Clusters for tests: real ones as child processes, simulated ones on one thread, and a plain client.

pub mod backend;
mod compat;

#[doc(hidden)]
pub use compat::stage;

#[doc(inline)]
pub use testkit_checker::{history, invariants, online, trace};
#[doc(inline)]
pub use testkit_client::{self as client, group, producer};
#[doc(inline)]
pub use testkit_cluster::{self as real, metrics};
#[doc(inline)]
pub use testkit_sim as sim;
