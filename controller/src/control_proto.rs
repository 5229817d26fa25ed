//! Code generated from `proto/control.proto`, published as `rpc::proto`. It lives outside `rpc`
//! because the quorum needs the Raft messages even without the `host` feature.

#![allow(missing_docs, clippy::all)]
#![cfg_attr(not(feature = "host"), allow(dead_code))]

include!(concat!(env!("OUT_DIR"), "/highwater.control.rs"));
