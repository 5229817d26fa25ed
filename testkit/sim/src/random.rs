//! The simulator's only source of randomness, shared with the simulated disk.

pub use storage::memory::SimRandom;
