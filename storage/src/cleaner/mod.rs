//! The log cleaner, which retains the latest value of each key (`cleanup.policy=compact`).
//!
//! A cleaning runs in steps of bounded size, and only the segment swap needs the log's lock. A host
//! can therefore run steps on any thread, and the simulator can crash between any two.
//!
//! 1. Flush the log, so that newer records cannot be lost after those they supersede are removed.
//! 2. Map each key in the dirty section to its latest offset, until the section ends or the map is
//!    full.
//! 3. For each group of adjacent segments that fit into one, copy the retained records to a new
//!    segment ([`CleaningStep::Worked`]) and swap it in ([`CleaningStep::Install`]).
//!
//! Offsets never change, and nothing at or above the last stable offset is modified. The latest
//! value of every key is present throughout. If truncation or retention changes the source
//! segments, the result is discarded.
//!
//! | file | responsibility |
//! |---|---|
//! | `offset_map.rs` | key to latest offset, in bounded memory |
//! | `transactions.rs` | aborted batches and obsolete markers |
//! | `filter.rs` | record retention and delete horizons (KIP-534) |
//! | `job.rs` | the step state machine |
//! | `../log/clean.rs` | the cleanable range and the segment swap |
//! | `../log/removal.rs` | what followers must know about expired tombstones and markers (T13) |
//! | `../log/recover_dir.rs` | recovery of an interrupted swap |

mod filter;
mod job;
mod offset_map;
mod transactions;

pub use job::{Cleaning, CleaningStats, CleaningStep};
pub use offset_map::OffsetMap;

pub(crate) use filter::LastRecord;
pub(crate) use job::{CleanedSegment, Plan, Source};
