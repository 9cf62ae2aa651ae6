//! Builds a [`Loaded`] configuration from files and the environment, or reports all diagnostics at once.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path as FilePath, PathBuf};
use std::sync::Arc;

use sha2::{Digest, Sha256};

pub use super::loaded::{Loaded, LoadedProbe};
pub(crate) use super::loaded::{RoleSource, SourceTexts};
use super::raw::File;
use super::{clashes, deserialize, expand, limits, renamed, step_lists, validate, variables};
use kernel::journal::state::ledger::Ledger;
use kernel::model::{Assignments, Settings};
use providers::loader::{self, PREFIX};
use providers::sdk::config::additions::Additions;
use providers::sdk::config::diagnostics::diagnostic::{ConfigDiagnostic, Diagnostics, Level};
use providers::sdk::config::diagnostics::report::{Report, file_diagnostic, syntax_diagnostics};
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::Path;
use providers::sdk::config::sources::{Layers, Variable};
use providers::sdk::config::{text_file, trust};

/// The commented default configuration that is compiled into the binary.
pub const EMBEDDED: &str = include_str!("../../config/failoverd.toml");

/// The default path of the configuration file.
pub const DEFAULT_FILE: &str = "/etc/failoverd/failoverd.toml";

/// Additional validation that depends on code outside this module, such as the adapters. It adds its diagnostics to the
/// report.
pub type FurtherCheck = fn(&File, &Settings, &[LoadedProbe], &mut Report<'_>);

/// Options for loading the configuration.
#[derive(Clone, Debug)]
pub struct LoadOptions {
    /// The main file. `conf.d/*.toml` in the same directory is also read.
    pub file: PathBuf,
    /// Environment variables. Only `FAILOVERD__…` variables are used.
    pub environment: BTreeMap<String, String>,
    /// True to inspect the files and variables that the configuration refers to (secrets, certificates), and their
    /// write permissions. False when the configuration is validated on a machine other than its target.
    pub inspect: bool,
    /// The user that the daemon runs as. `None` if the file is only being validated, possibly by another user.
    pub user: Option<u32>,
    /// Runs after the built-in validation.
    pub further: Option<FurtherCheck>,
    /// Values that override all layers, for what-if evaluation. Each is parsed like an environment variable.
    pub overrides: Vec<(Path, String)>,
}

impl LoadOptions {
    /// Returns options that load `file` with this process's environment.
    pub fn new(file: impl Into<PathBuf>) -> Self {
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| name.starts_with(PREFIX))
            .collect();
        Self { file: file.into(), environment, inspect: true, user: None, further: None, overrides: Vec::new() }
    }

    /// Returns options that load only `file`, without the environment and without inspecting referenced files.
    pub fn file_only(file: impl Into<PathBuf>) -> Self {
        let environment = BTreeMap::new();
        Self { file: file.into(), environment, inspect: false, user: None, further: None, overrides: Vec::new() }
    }
}

/// Reads, merges and validates the configuration. Blocks on file I/O.
///
/// # Errors
/// Returns [`Diagnostics`] with all errors and warnings, sorted by file and line.
pub fn load(options: &LoadOptions) -> Result<Loaded, Diagnostics> {
    load_layers(options, read_sources(options)?, None)
}

/// Like [`load`], but for the texts that the files once had.
pub(crate) fn load_texts(options: &LoadOptions, texts: &SourceTexts) -> Result<Loaded, Diagnostics> {
    load_layers(options, parse_texts(options, texts), None)
}

impl RoleSource {
    /// Loads the same texts with the servers that runs have given the roles. It reads no file.
    pub(crate) fn load(&self, stored: &Assignments) -> Result<Loaded, Diagnostics> {
        let options = LoadOptions { environment: self.environment.clone(), ..LoadOptions::file_only("") };
        load_layers(&options, parse_texts(&options, &self.texts), Some(stored))
    }
}

impl Loaded {
    /// Returns the roles of this configuration's targets as a journal has them, for [`Self::with_roles`].
    #[doc(hidden)]
    pub fn stored_roles(&self, ledger: &Ledger) -> Assignments {
        self.role_source.as_ref().map(|source| source.roles.stored_in(ledger)).unwrap_or_default()
    }

    /// Returns this configuration with the servers that runs have given the roles of its targets.
    ///
    /// # Errors
    /// Returns [`Diagnostics`] if a parameter cannot be built from one of the servers.
    pub fn with_roles(&self, stored: &Assignments) -> Result<Self, Diagnostics> {
        let source = if stored.is_empty() { None } else { self.role_source.as_ref() };
        match source {
            Some(source) => {
                Ok(Self { warnings: self.warnings.clone(), hash: self.hash.clone(), ..source.load(stored)? })
            }
            None => Ok(self.clone()),
        }
    }
}

