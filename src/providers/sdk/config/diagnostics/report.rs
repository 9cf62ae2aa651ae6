//! Collects the diagnostics that validators produce.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path as FilePath;
use std::sync::Arc;

use super::diagnostic::{ConfigDiagnostic, Diagnostics, Level};
use crate::sdk::config::layers::{EMBEDDED_NAME, Layers, Location, SyntaxError};
use crate::sdk::config::path::Path;
use crate::sdk::sanitize::secrets::redact;

/// A diagnostic whose source location has not been resolved yet.
#[derive(Clone, Debug)]
struct PendingDiagnostic {
    level: Level,
    code: &'static str,
    path: Path,
    at_key: bool,
    message: String,
    fix: String,
}

/// Collects the diagnostics of a configuration.
#[derive(Debug)]
pub struct Report<'a> {
    layers: &'a Layers,
    pending: Vec<PendingDiagnostic>,
    /// Values that failed to parse and were set aside. Further diagnostics at or below them are follow-on errors and
    /// are suppressed.
    broken: BTreeSet<Path>,
    /// The subset of `broken` that is valid but not known until a run.
    deferred: BTreeSet<Path>,
    masked: Vec<Path>,
    /// Values that were defined at another path, as `(alias, source)`.
    aliases: Vec<(Path, Path)>,
    inspects: bool,
    user: Option<u32>,
}

impl<'a> Report<'a> {
    /// Creates an empty report. If `inspects` is true, validators also check the files and variables that the
    /// configuration refers to.
    pub fn new(layers: &'a Layers, inspects: bool) -> Self {
        let (broken, deferred) = (BTreeSet::new(), BTreeSet::new());
        let (masked, aliases) = (Vec::new(), Vec::new());
        Self { layers, pending: Vec::new(), broken, deferred, masked, aliases, inspects, user: None }
    }

    /// Sets the UID that the daemon runs as, if known.
    pub fn for_user(mut self, user: Option<u32>) -> Self {
        self.user = user;
        self
    }

    /// Returns the UID that the daemon runs as, or `None` if unknown.
    pub fn user(&self) -> Option<u32> {
        self.user
    }

    /// Returns true if validators should check the files and variables that the configuration refers to.
    pub fn inspects(&self) -> bool {
        self.inspects
    }

    /// Returns the configuration layers.
    pub fn layers(&self) -> &'a Layers {
        self.layers
    }

    /// Reports an error in the value at `path`.
    pub fn error(&mut self, code: &'static str, path: &Path, message: impl Into<String>, fix: impl Into<String>) {
        self.push(Level::Error, code, path, false, message.into(), fix.into());
    }

    /// Reports an error in the key at `path`.
    pub fn error_at_key(
        &mut self,
        code: &'static str,
        path: &Path,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) {
        self.push(Level::Error, code, path, true, message.into(), fix.into());
    }

    /// Reports an error in a value that holds a secret, and masks the value.
    pub fn error_in_secret(
        &mut self,
        code: &'static str,
        path: &Path,
        message: impl Into<String>,
        fix: impl Into<String>,
    ) {
        self.push(Level::Error, code, path, false, message.into(), fix.into());
        self.hide(path);
    }

    /// Masks everything at or below `path` in all diagnostics.
    pub fn hide(&mut self, path: &Path) {
        self.masked.push(path.clone());
    }

    /// Reports a warning about the value at `path`.
    pub fn warn(&mut self, code: &'static str, path: &Path, message: impl Into<String>, fix: impl Into<String>) {
        self.push(Level::Warning, code, path, false, message.into(), fix.into());
    }

    /// Reports a warning about the key at `path`.
    pub fn warn_at_key(&mut self, code: &'static str, path: &Path, message: impl Into<String>, fix: impl Into<String>) {
        self.push(Level::Warning, code, path, true, message.into(), fix.into());
    }

    /// Records that the values at or below `alias` were defined at or below `source`.
    pub fn alias(&mut self, alias: Path, source: Path) {
        self.aliases.push((alias, source));
    }

    /// Like [`Layers::source_order`], but resolves aliases first.
    pub fn source_order(&self, path: &Path) -> (usize, usize) {
        self.layers.source_order(&self.resolve_aliases(path))
    }

    /// Resolves aliases to the path at which the value was defined. Aliases can chain, since a child plan's step may
    /// come from one of its lists. A drill's steps resolve to those of its plan.
    fn resolve_aliases(&self, path: &Path) -> Path {
        let mut path = path.clone();
        for _ in 0..4 {
            let Some((alias, source)) = self.aliases.iter().find(|(alias, _)| path.starts_with(alias)) else { break };
            path = Path(source.0.iter().chain(&path.0[alias.0.len()..]).cloned().collect());
        }
        path
    }

    fn push(&mut self, level: Level, code: &'static str, path: &Path, at_key: bool, message: String, fix: String) {
        if !self.is_broken(path) {
            let path = self.resolve_aliases(path);
            let is_duplicate = |pending: &PendingDiagnostic| {
                pending.code == code && pending.path == path && pending.message == message
            };
            // A step that is defined once may be validated several times.
            if self.aliases.is_empty() || !self.pending.iter().any(is_duplicate) {
                self.pending.push(PendingDiagnostic { level, code, path, at_key, message, fix });
            }
        }
    }

    /// Marks the value at `path` as unparsable.
    pub fn set_broken(&mut self, path: &Path) {
        self.broken.insert(path.clone());
    }

    /// Marks the value at `path` as not known until a run. Its diagnostics are suppressed; everything else is still
    /// validated.
    pub fn set_deferred(&mut self, path: &Path) {
        self.broken.insert(path.clone());
        self.deferred.insert(path.clone());
    }

    /// Returns true if this value or an ancestor failed to parse.
    pub fn is_broken(&self, path: &Path) -> bool {
        let resolved = self.resolve_aliases(path);
        self.broken.iter().any(|broken| path.starts_with(broken) || resolved.starts_with(broken))
    }

    /// Returns true if this value, an ancestor or a descendant failed to parse.
    pub fn overlaps_broken(&self, path: &Path) -> bool {
        self.broken.iter().any(|broken| path.starts_with(broken) || broken.starts_with(path))
    }

    /// Like `overlaps_broken`, but ignores values that are merely not known until a run.
    pub fn overlaps_unparsed(&self, path: &Path) -> bool {
        self.broken.difference(&self.deferred).any(|broken| path.starts_with(broken) || broken.starts_with(path))
    }

    /// Returns the keys directly under `path` whose values failed to parse.
    pub fn broken_names(&self, path: &Path) -> Vec<String> {
        self.broken
            .iter()
            .filter_map(|broken| match broken.split_last() {
                Some((parent, crate::sdk::config::path::Segment::Key(name))) if parent == *path => Some(name.clone()),
                _ => None,
            })
            .collect()
    }

    /// Returns true if there is an error at or below `path`.
    pub fn has_errors_below(&self, path: &Path) -> bool {
        self.pending.iter().any(|pending| pending.level == Level::Error && pending.path.starts_with(path))
    }

    /// Returns the path, message and fix of each error so far.
    pub fn errors(&self) -> impl Iterator<Item = (&Path, &str, &str)> {
        let errors = self.pending.iter().filter(|pending| pending.level == Level::Error);
        errors.map(|pending| (&pending.path, pending.message.as_str(), pending.fix.as_str()))
    }

    /// Resolves source locations and returns the sorted diagnostics.
    pub fn finish(self) -> Diagnostics {
        let located: Vec<(PendingDiagnostic, Location)> = self
            .pending
            .into_iter()
            .map(|pending| {
                let location = self.layers.locate(&pending.path, pending.at_key);
                (pending, location)
            })
            .collect();
        let texts: Vec<Arc<str>> = self
            .layers
            .texts
            .iter()
            .enumerate()
            .map(|(index, text)| {
                let masked: Vec<Range<usize>> =
                    self.masked.iter().flat_map(|path| self.layers.spans_under(index, path)).collect();
                redact(&text.text, &masked).into()
            })
            .collect();
        let mut diagnostics = Diagnostics(
            located.into_iter().map(|(pending, at)| resolve_diagnostic(self.layers, &texts, pending, at)).collect(),
        );
        diagnostics.sort();
        diagnostics
    }
}

