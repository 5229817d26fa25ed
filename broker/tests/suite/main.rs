//! Integration tests of the network layer and of single nodes, over loopback sockets.

mod large_requests;
mod network;
mod node;
#[cfg(target_os = "linux")]
mod portable;
mod request_memory;
mod send_parts;
mod support;
mod throttling;
mod tls;
