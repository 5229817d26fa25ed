//! Runs setups that were written for ZooKeeper, by translating them into KRaft settings. A
//! controller, the *stand-in*, takes the place of each ZooKeeper server, and brokers join it.
//!
//! | side | file | responsibility |
//! |---|---|---|
//! | stand-in | `server_config.rs` | finds the images' variables and files |
//! | | `zoo_cfg.rs` | interprets the keys of `zoo.cfg` |
//! | | `security.rs` | refuses the settings for TLS and SASL |
//! | | `data_dir.rs` | volumes, `myid` and the controller's directory |
//! | | `stand_in.rs` | runs the controller |
//! | | `client_port.rs` | serves four-letter commands, and passes brokers on to the controller |
//! | | `acl_requests.rs` | serves `kafka-acls` on that port |
//! | | `scripts.rs` | `zookeeper-server-start` and `zkServer.sh` |
//! | broker | `broker_settings.rs` | ZooKeeper-era keys and their KRaft equivalents |
//! | | `probe.rs` | finds out what is behind `zookeeper.connect` |
//! | | `join.rs` | joins a stand-in, or serves alone |
//! | | `lock.rs` | keeps a second broker from serving alone beside the same real ZooKeeper |
//! | | `session.rs` | the part of ZooKeeper's protocol that the lock needs |

mod acl_requests;
mod broker_settings;
mod client_port;
mod data_dir;
mod join;
mod lock;
mod probe;
pub mod scripts;
mod security;
mod server_config;
mod session;
pub mod stand_in;
mod zoo_cfg;

use broker::config::HostAndPort;
pub use broker_settings::is_zookeeper_mode;
pub use join::{Membership, explain_failure, join};
pub use server_config::ServerConfig;

/// A loopback port for a controller that only this process connects to.
fn free_loopback_port() -> anyhow::Result<u16> {
    testkit::real::free_port_range(1)
}

/// The address at which this host reaches a port that is bound to `bound`.
fn local_address(bound: &HostAndPort) -> HostAndPort {
    let host = if bound.host.is_empty() { "127.0.0.1" } else { &bound.host };
    HostAndPort { host: host.to_owned(), port: bound.port }
}
