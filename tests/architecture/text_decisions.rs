//! The kernel decides by types. It does not look into a requester's text, a name or a message to learn what it means.
//!
//! The check is syntactic: it finds every place that takes a text apart or compares it with a fixed one.

use std::collections::BTreeSet;

use syn::visit::{self, Visit};
use syn::{BinOp, Expr, Item, Lit, Pat};

use crate::modules::{Crate, is_test_only};
use crate::{assert_none, read};

/// The modules and functions that may inspect text, by what they read. None of it says what a run is for or why it
/// ended.
const READERS: [(&str, &[&str]); 7] = [
    ("the bytes of the earlier formats", &["model::legacy"]),
    (
        "what a user wrote in the configuration or in a command",
        &[
            "engine::commands::access::tokens::create_token",
            "engine::commands::declared::declare",
            "engine::commands::moves::lookup::require_failover_target",
            "model::execution::schedule::parse_week_time",
            "model::response::slo::from_str",
            "model::syntax",
            "model::template",
            "model::text",
            "model::time::from_str",
            "model::time::parse_time",
            "model::execution::schedule::expand_shorthand",
        ],
    ),
    (
        "an identifier with a grammar of its own: an ID, an identity, an address, a zone, a path",
        &[
            "decide::approval::event::shown_request",
            "journal::anchor",
            "journal::state::id_counters::record",
            "journal::state::values::template_context",
            "model::access",
            "model::execution::drill::is_or_comes_from",
            "model::execution::plan",
            "model::execution::target",
            "model::execution::touch",
            "model::ids",
            "model::response::alert::is_many",
            "model::response::alert::owner",
            "model::settings::sort_key",
            "model::token",
            "plan::layout::is_in",
            "plan::parts::new",
            "report::part_names",
            "report::protection::is_alert_open",
            "report::readiness::dependency_proof::is_in_regions",
            "run::parameters::is_within",
            "wording::names",
            "run::steps::delegate::provider",
        ],
    ),
    (
        "the documented name of a parameter or an output",
        &[
            "decide::regions::source::discards",
            "engine::commands::moves::reprotect::check_reprotect",
            "journal::state::values::is_disposable",
            "journal::state::values::makes_copy",
            "decide::regions::saved_writes::from_run",
        ],
    ),
    (
        "the documented kind of an action",
        &[
            "decide::placement::observe::fences::only_makes_read_only",
            "plan::application::standby_needs_writer",
            "model::execution::action_facts::released_ttl",
            "model::execution::router_check",
            "run::steps::begin::approved_restores",
            "report::readiness::findings::defer_created_resources",
            "run::guards::failed_fence::failed_fence",
        ],
    ),
    (
        "a view or a sentence, only to word another one",
        &[
            "model::settings::is_generated",
            "report::incident::summary",
            "report::view::probe::has_cause",
            "report::view::probe::health_for_its_role",
            "report::run_schedule",
            "report::view::run::reason_for_holdup",
            "report::view::stopped",
        ],
    ),
    ("the JSON of an effect, to compare it with a recording", &["engine::recording::replay::remove_prose"]),
];

/// Methods that take a text apart, whatever their argument is.
const AFFIX_METHODS: [&str; 6] =
    ["starts_with", "ends_with", "strip_prefix", "strip_suffix", "split_once", "rsplit_once"];

/// Methods that compare or search. Collections have them too, so they count only with a fixed text.
const SEARCH_METHODS: [&str; 8] = ["contains", "find", "rfind", "split", "rsplit", "eq", "ne", "eq_ignore_ascii_case"];

/// Finds the functions of one file that inspect text.
struct Finder<'a> {
    text_constants: &'a BTreeSet<String>,
    function: String,
    found: BTreeSet<String>,
}

