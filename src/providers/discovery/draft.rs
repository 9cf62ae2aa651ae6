//! Builds a draft configuration. External strings are quoted or reduced to plain names.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::services::{self, DiscoveredPart, DraftHealth, EntryPoint};
use model::{HumanDuration, text};

/// Quotes `value` as a TOML string.
pub fn quoted(value: &str) -> String {
    toml::Value::from(text::escape_line(value).as_ref()).to_string()
}

/// Formats the values of the primary and the backup region as TOML: one text if they are equal, else a table by region.
pub(super) fn by_region(regions: (&str, &str), values: (&str, &str)) -> String {
    let [primary, backup, first, second] = [regions.0, regions.1, values.0, values.1].map(quoted);
    if first == second { first } else { format!("{{ {primary} = {first}, {backup} = {second} }}") }
}

/// The target of a drafted probe.
pub struct ProbeTarget {
    /// The probe's settings, as lines of TOML.
    pub(crate) lines: String,
    pub(crate) region: Option<String>,
}

impl ProbeTarget {
    /// Creates the target of an HTTP probe.
    pub fn http(url: &str, region: Option<&String>) -> Self {
        Self { lines: format!("http = {{ url = {} }}", quoted(url)), region: region.cloned() }
    }
}

/// A Patroni cluster, whose counterpart in the other region may be discovered later.
pub(super) struct DiscoveredCluster {
    pub(super) scope: String,
    pub(super) system_identifier: Option<String>,
    pub(super) is_standby: bool,
    /// The URLs of its members, as a TOML list.
    pub(super) api: String,
}

/// A first configuration, assembled from discovered resources.
#[derive(Default)]
pub struct Draft {
    /// The RTO of the suggested scenarios.
    pub rto: HumanDuration,
    /// The name for the service, if exactly one is found. A DNS name selects the service that it leads to.
    pub service_name: Option<String>,
    /// Summaries of the discovered resources.
    pub summaries: Vec<String>,
    /// Things that could not be determined.
    pub open_questions: Vec<String>,
    /// The number of probes added so far, including imported ones that are commented out.
    pub probe_count: usize,
    names: BTreeSet<String>,
    tables: String,
    /// The name of the declared service of each part, by the name of that part.
    owners: BTreeMap<String, String>,
    suggestions: String,
    pub(super) parts: Vec<DiscoveredPart>,
    entries: Vec<EntryPoint>,
    /// The names that lead to a CDN, and so must stay as they are.
    pub(super) names_behind_cdn: Vec<String>,
    pub(super) patroni_clusters: Vec<DiscoveredCluster>,
}

impl Draft {
    /// True if anything was found from which a service would be declared.
    #[doc(hidden)]
    pub fn has_parts(&self) -> bool {
        !self.parts.is_empty()
    }

    #[doc(hidden)]
    pub fn has_database(&self) -> bool {
        self.parts.iter().any(|part| part.key.starts_with("database."))
    }

    /// Derives a unique plain name from `preferred`.
    fn unique_name(&mut self, preferred: &str) -> String {
        let words: Vec<&str> =
            preferred.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
        let plain =
            if words.is_empty() { "target".to_owned() } else { format!("{:.48}", words.join("-").to_lowercase()) };
        let mut candidates = [plain.clone()].into_iter().chain((2..).map(|number| format!("{plain}-{number}")));
        candidates.find(|name| self.names.insert(name.clone())).unwrap_or_default()
    }

    /// Adds a probe and returns its name.
    pub fn add_probe(&mut self, name: &str, target: &ProbeTarget) -> String {
        let name = self.unique_name(name);
        let region = target.region.as_ref().map(|region| format!("region = {}\n", quoted(region))).unwrap_or_default();
        let _ = write!(self.tables, "\n[probes.{name}]\n{region}{}\n", target.lines);
        self.probe_count += 1;
        name
    }

    /// Adds a scenario whose condition is that all of the `down` probes are down.
    pub fn add_scenario(&mut self, name: &str, down: &[String], backup: Option<String>) {
        let when = match &down.iter().map(|probe| format!("\"{probe} is down\"")).collect::<Vec<_>>()[..] {
            [condition] => condition.clone(),
            conditions => format!("{{ all = [{}] }}", conditions.join(", ")),
        };
        self.add_scenario_when(name, &when, backup);
    }

    /// Adds a scenario whose condition is the TOML value `when`.
    pub(crate) fn add_scenario_when(&mut self, name: &str, when: &str, backup: Option<String>) {
        let name = self.unique_name(&format!("{name}-outage"));
        let requires =
            backup.map(|probe| format!("requires = [\"{probe} is up\"]   # else there is nothing to fail over to\n"));
        let _ = write!(
            self.tables,
            "\n[scenarios.{name}]\nseverity = \"P1\"\nwhen = {when}\n{}confirm_for = \"30s\"\nrto = \"{}\"\n#plan = \"failover\"\n",
            requires.unwrap_or_default(),
            self.rto.literal()
        );
    }

    /// Adds a resource that exists in both regions. `entries` are those of the part's inline table.
    pub(super) fn add_part(&mut self, key: &'static str, name: &str, entries: String) {
        self.parts.push(DiscoveredPart::new(key, name, entries));
    }

