//! Thread-safe counters and histograms for the request path. They have no names and no clock;
//! `metrics` reads and exports them.

#[cfg(feature = "host")]
mod histogram;

use std::sync::atomic::{AtomicU64, Ordering};

#[cfg(feature = "host")]
#[doc(hidden)]
#[allow(deprecated)]
pub use crate::compat::host::counting::*;
#[cfg(feature = "host")]
pub use histogram::{Histogram, Snapshot};

/// A counter or gauge backed by a relaxed atomic.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `amount`.
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    /// Decrements a gauge.
    pub fn subtract(&self, amount: u64) {
        self.0.fetch_sub(amount, Ordering::Relaxed);
    }

    /// Sets a gauge.
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    /// Sets a gauge to the maximum of its current value and `value`.
    pub fn raise(&self, value: u64) {
        self.0.fetch_max(value, Ordering::Relaxed);
    }

    /// The current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