impl Finder<'_> {
    fn is_fixed_text(&self, expression: &Expr) -> bool {
        match expression {
            Expr::Lit(literal) => matches!(literal.lit, Lit::Str(_) | Lit::Char(_)),
            Expr::Path(path) => {
                path.path.segments.last().is_some_and(|name| self.text_constants.contains(&name.ident.to_string()))
            }
            Expr::Reference(reference) => self.is_fixed_text(&reference.expr),
            Expr::Array(array) => array.elems.iter().any(|element| self.is_fixed_text(element)),
            Expr::Call(call) => call.args.len() == 1 && self.is_fixed_text(&call.args[0]),
            Expr::MethodCall(call) => call.args.is_empty() && self.is_fixed_text(&call.receiver),
            Expr::Macro(call) => call.mac.path.is_ident("format"),
            _ => false,
        }
    }

    fn report_if(&mut self, inspects_text: bool) {
        if inspects_text {
            self.found.insert(self.function.clone());
        }
    }
}

impl Visit<'_> for Finder<'_> {
    fn visit_item_mod(&mut self, item: &syn::ItemMod) {
        if !is_test_only(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_signature(&mut self, signature: &syn::Signature) {
        self.function = signature.ident.to_string();
    }

    fn visit_expr_method_call(&mut self, call: &syn::ExprMethodCall) {
        let method = call.method.to_string();
        let has_fixed_text = call.args.iter().chain([&*call.receiver]).any(|operand| self.is_fixed_text(operand));
        self.report_if(AFFIX_METHODS.contains(&&*method) || (SEARCH_METHODS.contains(&&*method) && has_fixed_text));
        visit::visit_expr_method_call(self, call);
    }

    fn visit_expr_binary(&mut self, binary: &syn::ExprBinary) {
        let has_fixed_text = self.is_fixed_text(&binary.left) || self.is_fixed_text(&binary.right);
        self.report_if(matches!(binary.op, BinOp::Eq(_) | BinOp::Ne(_)) && has_fixed_text);
        visit::visit_expr_binary(self, binary);
    }

    fn visit_pat(&mut self, pattern: &Pat) {
        self.report_if(match pattern {
            Pat::Lit(literal) => matches!(literal.lit, Lit::Str(_)),
            Pat::Ident(name) => self.text_constants.contains(&name.ident.to_string()),
            _ => false,
        });
        visit::visit_pat(self, pattern);
    }

    /// Most macros take a list of expressions. `matches!` takes one, and then a pattern with an optional guard.
    fn visit_macro(&mut self, call: &syn::Macro) {
        let _other_syntax = call.parse_body_with(|input: syn::parse::ParseStream<'_>| {
            while !input.is_empty() {
                self.visit_expr(&input.parse()?);
                input.parse::<Option<syn::Token![,]>>()?;
                if call.path.is_ident("matches") && !input.is_empty() {
                    self.visit_pat(&Pat::parse_multi_with_leading_vert(input)?);
                    input.parse::<Option<syn::Token![if]>>()?;
                }
            }
            Ok(())
        });
    }
}

/// Returns the names of the constants that hold a text or a list of texts.
fn text_constants<'a>(files: impl IntoIterator<Item = &'a syn::File>) -> BTreeSet<String> {
    fn holds_text(kind: &syn::Type) -> bool {
        match kind {
            syn::Type::Path(path) => path.path.is_ident("str"),
            syn::Type::Reference(reference) => holds_text(&reference.elem),
            syn::Type::Array(array) => holds_text(&array.elem),
            syn::Type::Slice(slice) => holds_text(&slice.elem),
            _ => false,
        }
    }
    let constants = files.into_iter().flat_map(|file| &file.items).filter_map(|item| match item {
        Item::Const(constant) if holds_text(&constant.ty) => Some(constant.ident.to_string()),
        _ => None,
    });
    constants.collect()
}

fn functions_that_inspect_text(file: &syn::File, text_constants: &BTreeSet<String>) -> BTreeSet<String> {
    let mut finder = Finder { text_constants, function: String::new(), found: BTreeSet::new() };
    finder.visit_file(file);
    finder.found
}

