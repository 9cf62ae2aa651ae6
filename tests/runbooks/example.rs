//! An example's folder and its loaded configuration.

use std::path::{Path, PathBuf};
use std::process::Command;

use failoverd::config::{LoadOptions, Loaded, load};
use kernel::model::{Plan, Step};
use serde_json::Value;

/// An example with a `failoverd.toml`.
pub struct Example {
    pub dir: PathBuf,
    pub loaded: Loaded,
    /// The output of `failoverd expand`: no templates or lists, but `run_plan` is not inlined yet.
    expanded: Value,
    /// Its files as they are written, the one that overrides the other first.
    written: Vec<Value>,
}

/// Returns the folder of a shipped example.
pub fn example_dir(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples").join(name)
}

impl Example {
    /// Loads the example as the daemon would.
    pub fn load(dir: PathBuf) -> Self {
        let file = dir.join("failoverd.toml");
        let loaded = load(&LoadOptions::file_only(&file)).unwrap_or_else(|diagnostics| panic!("{diagnostics}"));
        let mut expand = Command::new(env!("CARGO_BIN_EXE_failoverd"));
        let output = expand.arg("expand").arg("--config").arg(&file).output().expect("failoverd expand");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let parse = |text: &str| toml::from_str::<Value>(text).expect("TOML");
        let expanded = parse(&String::from_utf8_lossy(&output.stdout));
        let texts = [dir.join("conf.d/runbook.toml"), file].map(std::fs::read_to_string);
        let written = texts.iter().flatten().map(|text| parse(text)).collect();
        Self { dir, loaded, expanded, written }
    }

    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.dir.join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
    }

    pub fn plan(&self, name: &str) -> Option<&Plan> {
        self.loaded.settings.plan(&name.into())
    }

    /// Returns the value of a key such as `severities.P0.rto`, which may be a default.
    pub fn value(&self, key: &str) -> Option<Value> {
        let pointer = format!("/{}", key.replace('.', "/"));
        let find = |tree: &Value| tree.pointer(&pointer).filter(|value| !value.is_null()).cloned();
        let with_defaults = || find(&serde_json::to_value(&self.loaded.file).expect("JSON"));
        find(&self.expanded).or_else(|| self.written.iter().find_map(find)).or_else(with_defaults)
    }

    /// Returns the plan itself and each plan that includes it, with the prefix that its steps have there.
    pub fn uses_of(&self, plan: &str) -> Vec<(&Plan, String)> {
        let mut uses: Vec<(&Plan, String)> = self.plan(plan).map(|plan| (plan, String::new())).into_iter().collect();
        for caller in &self.loaded.settings.plans {
            for (name, step) in self.expanded["plans"][caller.name.as_str()]["steps"].as_object().into_iter().flatten()
            {
                if step["run_plan"]["plan"] == plan {
                    uses.push((caller, format!("{name}.")));
                }
            }
        }
        uses
    }

    /// Returns the steps that do the work of a written step, in each plan that has them. Steps that only gather
    /// others are left out, because they are done even if all of those are skipped.
    pub fn steps_of(&self, plan: &str, step: &str) -> Vec<(&Plan, &Step)> {
        let mut steps = Vec::new();
        for (plan, prefix) in self.uses_of(plan) {
            let name = format!("{prefix}{step}");
            let is_part = |step: &&Step| {
                let rest = step.name.as_str().strip_prefix(name.as_str());
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.')) && does_work(step)
            };
            steps.extend(plan.steps.iter().filter(is_part).map(|step| (plan, step)));
        }
        steps
    }
}

/// Returns false for a step that only gathers others.
pub fn does_work(step: &Step) -> bool {
    !matches!(step.work, kernel::model::Work::Gather { .. })
}
