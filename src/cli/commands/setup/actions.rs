//! `failoverd actions`: the reference of all actions, generated from their code.

use std::fmt::Write as _;

use serde::Serialize;
use serde_json::Value;

use crate::cli::exit::{Failure, not_found, print, print_json};
use crate::cli::reference::{
    Field, Rows, Section, fields, new_table, optional_key_schema, parameter_rows, parameter_table, resolve_ref,
    summary_list, table_text, unwrap_paragraphs,
};
use providers::registry::actions::{KINDS, find_kind};
use providers::{Kind, Output};

/// The reference page of one action.
#[derive(Debug, Serialize)]
struct Page {
    /// The action's name, as `family.verb`.
    name: &'static str,
    /// A one-line summary.
    about: String,
    /// The full description.
    text: String,
    /// The required permissions. `None` if they depend on the parameters.
    needs: Option<String>,
    parameters: Vec<Field>,
    /// The outputs that later steps can use.
    outputs: &'static [Output],
}

/// The built-in actions, which make no external call, with their summaries.
const BUILTIN_ACTIONS: [(&str, &str); 5] = [
    ("verify.probe", "Waits until a named probe is up."),
    ("approval", "Waits for an approval."),
    ("task", "A manual task, with a deadline and reminders."),
    ("wait", "Waits for a fixed time."),
    ("run_plan", "The steps of another plan."),
];

/// Runs `failoverd actions [NAME]`.
///
/// # Errors
/// Returns a [`Failure`] if there is no such action.
pub(crate) fn run(json: bool, name: Option<&str>) -> Result<(), Failure> {
    let schema = crate::config::schema();
    match name {
        None if json => print_json(&KINDS.iter().map(|kind| action_page(&schema, kind)).collect::<Vec<_>>()),
        None => print(&format_list()),
        Some(name) => {
            let builtin = BUILTIN_ACTIONS
                .iter()
                .find(|(kind, _)| *kind == name)
                .map(|(kind, about)| builtin_page(&schema, kind, about));
            let page = builtin.or_else(|| find_kind(name).map(|kind| action_page(&schema, kind)));
            let names = KINDS.iter().map(|kind| kind.name).chain(BUILTIN_ACTIONS.iter().map(|(kind, _)| *kind));
            let page = page.ok_or_else(|| not_found("action", name, names))?;
            if json { print_json(&page) } else { print(&format_page(&page)) }
        }
    }
}

/// Runs `failoverd actions --permissions`.
pub(crate) fn print_permissions(json: bool) -> Result<(), Failure> {
    let schema = crate::config::schema();
    let pages: Vec<Page> = KINDS.iter().map(|kind| action_page(&schema, kind)).collect();
    if json {
        let entries = pages.iter().map(|page| (page.name.to_owned(), page.needs.clone().into()));
        return print_json(&entries.collect::<serde_json::Map<String, Value>>());
    }
    let mut table = new_table(&["action", "needs"]);
    for page in &pages {
        table.add_row([page.name, page.needs.as_deref().unwrap_or("see its page")]);
    }
    print(&(table_text(&table) + "\n"))
}

fn format_list() -> String {
    let table = summary_list(KINDS.iter().map(|kind| (kind.name, kind.about)).chain(BUILTIN_ACTIONS));
    format!("{table}\n\n`failoverd actions NAME` shows its parameters, when it counts as done, and its permissions.\n")
}

fn action_page(schema: &Value, kind: &Kind) -> Page {
    let parameters = parameter_schema(schema, kind.name).unwrap_or(&Value::Null);
    let mut text = unwrap_paragraphs(parameters["description"].as_str().unwrap_or_default());
    let (needs, outputs) = ((kind.needs)(), kind.outputs);
    if let Some(needs) = &needs {
        let _ = write!(text, "\n\nIt needs {needs}.");
    }
    Page { name: kind.name, about: kind.about.to_owned(), text, needs, parameters: fields(schema, parameters), outputs }
}

/// Builds the page of a built-in action.
fn builtin_page(schema: &Value, kind: &'static str, about: &str) -> Page {
    let shape = parameter_schema(schema, kind).unwrap_or(&Value::Null);
    let parameters = fields(schema, shape);
    let key = kind.split_once('.').map_or(kind, |(key, _)| key);
    let described = if parameters.is_empty() { &schema["$defs"]["Step"]["properties"][key] } else { shape };
    let text = unwrap_paragraphs(described["description"].as_str().unwrap_or_default());
    Page { name: kind, about: about.to_owned(), text, needs: None, parameters, outputs: &[] }
}

/// Returns the schema of an action's parameters, found by family and then verb.
fn parameter_schema<'a>(schema: &'a Value, kind: &str) -> Option<&'a Value> {
    let Some((family, verb)) = kind.split_once('.') else { return optional_key_schema(schema, "Step", kind) };
    let verbs = optional_key_schema(schema, "Step", family)?["oneOf"].as_array()?;
    let parameters = verbs.iter().find_map(|alternative| alternative["properties"].get(verb))?;
    Some(resolve_ref(schema, parameters))
}

