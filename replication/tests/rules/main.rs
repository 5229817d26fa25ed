//! Tests of the replication rules, one module per KIP or subject. Test names start with ids from
//! `docs/reference/replication-rules.md`. Multi-node rules run step by step on the in-memory
//! cluster in [`support`].

mod support;

mod admission;
mod compat;
mod delayed;
mod effects;
mod fetch_responses;
mod kip_101;
mod kip_207;
mod kip_279;
mod kip_320;
mod kip_392;
mod kip_497;
mod kip_841;
mod kip_903;
mod kip_966;
mod lag;
mod leader_epochs;
mod producer;
mod producer_model;
mod purgatory;
mod random_histories;
mod session_client;
mod session_model;
mod sessions;
mod share_model;
mod share_partition;
mod trace;
mod watermark;
