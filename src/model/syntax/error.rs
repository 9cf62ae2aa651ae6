//! The reasons that a value cannot be inserted into a string.

/// A value cannot be escaped at its position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EscapeError {
    /// The value contains a NUL character.
    #[error("a value holds a NUL character")]
    Nul,
    /// The value is inside a template tag and is not plain text.
    #[error("`{0}` is not allowed within {{{{ … }}}} of a message: name the value there as `param.NAME`")]
    InTemplateTag(String),
    /// The value is in a URL's host and is not a host name.
    #[error("`{0}` is not the name of a host")]
    InvalidHost(String),
    /// The value is `.` or `..` in a URL's path.
    #[error("`{0}` in the path of an address would name another path")]
    DotSegment(String),
    /// The value follows a command substitution, a here-document, a comment or a second shell in a shell command.
    #[error("`{0}` cannot be quoted here: pass it to the script as an argument, as \"$1\"")]
    UnquotableInShell(String),
    /// The value leaves the directory that precedes it.
    #[error("`{value}` leads out of the folder {directory}")]
    PathTraversal {
        /// The rejected value.
        value: String,
        /// The path before the value.
        directory: String,
    },
    /// The value cannot be quoted at its position in an SQL statement.
    #[error("`{value}` is not allowed {position} of a statement: write $1 there, and the value in `parameters`")]
    UnquotableInSql {
        /// The rejected value.
        value: String,
        /// The position, such as "in a comment".
        position: &'static str,
    },
}

impl From<EscapeError> for String {
    fn from(error: EscapeError) -> Self {
        error.to_string()
    }
}
