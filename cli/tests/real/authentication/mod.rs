//! SASL and certificate principals on real nodes.

mod between_nodes;
mod clients;
mod principals;
mod tokens;
mod up;
mod wire;
