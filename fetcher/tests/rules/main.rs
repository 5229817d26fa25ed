//! Tests of the follower rules against an in-memory leader and replicas.

mod bad_responses;
mod fake;
mod fetching;
#[cfg(feature = "host")]
mod host;
mod manager;
mod many_partitions;
mod truncating;