fn parse_texts(options: &LoadOptions, texts: &SourceTexts) -> Sources {
    let (mut layers, mut diagnostics) = (Layers::default(), Diagnostics::default());
    add_layer(&mut layers, None, EMBEDDED, &mut diagnostics);
    for (file, text) in texts {
        add_layer(&mut layers, Some(file.as_path()), text, &mut diagnostics);
    }
    Sources::new(layers, diagnostics, options)
}

/// The files and the environment, ready to be merged.
pub(super) struct Sources {
    pub layers: Layers,
    /// The diagnostics that do not prevent merging the layers.
    diagnostics: Diagnostics,
    list_problems: Vec<step_lists::Problem>,
}

impl Sources {
    fn new(mut layers: Layers, diagnostics: Diagnostics, options: &LoadOptions) -> Self {
        // First, because the name of a variable is matched against the names of the steps.
        let list_problems = step_lists::rewrite(&mut layers);
        loader::add_environment(&mut layers, &options.environment);
        Self { layers, diagnostics, list_problems }
    }
}

/// Returns the files that [`load`] would read now.
pub(crate) fn source_files(file: &FilePath) -> Vec<PathBuf> {
    let fragments = list_fragments(&file.with_file_name("conf.d"), &mut Diagnostics::default());
    std::iter::once(file.to_owned()).chain(fragments).collect()
}

/// With `stored` roles the texts are known to be valid. The rules that assume the configured direction, such as that a
/// plan does not call the primary region, must then not keep the daemon from following a promotion.
fn load_layers(options: &LoadOptions, sources: Sources, stored: Option<&Assignments>) -> Result<Loaded, Diagnostics> {
    let Sources { mut layers, mut diagnostics, list_problems } = sources;
    let deprecated_keys = renamed::apply(&mut layers);
    let mut report = Report::new(&layers, options.inspect).for_user(options.user);
    renamed::report_uses(&deprecated_keys, &mut report);
    list_problems.into_iter().for_each(|problem| problem.report(&mut report));
    validate_root_keys(&layers, &mut report);
    if !limits::check_files(&layers, &mut report) {
        return Err(report.finish());
    }
    clashes::report_clashes(&layers, &mut report);
    let mut tree = match loader::merge(&layers) {
        Ok(tree) => tree,
        Err(error) => {
            report.error("merge", &Path::default(), format!("the layers cannot be merged: {error}"), "");
            return Err(report.finish());
        }
    };
    variables::warn_of_variables(&tree, &Path::default(), &mut report);
    let expansion = expand::expand(&mut tree, stored.unwrap_or(&Assignments::new()), &mut report);
    let Some(expand::Expansion { order, references, roles, outlines }) = expansion else { return Err(report.finish()) };
    let file = deserialize::read(&mut tree, &mut report);
    let is_parsed = !report.overlaps_unparsed(&Path::default());
    // With thousands of declared services, the tree is the largest value of all.
    drop(tree);
    let validated = file.map(|file| {
        // Placeholders for values that are only known at run time are not validated.
        references.values().flatten().for_each(|extracted| report.set_deferred(&extracted.path));
        // Root can read every secret. The daemon's user, who owns the state, may not.
        let state = if options.inspect && options.user.is_none() { file.local_state() } else { None };
        let owner = state.and_then(|state| std::fs::metadata(state.parent()?).ok()).filter(|owner| owner.uid() != 0);
        owner.into_iter().for_each(|owner| report.set_reader(owner.uid(), owner.gid()));
        let (mut settings, probes) = validate::validate(&file, &order, &references, &mut report);
        validate::recovery::targets::mark_one_way_steps(&mut settings, &roles);
        validate::recovery::targets::validate(&file, &settings, &roles, &mut report);
        if let Some(further) = options.further {
            further(&file, &settings, &probes, &mut report);
        }
        (file, settings, probes)
    });
    let additions = std::mem::take(report.additions_mut());
    diagnostics.0.extend(report.finish().0);
    diagnostics.sort();
    match validated {
        Some((mut file, settings, probes)) if !diagnostics.has_errors() || (stored.is_some() && is_parsed) => {
            let texts: SourceTexts =
                layers.texts.into_iter().filter_map(|layer| Some((layer.file?, layer.text))).collect();
            let sources = texts.iter().map(|(file, _)| file.clone()).collect();
            let is_probe_timeout_set = file.defaults.probe.timeout.is_some();
            file.defaults.probe.timeout.get_or_insert(validate::detection::probes::DEFAULT_TIMEOUT);
            let hash = hash_config(&file, &additions);
            let texts = Arc::new(texts);
            let role_source = (!roles.is_fixed()).then(|| {
                Arc::new(RoleSource { roles, texts: Arc::clone(&texts), environment: options.environment.clone() })
            });
            Ok(Loaded {
                settings,
                probes,
                file,
                additions,
                is_probe_timeout_set,
                sources,
                texts,
                role_source,
                outlines: Arc::new(outlines),
                warnings: diagnostics,
                hash,
            })
        }
        _ => Err(diagnostics),
    }
}

