//! The identity of a caller, on any transport. The role is looked up on each use, so a reload or a revocation takes
//! effect immediately.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::peer::{Gate, Peer, Role};
use crate::api::handle::Handle;
use kernel::model::access::{Credential, with_login};
use kernel::model::text;
use kernel::model::token::Token;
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
        /// A hash of the provider's issuer and subject, which stay the same when the name changes.
        #[serde(skip_serializing_if = "Option::is_none")]
        subject: Option<String>,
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

/// Returns true for a program's token. A token of root or of the daemon's user names no person, so it is one too.
pub(crate) fn is_program_token(gate: &Gate, token: &Token) -> bool {
    token.program || gate.is_shared_account(&token.identity())
}

/// Resolves the name and role of a token's holder. Returns `None` if its owner or its person has no role any more.
pub(crate) fn identify_token(gate: &Gate, token: &Token) -> Option<Identity> {
    let role = token.role.min(gate.role_of(&token.owner)?).min(gate.role_of(&token.listed_identity())?);
    let credential =
        Credential { is_program: is_program_token(gate, token), token: token.hash.get(..12), ..Credential::default() };
    Some(Identity { by: credential.identity(&token.identity()), role })
}

impl Caller {
    /// Begins the entry that holds the name of a login. It has no role.
    pub(crate) const LOGIN: &str = "login:";

    /// Resolves the caller's name and role. Returns `None` if the caller has no role.
    pub fn identify(&self, gate: &Gate, handle: &dyn Handle) -> Option<Identity> {
        match self {
            Self::Local(peer) => gate.role(*peer).map(|role| Identity { by: gate.name(*peer), role }),
            Self::Token(hash) => identify_token(gate, handle.tokens().iter().find(|token| token.hash == *hash)?),
            Self::Vouched { name, entries, subject } => {
                let (logins, entries): (Vec<_>, Vec<_>) =
                    entries.iter().partition(|entry| entry.starts_with(Self::LOGIN));
                let (role, entry) =
                    entries.into_iter().filter_map(|entry| Some((gate.role_of_entry(entry)?, entry))).max()?;
                // Strip parentheses: they state how the caller authenticated, and only the daemon may add that.
                let name: String = text::escape_line(name).chars().filter(|c| !"()".contains(*c)).take(128).collect();
                let credential = Credential { subject: subject.as_deref(), ..Credential::default() };
                let by = credential.identity(&format!("{name} ({entry})"));
                let by = logins.iter().fold(by, |by, login| with_login(&by, &login[Self::LOGIN.len()..]));
                Some(Identity { by, role })
            }
        }
    }
}