fn resolve_diagnostic(
    layers: &Layers,
    texts: &[Arc<str>],
    pending: PendingDiagnostic,
    location: Location,
) -> ConfigDiagnostic {
    let mut diagnostic = ConfigDiagnostic {
        level: pending.level,
        code: pending.code,
        source: String::new(),
        line: 0,
        column: 0,
        span: None,
        path: pending.path.to_string(),
        message: redact(&pending.message, &[]),
        fix: pending.fix,
        text: None,
        labelled: false,
        layer: 0,
    };
    match location {
        Location::Environment { name } => {
            diagnostic.source = format!("environment {name}");
            diagnostic.layer = layers.texts.len();
        }
        Location::Text { layer, span, whole: is_exact } => {
            diagnostic.labelled = is_exact;
            diagnostic.source = layers.texts.get(layer).map_or_else(|| EMBEDDED_NAME.to_owned(), |text| text.name());
            diagnostic.layer = layer;
            if let Some(text) = texts.get(layer) {
                set_span(&mut diagnostic, text, span);
            }
        }
    }
    diagnostic
}

fn set_span(diagnostic: &mut ConfigDiagnostic, text: &Arc<str>, span: Range<usize>) {
    let before = text.get(..span.start).unwrap_or_default();
    diagnostic.line = before.matches('\n').count() + 1;
    diagnostic.column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    diagnostic.span = Some(span);
    diagnostic.text = Some(Arc::clone(text));
}

/// Converts TOML syntax errors to diagnostics.
pub fn syntax_diagnostics(
    file: Option<&FilePath>,
    text: &str,
    layer: usize,
    found: Vec<SyntaxError>,
) -> Vec<ConfigDiagnostic> {
    let source = file.map_or_else(|| EMBEDDED_NAME.to_owned(), |file| file.display().to_string());
    let masked_text: Arc<str> = redact(text, &[]).into();
    found
        .into_iter()
        .map(|found| {
            let mut diagnostic = ConfigDiagnostic {
                level: Level::Error,
                code: "syntax",
                source: source.clone(),
                line: 0,
                column: 0,
                span: None,
                path: String::new(),
                message: redact(&format!("this is not TOML: {}", found.message), &[]),
                fix: "see https://toml.io for how it is written".into(),
                text: None,
                labelled: false,
                layer,
            };
            set_span(&mut diagnostic, &masked_text, found.span);
            diagnostic
        })
        .collect()
}

/// Creates a diagnostic about a file as a whole.
pub fn file_diagnostic(
    file: &FilePath,
    layer: usize,
    code: &'static str,
    level: Level,
    message: String,
    fix: String,
) -> ConfigDiagnostic {
    ConfigDiagnostic {
        level,
        code,
        source: file.display().to_string(),
        line: 0,
        column: 0,
        span: None,
        path: String::new(),
        message,
        fix,
        text: None,
        labelled: false,
        layer,
    }
}
