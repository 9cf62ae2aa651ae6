//! Keeps the last configuration that the daemon accepted, so that a bad file does not remove the protection at a restart.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use toml::{Table, Value};

use super::config_changes::ConfigFingerprint;
use super::damage::{Damage, find_damage, truncated_files};
use crate::config::load::{LoadOptions, Loaded, SourceTexts, load, load_texts, source_files};
use crate::store::read_ledger;
use kernel::model::{Mode, Settings};
use providers::sdk::config::diagnostics::diagnostic::{Diagnostics, Level};
use providers::sdk::config::{text_file, trust};
use providers::sdk::host::private_file::replace;
use providers::sdk::sanitize::redact::redact;

const FORMAT: u32 = 1;
/// The tables whose entries have a mode of their own.
const SERVICES: &str = "services";
const SCENARIOS: &str = "scenarios";

#[derive(Serialize, Deserialize)]
struct Stored {
    format: u32,
    files: SourceTexts,
}

/// The file of `run --keep-config`.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct KeptConfig {
    /// `None` if nothing is kept.
    file: Option<PathBuf>,
    pub(crate) finding: Option<StartFinding>,
    pub(crate) caution: Caution,
}

/// What a start must report about the daemon's own files.
#[derive(Debug)]
pub(crate) enum StartFinding {
    /// They have errors, so the kept configuration is used.
    Invalid(Diagnostics),
    /// One was cut short, so the kept configuration is used.
    Damaged(Damage),
    /// They are used. A restart is the way to remove the last service, but a lost file looks the same.
    LastScenarioRemoved,
}

#[doc(hidden)]
impl KeptConfig {
    /// Loads the daemon's configuration. If that has errors or looks damaged, it loads the one in `file`.
    ///
    /// # Errors
    /// Returns the errors of the daemon's own files, if the kept configuration cannot be used either.
    pub fn load(file: Option<PathBuf>, options: &LoadOptions) -> Result<(Loaded, Self), Diagnostics> {
        let kept = file.as_deref().and_then(|file| read(file, options));
        let load_kept = || load_texts(options, kept.as_ref()?).ok();
        let (loaded, finding) = match load(options) {
            Err(errors) => match load_kept() {
                Some(previous) => (previous, StartFinding::Invalid(errors)),
                None => return Err(errors),
            },
            Ok(own) => {
                // A second load takes seconds with thousands of services, so the texts are compared first.
                let is_suspect = own.settings.scenarios.is_empty()
                    || kept.as_ref().is_some_and(|kept| truncated_files(kept, &own.texts).next().is_some());
                let previous = if is_suspect { load_kept() } else { None };
                let finding = previous.as_ref().and_then(|previous| compare(previous, &own));
                match (previous, finding) {
                    (Some(previous), Some(finding @ StartFinding::Damaged(_))) => (previous, finding),
                    (_, finding) => return Ok((own, Self { file, finding, caution: Caution::default() })),
                }
            }
        };
        let rejected = source_files(&options.file).into_iter().map(|path| {
            let text = text_file::read(&path).ok()?;
            Some((path, text))
        });
        let caution = Caution::between(&loaded.texts, rejected.collect::<Option<SourceTexts>>().as_ref());
        Ok((loaded, Self { file, finding: Some(finding), caution }))
    }

    /// Keeps the texts of a configuration that is in use. If it cannot, an older one is removed: it is not the last.
    pub(crate) fn store(&self, texts: &SourceTexts) {
        let Some(file) = &self.file else { return };
        let write = || match file_with_secret(texts) {
            Some(path) => Err(std::io::Error::other(format!("{} seems to hold a secret", path.display()))),
            None => replace(file, &serde_json::to_vec(&Stored { format: FORMAT, files: texts.clone() })?),
        };
        if let Err(error) = tokio::task::block_in_place(write) {
            let _absent = std::fs::remove_file(file);
            tracing::warn!(file = %file.display(), %error, "no configuration is kept, so a bad one would stop the next start");
        }
    }
}

/// Makes the checks of a reload, with the kept configuration as the active one.
fn compare(kept: &Loaded, own: &Loaded) -> Option<StartFinding> {
    if ConfigFingerprint::new(kept).has_same_settings(&ConfigFingerprint::new(own)) {
        return None;
    }
    let loses_last_scenario = own.settings.scenarios.is_empty() && !kept.settings.scenarios.is_empty();
    // A state that cannot be read is reported when the daemon opens it.
    let is_in_outage = || {
        let ledger = kept.file.local_state().and_then(|state| read_ledger(&state).ok());
        ledger.is_some_and(|ledger| ledger.open_incidents().next().is_some())
    };
    match find_damage((&kept.texts, &own.texts), loses_last_scenario, is_in_outage) {
        Some(damage) => Some(StartFinding::Damaged(damage)),
        None => loses_last_scenario.then_some(StartFinding::LastScenarioRemoved),
    }
}

/// Returns a file that must not be copied. A valid one may still have a secret in a comment or in a program's arguments.
pub(crate) fn file_with_secret(texts: &SourceTexts) -> Option<&Path> {
    let has_secret = |text: &str| {
        // The key `secret` holds the name of one, in Secrets Manager or Kubernetes.
        // The examples have a placeholder in their comments, and `take.token` says where a response has one.
        let text = [" secret = ", "\nsecret = ", ".secret = ", ":PASSWORD@", "take.token = "]
            .iter()
            .fold(text.to_owned(), |text, key| text.replace(key, " "));
        redact(&text, &[]) != text
    };
    texts.iter().find(|(_, text)| has_secret(text)).map(|(path, _)| path.as_path())
}

