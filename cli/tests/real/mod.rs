//! The binary as users run it. Each cluster costs seconds, so behaviour that the simulator or a pure
//! crate can demonstrate is tested there instead.

mod accept_backoff;
mod actions;
mod advertise;
mod amplification;
mod authentication;
mod check;
mod client_faults;
mod clients;
mod command_line;
mod configuration;
mod connections;
mod control_api;
mod describe;
mod disk_faults;
mod drop_in;
mod eligible_leaders;
mod event_log;
mod failover;
mod faults;
mod fetch;
mod fixtures;
mod follower_fetching;
mod group_failover;
mod group_kcat;
mod groups;
mod historical_bugs;
mod lessons;
mod log_dirs;
#[cfg(target_os = "linux")]
mod memory;
mod metrics;
mod moves;
mod node_failures;
mod open_files;
mod quorum_identity;
mod remote;
mod scenario_files;
mod scenarios;
pub mod simulator;
mod slow_disk;
mod tls;
mod tools;
mod transactions;
mod voters;
mod wiped_node;
mod zero_copy;
