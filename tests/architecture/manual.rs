//! Rules for the README and the pages of the manual.

use std::collections::BTreeSet;
use std::path::Path;

use regex::Regex;

/// Pages that released files name. They only lead to their successors, so the index leaves them out.
const MOVED: [&str; 12] = [
    "actions.md",
    "first-standby.md",
    "manual-override.md",
    "plans.md",
    "postgresql-agent.md",
    "postgresql-routine.md",
    "quorum.md",
    "scenarios.md",
    "second-faults.md",
    "several-daemons.md",
    "single-sign-on.md",
    "targets.md",
];

/// Returns the link anchor of a heading. A heading that was renamed begins with `<a id="…"></a>`, for links from outside.
fn heading_anchor(heading: &str) -> String {
    let heading = heading.rsplit("</a>").next().unwrap_or(heading);
    let allowed = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    allowed.collect::<String>().to_lowercase().replace(' ', "-")
}

#[test]
fn readme_is_short_and_manual_has_no_dead_links() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut pages = vec![root.join("README.md")];
    for dir in ["docs", "docs/procedures", "docs/reference"] {
        let entries = std::fs::read_dir(root.join(dir)).unwrap().map(|entry| entry.unwrap().path());
        pages.extend(entries.filter(|path| path.is_file()));
    }
    assert!(pages.len() > 10, "the manual was not found");
    let readme = std::fs::read_to_string(&pages[0]).unwrap();
    assert!(readme.lines().count() <= 120, "README.md is one screen: what is more belongs on a page of docs/");
    let index = std::fs::read_to_string(root.join("docs/README.md")).unwrap();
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
        if let Ok(name) = page.strip_prefix(root.join("docs")) {
            let name = name.display().to_string();
            let needs_entry = name != "README.md" && !MOVED.contains(&name.as_str());
            assert!(!needs_entry || index.contains(&format!("({name})")), "docs/README.md does not name {name}");
        }
    }
    assert!(dead.is_empty(), "{dead:#?}");
    for name in MOVED {
        assert!(pages.contains(&root.join("docs").join(name)), "released files name docs/{name}");
    }
}

/// The example's own test file shows that it works.
#[test]
fn readme_shows_the_ten_line_example() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let example = std::fs::read_to_string(root.join("config/examples/shop.toml")).unwrap();
    let readme = std::fs::read_to_string(root.join("README.md")).unwrap();
    assert_eq!(example.lines().count(), 10);
    assert!(readme.contains(&format!("```toml\n{example}```")), "README.md differs from config/examples/shop.toml");
}

#[test]
fn pages_and_alert_rules_name_sections_of_the_on_call_page() {
    let page = crate::read("docs/on-call.md");
    let sections: BTreeSet<String> =
        page.lines().filter_map(|line| line.strip_prefix("## ")).map(heading_anchor).collect();
    let find = |pattern: &str, text: &str| -> Vec<String> {
        Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
    };
    let of_pages = find(r#"=> "([a-z-]*)","#, &crate::read("src/daemon/delivery/on_call.rs"));
    assert_eq!(BTreeSet::from_iter(of_pages), sections);

    let rules = crate::read("deploy/prometheus/alerts.yml");
    let of_rules = find(r#"manual: "file:///usr/share/doc/failoverd/on-call.md#(.*)""#, &rules);
    assert_eq!(of_rules.len(), rules.matches("- alert:").count(), "a rule names no section");
    assert!(of_rules.iter().all(|section| sections.contains(section)), "{of_rules:?}");
}
