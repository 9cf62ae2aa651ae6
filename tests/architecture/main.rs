//! Rules for the structure of `src/`: the order and the cycles of imports, and what the kernel
//! must not use. The tables in `src/lib.rs` and `src/kernel/lib.rs` define the order of imports.

mod macro_made;
mod manual;
mod modules;
mod prose;
mod public_api;
mod released_shapes;
mod text_decisions;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use modules::{Crate, Segments};

const CRATES: [&str; 4] = ["src", "src/kernel", "src/model", "src/providers"];

/// The crates that decide, without I/O.
const KERNEL: [&str; 2] = ["src/kernel", "src/model"];

/// A type whose methods are spread over more files has more than one job.
const MAX_IMPL_FILES: usize = 8;

/// Paths that would make a decision depend on anything but its events, with the reason.
const BANNED_IN_KERNEL: [(&[&str], &str); 4] = [
    (&["Instant", "SystemTime", "Timestamp::now", "Zoned::now"], "a clock; `now` is an argument"),
    (&["RandomState"], "randomness; derive it from names"),
    (&["std::env", "std::fs", "std::net", "std::process", "std::thread", "std::io"], "I/O; emit an effect"),
    (&["println", "eprintln", "print", "eprint", "dbg"], "output; emit an effect"),
];

/// The kernel may depend only on crates that do no I/O.
const KERNEL_DEPENDENCIES: &str = "base64 cronexpr derive_more failoverd-model jiff lz4_flex minijinja petgraph \
    rustc-hash schemars serde serde-untagged serde_json serde_with sha2 strum thiserror";

#[track_caller]
fn assert_none(message: &str, violations: impl IntoIterator<Item = String>) {
    let violations = Vec::from_iter(violations);
    assert!(violations.is_empty(), "{message}:\n  {}", violations.join("\n  "));
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// Returns the top folder of a module, or its AWS service. The vendors' clients add methods to the SDK's `Clients`, so
/// they count as its folder.
fn folder(module: &Segments) -> String {
    match module.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["aws" | "kubernetes", "client", ..] => "sdk".to_owned(),
        ["aws", service, ..] => format!("aws::{service}"),
        _ => module[0].clone(),
    }
}

/// Returns the sets of nodes that depend on each other.
fn cycles(edges: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    let mut graph = petgraph::Graph::<String, ()>::new();
    let mut nodes = BTreeMap::new();
    for (from, to) in edges {
        let [from, to] = [from, to].map(|name| *nodes.entry(name.clone()).or_insert_with(|| graph.add_node(name)));
        graph.add_edge(from, to, ());
    }
    assert!(nodes.len() > 10, "imports were not found");
    let components = petgraph::algo::tarjan_scc(&graph).into_iter().filter(|nodes| nodes.len() > 1);
    components.map(|nodes| nodes.iter().map(|node| graph[*node].as_str()).collect::<Vec<_>>().join(", ")).collect()
}

#[test]
fn imports_follow_the_order_in_lib_rs() {
    for krate in ["src", "src/kernel"].map(Crate::load) {
        let map = read(krate.dir.join("lib.rs"));
        let rows = map.lines().filter_map(|line| line.strip_prefix("//! | ")?.split('`').nth(1));
        let order: Vec<&str> = rows.collect();
        let rank = |module: &Segments| {
            let rank = order.iter().position(|name| *name == module[0]);
            rank.unwrap_or_else(|| panic!("{} is not in the table of lib.rs", module[0]))
        };
        let upward = krate.dependencies().into_iter().filter(|(from, to)| rank(from) < rank(to));
        let upward = upward.map(|(from, to)| format!("{} uses {}", from.join("::"), to.join("::")));
        assert_none("these modules use one that is listed below them", upward);
    }
}

#[test]
fn files_have_no_import_cycles() {
    for krate in CRATES.map(Crate::load) {
        let edges = krate.dependencies().into_iter().map(|(from, to)| (from.join("::"), to.join("::")));
        assert_none("these files use each other", cycles(edges));
    }
}

#[test]
fn providers_have_no_import_cycles() {
    let providers = Crate::load("src/providers");
    let edges = providers.dependencies().into_iter().map(|(from, to)| (folder(from), folder(to)));
    assert_none("these providers use each other", cycles(edges));
}

#[test]
fn sdk_uses_no_provider() {
    let providers = Crate::load("src/providers");
    let uses = providers.dependencies().into_iter().filter(|(from, to)| from[0] == "sdk" && to[0] != "sdk");
    let uses = uses.map(|(from, to)| format!("{} uses {}", from.join("::"), to.join("::")));
    assert_none("the SDK must know neither a provider nor the loader", uses);
}

