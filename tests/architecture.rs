//! Architecture rules, checked on the text of `src/`: the module order (defined by the tables in `src/lib.rs` and
//! `src/kernel/lib.rs`), the maximum file length, the APIs that the kernel must not use, and the modules that may use
//! clients of external services.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

/// Maximum number of lines in a file. Files should stay below 500.
const MAX_FILE_LINES: usize = 600;

/// The modules that may use a client of an external protocol.
const ADAPTERS: [&str; 5] = ["discovery", "clients", "probing", "services", "notify"];

/// Patterns that would make a decision depend on something other than its events, each with an explanation.
const BANNED_IN_KERNEL: [(&str, &str); 8] = [
    (r"\b(Instant|SystemTime)\b|\b(Timestamp|Zoned)::now\b", "a clock; `now` is handed in"),
    (r"\b(rand|fastrand|getrandom)::|RandomState", "randomness; derive it from names"),
    (r"\bstd::env\b|\benv!\(", "the environment; settings are handed in"),
    (r"\bstd::(fs|net|process|thread|io)\b|\bFile::", "the outside; leave through an effect"),
    (r"\btokio\b|\bfutures\b", "a runtime; the kernel is synchronous"),
    (r"\basync\s+(fn|move|\{)|\.await\b", "waiting; the kernel is synchronous"),
    (r"\b(println|eprintln|print|dbg)!", "output; leave through an effect"),
    (r"\btracing::", "logs; leave through an effect"),
];

struct Source {
    path: PathBuf,
    /// The top-level module: `daemon` for `src/daemon/start.rs`, `ports` for `src/ports.rs`.
    module: String,
    /// The lines of the file, with comment lines blanked.
    lines: Vec<String>,
}

/// A workspace crate: its directory relative to the root, and its source files.
struct Package {
    root: &'static str,
    sources: Vec<Source>,
}

fn collect_rust_files(dir: &Path, paths: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect_rust_files(&path, paths);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            paths.push(path);
        }
    }
}

fn load_package(root: &'static str, min_count: usize, excluded: &str) -> Package {
    let base_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join(root);
    let mut paths = Vec::new();
    collect_rust_files(&base_dir, &mut paths);
    paths.retain(|path| !path.starts_with(base_dir.join(excluded)));
    paths.sort();
    assert!(paths.len() > min_count, "{root} was not found");
    Package { root, sources: paths.into_iter().map(|path| read_source(&base_dir, &path)).collect() }
}

fn daemon_package() -> Package {
    load_package("src", 100, "kernel")
}

fn kernel_package() -> Package {
    load_package("src/kernel", 50, "tests")
}

fn read_source(base_dir: &Path, path: &Path) -> Source {
    let relative = path.strip_prefix(base_dir).unwrap();
    let first = relative.components().next().unwrap().as_os_str().to_str().unwrap();
    let text = std::fs::read_to_string(path).unwrap();
    Source {
        module: first.trim_end_matches(".rs").to_owned(),
        path: relative.to_owned(),
        lines: text.lines().map(without_comment).collect(),
    }
}

fn without_comment(line: &str) -> String {
    if line.trim_start().starts_with("//") { String::new() } else { line.to_owned() }
}

impl Package {
    /// Returns the modules in the order of the table in `lib.rs`. Each may use those before it.
    fn module_order(&self) -> Vec<String> {
        let text =
            std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(self.root).join("lib.rs")).unwrap();
        let row = Regex::new(r"^//! \| \[`(\w+)`\] \|").unwrap();
        text.lines().filter_map(|line| row.captures(line)).map(|captures| captures[1].to_owned()).collect()
    }

    /// Returns every line that uses a module listed after its own in the table.
    fn order_violations(&self, uses: impl Fn(&str) -> Vec<String>) -> Vec<String> {
        let order = self.module_order();
        let position_of = |module: &str| order.iter().position(|listed| listed == module);
        let mut violations = Vec::new();
        for source in &self.sources {
            // The crate root may use every module, and `fuzzing` exists only for tests.
            let Some(own_position) = position_of(&source.module) else {
                assert!(
                    ["lib", "main", "fuzzing"].contains(&source.module.as_str()),
                    "{} is not in the table",
                    source.module
                );
                continue;
            };
            for (number, line) in source.lines.iter().enumerate() {
                for module in uses(line)
                    .iter()
                    .filter(|module| position_of(module).is_some_and(|position| position > own_position))
                {
                    violations.push(format!("{}/{}:{}: {module}", self.root, source.path.display(), number + 1));
                }
            }
        }
        violations
    }
}

static SINGLE_IMPORT: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\bcrate::(\w+)").unwrap());
static GROUPED_IMPORT: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\bcrate::\{([^}]*)").unwrap());