/// Reads the files, the environment and the overrides.
pub(super) fn read_sources(options: &LoadOptions) -> Result<Sources, Diagnostics> {
    let mut diagnostics = Diagnostics::default();
    let layers = read_layers(options, &mut diagnostics);
    // Stop here: with a file missing from the merge, further diagnostics would be misleading.
    if diagnostics.iter().any(|diagnostic| matches!(diagnostic.code, "syntax" | "file_not_readable")) {
        diagnostics.sort();
        return Err(diagnostics);
    }
    let mut sources = Sources::new(layers, diagnostics, options);
    sources.layers.variables.extend(options.overrides.iter().map(|(path, text)| Variable {
        name: path.to_string(),
        text: text.clone(),
        path: path.clone(),
    }));
    Ok(sources)
}

fn hash_config(file: &File, additions: &Additions) -> String {
    let mut json = serde_json::to_vec(file).unwrap_or_default();
    if !additions.tree().is_null() {
        json.extend(additions.tree().to_string().bytes());
    }
    Sha256::digest(&json).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Reads the embedded defaults, the main file and `conf.d`.
fn read_layers(options: &LoadOptions, diagnostics: &mut Diagnostics) -> Layers {
    let mut layers = Layers::default();
    add_layer(&mut layers, None, EMBEDDED, diagnostics);
    read_file(&mut layers, &options.file, options, diagnostics);
    let dir = options.file.parent().map(|parent| parent.join("conf.d")).unwrap_or_default();
    if options.inspect {
        diagnostics.0.extend(trust::inspect_config_file(&dir, options.user));
        diagnostics.0.extend(trust::inspect_environment_files(options.user));
    }
    for file in list_fragments(&dir, diagnostics) {
        read_file(&mut layers, &file, options, diagnostics);
    }
    layers
}

/// Lists `*.toml` in `dir`, sorted by name. Skips hidden files, which editors use for backups.
fn list_fragments(dir: &FilePath, diagnostics: &mut Diagnostics) -> Vec<PathBuf> {
    let entries = match std::fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Vec::new(),
        Err(error) => {
            diagnostics.0.push(unreadable_file_error(dir, &error));
            return Vec::new();
        }
    };
    let mut files: Vec<PathBuf> = entries
        .filter_map(|entry| entry.ok().map(|entry| entry.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .filter(|path| !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.')))
        .collect();
    files.sort();
    files
}

fn read_file(layers: &mut Layers, file: &FilePath, options: &LoadOptions, diagnostics: &mut Diagnostics) {
    if options.inspect {
        diagnostics.0.extend(trust::inspect_config_file(file, options.user));
    }
    match text_file::read(file) {
        Ok(text) => add_layer(layers, Some(file), &text, diagnostics),
        Err(error) => diagnostics.0.push(unreadable_file_error(file, &error)),
    }
}

fn add_layer(layers: &mut Layers, file: Option<&FilePath>, text: &str, diagnostics: &mut Diagnostics) {
    match loader::parse(file, text) {
        Ok(layer) => layers.texts.push(layer),
        Err(errors) => {
            let layer = layers.texts.len() + diagnostics.0.len();
            diagnostics.0.extend(syntax_diagnostics(file, text, layer, errors));
        }
    }
}

fn unreadable_file_error(file: &FilePath, error: &std::io::Error) -> ConfigDiagnostic {
    let fix = match error.kind() {
        std::io::ErrorKind::NotFound => format!("name another file with --config, or create {}", file.display()),
        std::io::ErrorKind::PermissionDenied => "make it readable for the user that failoverd runs as".to_owned(),
        std::io::ErrorKind::InvalidData => "write it in UTF-8".to_owned(),
        _ => String::new(),
    };
    file_diagnostic(file, 1, "file_not_readable", Level::Error, format!("this cannot be read: {error}"), fix)
}

/// Reports root keys that the `config` crate would split as a path. No valid key has that form, and such keys are left
/// out of the merge.
fn validate_root_keys(layers: &Layers, report: &mut Report<'_>) {
    let roots = layers.texts.iter().flat_map(|layer| layer.root.table.keys().map(|key| Path::from_keys(&[key])));
    let variables = layers.variables.iter().map(|variable| Path(variable.path.0.iter().take(1).cloned().collect()));
    for path in roots.chain(variables) {
        if let Some(providers::sdk::config::path::Segment::Key(key)) = path.0.first()
            && !loader::is_root_key(key)
        {
            let allowed = File::keys();
            let fix = suggest::fix(key, "key", allowed.iter().copied());
            report.error_at_key("unknown_key", &path, format!("unknown key {key:?}"), fix);
        }
    }
}

#[cfg(test)]
mod tests;
