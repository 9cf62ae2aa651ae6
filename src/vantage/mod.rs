//! The protocol between vantages.
//!
//! Contains their private CA and its certificates ([`certs`]), a vantage's identity ([`identity`]), the wire format of
//! ballots ([`wire`]), the ballot server ([`serve`]) and its client ([`poll`]), and the exchange of status between
//! cluster members ([`member`]). The kernel validates ballots, and `daemon` has the loops that probe and decide.
//!
//! A vote is trusted for three reasons: the connection uses mutual TLS with a CA that signs nothing else; the response
//! is signed with the key of the certificate that names the vantage and its failure domain; and it repeats a nonce
//! generated for this request.

pub mod certs;
pub mod identity;
pub mod member;
pub mod poll;
pub mod serve;
pub mod wire;

#[doc(hidden)]
pub use crate::compat::vantage::*;

#[cfg(test)]
mod tests;
