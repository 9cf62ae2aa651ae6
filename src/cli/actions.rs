//! `failoverd actions`: what a step can do, from the code that does it.

use std::fmt::Write as _;

use serde::Serialize;
use serde_json::Value;

use super::exit::{Failure, print, print_json};
use super::pages::{Field, Rows, Section, fields, followed, list_of, parameter_table, parameters, prose, table_of};
use super::show::unknown;
use crate::config::shape::Step;
use crate::services::registry::actions::{KINDS, kind_of};
use crate::services::{ActionConfig, Kind, Output};

/// What one action takes and does.
#[derive(Debug, Serialize)]
struct Page {
    /// `family.verb`.
    name: &'static str,
    /// In one line.
    about: String,
    /// All that there is to say.
    text: String,
    /// What it needs; `None` where that depends on what it is told to do.
    needs: Option<String>,
    /// What it takes.
    parameters: Vec<Field>,
    /// What later steps can use.
    outputs: &'static [Output],
}

/// What a step does without an outside call.
const OWN: [(&str, &str); 5] = [
    ("verify.probe", "A named probe must be Up."),
    ("approval", "A person must say yes."),
    ("task", "A job for a person, with a deadline and reminders."),
    ("wait", "Lets time pass."),
    ("run_plan", "The steps of another plan."),
];

/// `failoverd actions [NAME]`.
///
/// # Errors
/// [`Failure`], where there is no such action.
pub fn actions(json: bool, name: Option<&str>) -> Result<(), Failure> {
    let schema = schemars::schema_for!(ActionConfig).to_value();
    match name {
        None if json => print_json(&KINDS.iter().map(|kind| page(&schema, kind)).collect::<Vec<_>>()),
        None => print(&list()),
        Some(name) => {
            let own = OWN.iter().find(|(kind, _)| *kind == name).map(|(kind, about)| own_page(kind, about));
            let page = own.or_else(|| kind_of(name).map(|kind| page(&schema, kind)));
            let all = KINDS.iter().map(|kind| kind.name).chain(OWN.iter().map(|(kind, _)| *kind));
            let page = page.ok_or_else(|| unknown("action", name, all))?;
            if json { print_json(&page) } else { print(&shown(&page)) }
        }
    }
}

/// `failoverd actions --permissions`.
///
/// # Errors
/// [`Failure`], where it cannot be printed.
pub fn permissions(json: bool) -> Result<(), Failure> {
    let schema = schemars::schema_for!(ActionConfig).to_value();
    let pages: Vec<Page> = KINDS.iter().map(|kind| page(&schema, kind)).collect();
    if json {
        let of = pages.iter().map(|page| (page.name.to_owned(), page.needs.clone().into()));
        return print_json(&of.collect::<serde_json::Map<String, Value>>());
    }
    let mut table = table_of(&["action", "needs"]);
    for page in &pages {
        table.add_row([page.name, page.needs.as_deref().unwrap_or("see its page")]);
    }
    print(&format!("{table}\n"))
}

fn list() -> String {
    let table = list_of(KINDS.iter().map(|kind| (kind.name, kind.about)).chain(OWN));
    format!("{table}\n\n`failoverd actions NAME` tells what it takes, when it counts as done, and what it needs.\n")
}

fn page(schema: &Value, kind: &Kind) -> Page {
    let parameters = parameters_of(schema, kind.name).unwrap_or(&Value::Null);
    let mut text = prose(parameters["description"].as_str().unwrap_or_default());
    let (needs, outputs) = ((kind.needs)(), kind.outputs);
    if let Some(needs) = &needs {
        let _ = write!(text, "\n\nIt needs {needs}.");
    }
    Page { name: kind.name, about: kind.about.to_owned(), text, needs, parameters: fields(schema, parameters), outputs }
}

