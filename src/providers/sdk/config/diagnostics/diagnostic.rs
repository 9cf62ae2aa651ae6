//! Configuration diagnostics, each with a location and a suggested fix, rendered as text or JSON.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use miette::{Diagnostic, GraphicalReportHandler, GraphicalTheme, NamedSource};

/// Maximum number of errors, and of warnings, that are rendered with their source lines. Each quote reads its file from
/// the start.
pub(super) const MAX_QUOTED: usize = 50;

/// The severity of a diagnostic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum Level {
    /// The configuration is rejected.
    Error,
    /// The configuration is accepted but should be reviewed.
    Warning,
}

/// An error or warning about the configuration.
#[derive(Clone, Debug)]
pub struct ConfigDiagnostic {
    /// The severity.
    pub level: Level,
    /// A stable, machine-readable identifier, such as `unknown_key`.
    pub code: &'static str,
    /// The file, `embedded failoverd.toml`, or `environment FAILOVERD__…`.
    pub source: String,
    /// The 1-based line, or 0 if there is none (an environment variable, an unreadable file).
    pub line: usize,
    /// The 1-based column in characters, or 0 if there is no line.
    pub column: usize,
    /// The byte range in the source.
    pub span: Option<Range<usize>>,
    /// The key path, such as `scenarios.regional-outage.rto`. Empty if the source is not valid TOML.
    pub path: String,
    /// A description of the problem. Contains no secret.
    pub message: String,
    /// The suggested fix.
    pub fix: String,
    /// The source text to quote, with secrets masked.
    pub(crate) text: Option<Arc<str>>,
    /// True if the span covers the value itself, false if it covers the nearest ancestor.
    pub(crate) labelled: bool,
    /// The index of the layer, used for sorting.
    pub(crate) layer: usize,
}

impl ConfigDiagnostic {
    /// Returns `file:line:column`, or only the source if there is no line.
    pub fn location(&self) -> String {
        if self.line == 0 { self.source.clone() } else { format!("{}:{}:{}", self.source, self.line, self.column) }
    }

    /// Returns the diagnostic as a JSON object.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({
            "level": self.level.to_string(),
            "code": self.code,
            "source": self.source,
            "line": self.line,
            "column": self.column,
            "path": self.path,
            "message": self.message,
            "fix": self.fix,
        })
    }
}

/// Formats the location, message and fix on one line.
impl fmt::Display for ConfigDiagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}: {}", self.location(), self.level, self.message)?;
        if !self.fix.is_empty() {
            write!(f, " ({})", self.fix)?;
        }
        Ok(())
    }
}

/// A list of diagnostics, ordered by file and line.
#[derive(Clone, Debug, Default)]
pub struct Diagnostics(pub Vec<ConfigDiagnostic>);

impl Diagnostics {
    /// Returns true if any diagnostic is an error, so that the configuration is rejected.
    pub fn has_errors(&self) -> bool {
        self.0.iter().any(|diagnostic| diagnostic.level == Level::Error)
    }

    /// Iterates over the diagnostics in order.
    pub fn iter(&self) -> std::slice::Iter<'_, ConfigDiagnostic> {
        self.0.iter()
    }

    /// Returns true if there are no diagnostics.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Renders each diagnostic with its source lines and a caret. Beyond `MAX_QUOTED`, each takes one line. Set
    /// `colour` only for a terminal.
    pub fn render(&self, colour: bool) -> String {
        let theme = if colour { GraphicalTheme::unicode() } else { GraphicalTheme::unicode_nocolor() };
        let handler =
            GraphicalReportHandler::new_themed(theme).with_links(false).with_wrap_lines(false).with_context_lines(1);
        let mut text = String::new();
        let (mut errors, mut warnings) = (0, 0);
        for diagnostic in &self.0 {
            let count = if diagnostic.level == Level::Error { &mut errors } else { &mut warnings };
            *count += 1;
            if *count > MAX_QUOTED {
                text.push_str(&format!("{diagnostic}\n"));
                continue;
            }
            let adapter = MietteAdapter {
                diagnostic,
                code: diagnostic.text.as_ref().map(|text| NamedSource::new(&diagnostic.source, Arc::clone(text))),
            };
            // Fall back to the one-line form if rendering fails.
            let mut rendered = String::new();
            if handler.render_report(&mut rendered, &adapter).is_err() {
                rendered = format!("{diagnostic}\n");
            }
            text.push_str(&rendered);
            text.push('\n');
        }
        let plural = |count: usize, rendered: &str| format!("{count} {rendered}{}", if count == 1 { "" } else { "s" });
        text.push_str(&format!("{}, {}\n", plural(errors, "error"), plural(warnings, "warning")));
        text
    }

    /// Returns the diagnostics as a JSON array.
    pub fn to_json(&self) -> serde_json::Value {
        self.0.iter().map(ConfigDiagnostic::to_json).collect()
    }

    /// Sorts by file and line, and removes duplicates.
    pub fn sort(&mut self) {
        self.0.sort_by(|a, b| {
            let order = |diagnostic: &ConfigDiagnostic| (diagnostic.layer, diagnostic.line, diagnostic.column);
            order(a)
                .cmp(&order(b))
                .then_with(|| a.source.cmp(&b.source))
                .then_with(|| a.code.cmp(b.code))
                .then_with(|| a.message.cmp(&b.message))
        });
        self.0.dedup_by(|a, b| a.location() == b.location() && a.message == b.message);
    }
}

/// Formats one line per diagnostic.
impl fmt::Display for Diagnostics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, diagnostic) in self.0.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            write!(f, "{diagnostic}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Diagnostics {}

/// Adapts a diagnostic for rendering by miette.
struct MietteAdapter<'a> {
    diagnostic: &'a ConfigDiagnostic,
    code: Option<NamedSource<Arc<str>>>,
}

impl fmt::Debug for MietteAdapter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.diagnostic, f)
    }
}

impl fmt::Display for MietteAdapter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.code.is_none() {
            write!(f, "{}: ", self.diagnostic.location())?;
        }
        f.write_str(&self.diagnostic.message)
    }
}

impl std::error::Error for MietteAdapter<'_> {}

impl Diagnostic for MietteAdapter<'_> {
    fn code<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        Some(Box::new(self.diagnostic.code))
    }

    fn severity(&self) -> Option<miette::Severity> {
        Some(match self.diagnostic.level {
            Level::Error => miette::Severity::Error,
            Level::Warning => miette::Severity::Warning,
        })
    }

    fn help<'a>(&'a self) -> Option<Box<dyn fmt::Display + 'a>> {
        (!self.diagnostic.fix.is_empty()).then(|| Box::new(&self.diagnostic.fix) as Box<dyn fmt::Display + 'a>)
    }

    fn source_code(&self) -> Option<&dyn miette::SourceCode> {
        self.code.as_ref().map(|code| code as &dyn miette::SourceCode)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = miette::LabeledSpan> + '_>> {
        let span = self.diagnostic.span.clone()?;
        let label =
            (self.diagnostic.labelled && !self.diagnostic.path.is_empty()).then(|| self.diagnostic.path.clone());
        let label = miette::LabeledSpan::new(label, span.start, span.len());
        Some(Box::new(std::iter::once(label)))
    }
}
