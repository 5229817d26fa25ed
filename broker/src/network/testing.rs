//! Test helpers that construct network types for other modules.

use std::sync::Arc;

use super::request_slot::{Cancellation, RequestSlot};

/// A `Cancellation` that never fires.
pub(crate) fn no_cancellation() -> Cancellation {
    let (reply, cancellation) = Arc::new(RequestSlot::default()).begin();
    reply.no_response();
    cancellation
}
