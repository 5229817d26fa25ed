//! Tests on simulated clusters: replication rules, coordinators, historical bugs and random runs.

/// Struct update syntax for `#[non_exhaustive]` types: `with!(base, field = value, ...)`.
macro_rules! with {
    ($base:expr $(, $field:ident = $value:expr)* $(,)?) => {{
        #[allow(unused_mut)]
        let mut changed = $base;
        $(changed.$field = $value;)*
        changed
    }};
}

mod actions;
mod basics;
mod bugs;
mod client_faults;
mod clocks;
mod compaction;
mod configuration;
mod controllers;
mod coordinator_actions;
mod damage;
mod dedicated_controllers;
mod deletions;
mod disk_actions;
mod eligible;
mod full_check;
mod groups;
mod histories;
mod io_faults;
mod kip848_groups;
mod log_copy;
mod log_dirs;
mod lost_logs;
mod member_actions;
mod racks;
mod random_runs;
mod rare_runs;
mod record_actions;
mod removal;
mod rule_coverage;
mod share_actions;
mod share_groups;
mod snapshots;
mod stepping_actions;
mod support;
mod tier_actions;
mod trace_events;
mod transactions;
mod truncation;
mod watermarks;
