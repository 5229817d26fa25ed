//! Runs the user's application beside a scenario, supervises it, and judges its output.
//!
//! | module | responsibility |
//! |---|---|
//! | `command` | describes the services, and starts one process |
//! | `output` | captures or forwards what a process prints |
//! | `secrets` | finds the secrets that the commands are given, and masks them |
//! | `launcher` | starts a run's processes in its directories |
//! | `senders` | decides which command a connection belongs to |
//! | `sockets` | finds the process behind a connection |
//! | `instances` | keeps the state of each instance |
//! | `lifetime` | how an instance ended, and its use of the CPU |
//! | `workload` | starts and ends the workload |
//! | `steps` | performs the `-command` steps of a file, and runs the check |
//! | `supervision` | restarts the program and repairs the cluster until the output can be checked |
//!
//! The comparison itself is in [`crate::output`]. The public types are exported from [`crate::file`].

pub(crate) mod command;
pub(crate) mod instances;
mod launcher;
pub(crate) mod lifetime;
mod output;
pub(crate) mod secrets;
mod senders;
mod sockets;
mod steps;
pub(crate) mod supervision;
pub(crate) mod workload;
