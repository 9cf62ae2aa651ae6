//! Parses a sweep into configuration variants: `fall=2..6,interval=1s..10s,confirm_for=10s|30s`.

use super::BacktestError;
use crate::config::raw::{File, Probe};
use kernel::model::HumanDuration;
use providers::sdk::config::diagnostics::suggest;
use providers::sdk::config::path::{Path, Segment};

#[doc(hidden)]
pub use crate::compat::backtest::sweep::*;

/// Maximum number of variants in a sweep.
pub const MAX_VARIANTS: usize = 500;

/// The round values that a duration range expands to, in milliseconds.
const DURATION_STEPS_MS: [u64; 27] = [
    10, 20, 50, 100, 200, 500, 1_000, 2_000, 3_000, 5_000, 10_000, 15_000, 20_000, 30_000, 45_000, 60_000, 90_000,
    120_000, 180_000, 300_000, 600_000, 900_000, 1_200_000, 1_800_000, 3_600_000, 7_200_000, 14_400_000,
];

const KEYS: [&str; 7] = ["interval", "fast_interval", "timeout", "fall", "rise", "max_age", "confirm_for"];

/// One value of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Value {
    /// A count, for `fall` and `rise`.
    #[display("{_0}")]
    Count(u32),
    /// A duration, for all other parameters.
    #[display("{}", _0.literal())]
    Time(HumanDuration),
}

/// A parameter and the values to try.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Parameter {
    /// The probe or scenario that the parameter is limited to, if any.
    scope: Option<String>,
    key: &'static str,
    values: Vec<Value>,
}

/// A sweep: the Cartesian product of its parameters' values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sweep(Vec<Parameter>);

/// One variant of the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variant {
    /// The display name, such as `fall 3, interval 2s`.
    pub name: String,
    /// The values that override the configuration.
    pub overrides: Vec<(Path, Value)>,
}

/// An invalid `--sweep` argument.
#[derive(Debug, thiserror::Error)]
enum SweepError {
    #[error("`{0}` has no values; write it like `fall=2..6` or `confirm_for=10s|30s`")]
    NoValues(String),
    #[error("there is no parameter `{key}`: {fix}")]
    UnknownKey { key: String, fix: String },
    #[error("the configuration has no {kind} `{scope}`: {fix}")]
    UnknownScope { kind: &'static str, scope: String, fix: String },
    #[error("{name}: {error}")]
    Value { name: String, error: ValueError },
    #[error("`{0}` is there twice; write its values as `{0}=A|B`")]
    Duplicate(String),
    #[error("these are {size} variants ({factors}), at most {MAX_VARIANTS} are tried: leave some values out")]
    TooLarge { size: usize, factors: String },
}

/// An invalid value or range of a parameter.
#[derive(Debug, thiserror::Error)]
enum ValueError {
    #[error("`{0}` is not a whole number from 1 to 1000")]
    Count(String),
    #[error("{0}")]
    Duration(<HumanDuration as std::str::FromStr>::Err),
    #[error("{0} is more than {1}")]
    Reversed(Value, Value),
}

impl From<SweepError> for BacktestError {
    fn from(error: SweepError) -> Self {
        Self::Given(format!("--sweep: {error}"))
    }
}

impl Sweep {
    /// Parses a `--sweep` argument and validates its names against `file`.
    pub fn parse(text: &str, file: &File) -> Result<Self, BacktestError> {
        let mut parameters: Vec<Parameter> = Vec::new();
        for part in text.split(',').map(str::trim) {
            let parameter = parse_parameter(part, file)?;
            if parameters.iter().any(|existing| (&existing.scope, existing.key) == (&parameter.scope, parameter.key)) {
                let name = part.split('=').next().unwrap_or_default();
                return Err(SweepError::Duplicate(name.to_owned()).into());
            }
            parameters.push(parameter);
        }
        // Apply scoped parameters after global ones, so that they win.
        parameters.sort_by_key(|parameter| parameter.scope.is_some());
        let sweep = Self(parameters);
        match sweep.size() {
            size if size > MAX_VARIANTS => {
                let factors =
                    sweep.0.iter().map(|parameter| parameter.values.len().to_string()).collect::<Vec<_>>().join(" × ");
                Err(SweepError::TooLarge { size, factors }.into())
            }
            _ => Ok(sweep),
        }
    }

    /// Returns the number of variants.
    fn size(&self) -> usize {
        if self.0.is_empty() {
            0
        } else {
            self.0.iter().fold(1, |size, parameter| size.saturating_mul(parameter.values.len()))
        }
    }

    /// Returns all variants in argument order, with the last parameter varying fastest.
    pub fn variants(&self, file: &File) -> Vec<Variant> {
        (0..self.size()).map(|number| self.variant(number, file)).collect()
    }