#[test]
fn methods_of_a_type_stay_in_few_files_of_one_folder() {
    for krate in CRATES.map(Crate::load) {
        let mut impls: BTreeMap<(&Segments, &String), BTreeSet<&Segments>> = BTreeMap::new();
        for (path, module) in &krate.modules {
            for implemented in &module.impls {
                if let Some(home) = krate.definition(path, implemented) {
                    impls.entry((home, implemented.last().unwrap())).or_default().insert(path);
                }
            }
        }
        assert!(impls.len() > 50, "only {} types were found", impls.len());
        impls.retain(|(home, _), files| {
            files.len() > MAX_IMPL_FILES || files.iter().any(|file| folder(file) != folder(home))
        });
        let scattered = impls.iter().map(|((_, name), files)| format!("{name}: {files:?}"));
        assert_none("the methods of these types are scattered", scattered);
    }
}

#[test]
fn files_say_what_they_hold() {
    let crates = CRATES.map(Crate::load);
    let files = crates.iter().flat_map(|krate| krate.modules.values()).map(|module| &module.file);
    let undocumented = files.filter(|file| !read(file).starts_with("//! "));
    assert_none("these do not start with a comment", undocumented.map(|file| file.display().to_string()));
}

#[test]
fn kernel_uses_no_clock_randomness_io_or_async() {
    let mut violations = Vec::new();
    for module in KERNEL.map(Crate::load).iter().flat_map(|krate| krate.modules.values()) {
        let file = module.file.display();
        violations.extend(module.is_async.then(|| format!("{file}: async; the kernel is synchronous")));
        for path in module.paths.iter().map(|path| format!("::{}::", path.join("::"))) {
            let is_used = |banned: &&str| path.contains(&format!("::{banned}::"));
            let reasons = BANNED_IN_KERNEL.iter().filter(|(banned, _)| banned.iter().any(is_used));
            violations.extend(reasons.map(|(_, reason)| format!("{file}: {}: {reason}", path.trim_matches(':'))));
        }
    }
    assert_none("the kernel must not use", violations);

    let manifests = KERNEL.map(|dir| read(format!("{dir}/Cargo.toml")).parse::<toml::Table>().unwrap());
    let dependencies = manifests.iter().flat_map(|own| own["dependencies"].as_table().unwrap().keys().cloned());
    let unknown = dependencies.filter(|name| !KERNEL_DEPENDENCIES.split(' ').any(|allowed| allowed == name));
    assert_none("add these to KERNEL_DEPENDENCIES if they do no I/O", unknown);
}

/// What may read a probe's results outside `observe`. Each also works for scenarios without `regions`.
const PROBE_READERS: [&str; 8] = [
    "decide::guards::correlate",
    "decide::guards::dependencies",
    "decide::one_way",
    "decide::replication",
    "decide::sizes::region",
    "run::guards",
    "run::pace",
    "run::steps::begin",
];

#[test]
fn placement_reads_probes_only_to_build_the_situation() {
    let kernel = Crate::load("src/kernel");
    let readers = kernel.modules.iter().filter(|(path, module)| {
        let source = read(&module.file);
        path.first().is_some_and(|top| top == "decide" || top == "run")
            && ["Detector", ".detector(", ".detector_at(", ".primary_of("].iter().any(|word| source.contains(word))
    });
    let (inside, mut outside): (Vec<_>, Vec<_>) =
        readers.map(|(path, _)| path.join("::")).partition(|path| path.starts_with("decide::placement::observe"));
    assert!(!inside.is_empty(), "no reader was found");
    outside.retain(|path| !PROBE_READERS.iter().any(|reader| path.starts_with(reader)));
    assert_none("these must ask `decide::placement::observe` instead of a probe", outside);
}

/// The parts of `observe` that record the evidence, or return a whole assessment or alert state.
const WHOLE_OBSERVATIONS: [&str; 3] =
    ["decide::placement::observe", "decide::placement::observe::alert_state", "decide::placement::observe::track"];

#[test]
fn what_acts_on_a_placement_asks_for_no_evidence() {
    let kernel = Crate::load("src/kernel");
    let uses = kernel.dependencies().into_iter().map(|(from, to)| (from.join("::"), to.join("::")));
    let mut uses: Vec<_> = uses
        .filter(|(from, _)| from.starts_with("run::placement"))
        .filter(|(_, to)| to.starts_with("decide::placement::observe") || to.starts_with("detect"))
        .collect();
    assert!(!uses.is_empty(), "no use of the assessment was found");
    uses.retain(|(_, to)| !WHOLE_OBSERVATIONS.contains(&to.as_str()));
    let uses = uses.iter().map(|(from, to)| format!("{from} uses {to}"));
    assert_none("read this in `decide::placement::prepare`, and pass on an `Operation`", uses);
}

/// The detection budget must assume the probe runner's actual concurrency.
#[test]
fn budget_and_probe_runner_agree_on_concurrency() {
    assert_eq!(kernel::plan::MAX_IN_FLIGHT, providers::scheduler::MAX_IN_FLIGHT);
}
