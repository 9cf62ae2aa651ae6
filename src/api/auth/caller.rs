//! The identity of a caller, on any transport. The role is looked up on each use, so a reload or a revocation takes
//! effect immediately.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::peer::{Gate, Peer, Role};
use crate::api::handle::Handle;
use kernel::model::text;
use providers::sdk::hex;

/// Prefix of every API token, so that secret scanners can recognize one.
pub const TOKEN_PREFIX: &str = "failoverd_";

/// The credential that a caller has presented.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Caller {
    /// A process on this host.
    #[serde(skip)]
    Local(Peer),
    /// The holder of the token with this hash.
    Token(String),
    /// A caller authenticated by an identity provider or a certificate authority.
    Vouched {
        /// The name asserted by the provider or the certificate.
        name: String,
        /// The entries of `[control]` that would match this caller.
        entries: Vec<String>,
    },
}

/// A caller's name and current role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The name recorded in the journal.
    pub by: String,
    /// The caller's role.
    pub role: Role,
}

/// Returns the stored form of a token. The secret is 256 random bits, so a slow hash would add nothing.
pub fn token_hash(secret: &str) -> String {
    hex::encode(Sha256::digest(secret.as_bytes()))
}

impl Caller {
    /// Resolves the caller's name and role. Returns `None` if the caller has no role.
    pub fn identify(&self, gate: &Gate, handle: &dyn Handle) -> Option<Identity> {
        match self {
            Self::Local(peer) => gate.role(*peer).map(|role| Identity { by: gate.name(*peer), role }),
            Self::Token(hash) => {
                let token = handle.tokens().into_iter().find(|token| token.hash == *hash)?;
                Some(Identity { by: token.identity(), role: token.role.min(gate.role_of(&token.owner)?) })
            }
            Self::Vouched { name, entries } => {
                let (role, entry) =
                    entries.iter().filter_map(|entry| Some((gate.role_of_entry(entry)?, entry))).max()?;
                // Strip parentheses: they state how the caller authenticated, and only the daemon may add that.
                let name: String = text::escape_line(name).chars().filter(|c| !"()".contains(*c)).take(128).collect();
                Some(Identity { by: format!("{name} ({entry})"), role })
            }
        }
    }
}
