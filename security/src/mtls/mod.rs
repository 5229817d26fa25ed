//! The principal of a TLS client: its certificate's subject, mapped by
//! `ssl.principal.mapping.rules`.

mod rules;
mod subject;

pub use rules::PrincipalMapper;