/// Returns the kept texts, if they are those of this configuration, and nobody else could have written them.
fn read(file: &Path, options: &LoadOptions) -> Option<SourceTexts> {
    let mut findings = trust::inspect(file, trust::FilePurpose::Ours, options.user).into_iter();
    let is_trusted = findings.all(|finding| finding.level != Level::Error);
    let Stored { format, files } = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
    (is_trusted && format == FORMAT && files.first()?.0 == options.file).then_some(files)
}

/// What the rejected files take back. Their author may believe that the daemon no longer acts, so it must not.
///
/// The key is the path of a table with a `mode`: `["daemon"]`, or `["services", "shop"]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Caution(BTreeMap<Vec<String>, Mode>);

impl Caution {
    /// `rejected` is `None` if a file cannot be read.
    fn between(kept: &SourceTexts, rejected: Option<&SourceTexts>) -> Self {
        let (kept, Some(rejected)) = (parse(kept).unwrap_or_default(), rejected.and_then(parse)) else {
            // Nothing shows what was meant.
            return Self(BTreeMap::from([(vec!["daemon".to_owned()], Mode::Approve)]));
        };
        // A mode that was there before may be overridden by another file, whose key is misspelt now.
        let before = modes(&kept);
        let mut caution = BTreeMap::new();
        for (_, table, mode) in modes(&rejected).into_iter().filter(|written| !before.contains(written)) {
            caution.insert(table, mode);
        }
        // Under any table, because `services` may be what is misspelt.
        let is_left =
            |name: &str| rejected.iter().flat_map(|(_, file)| file.values()).any(|table| table.get(name).is_some());
        for (_, file) in &kept {
            let removed = entries(file).filter(|(path, _)| !is_left(&path[1]));
            caution.extend(removed.map(|(path, _)| (path, Mode::AlertOnly)));
        }
        Self(caution)
    }

    /// Makes modes more cautious, and none less. It sets each scenario's, which no command can raise.
    pub(crate) fn apply(&self, settings: &mut Settings) {
        let mode_of =
            |path: &[&str]| self.0.get(&path.iter().map(|key| (*key).to_owned()).collect::<Vec<_>>()).copied();
        if self.0.is_empty() {
            return;
        }
        let of_daemon = mode_of(&["daemon"]).unwrap_or(Mode::Auto);
        settings.mode = settings.mode.max(of_daemon);
        for scenario in &mut settings.scenarios {
            let own = [mode_of(&[SERVICES, scenario.service.as_str()]), mode_of(&[SCENARIOS, scenario.name.as_str()])];
            scenario.mode = own.into_iter().flatten().fold(scenario.mode.max(of_daemon), Mode::max);
        }
    }
}

fn parse(texts: &SourceTexts) -> Option<Vec<(&Path, Table)>> {
    texts.iter().map(|(path, text)| Some((path.as_path(), text.parse().ok()?))).collect()
}

/// Returns each service and scenario of a file, with its path.
fn entries(file: &Table) -> impl Iterator<Item = (Vec<String>, &Value)> {
    [SERVICES, SCENARIOS].into_iter().flat_map(|kind| {
        let entries = file.get(kind).and_then(Value::as_table).into_iter().flatten();
        entries.map(move |(name, entry)| (vec![kind.to_owned(), name.clone()], entry))
    })
}

/// Returns each valid mode that is written, with its file and the path of its table.
fn modes<'a>(files: &[(&'a Path, Table)]) -> Vec<(&'a Path, Vec<String>, Mode)> {
    let mut modes = Vec::new();
    for (path, file) in files {
        let daemon = file.get("daemon").map(|table| (vec!["daemon".to_owned()], table));
        for (table, entry) in daemon.into_iter().chain(entries(file)) {
            let mode = entry.get("mode").and_then(|mode| mode.clone().try_into().ok());
            modes.extend(mode.map(|mode| (*path, table, mode)));
        }
    }
    modes
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEPT: &str = "daemon.mode = 'auto'\nservices.shop.rto = '5m'\nservices.cart.rto = '5m'";

    /// The first file is that of the Helm chart, which the second overrides.
    fn files(own: &str) -> SourceTexts {
        vec![("chart.toml".into(), "daemon.mode = 'alert-only'".into()), ("own.toml".into(), own.into())]
    }

    #[test]
    fn rejected_file_takes_back_only_what_it_clearly_means() {
        for (from, to, expected) in [
            ("shop.rto", "shop.rot", None),
            ("daemon.mode", "daemon.mod", None),
            ("'auto'", "'atuo'", None),
            ("services.shop", "servcies.shop", None),
            ("'auto'", "'alert-only'", Some(("daemon", Mode::AlertOnly))),
            ("shop.rto = '5m'", "shop.mode = 'approve'", Some(("services.shop", Mode::Approve))),
            ("services.cart.rto", "policy.rto", Some(("services.cart", Mode::AlertOnly))),
            ("services.cart.rto", "[broken", Some(("daemon", Mode::Approve))),
        ] {
            let caution = Caution::between(&files(KEPT), Some(&files(&KEPT.replace(from, to))));
            let expected = expected.map(|(path, mode)| (path.split('.').map(str::to_owned).collect(), mode));
            assert_eq!(caution, Caution(expected.into_iter().collect()), "{to}");
        }
    }

    #[test]
    fn file_with_a_secret_is_told_from_one_that_names_a_secret() {
        let has_secret = |text: &str| file_with_secret(&files(text)).is_some();
        assert!(has_secret("# was postgresql://shop:hunter2@db/shop"));
        assert!(!has_secret(include_str!("../../../config/examples/mysql.toml")));
        assert!(!has_secret("steps = [{ take.token = \"/token\" }]"));
        assert!(!has_secret("put = { secret = \"shop/db\" }\npassword = { file = \"/etc/password\" }"));
    }
}
