//! Compile-time check that the released Rust API still exists.
//!
//! The included files import every public path of each release, call every function with its
//! released signature, build and destructure every struct and variant, match exhaustive enums
//! without a wildcard, and implement every trait. Nothing runs. A compile error here means that a
//! user's program would break too: restore the item in its crate's `compat` module.

#![cfg(test)]
#![allow(
    unused,
    deprecated,
    irrefutable_let_patterns,
    let_underscore_lock,
    clippy::all,
    reason = "generated code that is only type-checked"
)]

/// Stands for a value of any type.
fn v<T>() -> T {
    unreachable!("pins are never called")
}

/// Gives items a scope of their own, so that all pins can share one name.
macro_rules! pin {
    ($($item:item)*) => {
        const _: () = { $($item)* };
    };
}

macro_rules! pins {
    ($directory:literal: $($name:ident)*) => {
        $(include!(concat!("../../../testdata/released/", $directory, stringify!($name), ".pins"));)*
    };
}

pins!("api/": protocol replication storage controller fetcher coordinator broker testkit scenarios);
pins!("c7d1598/api/":
    protocol replication storage security controller fetcher coordinator broker testkit
    testkit_client testkit_checker testkit_model testkit_sim testkit_cluster kafka_tools scenarios lab
);
pins!("98c5ad4c/api/":
    protocol replication storage security controller fetcher coordinator broker testkit
    testkit_client testkit_checker testkit_model testkit_sim testkit_cluster kafka_tools scenarios lab
    explore
);
pins!("56e54265/api/":
    protocol replication storage security controller fetcher coordinator broker testkit
    testkit_client testkit_checker testkit_model testkit_sim testkit_cluster kafka_tools scenarios lab
    explore model_check
);
pins!("4f2d64c7/api/":
    protocol replication storage security controller fetcher coordinator broker testkit
    testkit_client testkit_checker testkit_model testkit_sim testkit_cluster kafka_tools scenarios lab
    explore model_check
);

// The generated pins infer the types of other crates, so they would accept another version of rand.
pin!(
    fn f() {
        let _ =
            controller::placement::place_replicas(v(), v(), v(), v::<&mut rand::rngs::StdRng>());
    }
);
