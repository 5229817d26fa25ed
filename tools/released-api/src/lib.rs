//! Compile-time check that the released Rust API still exists.
//!
//! The included files import every public path of the release, call every function with its
//! released signature, and build every struct and variant. Nothing runs. A compile error here
//! means that a user's program would break too: restore the item in its crate's `compat` module.

#![cfg(test)]
#![allow(unused, deprecated, clippy::all, reason = "generated code that is only type-checked")]

use std::fmt::{Debug, Display};
use std::hash::Hash;

/// Stands for a value of any type.
fn v<T>() -> T {
    unreachable!("pins are never called")
}

/// Gives an item a scope of its own, so that all pins can share one name.
macro_rules! pin {
    ($item:item) => {
        const _: () = { $item };
    };
}

include!("../../../testdata/released/api/protocol.pins");
include!("../../../testdata/released/api/replication.pins");
include!("../../../testdata/released/api/storage.pins");
include!("../../../testdata/released/api/controller.pins");
include!("../../../testdata/released/api/fetcher.pins");
include!("../../../testdata/released/api/coordinator.pins");
include!("../../../testdata/released/api/broker.pins");
include!("../../../testdata/released/api/testkit.pins");
include!("../../../testdata/released/api/scenarios.pins");