    fn variant(&self, mut number: usize, file: &File) -> Variant {
        let mut chosen: Vec<(&Parameter, Value)> = Vec::new();
        for parameter in self.0.iter().rev() {
            chosen.push((parameter, parameter.values[number % parameter.values.len()]));
            number /= parameter.values.len();
        }
        chosen.reverse();
        let mut overrides: Vec<(Path, Value)> = Vec::new();
        for (parameter, value) in &chosen {
            for path in override_paths(parameter, file) {
                match overrides.iter_mut().find(|(existing, _)| *existing == path) {
                    Some(existing) => existing.1 = *value,
                    None => overrides.push((path, *value)),
                }
            }
        }
        let labels = chosen.iter().map(|(parameter, value)| match &parameter.scope {
            Some(scope) => format!("{scope}.{} {value}", parameter.key),
            None => format!("{} {value}", parameter.key),
        });
        Variant { name: labels.collect::<Vec<_>>().join(", "), overrides }
    }
}

/// Returns the paths to override for a parameter. These include each probe that sets the key itself, because its value
/// would win over the default.
fn override_paths(parameter: &Parameter, file: &File) -> Vec<Path> {
    let key = parameter.key;
    let path_in = |table: &str, name: &str| Path::from_keys(&[table, name, key]);
    match (&parameter.scope, key) {
        (Some(scope), "confirm_for") => vec![path_in("scenarios", scope)],
        (Some(scope), _) => vec![path_in("probes", scope)],
        (None, "confirm_for") => file.scenarios.keys().map(|name| path_in("scenarios", name)).collect(),
        (None, _) => {
            let explicit = file.probes.iter().filter(|(_, probe)| sets_key(probe, key));
            let explicit = explicit.map(|(name, _)| path_in("probes", name));
            std::iter::once(path_in("defaults", "probe")).chain(explicit).collect()
        }
    }
}

fn sets_key(probe: &Probe, key: &str) -> bool {
    match key {
        "interval" => probe.interval.is_some(),
        "fast_interval" => probe.fast_interval.is_some(),
        "timeout" => probe.timeout.is_some(),
        "max_age" => probe.max_age.is_some(),
        "fall" => probe.fall.is_some(),
        "rise" => probe.rise.is_some(),
        _ => false,
    }
}

fn parse_parameter(part: &str, file: &File) -> Result<Parameter, SweepError> {
    let Some((name, values)) = part.split_once('=') else {
        return Err(SweepError::NoValues(part.to_owned()));
    };
    let (scope, key) = match name.trim().rsplit_once('.') {
        Some((scope, key)) => (Some(scope), key),
        None => (None, name.trim()),
    };
    let Some(key) = KEYS.into_iter().find(|candidate| *candidate == key) else {
        return Err(SweepError::UnknownKey { key: key.to_owned(), fix: suggest::fix(key, "parameter", KEYS) });
    };
    if let Some(scope) = scope {
        let (kind, names): (_, Vec<&str>) = match key {
            "confirm_for" => ("scenario", file.scenarios.keys().map(String::as_str).collect()),
            _ => ("probe", file.probes.keys().map(String::as_str).collect()),
        };
        if !names.contains(&scope) {
            return Err(SweepError::UnknownScope {
                kind,
                scope: scope.to_owned(),
                fix: suggest::fix(scope, kind, names),
            });
        }
    }
    let mut unique = Vec::new();
    for text in values.split('|').map(str::trim) {
        let parsed = if matches!(key, "fall" | "rise") { parse_counts(text) } else { parse_durations(text) };
        for value in parsed.map_err(|error| SweepError::Value { name: name.to_owned(), error })? {
            if !unique.contains(&value) {
                unique.push(value);
            }
        }
    }
    Ok(Parameter { scope: scope.map(str::to_owned), key, values: unique })
}

fn parse_counts(text: &str) -> Result<Vec<Value>, ValueError> {
    let parse = |text: &str| match text.trim().parse::<u32>() {
        Ok(count @ 1..=1000) => Ok(count),
        _ => Err(ValueError::Count(text.to_owned())),
    };
    match text.split_once("..") {
        None => Ok(vec![Value::Count(parse(text)?)]),
        Some((from, to)) => match (parse(from)?, parse(to)?) {
            (from, to) if from <= to => Ok((from..=to).map(Value::Count).collect()),
            (from, to) => Err(ValueError::Reversed(Value::Count(from), Value::Count(to))),
        },
    }
}

fn parse_durations(text: &str) -> Result<Vec<Value>, ValueError> {
    let parse = |text: &str| text.trim().parse::<HumanDuration>().map_err(ValueError::Duration);
    match text.split_once("..") {
        None => Ok(vec![Value::Time(parse(text)?)]),
        Some((from, to)) => match (parse(from)?, parse(to)?) {
            (from, to) if from <= to => {
                let between =
                    DURATION_STEPS_MS.into_iter().map(HumanDuration::millis).filter(|step| from < *step && *step < to);
                let mut unique: Vec<HumanDuration> = std::iter::once(from).chain(between).chain([to]).collect();
                unique.dedup();
                Ok(unique.into_iter().map(Value::Time).collect())
            }
            (from, to) => Err(ValueError::Reversed(Value::Time(from), Value::Time(to))),
        },
    }
}

impl Variant {
    /// Returns the overrides in the form that the loader accepts.
    pub fn override_strings(&self) -> Vec<(Path, String)> {
        self.overrides.iter().map(|(path, value)| (path.clone(), value.to_string())).collect()
    }

