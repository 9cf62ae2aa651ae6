//! Who calls, whichever way they came. The role is looked up at each use, so that a reload or a revocation holds at once.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::api::Handle;
use super::peer::{Gate, Peer, Role};
use kernel::model::text;

/// What every API token begins with, so that scanners for secrets can find one.
pub const TOKEN_PREFIX: &str = "failoverd_";

/// What a caller has proved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Caller {
    /// A process on this host.
    #[serde(skip)]
    Local(Peer),
    /// Holds the secret with this hash.
    Token(String),
    /// An identity provider or a certificate authority vouches for them.
    Vouched {
        /// Their name there.
        name: String,
        /// The entries of `[control]` that would be theirs.
        entries: Vec<String>,
    },
}

/// Who somebody is now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// As the journal names them.
    pub by: String,
    /// What they may do.
    pub role: Role,
}

/// What is kept of a token. Its secret is 256 random bits, so a slow hash would add nothing.
pub fn token_hash(secret: &str) -> String {
    Sha256::digest(secret.as_bytes()).iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Caller {
    /// `None` where they may do nothing.
    pub fn identify(&self, gate: &Gate, handle: &dyn Handle) -> Option<Identity> {
        match self {
            Self::Local(peer) => gate.role(*peer).map(|role| Identity { by: gate.name(*peer), role }),
            Self::Token(hash) => {
                let token = handle.tokens().into_iter().find(|token| token.hash == *hash)?;
                Some(Identity { by: token.by(), role: token.role.min(gate.role_of(&token.owner)?) })
            }
            Self::Vouched { name, entries } => {
                let (role, entry) =
                    entries.iter().filter_map(|entry| Some((gate.role_of_entry(entry)?, entry))).max()?;
                // What follows a bracket says how somebody came, and only we say that.
                let name: String = text::line(name).chars().filter(|c| !"()".contains(*c)).take(128).collect();
                Some(Identity { by: format!("{name} ({entry})"), role })
            }
        }
    }
}