/// The same of what a step does by itself.
fn own_page(kind: &'static str, about: &str) -> Page {
    let schema = schemars::schema_for!(Step).to_value();
    let (key, below) = kind.split_once('.').map_or((kind, None), |(key, below)| (key, Some(below)));
    let property = &schema["properties"][key];
    // One that may be left out is this or nothing.
    let either = property["anyOf"].as_array().and_then(|of| of.first()).unwrap_or(property);
    let shape = followed(&schema, either);
    let verb = below.and_then(|below| shape["oneOf"].as_array()?.iter().find_map(|one| one["properties"].get(below)));
    let shape = verb.map_or(shape, |verb| followed(&schema, verb));
    let parameters = fields(&schema, shape);
    let described = if parameters.is_empty() { property } else { shape };
    let text = prose(described["description"].as_str().unwrap_or_default());
    Page { name: kind, about: about.to_owned(), text, needs: None, parameters, outputs: &[] }
}

/// The schema of an action's parameters: family, then verb.
fn parameters_of<'a>(schema: &'a Value, kind: &str) -> Option<&'a Value> {
    let mut at = schema;
    for part in kind.split('.') {
        let of = at["oneOf"].as_array()?;
        let found = of.iter().find_map(|one| one["properties"].get(part))?;
        at = followed(schema, found);
    }
    Some(at)
}

/// Every action, for the manual.
pub(super) fn sections() -> Vec<Section> {
    let schema = schemars::schema_for!(ActionConfig).to_value();
    let own = OWN.iter().map(|(name, about)| vec![format!("`{name}`"), (*about).to_owned()]);
    let all = KINDS.iter().map(|kind| vec![format!("`{}`", kind.name), kind.about.to_owned()]);
    let rows = all.chain(own).collect();
    let mut sections =
        vec![Section::new("All actions".into(), String::new(), vec![Rows { columns: vec!["action", ""], rows }])];
    sections.extend(KINDS.iter().map(|kind| {
        let page = page(&schema, kind);
        let output = |output: &Output| {
            vec![format!("`{}`", output.name), output.meaning.to_owned(), format!("`{}`", output.sample)]
        };
        let outputs =
            Rows { columns: vec!["output", "meaning", "for example"], rows: page.outputs.iter().map(output).collect() };
        Section::new(format!("`{}`", page.name), page.text, vec![parameters(&page.parameters), outputs])
    }));
    sections
}

fn shown(page: &Page) -> String {
    let mut text = format!("{}\n  {}\n\n{}\n", page.name, page.about, page.text);
    if !page.parameters.is_empty() {
        let _ = writeln!(text, "\n{}", parameter_table(&page.parameters));
    }
    text.push_str(&handed_on(page));
    let _ = writeln!(
        text,
        "\nAny value may be given later: {{ param = \"NAME\" }} is a parameter of the plan, {{ step = \"NAME\", output = \"NAME\" }} \
         what an earlier step handed on."
    );
    text
}