    /// Returns the TOML that applies this variant, grouped by table.
    pub fn toml(&self) -> String {
        let mut tables: Vec<(String, Vec<String>)> = Vec::new();
        for (path, value) in &self.overrides {
            let keys: Vec<String> = path.0.iter().filter_map(toml_key).collect();
            let Some((key, table)) = keys.split_last() else { continue };
            let line = match value {
                Value::Count(count) => format!("{key} = {count}"),
                Value::Time(time) => format!("{key} = \"{}\"", time.literal()),
            };
            let table = table.join(".");
            match tables.iter_mut().find(|(existing, _)| *existing == table) {
                Some((_, lines)) => lines.push(line),
                None => tables.push((table, vec![line])),
            }
        }
        let tables = tables.into_iter().map(|(table, lines)| format!("[{table}]\n{}\n", lines.join("\n")));
        tables.collect::<Vec<_>>().join("\n")
    }
}

fn toml_key(segment: &Segment) -> Option<String> {
    let Segment::Key(key) = segment else { return None };
    let plain = !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'));
    // Names have been validated as plain, so only a dot can require quoting.
    Some(if plain { key.clone() } else { format!("{key:?}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> File {
        let text = "[daemon]\nname = \"x\"\nmode = \"auto\"\nstate = \"sqlite:x\"\nsocket = \"x\"\nshutdown_grace = \"1s\"\n\
            [probes.api]\nfall = 4\ntcp = { address = \"a:1\" }\n[probes.\"db.main\"]\ntcp = { address = \"b:1\" }\n\
            [scenarios.outage]\nseverity = \"P0\"\nwhen = \"api\"\nconfirm_for = \"30s\"\nrto = \"5m\"\n";
        toml::from_str(text).expect("a file")
    }

    fn names(text: &str) -> Vec<String> {
        Sweep::parse(text, &file()).expect("good").variants(&file()).into_iter().map(|variant| variant.name).collect()
    }

    #[test]
    fn ranges_and_lists_make_their_product() {
        assert_eq!(
            names("fall=2..3,confirm_for=10s|30s"),
            [
                "fall 2, confirm_for 10s",
                "fall 2, confirm_for 30s",
                "fall 3, confirm_for 10s",
                "fall 3, confirm_for 30s",
            ]
        );
        assert_eq!(names("interval=1s..10s").len(), 5, "1, 2, 3, 5, 10");
        assert_eq!(names("interval=1500ms..4s"), ["interval 1s 500ms", "interval 2s", "interval 3s", "interval 4s"]);
        assert_eq!(names("fall=2|2..3|9"), ["fall 2", "fall 3", "fall 9"]);
    }

    #[test]
    fn override_is_applied_wherever_it_would_be_shadowed() {
        let variant = |text: &str| Sweep::parse(text, &file()).expect("good").variants(&file()).remove(0);
        assert_eq!(variant("fall=2").toml(), "[defaults.probe]\nfall = 2\n\n[probes.api]\nfall = 2\n");
        let both = variant("db.main.fall=5,fall=2,interval=3s,outage.confirm_for=1m");
        let expected = "[defaults.probe]\nfall = 2\ninterval = \"3s\"\n\n[probes.api]\nfall = 2\n\n\
                        [probes.\"db.main\"]\nfall = 5\n\n[scenarios.outage]\nconfirm_for = \"1m\"\n";
        assert_eq!(both.toml(), expected);
        assert!(both.toml().parse::<toml::Table>().is_ok());
        assert_eq!(variant("fall=2,api.fall=7").toml(), "[defaults.probe]\nfall = 2\n\n[probes.api]\nfall = 7\n");
    }

    #[test]
    fn invalid_sweeps_are_reported() {
        let error_of = |text: &str| Sweep::parse(text, &file()).expect_err("wrong").to_string();
        assert_eq!(error_of("fal=2"), "--sweep: there is no parameter `fal`: did you mean `fall`?");
        assert_eq!(error_of("apo.fall=2"), "--sweep: the configuration has no probe `apo`: did you mean `api`?");
        assert!(error_of("outge.confirm_for=2s").ends_with("no scenario `outge`: did you mean `outage`?"));
        assert_eq!(error_of("fall=6..2"), "--sweep: fall: 6 is more than 2");
        assert!(error_of("fall=0").contains("not a whole number from 1"));
        assert!(error_of("interval=5").contains("is not a duration"), "{}", error_of("interval=5"));
        assert!(error_of("fall").contains("has no values"));
        assert!(error_of("fall=2,fall=3").contains("`fall` is there twice"));
        assert_eq!(
            error_of("fall=1..30,rise=1..20"),
            "--sweep: these are 600 variants (30 × 20), at most 500 are tried: leave some values out"
        );
    }
}
