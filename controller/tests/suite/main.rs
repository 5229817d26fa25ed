//! Integration tests for the Raft quorum, its file storage, the controller node, gRPC and TLS.

mod activation;
mod compat;
mod control_plane;
mod controller_node;
mod effects;
mod handshakes;
mod quorum;
mod quorum_files;