/// What later steps can use.
fn handed_on(page: &Page) -> String {
    let named = page.parameters.iter().any(|field| field.name == "outputs");
    if page.outputs.is_empty() {
        return if named { "\nIt hands on what `outputs` names.\n".to_owned() } else { String::new() };
    }
    let mut table = table_of(&["output", "meaning", "for example"]);
    for output in page.outputs {
        table.add_row([output.name, output.meaning, output.sample]);
    }
    let first = page.outputs[0].name;
    format!("\nIt hands on, for later steps ({{ step = \"NAME\", output = \"{first}\" }}):\n{table}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page_of(kind: &'static str) -> Page {
        page(&schemars::schema_for!(ActionConfig).to_value(), kind_of(kind).expect("there is one"))
    }

    #[test]
    fn a_page_tells_what_later_steps_can_use() {
        insta::assert_snapshot!(handed_on(&page_of("rds.restore_snapshot")));
        assert!(shown(&page_of("rds.restore_snapshot")).contains("the snapshot that it was restored from"));
        let json = serde_json::to_value(page_of("eks.wait_cluster")).expect("it is plain data");
        assert_eq!(json["outputs"][0]["name"], "endpoint");
        assert_eq!(json["outputs"][0]["sample"], "https://endpoint.sample.example");
        assert_eq!(handed_on(&page_of("http.request")), "\nIt hands on what `outputs` names.\n");
        assert_eq!(handed_on(&page_of("kubernetes.scale")), "");
        let with = KINDS.iter().filter(|kind| !kind.outputs.is_empty()).count();
        assert!(with >= 16, "an action that hands something on has `OUTPUTS`");
    }

    #[test]
    fn what_is_listed_has_a_page() {
        for (kind, about) in OWN {
            let page = own_page(kind, about);
            assert!(page.text.len() > 10, "{kind}: {}", page.text);
            assert!(shown(&page).contains(about), "{kind}");
        }
        let names: Vec<String> = own_page("approval", "").parameters.into_iter().map(|field| field.name).collect();
        assert!(names.iter().any(|name| name == "message"), "{names:?}");
    }

    #[test]
    fn a_page_tells_what_the_action_needs() {
        let needs = |kind| page_of(kind).needs;
        let undo = "`get` and `patch` on `deployments.apps`, and `list` on `replicasets.apps`";
        assert_eq!(needs("kubernetes.rollout_undo").as_deref(), Some(undo));
        assert_eq!(needs("eks.wait_cluster").as_deref(), Some("`eks:DescribeCluster`"));
        assert_eq!(
            needs("s3.fetch").as_deref(),
            Some(
                "`s3:GetObject`, `s3:ListBucket` (with `prefix`) and `kms:Decrypt` on the KMS key of a bucket that has one"
            )
        );
        assert_eq!(needs("http.request"), None);
        assert!(page_of("eks.wait_cluster").text.ends_with("\n\nIt needs `eks:DescribeCluster`."));
    }

    #[test]
    fn every_action_has_a_page_with_all_its_parameters() {
        let schema = schemars::schema_for!(ActionConfig).to_value();
        for kind in KINDS.iter() {
            let (page, kind) = (page(&schema, kind), kind.name);
            assert!(!page.about.is_empty(), "{kind}");
            assert!(page.text.contains(kind), "{kind}: its documentation does not name it: {}", page.text);
            assert!(!page.parameters.is_empty(), "{kind}");
            for field in &page.parameters {
                assert!(!field.about.is_empty() && !field.kind.is_empty(), "{kind} {field:?}");
            }
        }
    }

    #[test]
    fn the_page_of_each_action_of_a_provider_says_what_it_does_not_guarantee() {
        let is_of_provider = |kind: &Kind| {
            (kind.calls_aws)() || ["kubernetes.", "velero.", "cloudflare."].iter().any(|of| kind.name.starts_with(of))
        };
        let schema = schemars::schema_for!(ActionConfig).to_value();
        for kind in KINDS.iter().filter(|kind| is_of_provider(kind)) {
            let text = page(&schema, kind).text;
            let says = ["Not guaranteed: ", "does not guarantee", "Neither guarantees"];
            assert!(says.iter().any(|words| text.contains(words)), "{}: {text}", kind.name);
        }
    }

    #[test]
    fn a_page_tells_types_as_people_say_them() {
        let schema = schemars::schema_for!(ActionConfig).to_value();
        let page = page(&schema, kind_of("http.request").expect("there is one"));
        let kind = |name: &str| page.parameters.iter().find(|field| field.name == name).map(|field| field.kind.clone());
        assert_eq!(kind("status").as_deref(), Some("list of integer"));
        assert_eq!(kind("url").as_deref(), Some("text or secret"));
        assert_eq!(kind("headers").as_deref(), Some("table of text or secret"));
        assert!(page.parameters.iter().any(|field| field.name == "url" && field.required));
    }
}
