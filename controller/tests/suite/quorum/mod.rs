//! Seeded, single-threaded quorum tests in virtual time, with message loss, delay, reordering and
//! partitions. Covers elections and leases (Q01 to Q04), membership (Q06), lost logs (Q08)
//! and log safety (INV-I13).

mod damage;
mod membership;
mod network;
mod randomized;
mod recovery;
mod scenarios;
mod slow_disk;