/// Returns the modules that a line refers to: `crate::x`, and each of `crate::{x, y::z}`.
fn imported_modules(line: &str) -> Vec<String> {
    let mut modules: Vec<String> = SINGLE_IMPORT.captures_iter(line).map(|captures| captures[1].to_owned()).collect();
    for group in GROUPED_IMPORT.captures_iter(line) {
        let parts = group[1].split(',').map(str::trim);
        modules.extend(parts.filter_map(|part| part.split("::").next()).map(str::to_owned));
    }
    modules
}

fn assert_none(message: &str, violations: &[String]) {
    assert!(violations.is_empty(), "{message}:\n  {}", violations.join("\n  "));
}

#[test]
fn imports_follow_module_order() {
    for (package, module_count) in [(daemon_package(), 19), (kernel_package(), 10)] {
        assert_eq!(
            package.module_order().len(),
            module_count,
            "the table of {}/lib.rs: {:?}",
            package.root,
            package.module_order()
        );
        assert_none("imports that make a circle of folders", &package.order_violations(imported_modules));
    }
}

/// The methods of the kernel's five components are spread over its modules, and a method call needs no import.
#[test]
fn kernel_method_calls_follow_module_order() {
    const COMPONENTS: [&str; 5] = ["Monitor", "Journal", "Decider", "Runs", "Brain"];
    let impl_start = Regex::new(r"^impl (\w+) \{").unwrap();
    let method = Regex::new(r"^    (?:pub(?:\(crate\))? )?fn (\w+)").unwrap();
    let mut kernel = kernel_package();
    // A test of one component may query the whole engine.
    kernel.sources.retain(|source| !source.path.to_string_lossy().ends_with("_tests.rs"));
    let mut methods: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for source in &kernel.sources {
        let mut in_component = false;
        for line in &source.lines {
            if let Some(captures) = impl_start.captures(line) {
                in_component = COMPONENTS.contains(&&captures[1]);
            }
            if let Some(captures) = method.captures(line).filter(|_| in_component) {
                methods.entry(captures[1].to_owned()).or_default().insert(source.module.clone());
            }
        }
    }
    assert!(methods.len() > 200, "only {} methods were found", methods.len());
    let call = Regex::new(r"\b(?:monitor|journal|decider|runs)\.(\w+)\(").unwrap();
    let called = |line: &str| -> Vec<String> {
        let names = call.captures_iter(line).map(|captures| captures[1].to_owned());
        names.filter_map(|name| methods.get(&name)).filter(|modules| modules.len() == 1).flatten().cloned().collect()
    };
    assert_none("calls that make a circle of folders", &kernel.order_violations(called));
}

/// Returns the modules of `src/providers` that each of them uses, excluding tests. A re-export from `providers/lib.rs`
/// counts for the module that defines it.
fn service_dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let sources = daemon_package().sources;
    let word = Regex::new(r"\w+").unwrap();
    let root = sources.iter().find(|source| source.path == Path::new("services/mod.rs")).unwrap().lines.join("\n");
    let mut defining_modules = BTreeMap::new();
    for re_export in Regex::new(r"pub use (\w+)::(?:\w+::)*([^;]+);").unwrap().captures_iter(&root) {
        defining_modules
            .extend(word.find_iter(&re_export[2]).map(|name| (name.as_str().to_owned(), re_export[1].to_owned())));
    }
    let used = Regex::new(r"\bservices::(\w+|\{[^;]*)").unwrap();
    let mut uses: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for source in sources.iter().filter(|source| !source.path.to_string_lossy().contains("tests")) {
        let parts: Vec<&str> = source.path.iter().filter_map(|part| part.to_str()).collect();
        let ["services", module, _, ..] = parts[..] else { continue };
        for captures in used.captures_iter(&source.lines.join("\n")) {
            let names = captures[1].split(',').filter_map(|path| word.find(path)).map(|name| name.as_str());
            let others = names
                .map(|name| defining_modules.get(name).map_or(name, String::as_str))
                .filter(|other| *other != module);
            uses.entry(module.to_owned()).or_default().extend(others.map(str::to_owned));
        }
    }
    uses
}

