//! The simulated host under test: whole clusters on one thread, every rule in them, random runs.

mod basics;
mod cleaning;
mod clocks;
mod controllers;
mod disk_calls;
mod eligible;
mod groups;
mod histories;
mod log_dirs;
mod racks;
mod seeds;
mod subscribers;
mod support;
mod table;
mod transactions;
mod truncation;
mod watermarks;
