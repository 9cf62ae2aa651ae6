//! The protocol between vantages.
//!
//! Contains their private CA and its certificates ([`run`]), a vantage's identity ([`identity`]), the wire format of
//! ballots ([`wire`]), the ballot server ([`serve`]) and its client ([`poll`]). Ballot validation is in `core::ballot`,
//! and the loops that probe and decide are in `daemon`. Imports `model`, `core`, `config`, `clients` (error formatting)
//! and `control` (the accept loop).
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