#[test]
fn service_modules_have_no_cycles() {
    let uses = service_dependencies();
    assert!(uses["velero"].contains("kubernetes") && uses["tcp"].contains("probe"), "imports are not seen: {uses:?}");
    let mut graph = petgraph::Graph::<&str, ()>::new();
    let nodes: BTreeMap<&str, _> = uses.keys().map(|module| (module.as_str(), graph.add_node(module))).collect();
    for (module, others) in &uses {
        let own_node = nodes[module.as_str()];
        graph.extend_with_edges(others.iter().filter_map(|other| Some((own_node, *nodes.get(other.as_str())?))));
        // The registry refers to every module in a macro.
        graph.add_edge(nodes["registry"], own_node, ());
    }
    let cycles = petgraph::algo::tarjan_scc(&graph).into_iter().filter(|component| component.len() > 1);
    let descriptions =
        cycles.map(|component| component.into_iter().map(|node| graph[node]).collect::<Vec<_>>().join(", "));
    assert_none("these folders of src/services use each other", &descriptions.collect::<Vec<_>>());
}

#[test]
fn import_parser_handles_single_and_grouped_imports() {
    assert_eq!(imported_modules("use crate::model::Plan;"), ["model"]);
    assert_eq!(imported_modules("use crate::{model::Plan, daemon};"), ["model", "daemon"]);
    assert_eq!(imported_modules("let x = crate::plan::ancestors(p);"), ["plan"]);
    assert!(imported_modules("let krate = 1; // nothing").is_empty());
}

#[test]
fn no_file_exceeds_line_limit() {
    let packages = [daemon_package(), kernel_package()];
    let long: Vec<String> = packages
        .iter()
        .flat_map(|package| &package.sources)
        .filter(|source| source.lines.len() > MAX_FILE_LINES)
        .map(|source| format!("{}: {} lines, at most {MAX_FILE_LINES}", source.path.display(), source.lines.len()))
        .collect();
    assert_none("take these apart", &long);
}

#[test]
fn kernel_uses_no_clock_randomness_io_or_async() {
    let banned: Vec<(Regex, &str)> =
        BANNED_IN_KERNEL.iter().map(|(pattern, reason)| (Regex::new(pattern).unwrap(), *reason)).collect();
    let mut violations = Vec::new();
    for source in &kernel_package().sources {
        for (number, line) in source.lines.iter().enumerate() {
            for (_, reason) in banned.iter().filter(|(pattern, _)| pattern.is_match(line)) {
                violations.push(format!("{}:{}: {reason}: {}", source.path.display(), number + 1, line.trim()));
            }
        }
    }
    assert_none("the kernel must not use", &violations);
}

#[test]
fn external_clients_stay_in_adapters() {
    let client = Regex::new(
        r"(?:^|[^:\w])(?:::)?(aws_sdk_\w+|aws_config|kube|k8s_openapi|tokio_postgres|tokio_postgres_rustls|redis)::",
    )
    .unwrap();
    assert!(client.is_match("use redis::aio::ConnectionLike;") && !client.is_match("use super::redis::Server;"));
    let mut violations = Vec::new();
    for source in daemon_package().sources.iter().filter(|source| !ADAPTERS.contains(&source.module.as_str())) {
        for (number, line) in source.lines.iter().enumerate() {
            if let Some(captures) = client.captures(line) {
                violations.push(format!("{}:{}: {}", source.path.display(), number + 1, &captures[1]));
            }
        }
    }
    assert_none("clients outside of their adapters", &violations);
}

#[test]
fn every_module_has_a_doc_comment() {
    for package in [daemon_package(), kernel_package()] {
        for module in package.module_order() {
            let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(package.root);
            let paths = [root.join(&module).join("mod.rs"), root.join(format!("{module}.rs"))];
            let path = paths.iter().find(|path| path.exists());
            let text =
                std::fs::read_to_string(path.unwrap_or_else(|| panic!("{module} is in the table only"))).unwrap();
            assert!(text.starts_with("//! "), "{module} has no head that says what lives there");
        }
    }
}

/// The detection budget must assume the probe runner's actual concurrency.
#[test]
fn budget_and_probe_runner_agree_on_concurrency() {
    assert_eq!(kernel::plan::MAX_IN_FLIGHT, providers::sdk::prober::runner::MAX_IN_FLIGHT);
}

