//! Tests on simulated clusters: replication rules, coordinators, historical bugs and random runs.

mod actions;
mod basics;
mod bugs;
mod client_faults;
mod clocks;
mod compaction;
mod controllers;
mod dedicated_controllers;
mod disk_actions;
mod eligible;
mod groups;
mod histories;
mod io_faults;
mod kip848_groups;
mod log_dirs;
mod lost_logs;
mod racks;
mod random_runs;
mod removal;
mod rule_coverage;
mod snapshots;
mod support;
mod trace_events;
mod transactions;
mod truncation;
mod watermarks;