/// Returns the manual's sections for all actions.
pub(crate) fn sections() -> Vec<Section> {
    let schema = crate::config::schema();
    let builtin = BUILTIN_ACTIONS.iter().map(|(name, about)| vec![format!("`{name}`"), (*about).to_owned()]);
    let provider_rows = KINDS.iter().map(|kind| vec![format!("`{}`", kind.name), kind.about.to_owned()]);
    let rows = provider_rows.chain(builtin).collect();
    let mut sections =
        vec![Section::new("All actions".into(), String::new(), vec![Rows { columns: vec!["action", ""], rows }])];
    sections.extend(KINDS.iter().map(|kind| {
        let page = action_page(&schema, kind);
        let output = |output: &Output| {
            vec![format!("`{}`", output.name), output.meaning.to_owned(), format!("`{}`", output.sample)]
        };
        let outputs =
            Rows { columns: vec!["output", "meaning", "for example"], rows: page.outputs.iter().map(output).collect() };
        Section::new(format!("`{}`", page.name), page.text, vec![parameter_rows(&page.parameters), outputs])
    }));
    sections
}

fn format_page(page: &Page) -> String {
    let mut text = format!("{}\n  {}\n\n{}\n", page.name, page.about, page.text);
    if !page.parameters.is_empty() {
        let _ = writeln!(text, "\n{}", parameter_table(&page.parameters));
    }
    text.push_str(&format_outputs(page));
    let _ = writeln!(
        text,
        "\nAny value may be given later: {{ param = \"NAME\" }} is a parameter of the plan, {{ step = \"NAME\", \
         output = \"NAME\" }} an output of an earlier step."
    );
    text
}

/// Formats the outputs that later steps can use.
fn format_outputs(page: &Page) -> String {
    let has_named_outputs = page.parameters.iter().any(|field| field.name == "outputs");
    if page.outputs.is_empty() {
        return if has_named_outputs {
            "\nIts outputs are those that `outputs` names.\n".to_owned()
        } else {
            String::new()
        };
    }
    let mut table = new_table(&["output", "meaning", "for example"]);
    for output in page.outputs {
        table.add_row([output.name, output.meaning, output.sample]);
    }
    let (first, table) = (page.outputs[0].name, table_text(&table));
    format!("\nOutputs for later steps ({{ step = \"NAME\", output = \"{first}\" }}):\n{table}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page_of(kind: &'static str) -> Page {
        action_page(&crate::config::schema(), find_kind(kind).expect("there is one"))
    }

    #[test]
    fn page_lists_outputs() {
        insta::assert_snapshot!(format_outputs(&page_of("rds.restore_snapshot")));
        assert!(format_page(&page_of("rds.restore_snapshot")).contains("the snapshot that it was restored from"));
        let json = serde_json::to_value(page_of("eks.wait_cluster")).expect("it is plain data");
        assert_eq!(json["outputs"][0]["name"], "endpoint");
        assert_eq!(json["outputs"][0]["sample"], "https://endpoint.sample.example");
        assert_eq!(format_outputs(&page_of("http.request")), "\nIts outputs are those that `outputs` names.\n");
        assert_eq!(format_outputs(&page_of("kubernetes.scale")), "");
        let with_outputs = KINDS.iter().filter(|kind| !kind.outputs.is_empty()).count();
        assert!(with_outputs >= 16, "an action that hands something on has `OUTPUTS`");
    }

    #[test]
    fn builtin_actions_have_pages() {
        for (kind, about) in BUILTIN_ACTIONS {
            let page = builtin_page(&crate::config::schema(), kind, about);
            assert!(page.text.len() > 10, "{kind}: {}", page.text);
            assert!(format_page(&page).contains(about), "{kind}");
        }
        let names: Vec<String> = builtin_page(&crate::config::schema(), "approval", "")
            .parameters
            .into_iter()
            .map(|field| field.name)
            .collect();
        assert!(names.iter().any(|name| name == "message"), "{names:?}");
    }

    #[test]
    fn page_lists_required_permissions() {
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
        let schema = crate::config::schema();
        for kind in KINDS.iter() {
            let (page, kind) = (action_page(&schema, kind), kind.name);
            assert!(!page.about.is_empty(), "{kind}");
            assert!(page.text.contains(kind), "{kind}: its documentation does not name it: {}", page.text);
            assert!(!page.parameters.is_empty(), "{kind}");
            for field in &page.parameters {
                assert!(!field.about.is_empty() && !field.kind.is_empty(), "{kind} {field:?}");
            }
        }
    }

    #[test]
    fn provider_action_pages_state_their_limits() {
        let is_of_provider = |kind: &Kind| {
            (kind.calls_aws)()
                || ["kubernetes.", "velero.", "cloudflare."].iter().any(|prefix| kind.name.starts_with(prefix))
        };
        let schema = crate::config::schema();
        for kind in KINDS.iter().filter(|kind| is_of_provider(kind)) {
            let text = action_page(&schema, kind).text;
            let disclaimers = ["Not guaranteed: ", "does not guarantee", "Neither guarantees"];
            assert!(disclaimers.iter().any(|phrase| text.contains(phrase)), "{}: {text}", kind.name);
        }
    }

    #[test]
    fn page_shows_readable_type_names() {
        let schema = crate::config::schema();
        let page = action_page(&schema, find_kind("http.request").expect("there is one"));
        let kind = |name: &str| page.parameters.iter().find(|field| field.name == name).map(|field| field.kind.clone());
        assert_eq!(kind("status").as_deref(), Some("list of integer"));
        assert_eq!(kind("url").as_deref(), Some("text or secret"));
        assert_eq!(kind("headers").as_deref(), Some("table of text or secret"));
        assert!(page.parameters.iter().any(|field| field.name == "url" && field.required));
    }
}
