//! Groups discovered resources into declared services: by the load balancer that leads to them, and by their names.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use model::{HumanDuration, text};

/// Words that say what a resource is or where it runs, and not which service it belongs to.
const GENERIC_WORDS: &str = "alb amazonaws api app asg aurora backup cache central cluster com database db default dr \
    dualstack east elb eu example global internal io lb main mysql net nlb north org pg postgres primary prod \
    production rds redis replica secondary service south stack standby svc us web west www";

/// The parts that no database can tell of, for an application on the user's own servers.
const OWN_SERVERS: &str = r#"# TODO: How is the application started and stopped? Leave this out if it always runs in both regions.
# compute.process.via = ["/usr/bin/ssh", "-F", "/etc/failoverd/ssh/config", "app.{region}.example"]
# compute.process.start = ["sudo systemctl start app"]
# compute.process.stop = ["sudo systemctl stop app"]
# compute.process.status = ["systemctl is-active app"]
# compute.process.active_only = true
# TODO: How do users reach it? If it finds its database by a name too, give that to the database as `record.dns`.
# traffic.dns = { server = "ns.example", zone = "example", name = "app.example", record = "CNAME", values = ["app.{region}.example"], key_name = "failoverd", key = { file = "/etc/failoverd/dns.key" } }
"#;

/// A resource that exists in both regions.
pub(crate) struct DiscoveredPart {
    /// The key of a declaration, such as `database.rds`.
    pub key: &'static str,
    /// The name in the primary region.
    pub name: String,
    /// The entries of the part's inline table, as TOML.
    pub entries: String,
    /// The CloudFormation stack of its resource in the backup region.
    pub standby_stack: Option<String>,
    /// What a person must answer first. The part is then written as a comment.
    pub question: Option<String>,
}

impl DiscoveredPart {
    pub(super) fn new(key: &'static str, name: &str, entries: String) -> Self {
        Self { key, name: name.to_owned(), entries, standby_stack: None, question: None }
    }

    fn as_comment(&self) -> String {
        format!("# {} = {{ {} }}\n", self.key, text::escape_line(&self.entries))
    }
}

/// A load balancer, with the names that lead to it and the compute behind it.
pub(super) struct EntryPoint {
    /// The DNS name of the load balancer in the primary region.
    pub balancer: String,
    pub names: Vec<String>,
    pub standby_stack: Option<String>,
    /// The value of `health`, as TOML.
    pub health: Option<String>,
    pub parts: Vec<DiscoveredPart>,
}

/// A service of the draft.
pub(super) struct DraftService<'a> {
    pub name: String,
    words: BTreeSet<String>,
    /// The value of `health`, as TOML.
    health: Option<&'a str>,
    pub parts: Vec<&'a DiscoveredPart>,
    /// The databases that may be its own, if nothing shows which.
    candidates: Vec<&'a DiscoveredPart>,
}

/// The health checks that the user gave.
pub(super) struct DraftHealth {
    /// The host in the primary region.
    pub host: String,
    /// The value of `health`, as TOML.
    pub value: String,
}

/// Splits a name at other characters than letters and digits, and where a capital follows a small letter.
pub(super) fn distinctive_words(name: &str) -> BTreeSet<String> {
    let is_distinctive = |word: &String| {
        word.starts_with(|c: char| c.is_ascii_alphabetic()) && !GENERIC_WORDS.split(' ').any(|generic| generic == word)
    };
    let mut spaced = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && spaced.ends_with(|c: char| c.is_ascii_lowercase()) {
            spaced.push(' ');
        }
        spaced.push(letter);
    }
    spaced.split(|c: char| !c.is_ascii_alphanumeric()).map(str::to_ascii_lowercase).filter(is_distinctive).collect()
}

