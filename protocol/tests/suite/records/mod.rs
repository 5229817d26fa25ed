//! Record batches: golden data, round trips and malformed input.

mod codecs;
mod golden;
mod malformed;
mod produce;
mod properties;
mod support;
