//! Tests of the public storage API, using Kafka's own files, simulated crashes and reference
//! models.

mod append;
mod cleaner;
mod cleaner_golden;
mod cleaner_harness;
mod cleaner_model;
mod common;
mod descriptor_exhaustion;
mod descriptors;
mod file_cache;
mod gaps;
mod golden;
mod live_kafka;
mod log_dir;
mod lost_writes;
mod many_logs;
mod missing_files;
mod model;
mod moves;
mod recovery;
mod removal;
mod replacement;
mod retention;
mod tier_damage;
mod tiered;
mod truncation;
