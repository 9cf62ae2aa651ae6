//! `compute.process` of a declared service.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Verb;
use super::observer::{RUNNING, STOPPED};
use crate::sdk::config::SecretText;
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::part::{Change, Part, PartStep, Purpose, Site, Stage, api_probe};

/// A process on machines of your own, which commands start and stop. They run on the daemon's host, as by `exec.run`.
///
/// It is started once the databases take writes. Each command is a list of arguments that no local shell reads.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProcessPart {
    /// The beginning of all three commands, such as `["/usr/bin/ssh", "app.{region}.example"]` (default: none). A command
    /// must begin with the absolute path of a program.
    #[serde(default)]
    via: Vec<String>,
    /// Command that starts it.
    start: Vec<String>,
    /// Command that stops it.
    stop: Vec<String>,
    /// Command that asks whether it runs, as `systemctl is-active` does. Exit code 0 means yes, 1 to 3 mean no, and any
    /// other that it is unknown. It runs every 10 s for each region.
    status: Vec<String>,
    /// Environment variables of the commands. Use a secret reference for a secret value: `{ file = "…" }`.
    #[serde(default)]
    env: BTreeMap<String, SecretText>,
    /// 1 if it also runs in a standby region (default), or 0 if it is stopped there once the clients have left.
    #[schemars(range(max = 1))]
    standby: Option<u32>,
    /// Whether it must run in one region at a time. It is then stopped in the old region before it starts in the new one
    /// (default: only in a failover, if it has `standby = 0` and the first compute part has not).
    active_only: Option<bool>,
}

impl ProcessPart {
    fn step(&self, name: &str, command: &[String], goal: &str) -> Vec<PartStep> {
        let observe = [&[goal.to_owned()], &self.via[..], &self.status].concat();
        let env = Some(&self.env).filter(|env| !env.is_empty());
        let run = json!({ "argv": ([&self.via[..], command].concat()), "observe": observe, "env": env });
        vec![PartStep::of(name, Verb::Run, run)]
    }
}

impl Part for ProcessPart {
    fn probe(site: &Site<'_, Self>) -> Option<Value> {
        let part = site.settings;
        let command = [&[RUNNING.to_owned()], &part.via[..], &part.status].concat();
        Some(api_probe("exec", &json!({ "command": command, "environment": part.env }), None))
    }

    fn steps(stage: Stage, change: &Change<'_, Self>) -> Vec<PartStep> {
        let part = change.scaled_site(stage).settings;
        let is_idle_as_standby = part.standby == Some(0) || part.active_only == Some(true);
        match (stage, change.purpose) {
            (Stage::Grow(_), _) => part.step("start", &part.start, RUNNING),
            // The region goes on serving.
            (Stage::Shrink, Purpose::Restore) => Vec::new(),
            (Stage::Shrink, _) if is_idle_as_standby => part.step("stop", &part.stop, STOPPED),
            _ => Vec::new(),
        }
    }

    fn check(sites: &[Site<'_, Self>], at: &Path, report: &mut Report<'_>) {
        let any = |test: fn(&Self) -> bool| sites.iter().any(|site| test(site.settings));
        for (key, is_empty) in [
            ("start", any(|part| part.start.is_empty())),
            ("stop", any(|part| part.stop.is_empty())),
            ("status", any(|part| part.status.is_empty())),
        ] {
            if is_empty {
                report.error("empty", &at.key(key), "this names no command", "write the command and its arguments");
            }
        }
        if any(|part| part.standby > Some(1)) {
            report.error("wrong_value", &at.key("standby"), "a process runs or does not", "write 0 or 1");
        }
        let is_same = |a: &Self, b: &Self| (&a.via, &a.status, &a.env) == (&b.via, &b.status, &b.env);
        let mut firsts = sites.iter().enumerate();
        if firsts.any(|(index, a)| sites[index + 1..].iter().any(|b| is_same(a.settings, b.settings))) {
            let fix = "put `{region}` into `via`, or write a table by region";
            report.error("same_in_both", at, "two regions have the same `status`, so it asks about one process", fix);
        }
    }
}
