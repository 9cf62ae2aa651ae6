//! A configuration that is being put together. Whatever comes from outside is quoted, or made a plain name.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use kernel::model::{HumanDuration, text};

/// As a string of TOML.
pub(crate) fn quoted(value: &str) -> String {
    toml::Value::from(text::line(value).as_ref()).to_string()
}

/// What a probe asks.
pub(crate) struct Target {
    /// Its lines of TOML.
    pub(crate) lines: String,
    pub(crate) region: Option<String>,
}

impl Target {
    pub(crate) fn http(url: &str, region: Option<&String>) -> Self {
        Self { lines: format!("http = {{ url = {} }}", quoted(url)), region: region.cloned() }
    }
}

#[derive(Default)]
pub(crate) struct Draft {
    pub(crate) rto: HumanDuration,
    /// What was found, and what could not be found out.
    pub(crate) found: Vec<String>,
    pub(crate) open: Vec<String>,
    pub(crate) probes: usize,
    names: BTreeSet<String>,
    tables: String,
    suggestions: String,
}

impl Draft {
    /// A plain name that nothing else has.
    fn name(&mut self, wanted: &str) -> String {
        let words: Vec<&str> =
            wanted.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
        let plain =
            if words.is_empty() { "target".to_owned() } else { format!("{:.48}", words.join("-").to_lowercase()) };
        let mut all = [plain.clone()].into_iter().chain((2..).map(|number| format!("{plain}-{number}")));
        all.find(|name| self.names.insert(name.clone())).unwrap_or_default()
    }

    /// Adds a probe, and gives its name.
    pub(crate) fn probe(&mut self, name: &str, target: &Target) -> String {
        let name = self.name(name);
        let region = target.region.as_ref().map(|region| format!("region = {}\n", quoted(region))).unwrap_or_default();
        let _ = write!(self.tables, "\n[probes.{name}]\n{region}{}\n", target.lines);
        self.probes += 1;
        name
    }

    /// Adds a scenario: all of these probes are down.
    pub(crate) fn scenario(&mut self, name: &str, down: &[String], backup: Option<String>) {
        let name = self.name(&format!("{name}-outage"));
        let when = match &down.iter().map(|probe| format!("\"{probe} is down\"")).collect::<Vec<_>>()[..] {
            [one] => one.clone(),
            all => format!("{{ all = [{}] }}", all.join(", ")),
        };
        let requires =
            backup.map(|probe| format!("requires = [\"{probe} is up\"]   # else there is nothing to fail over to\n"));
        let _ = write!(
            self.tables,
            "\n[scenarios.{name}]\nseverity = \"P1\"\nwhen = {when}\n{}confirm_for = \"30s\"\nrto = \"{}\"\n#plan = \"failover\"\n",
            requires.unwrap_or_default(),
            self.rto
        );
    }

    /// Adds a table as a comment: whether it is wanted, only a person knows.
    pub(crate) fn suggest(&mut self, table: &str, name: &str, why: &str, line: &str) {
        let name = self.name(name);
        let _ = write!(self.suggestions, "\n# {}\n#[{table}.{name}]\n#{line}\n", text::line(why));
    }

    pub(crate) fn step(&mut self, name: &str, why: &str, line: &str) {
        self.suggest("plans.failover.steps", name, why, line);
    }

    /// `head`: the tables that come before the probes.
    pub(crate) fn text(&self, head: &str) -> String {
        let open: String = self.open.iter().map(|line| format!("# - {}\n", text::line(line))).collect();
        format!(
            "# Written by `failoverd init`. After an edit: `failoverd check --explain`, then reload the daemon.\n#\n\
             # Not found out:\n{open}\n[daemon]\nmode = \"alert-only\"   # changes nothing; later: approve, then auto\n{head}{}{}",
            self.tables, self.suggestions
        )
    }
}