/// Patterns of the calls with which actions change external state, each with its minimum number of matches.
const MUTATING_CALLS: [(&str, usize); 14] = [
    (r"signed\.write\(until", 2),
    // AWS: every call matches this pattern. Read-only ones are filtered out by their prefix.
    (r#"aws::call\(\s*"[\w-]+ (?:[A-Z])\w*""#, 20),
    (r"aws::call\(sns::WHAT", 1),
    // Kubernetes: `Cluster::send`, through which every write goes.
    (r"call\(what, until, request\(client\)", 1),
    (r#"query::<Reply>\(connection, (?:&cmd\("EXEC"\)|one)"#, 3),
    (r#"session\s*\.run\((?:&format!\()?"(?:ALTER SYSTEM|COMMIT)"#, 5),
    (r"session\.run\(&statement, until\)", 1),
    (r"let answer = session\.value\(&sql, until\)", 1),
    (r"program\.run\(until|\)\.run\(by|match run\(&program, self\.success", 5),
    (r"tokio::fs::rename\(|tokio::fs::DirBuilder::new\(\)", 2),
    (r"self\.data\.(?:swap|new_folder)\(", 2),
    (r#"send\("http", until|self\.call\(&format!\("cloudflare \{method\}"\)"#, 2),
    (r"dns::exchange\(server, &bytes", 1),
    (r"move \|\| set\(&directory", 1),
];

/// S3: each mutating call must directly follow a permit check, in the same function and with no await in between.
#[test]
fn every_mutating_call_directly_follows_a_permit() {
    let read_only = Regex::new(r#""[\w-]+ (?:Describe|List|Get|Head|Simulate)"#).unwrap();
    let fn_start = Regex::new(r"\bfn \w+").unwrap();
    let mut violations = Vec::new();
    for (pattern, min_count) in MUTATING_CALLS {
        let change = Regex::new(pattern).unwrap();
        let mut match_count = 0;
        for source in daemon_package().sources.iter().filter(|source| source.module == "services") {
            let is_test = source.path.ends_with("tests.rs");
            let text = source.lines.join("\n");
            for captures in
                change.find_iter(&text).filter(|captures| !is_test && !read_only.is_match(captures.as_str()))
            {
                match_count += 1;
                let before = &text[..captures.start()];
                let after = before.rfind("permit()").map(|at| &before[at..]);
                if after.is_none_or(|after| after.contains(".await") || fn_start.is_match(after)) {
                    let line = before.lines().count();
                    violations.push(format!("{}:{line}: {}", source.path.display(), captures.as_str()));
                }
            }
        }
        assert!(
            match_count >= min_count,
            "{pattern} is found {match_count} times, and {min_count} at least before: is it written anew?"
        );
    }
    assert_none("these are called without a permit immediately before", &violations);
}

/// `Cluster::send` checks the permit only if it is given the step's context.
#[test]
fn every_kubernetes_write_is_sent_with_its_context() {
    let write = Regex::new(r"\)\s*\.(?:patch|create|delete|replace)\(").unwrap();
    let sources = daemon_package().sources;
    let text = sources.iter().find(|source| source.path.ends_with("kubernetes/cluster.rs")).unwrap().lines.join("\n");
    let functions = text.split("async fn ").filter(|function| write.is_match(function));
    let (permitted, others): (Vec<&str>, Vec<&str>) =
        functions.partition(|function| function.contains(".send(Some(context),"));
    let names =
        |functions: &[&str]| functions.iter().map(|text| text.split('(').next().unwrap()).collect::<Vec<_>>().join(" ");
    assert_eq!(names(&permitted), "patch create delete");
    assert_eq!(names(&others), "would_patch may", "only a dry run and an access review change nothing");
}

/// Returns the link anchor of a Markdown heading.
fn heading_anchor(heading: &str) -> String {
    let allowed = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    allowed.collect::<String>().to_lowercase().replace(' ', "-")
}

#[test]
fn readme_is_short_and_manual_has_no_dead_links() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut pages = vec![root.join("README.md")];
    for dir in ["docs", "docs/reference"] {
        let entries = std::fs::read_dir(root.join(dir)).unwrap().map(|entry| entry.unwrap().path());
        pages.extend(entries.filter(|path| path.is_file()));
    }
    assert!(pages.len() > 10, "the manual was not found");
    let readme = std::fs::read_to_string(&pages[0]).unwrap();
    assert!(readme.lines().count() <= 120, "README.md is one screen: what is more belongs on a page of docs/");
    let link = Regex::new(r"\]\(([^)\s#]*)#?([^)\s]*)\)").unwrap();
    let mut dead = Vec::new();
    for page in &pages {
        let text = std::fs::read_to_string(page).unwrap();
        for captures in link.captures_iter(&text).filter(|captures| !captures[1].contains("://")) {
            let target = if captures[1].is_empty() { page.clone() } else { page.parent().unwrap().join(&captures[1]) };
            let has_heading = || {
                let text = std::fs::read_to_string(&target).unwrap_or_default();
                text.lines().any(|line| {
                    line.starts_with('#') && heading_anchor(line.trim_start_matches('#').trim()) == captures[2]
                })
            };
            if !target.exists() || (!captures[2].is_empty() && !has_heading()) {
                dead.push(format!("{}: {}", page.display(), &captures[0]));
            }
        }
        let name = page.strip_prefix(root).unwrap().display().to_string();
        assert!(page == &pages[0] || readme.contains(&name), "README.md does not name {name}");
    }
    assert!(dead.is_empty(), "{dead:#?}");
}