/// Returns the only service that shares the most words with `name`. One word that every name has, such as that of the
/// company, is not enough: half of the service's words must occur.
fn best_match(services: &[DraftService<'_>], name: &str) -> Option<usize> {
    let words = distinctive_words(name);
    let shared = |service: &DraftService<'_>| service.words.intersection(&words).count();
    let most = services.iter().map(shared).max().filter(|most| *most > 0)?;
    only(services, |service| shared(service) == most).filter(|best| 2 * most >= services[*best].words.len())
}

/// Returns the position of the service that passes a test, if no other does.
fn only(services: &[DraftService<'_>], test: impl Fn(&DraftService<'_>) -> bool) -> Option<usize> {
    let mut passing = (0..services.len()).filter(|position| test(&services[*position]));
    passing.next().filter(|_| passing.next().is_none())
}

/// Returns the service whose database stands behind an entry: the one in its stack, the one with its name, or the only
/// one of an account that has no other entry.
fn owner_of(services: &[DraftService<'_>], entry: &EntryPoint, is_only_entry: bool) -> Option<usize> {
    let is_in_stack =
        |part: &&DiscoveredPart| part.standby_stack.is_some() && part.standby_stack == entry.standby_stack;
    let by_name = entry.names.iter().chain(&entry.standby_stack).find_map(|name| best_match(services, name));
    let owner = only(services, |service| service.parts.iter().any(is_in_stack)).or(by_name);
    owner.or_else(|| only(services, |_| is_only_entry)).filter(|owner| services[*owner].has("database."))
}

/// Returns the services, and the parts that belong to none. Databases whose names have the same words are one service.
pub(super) fn group<'a>(
    parts: &'a [DiscoveredPart],
    entries: &'a [EntryPoint],
    health: Option<&'a DraftHealth>,
) -> (Vec<DraftService<'a>>, Vec<&'a DiscoveredPart>) {
    let (databases, others): (Vec<_>, Vec<_>) = parts.iter().partition(|part| part.key.starts_with("database."));
    let mut services: Vec<DraftService<'a>> = Vec::new();
    for &part in &databases {
        let words = distinctive_words(&part.name);
        match services.iter_mut().find(|service| !words.is_empty() && service.words == words) {
            Some(service) => service.parts.push(part),
            None => services.push(DraftService { parts: vec![part], ..DraftService::named(&part.name, &part.name) }),
        }
    }
    let mut unassigned = Vec::new();
    let owners: Vec<_> = entries.iter().map(|entry| owner_of(&services, entry, entries.len() == 1)).collect();
    let is_free = |position: &usize| !owners.contains(&Some(*position));
    let free: Vec<_> =
        (0..services.len()).filter(is_free).flat_map(|position| services[position].parts.clone()).collect();
    for (entry, owner) in entries.iter().zip(&owners) {
        let name = &entry.names[0];
        let service = match owner {
            Some(owner) => &mut services[*owner],
            // A service without a database needs a health check.
            None if entry.health.is_none() => {
                unassigned.extend(&entry.parts);
                continue;
            }
            None => {
                let service = DraftService { candidates: free.clone(), ..DraftService::named(name, name) };
                services.push(service);
                let last = services.len() - 1;
                &mut services[last]
            }
        };
        service.health = service.health.or(entry.health.as_deref());
        service.parts.extend(&entry.parts);
    }
    if let Some(DraftHealth { host, value }) = health {
        match only(&services, |_| true).or_else(|| best_match(&services, host)) {
            Some(owner) => services[owner].health = Some(value),
            None => services.push(DraftService { health: Some(value), ..DraftService::named("service", host) }),
        }
    }
    let is_in_entry = |part: &DiscoveredPart| {
        entries.iter().flat_map(|entry| &entry.parts).any(|other| (other.key, &other.name) == (part.key, &part.name))
    };
    for part in others.into_iter().filter(|part| !is_in_entry(part)) {
        match best_match(&services, &part.name) {
            Some(owner) => services[owner].parts.push(part),
            None => unassigned.push(part),
        }
    }
    (services, unassigned)
}

/// Keeps the services to which a name leads. The databases to which no name leads may be theirs too, such as a cache.
pub(super) fn keep_reached_by(services: &mut Vec<DraftService<'_>>, name: &str) {
    let without_name = services.iter().filter(|service| !service.has("traffic.")).flat_map(|service| &service.parts);
    let unclaimed: Vec<_> = without_name.copied().filter(|part| part.key.starts_with("database.")).collect();
    services.retain(|service| service.is_reached_by(name));
    for service in services {
        service.candidates.clone_from(&unclaimed);
    }
}

impl DraftService<'_> {
    /// Creates a service that the words of `known_as` are matched with.
    fn named(name: &str, known_as: &str) -> Self {
        let words = distinctive_words(known_as);
        Self { name: name.to_owned(), words, health: None, parts: Vec::new(), candidates: Vec::new() }
    }

    /// Renders the table of the service. `regions` is a TOML list.
    pub(super) fn render(&self, regions: &str, rto: HumanDuration, rpo: HumanDuration) -> String {
        let (rto, rpo) = (rto.literal(), rpo.literal());
        let mut table =
            format!("\n[services.{}]\nregions = {regions}   # it runs in the first\nrto = \"{rto}\"\n", self.name);
        if self.has("database.") {
            let is_measured = self.has("database.patroni") || self.is_on_own_servers();
            let note = if is_measured { "" } else { "   # below 3m only with a database login (`url`)" };
            let _ = writeln!(table, "rpo = \"{rpo}\"{note}");
        }
        let _ = match self.health {
            Some(health) => writeln!(table, "health = {health}"),
            None => writeln!(table, "# health = \"https://api.{{region}}.example/health\""),
        };
        let mut keys: Vec<&str> = Vec::new();
        let (complete, open): (Vec<&DiscoveredPart>, Vec<_>) =
            self.parts.iter().partition(|part| part.question.is_none());
        for part in &complete {
            if !keys.contains(&part.key) {
                keys.push(part.key);
            }
        }
        for key in keys {
            let of_kind = complete.iter().filter(|part| part.key == key);
            let _ = match &of_kind.map(|part| format!("{{ {} }}", part.entries)).collect::<Vec<_>>()[..] {
                [only] => writeln!(table, "{key} = {only}"),
                several => writeln!(table, "{key} = [\n  {},\n]", several.join(",\n  ")),
            };
        }
        for part in open {
            let _ = write!(
                table,
                "# TODO: {}\n{}",
                text::escape_line(part.question.as_deref().unwrap_or_default()),
                part.as_comment()
            );
        }
        if !self.candidates.is_empty() {
            table.push_str(if self.has("database.") {
                "# TODO: Does it use one of these too? Then remove its `#`.\n"
            } else {
                "# TODO: Which database is its own? Move that here with `rpo`, and remove the database's service.\n"
            });
            table.extend(self.candidates.iter().map(|part| part.as_comment()));
        }
        if self.has("database.postgres") || self.has("database.mysql") {
            table.push_str(OWN_SERVERS);
        } else if !self.has("traffic.") {
            table.push_str(
                "# traffic.route53 = { zone = \"Z…\", name = \"api.example\", target = \"lb.{region}.example\" }\n",
            );
        }
        table
    }

    /// True if the service has a part whose key starts with `tier`.
    pub(super) fn has(&self, tier: &str) -> bool {
        self.parts.iter().any(|part| part.key.starts_with(tier))
    }

    fn is_on_own_servers(&self) -> bool {
        ["database.postgres", "database.mysql", "database.redis"].iter().any(|key| self.has(key))
    }

    /// True if a line of the service is marked for a person.
    pub(super) fn has_todo(&self) -> bool {
        !self.candidates.is_empty() || self.parts.iter().any(|part| part.question.is_some())
    }

    /// True if this name leads to the service.
    pub(super) fn is_reached_by(&self, name: &str) -> bool {
        self.parts.iter().any(|part| part.key.starts_with("traffic.") && part.name == name)
    }

    pub(super) fn has_health(&self) -> bool {
        self.health.is_some()
    }
}