    /// Adds a name that leads to a load balancer. Further names of the same one only add their traffic parts.
    pub(super) fn add_entry(&mut self, mut entry: EntryPoint, traffic: DiscoveredPart) {
        if let Some(known) = self.entries.iter_mut().find(|known| known.balancer == entry.balancer) {
            known.names.append(&mut entry.names);
            known.parts.push(traffic);
        } else {
            entry.parts.push(traffic);
            self.entries.push(entry);
        }
    }

    /// Keeps only the service to which the name that the user gave leads, if that is a DNS name.
    fn select_by_name(&mut self, declared: &mut Vec<services::DraftService<'_>>, has_read_names: bool) {
        let given = self.service_name.as_ref().filter(|name| name.contains('.'));
        let Some(name) = given.map(|name| name.trim_end_matches('.').to_lowercase()) else { return };
        if declared.iter().any(|service| service.is_reached_by(&name)) {
            services::keep_reached_by(declared, &name);
        } else if has_read_names && !self.names_behind_cdn.contains(&name) {
            self.open_questions
                .push(format!("What serves {name}: no record of it leads to a load balancer in both regions."));
        }
    }

    /// Declares the services that the discovered resources and the health URLs of the two regions make up.
    pub fn declare_services(&mut self, regions: (&str, &str), health: Option<(&str, &str)>, rpo: HumanDuration) {
        let host = |url| url::Url::parse(url).ok().and_then(|url| url.host_str().map(str::to_owned));
        let health =
            health.map(|urls| DraftHealth { host: host(urls.0).unwrap_or_default(), value: by_region(regions, urls) });
        let (parts, entries) = (std::mem::take(&mut self.parts), std::mem::take(&mut self.entries));
        let (mut declared, unassigned) = services::group(&parts, &entries, health.as_ref());
        self.select_by_name(&mut declared, !entries.is_empty());
        if !self.names_behind_cdn.is_empty() {
            self.open_questions.push(format!(
                "Which origin serves {}. CloudFront stays in front: give it an origin name of your own, which then moves.",
                self.names_behind_cdn.join(", ")
            ));
        }
        match (&mut declared[..], &self.service_name) {
            ([only], Some(name)) => only.name.clone_from(name),
            (services, Some(name)) => {
                self.open_questions.push(format!("Which service is {name}: {} were found.", services.len()));
            }
            (_, None) => {}
        }
        let region_list = format!("[{}, {}]", quoted(regions.0), quoted(regions.1));
        for service in &mut declared {
            service.name = self.unique_name(&service.name);
            self.tables += &service.render(&region_list, self.rto, rpo);
            self.owners.extend(service.parts.iter().map(|part| (part.name.clone(), service.name.clone())));
            self.probe_count += 2;
        }
        self.tables += &services::render_unassigned(&unassigned);
        let mut ask = |applies: fn(&services::DraftService<'_>) -> bool, question: &str, remedy: &str| {
            let names: Vec<&str> =
                declared.iter().filter(|service| applies(service)).map(|s| s.name.as_str()).collect();
            if !names.is_empty() {
                self.open_questions.push(format!("{question} {}. {remedy}", names.join(", ")));
            }
        };
        ask(|service| service.has_todo(), "Some parts of", "See the lines with TODO.");
        ask(|service| !service.has_health(), "How to check", "Add `health`, or only its database is watched.");
        ask(
            |service| !service.has("traffic."),
            "How traffic reaches",
            "Add a `traffic` part, or a failover moves none.",
        );
        ask(|service| service.has("database."), "How much data may be lost in", "Review `rpo`.");
        ask(
            |service| service.has("compute.") || service.has("traffic."),
            "Whether the right parts are in",
            "They were matched by their links, tags and names.",
        );
        if !unassigned.is_empty() {
            let question = format!("Which service {} more parts belong to. They are in a comment.", unassigned.len());
            self.open_questions.push(question);
        }
    }

    /// Returns the declared service that has the part with this name.
    #[doc(hidden)]
    pub fn service_of(&self, part: &str) -> Option<&str> {
        self.owners.get(part).map(String::as_str)
    }

    /// Adds a commented-out table for the operator to review.
    pub fn suggest(&mut self, table: &str, name: &str, reason: &str, line: &str) {
        let name = self.unique_name(name);
        let _ = write!(self.suggestions, "\n# {}\n#[{table}.{name}]\n#{line}\n", text::escape_line(reason));
    }

    pub(crate) fn suggest_step(&mut self, name: &str, reason: &str, line: &str) {
        self.suggest("plans.failover.steps", name, reason, line);
    }

    /// Renders the draft. `head` holds the tables that precede the probes.
    pub fn render(&self, head: &str) -> String {
        let questions: String =
            self.open_questions.iter().map(|line| format!("# - {}\n", text::escape_line(line))).collect();
        format!(
            "# Written by `failoverd init`. After an edit: `failoverd check --explain`, then reload the \
             daemon.\n#\n# Not discovered:\n{questions}\n[daemon]\nmode = \"alert-only\"   # alert-only changes nothing; later: \
             approve, then auto\n{head}{}{}",
            self.tables, self.suggestions
        )
    }
}
