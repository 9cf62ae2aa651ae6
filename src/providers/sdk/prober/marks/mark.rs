//! The mark of a daemon, and its text.

/// The start of the text of every mark.
pub(crate) const MARK_PREFIX: &str = "failoverd:";
/// PostgreSQL truncates `application_name` to 63 bytes.
const MAX_FIELD_CHARS: usize = 30;

/// The mark of a daemon at one moment. Its text needs no escaping in a string literal.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{MARK_PREFIX}{}:{:x}:{}", self.journal, self.heartbeat, self.name)]
pub(crate) struct Mark {
    /// Equal for daemons that share a journal.
    pub(crate) journal: String,
    /// Increases while the daemon is alive.
    pub(crate) heartbeat: u128,
    pub(crate) name: String,
}

impl Mark {
    pub(crate) fn new(journal: &str, heartbeat: u128, name: &str) -> Self {
        let plain = |c: char| if c.is_ascii_alphanumeric() || "-.:@".contains(c) { c } else { '_' };
        let field = |text: &str| text.chars().take(MAX_FIELD_CHARS).map(plain).collect();
        Self { journal: field(journal), heartbeat, name: field(name) }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut fields = text.strip_prefix(MARK_PREFIX)?.splitn(3, ':');
        Some(Self::new(fields.next()?, u128::from_str_radix(fields.next()?, 16).ok()?, fields.next()?))
    }
}