#[test]
fn every_way_to_inspect_a_text_is_found() {
    let file = syn::parse_quote! {
        const RESIZER: &str = "failoverd, to resize";
        const KINDS: [&str; 1] = ["dns.update"];
        fn prefix() { by.starts_with(&other) }
        fn literal() { by.as_deref() == Some("schedule") }
        fn constant() { *by != crate::RESIZER }
        fn search() { message.contains("stalled") }
        fn list() { KINDS.contains(&kind) }
        fn arm() { match by { RESIZER => 1, _ => 2 } }
        fn in_matches() { matches!(result.as_str(), "roles recorded" | "sizes recorded" if is_old) }
        fn in_macro() { ensure!(name.ends_with("@reinstate"), "no") }
        fn typed() { purpose == Purpose::Resize && names.contains(&name) && matches!(by, Requester::Daemon) }
        fn writes() { format!("{RESIZER}: {}", "done") }
    };
    let found = Vec::from_iter(functions_that_inspect_text(&file, &text_constants([&file])));
    assert_eq!(found, ["arm", "constant", "in_macro", "in_matches", "list", "literal", "prefix", "search"]);
}

#[test]
fn kernel_decides_by_types_and_not_by_text() {
    let model = Crate::load("src/model").modules.iter();
    let model = model.map(|(path, module)| ([&["model".to_owned()], &path[..]].concat(), module));
    let modules = Crate::load("src/kernel").modules.iter().map(|(path, module)| (path.clone(), module)).chain(model);
    let files: Vec<_> = modules.map(|(path, module)| (path, syn::parse_file(&read(&module.file)).unwrap())).collect();
    let constants = text_constants(files.iter().map(|(_, file)| file));
    let mut places = Vec::new();
    for (module, file) in &files {
        let functions = functions_that_inspect_text(file, &constants);
        places.extend(functions.iter().map(|function| format!("{}::{function}", module.join("::"))));
    }
    let is_within = |place: &str, reader: &str| format!("{place}::").starts_with(&format!("{reader}::"));

    let readers = || READERS.iter().flat_map(|(_, readers)| *readers);
    let decisions = places.iter().filter(|place| !readers().any(|reader| is_within(place, reader)));
    assert_none("these inspect a text; give the fact a field or a variant", decisions.cloned());
    let unused = readers().filter(|reader| !places.iter().any(|place| is_within(place, reader)));
    assert_none("remove these from READERS", unused.map(ToString::to_string));
}

/// The names under which the shell and the providers keep a text for people.
const MESSAGES: [&str; 4] = ["detail", "evidence", "reason", "why"];

/// Finds the functions that search such a text. These crates parse much else that servers and users write.
#[derive(Default)]
struct MessageReaders {
    function: String,
    found: BTreeSet<String>,
}

impl Visit<'_> for MessageReaders {
    fn visit_item_mod(&mut self, item: &syn::ItemMod) {
        if !is_test_only(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    fn visit_signature(&mut self, signature: &syn::Signature) {
        self.function = signature.ident.to_string();
    }

    fn visit_expr_method_call(&mut self, call: &syn::ExprMethodCall) {
        let name = match &*call.receiver {
            Expr::Field(syn::ExprField { member: syn::Member::Named(name), .. }) => Some(name),
            Expr::Path(path) => path.path.get_ident(),
            _ => None,
        };
        let is_search = ["contains", "starts_with", "ends_with"].iter().any(|method| call.method == method);
        if is_search && name.is_some_and(|name| MESSAGES.iter().any(|message| name == message)) {
            self.found.insert(self.function.clone());
        }
        visit::visit_expr_method_call(self, call);
    }
}

#[test]
fn shell_and_providers_decide_nothing_from_their_own_messages() {
    let mut places = BTreeSet::new();
    for (path, module) in ["src", "src/providers"].into_iter().flat_map(|root| Crate::load(root).modules.iter()) {
        let mut finder = MessageReaders::default();
        finder.visit_file(&syn::parse_file(&read(&module.file)).unwrap());
        places.extend(finder.found.iter().map(|function| format!("{}::{function}", path.join("::"))));
    }
    let listed = read("tests/architecture/message_readers.txt");
    let allowed: BTreeSet<_> =
        listed.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect();
    assert_none("these search a message; give the fact a code or a variant", places.difference(&allowed).cloned());
    assert_none("remove these from message_readers.txt", allowed.difference(&places).cloned());
}
