//! Integration tests of the wire protocol.

mod budget;
mod common;
mod errors;
mod frames;
mod generator;
mod golden;
mod malformed_input;
mod records;
mod round_trip;
