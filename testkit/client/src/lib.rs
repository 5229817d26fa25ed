//! A low-level Kafka client for tests. The caller controls every request field and sees the error
//! codes that the broker sent.
//!
//! The request builders, [`responses`] and record decoders do no networking, so the simulator uses
//! them too. The default `host` feature adds the blocking `Client` and the retrying clients in
//! `producer` and `group`.
//!
//! ```
//! use testkit_client::{batch_of, read_batches};
//!
//! let mut records = Vec::new();
//! let next_offset = read_batches(batch_of(&[b"a", b"b"])?, 1, &mut records)?;
//! assert_eq!((records.len(), next_offset), (1, 2));
//! # Ok::<(), anyhow::Error>(())
//! ```

mod aborted;
#[cfg(feature = "host")]
mod authentication;
#[cfg(feature = "host")]
mod bootstrap;
#[cfg(feature = "host")]
#[cfg_attr(clippy, deprecated = "use the method that it calls")]
mod compat;
#[cfg(feature = "host")]
mod connection;
#[doc(hidden)]
pub mod consumer_protocol;
mod damage;
#[cfg(feature = "host")]
pub mod group;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod inverted_checksum;
#[cfg(feature = "host")]
pub mod producer;
mod records;
mod requests;
pub mod responses;
#[cfg(feature = "host")]
mod tls;
#[doc(hidden)]
pub mod transactions;

pub use aborted::Aborted;
#[cfg(feature = "host")]
pub use authentication::ClientSecurity;
#[cfg(feature = "host")]
#[doc(hidden)]
pub use bootstrap::{Bootstrap, BrokerStatus, address_of};
#[cfg(feature = "host")]
pub use connection::Client;
#[doc(hidden)]
pub use damage::{Damage, intact_batches};
pub use records::{ReadRecord, batch_of, read_batches, read_records, read_to_high_watermark};
pub use requests::*;
pub use responses::{error_name, fetch_partition, produce_partition};
#[cfg(feature = "host")]
pub use security::sasl::{Login, Mechanism, SaslError};
#[cfg(feature = "host")]
pub use tls::ClientTls;

/// The default `client.id` of the test client.
pub const CLIENT_ID: &str = "testkit";
/// The `client.id` of requests that inspect or administer a cluster. Client faults skip them.
pub const INTERNAL_CLIENT_ID: &str = "highwater-internal";
