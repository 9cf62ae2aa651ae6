//! Tests of the examples that replace real runbooks. Each claim in `runbook.txt` is checked against the configuration
//! and a simulation, and the resulting notices are compared with snapshots. The targets are test doubles that accept
//! every call. The same plans run on real servers in `tests/it/runbooks`.

mod claims;
mod coverage;
mod example;
mod files;
mod handling;
mod operator;
mod readme;
mod runbook;
mod transcripts;

use example::{Example, example_dir};

fn check_claims(name: &str) {
    let example = Example::load(example_dir(name));
    let items = runbook::parse(&example.read("runbook.txt"));
    let problems = claims::false_claims(&example, &items);
    assert!(problems.is_empty(), "{name}/runbook.txt:\n{}", problems.join("\n"));
    readme::check(&example, &items);
}

fn check_files(name: &str) {
    let problems = files::problems(&example_dir(name));
    assert!(problems.is_empty(), "{name}:\n{}", problems.join("\n"));
}

fn check_main_file(name: &str) {
    let dir = tempfile::tempdir().unwrap();
    std::fs::copy(example_dir(name).join("failoverd.toml"), dir.path().join("failoverd.toml")).unwrap();
    let scenarios = Example::load(dir.path().to_owned()).loaded.settings.scenarios;
    assert!(scenarios.iter().any(|scenario| scenario.plan.is_some()), "{name}/failoverd.toml alone recovers nothing");
}

macro_rules! examples {
    ($($name:ident: $folder:literal)+) => { $(
        mod $name {
            #[test]
            fn claims_are_true() {
                crate::check_claims($folder);
            }

            #[test]
            fn files_are_short_and_used() {
                crate::check_files($folder);
            }

            #[test]
            fn main_file_works_alone() {
                crate::check_main_file($folder);
            }

            #[test]
            fn transcripts_match_snapshots() {
                crate::transcripts::check($folder);
            }
        }
    )+ };
}

examples! {
    api_on_kubernetes: "api-on-kubernetes"
    regional_failover: "regional-failover"
    self_managed_servers: "self-managed-servers"
    backup_and_restore: "backup-and-restore"
    tiered_recovery: "tiered-recovery"
}
