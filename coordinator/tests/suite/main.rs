//! Integration tests that drive the group coordinator through its public API.

mod classic;
mod common;
mod error_codes;
mod expiry;
mod histories;
mod offsets;
mod records;
mod transactional;
