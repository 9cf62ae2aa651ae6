//! Gives a first standby the login rules of its primary, and names those that it will lack. It never gets wider ones.

use std::fmt;
use std::fs;
use std::io::Write;
use std::time::Instant;

use serde::Deserialize;

use crate::postgres::client::Session;
use crate::sdk::action::phases::READ_TIMEOUT;
use crate::sdk::clients::Failure;
use crate::sdk::readiness::logins::Network;

/// The rules in their order. <https://www.postgresql.org/docs/current/view-pg-hba-file-rules.html>
const RULES: &str = "SELECT type AS kind, array_to_string(database, ',') AS databases, \
    array_to_string(user_name, ',') AS users, concat_ws(' ', address, netmask) AS address, auth_method AS method, \
    options IS NULL AND array_to_string(database || user_name, '') ~ '^[[:alnum:]_+.-]+$' AS is_plain \
    FROM pg_hba_file_rules WHERE error IS NULL";

/// A line of `pg_hba.conf`.
#[derive(Debug, Deserialize)]
struct Rule {
    kind: String,
    databases: String,
    users: String,
    /// An address and its mask, or a host's name. It is empty in a `local` rule.
    address: String,
    method: String,
    /// False if it has options, which may hold a secret or name a local file, or names that need quotes.
    is_plain: bool,
}

impl Rule {
    fn network(&self) -> Option<Network> {
        let (address, mask) = self.address.split_once(' ')?;
        Some(Network::with_mask(address.parse().ok()?, mask.parse().ok()?))
    }

    /// True if it matches each login that `other` matches.
    fn covers(&self, other: &Self) -> bool {
        // The keyword `all` does not match a connection for replication.
        let has_databases =
            self.databases == other.databases || (self.databases == "all" && other.databases != "replication");
        (&self.kind, &self.address) == (&other.kind, &other.address)
            && has_databases
            && (self.users == other.users || self.users == "all")
    }

    /// False only if no connection can come from the origins of both.
    fn may_overlap(&self, other: &Self) -> bool {
        match (self.network(), other.network()) {
            (Some(own), Some(other)) => own.contains(other.address) || other.contains(own.address),
            _ => (self.kind == "local") == (other.kind == "local"),
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = [&self.kind, &self.databases, &self.users, &self.address, &self.method];
        f.write_str(
            &words.map(String::as_str).into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "),
        )
    }
}

/// Appends the primary's rules to the server's own, which therefore win. Returns what the owner should know.
pub(super) async fn copy_rules(primary: &Session, own: &Session) -> Result<Vec<String>, Failure> {
    let deadline = Instant::now() + READ_TIMEOUT;
    let wanted: Vec<Rule> = primary.query_all(RULES, deadline).await?;
    let existing: Vec<Rule> = own.query_all(RULES, deadline).await?;
    let (copied, left_out) = choose_rules(&wanted, &existing);
    let mut notes = Vec::new();
    if !copied.is_empty() {
        let path = own.query_value("SELECT current_setting('hba_file')", deadline).await?;
        let lines: String = copied.iter().map(|rule| format!("{rule}\n")).collect();
        let append = || {
            let mut file = fs::OpenOptions::new().append(true).open(&path)?;
            file.write_all(format!("\n# Copied from the primary by failoverd\n{lines}").as_bytes())?;
            file.sync_all()
        };
        append().map_err(|error| Failure::refused(format!("cannot write {path}: {error}")))?;
        notes.push(format!("{} login rules of the primary were added to {path}", copied.len()));
    }
    if !left_out.is_empty() {
        let rules: Vec<String> = left_out.iter().map(ToString::to_string).collect();
        notes.push(format!("Add these login rules yourself, if this machine needs them: {}", rules.join("; ")));
    }
    Ok(notes)
}

/// Returns the rules to copy, and those to leave to the owner.
///
/// The first rule that matches a login decides. So a rule is not copied after one for the same origins that was left
/// out: it would admit by password whom the primary asks for a certificate. To leave out `trust` only makes a login
/// stricter. A rule that one of the server's own would hide is left out too, since a copy would have no effect.
fn choose_rules<'a>(wanted: &'a [Rule], existing: &[Rule]) -> (Vec<&'a Rule>, Vec<&'a Rule>) {
    let (mut copied, mut left_out, mut gaps) = (Vec::new(), Vec::new(), Vec::<&Rule>::new());
    for rule in wanted {
        match existing.iter().find(|own| own.covers(rule)) {
            Some(own) if (&own.method, own.is_plain) == (&rule.method, rule.is_plain) => {}
            Some(_) => left_out.push(rule),
            None if rule.method == "trust" => left_out.push(rule),
            None if !rule.is_plain || gaps.iter().any(|gap| gap.may_overlap(rule)) => {
                gaps.push(rule);
                left_out.push(rule);
            }
            None => copied.push(rule),
        }
    }
    (copied, left_out)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each line is `kind user network method`, and networks have 16 bits.
    fn rules(lines: &[&str]) -> Vec<Rule> {
        let rule = |line: &&str| {
            let [kind, users, network, method] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let mask = if network == "0.0.0.0" { network } else { "255.255.0.0" };
            let address = if kind == "local" { String::new() } else { format!("{network} {mask}") };
            let (kind, databases, users, is_plain) = (kind.into(), "all".into(), users.into(), method != "cert");
            Rule { kind, databases, users, address, method: method.into(), is_plain }
        };
        lines.iter().map(rule).collect()
    }

    #[test]
    fn no_rule_is_copied_that_would_admit_more_than_the_primary_and_each_other_is_named() {
        let wanted = rules(&[
            "local hidden - md5",
            "local same - peer",
            "host stricter 10.1.0.0 md5",
            "host monitor 10.1.0.0 trust",
            "host web 10.1.0.0 md5",
            "host pooler 127.0.0.0 md5",
            "host admin 10.1.0.0 cert",
            "host elsewhere 10.2.0.0 md5",
            "host all 0.0.0.0 md5",
        ]);
        let (copied, left_out) = choose_rules(&wanted, &rules(&["local all - peer", "host stricter 10.1.0.0 reject"]));
        let users = |rules: Vec<&Rule>| rules.iter().map(|rule| rule.users.clone()).collect::<Vec<_>>();
        assert_eq!(users(copied), ["web", "pooler", "elsewhere"]);
        assert_eq!(users(left_out), ["hidden", "stricter", "monitor", "admin", "all"]);
    }
}