/// Renders the parts that belong to no service as a comment.
pub(super) fn render_unassigned(parts: &[&DiscoveredPart]) -> String {
    match parts.iter().map(|part| part.as_comment()).collect::<String>() {
        lines if lines.is_empty() => lines,
        lines => format!("\n# These exist in both regions. Move each into the service that it belongs to.\n{lines}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_joins_a_service_only_if_its_name_is_unambiguous() {
        let part = |key, name: &str| DiscoveredPart::new(key, name, String::new());
        let parts = [
            part("database.rds", "acme-orders-db"),
            part("database.elasticache", "acme-orders-cache"),
            part("database.rds", "acme-billing"),
            part("compute.ecs", "prod/orders-api"),
            part("compute.autoscaling", "acme-web"),
            part("traffic.route53", "billing.acme.com"),
            part("traffic.route53", "api.example.com"),
        ];
        let (services, unassigned) = group(&parts, &[], None);
        let names =
            |parts: &[&DiscoveredPart]| parts.iter().map(|part| part.name.as_str()).collect::<Vec<_>>().join(" ");
        assert_eq!(names(&services[0].parts), "acme-orders-db acme-orders-cache prod/orders-api");
        assert_eq!(names(&services[1].parts), "acme-billing billing.acme.com");
        assert_eq!(names(&unassigned), "acme-web api.example.com");
    }
}
