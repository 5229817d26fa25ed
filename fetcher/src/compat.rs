//! Released paths, kept as aliases of the current API.

pub use crate::wire::send_request as ask;
