//! Tests of the expansion and validation of the plan language.

use std::assert_matches;

use super::*;
use kernel::model::{Arguments, Plan, Reference, RunKind, Step, StepEndKind, StepGuard, Work};

const HEADER: &str = "[daemon]\nname = \"shop\"\n";

fn load_plan(text: &str) -> Plan {
    let loaded = ConfigDir::new(&format!("{HEADER}{text}")).load_ok();
    loaded.settings.plans.into_iter().find(|plan| plan.name.as_str() == "p").expect("there is a plan p")
}

/// Returns `line code: message` for each error. Lines are counted from the end of the header.
fn errors(text: &str) -> Vec<String> {
    let header_lines = HEADER.lines().count();
    ConfigDir::new(&format!("{HEADER}{text}"))
        .errors()
        .iter()
        .filter(|diagnostic| diagnostic.level == Level::Error)
        .map(|diagnostic| format!("{} {}: {}", diagnostic.line - header_lines, diagnostic.code, diagnostic.message))
        .collect()
}

fn step_names(plan: &Plan) -> Vec<&str> {
    plan.steps.iter().map(|step| step.name.as_str()).collect()
}

fn step<'a>(plan: &'a Plan, name: &str) -> &'a Step {
    plan.step(&name.into()).expect("the step is there")
}

#[test]
fn join_takes_a_secret_and_no_other_table() {
    let step_with = |part: &str| {
        format!(
            "[plans.p.steps.s]\nfor_each = [{{ name = 'a', value = {part} }}]\n\
             http.request = {{ url = 'https://x/', headers.authorization.join = ['Bearer ', {part}, {{ item = 'value' }}] }}"
        )
    };
    let plan = load_plan(&step_with("{ env = 'TOKEN' }"));
    let spec = plan.steps.iter().find_map(|step| step.work.action()).unwrap();
    let secret = serde_json::json!({ "env": "TOKEN" });
    assert_eq!(
        spec.params["http"]["request"]["headers"]["authorization"]["join"],
        serde_json::json!(["Bearer ", secret, secret])
    );
    for part in ["{ fiel = '/x' }", "{ file = '/x', env = 'X' }", "{ param = 1 }", "[{ env = 'X' }]", "{}"] {
        let found = errors(&step_with(part));
        assert!(!found.is_empty() && found.iter().all(|error| error.contains("bad_join")), "{part}: {found:?}");
    }
    let found = errors("[plans.p.steps.s]\nexec.run.argv = ['/bin/login', { join = ['--password=', { env = 'X' }] }]");
    assert_matches!(&found[..], [error] if error.starts_with("2 secret_in_argument"));
}

#[test]
fn references_are_kept_and_shown_in_target() {
    let plan = load_plan(
        r#"
[plans.p.parameters.many]
type = "integer"
default = 3
[plans.p.parameters.who]
[plans.p.steps.scale]
kubernetes.scale = { deployment = { join = ["shop/", { param = "who" }] }, replicas = { param = "many" } }
"#,
    );
    let spec = step(&plan, "scale").work.action().unwrap();
    assert_eq!(Reference::find_all(&spec.params).len(), 2);
    assert_eq!(spec.target, "Deployment shop/‹who› to ‹many› replicas");
    let bound = plan.bind(&[("who".to_owned(), "api".into())].into()).unwrap();
    let spec = step(&bound, "scale").work.action().unwrap();
    assert_eq!(spec.params["kubernetes"]["scale"]["deployment"], "shop/api");
    assert_eq!(spec.params["kubernetes"]["scale"]["replicas"], 3);
    assert_eq!(spec.target, "Deployment shop/api to 3 replicas");
    assert_eq!(
        plan.bind(&Arguments::new()).unwrap_err().to_string(),
        "the parameter `who` () is missing: add --set who=…"
    );
}

#[test]
fn service_cannot_depend_on_runtime_value() {
    let text = r#"
[plans.p.parameters.replica]
[plans.p.steps.promote]
rds.promote_read_replica = { region = "us-west-2", instance = { param = "replica" } }
"#;
    let messages = errors(text);
    assert!(messages.len() == 1 && messages[0].contains("‹replica› selects a service"), "{messages:?}");
    load_plan(&text.replace("} }", "}, service = \"shop\" }"));
}

#[test]
fn for_each_expands_and_gathers_minimum() {
    let plan = load_plan(
        r#"
[plans.p.steps.scale]
for_each = [{ name = "payment", n = 10 }, { name = "wallet", n = 8 }]
minimum_success = 1
kubernetes.scale = { deployment = { join = ["pay/", { item = "name" }] }, replicas = { item = "n" } }
[plans.p.steps.tell]
after = ["scale"]
wait = "1s"
"#,
    );
    assert_eq!(step_names(&plan), ["scale.payment", "scale.wallet", "scale", "tell"]);
    let spec = step(&plan, "scale.wallet").work.action().unwrap();
    assert_eq!(spec.target, "Deployment pay/wallet to 8 replicas");
    assert_eq!(step(&plan, "scale.wallet").on_error, kernel::model::OnError::Continue);
    let gather = step(&plan, "scale");
    assert_eq!(gather.work, Work::Gather { of: vec!["scale.payment".into(), "scale.wallet".into()], minimum: 1 });
    assert_eq!(gather.after.len(), 2);
}

#[test]
fn child_plan_expands_with_qualified_names() {
    let plan = load_plan(
        r#"
[plans.tell]
[plans.tell.parameters.what]
[plans.tell.steps.first]
sns.publish = { topic = "arn:aws:sns:us-west-2:123456789012:x", message = "{{ param.what }}" }
[plans.tell.steps.second]
after = ["first"]
when = [{ step = "first", ended = "done" }, { param = "what", is = "it is over" }]
wait = "1s"
[plans.p.steps.before]
wait = "1s"
[plans.p.steps.told]
after = ["before"]
only_in = "graceful"
run_plan = { plan = "tell", with = { what = "it is over" } }
"#,
    );
    assert_eq!(step_names(&plan), ["before", "told.first", "told.second", "told"]);
    let (first, second) = (step(&plan, "told.first"), step(&plan, "told.second"));
    assert_eq!(first.after, ["before".into()]);
    assert_eq!(first.terms.values["what"], "it is over");
    assert_eq!(
        (first.terms.only_in, second.after.as_slice()),
        (Some(RunKind::Graceful), ["told.first".into()].as_slice())
    );
    assert!(second.terms.when.contains(&StepGuard::Step { step: "told.first".into(), ended: StepEndKind::Done }));
    assert!(
        second
            .terms
            .when
            .iter()
            .any(|guard| matches!(guard, StepGuard::Parameter { value, .. } if value == "it is over"))
    );
}

/// Otherwise the run would wait for manual tasks, for days or indefinitely.
#[test]
fn gather_does_not_wait_for_post_recovery_tasks() {
    let text = r#"
[plans.review.steps.count]
post_recovery = true
wait = "1s"
[plans.review.steps.meeting]
post_recovery = true
task = { message = "hold it" }
[plans.mend.steps.mend]
wait = "1s"
[plans.mend.steps.officer]
post_recovery = true
task = { message = "tell the officer" }
[plans.p.steps.then]
run_plan = { plan = "mend" }
[plans.p.steps.only]
after = ["then"]
run_plan = { plan = "review" }
[plans.p.steps.later]
after = ["then"]
post_recovery = true
run_plan = { plan = "review" }
[plans.p.steps.each]
after = ["then"]
post_recovery = true
for_each = ["a", "b"]
task = { message = "once for each" }
"#;
    let plan = load_plan(text);
    let after = |name: &str| -> Vec<String> { step(&plan, name).after.iter().map(ToString::to_string).collect() };
    assert_eq!(after("then"), ["then.mend"], "the recovery waits for nothing that comes after it");
    assert_eq!(after("only"), ["then"], "where there is nothing else to wait for");
    assert_eq!(after("later"), ["later.count"], "but for what is no task");
    assert_eq!(after("each"), ["then"]);
    assert_eq!(after("each.a"), ["then"]);
    let invalid = format!("{text}[plans.p.steps.last]\nafter = [\"then.officer\", \"only\"]\nwait = \"1s\"\n");
    let messages = errors(&invalid);
    assert!(messages.len() == 1 && messages[0].contains("`last` waits for `then.officer`"), "{messages:#?}");
}

#[test]
fn child_plan_evaluates_probe_condition_once() {
    let plan = load_plan(
        r#"
[probes.api]
tcp = { address = "127.0.0.1:9" }
[plans.child.steps.first]
wait = "1s"
[plans.child.steps.then]
after = ["first"]
wait = "1s"
[plans.p.parameters.how]
one_of = ["well", "badly"]
default = "well"
[plans.p.steps.before]
wait = "1s"
[plans.p.steps.go]
after = ["before"]
only_in = "ungraceful"
when = ["api is down", { param = "how", is = "well" }]
run_plan = { plan = "child" }
"#,
    );
    assert_eq!(step_names(&plan), ["before", "go.when", "go.first", "go.then", "go"]);
    let gate = step(&plan, "go.when");
    assert_eq!(gate.work, Work::Gather { of: Vec::new(), minimum: 0 });
    assert_eq!((gate.after[0].as_str(), gate.terms.when.len()), ("before", 2));
    for (name, after) in [("go.first", "go.when"), ("go.then", "go.first")] {
        let terms = &step(&plan, name).terms;
        let gate_done = StepGuard::Step { step: "go.when".into(), ended: StepEndKind::Done };
        assert!(terms.when.contains(&gate_done) && terms.when.len() == 2, "{name}: {:?}", terms.when);
        assert_eq!(terms.only_in, Some(RunKind::Ungraceful));
        assert_eq!(step(&plan, name).after[0].as_str(), after);
    }
    assert_eq!(gate.terms.only_in, Some(RunKind::Ungraceful));
}

#[test]
fn parameter_must_be_in_one_of() {
    let text = |default: &str, value: &str| {
        format!(
            "[plans.p.parameters.how]\none_of = [\"a\", \"b\"]\ndefault = \"{default}\"\n\
             [plans.p.steps.s]\nwhen = {{ param = \"how\", is = \"{value}\" }}\nwait = \"1s\"\n"
        )
    };
    let plan = load_plan(&text("a", "b"));
    let bound = |value: &str| plan.bind(&[("how".to_owned(), value.into())].into());
    assert!(bound("b").is_ok());
    assert_eq!(bound("c").unwrap_err().to_string(), "the parameter `how`: `c` is not one of a, b");
    for (default, value) in [("c", "a"), ("a", "c")] {
        let messages = errors(&text(default, value));
        assert!(messages.len() == 1 && messages[0].contains("`c` is not one of a, b"), "{messages:?}");
    }
    let messages =
        errors("[plans.p.parameters.n]\ntype = \"integer\"\none_of = [\"x\"]\n[plans.p.steps.s]\nwait = \"1s\"\n");
    assert!(messages.len() == 1 && messages[0].contains("wrong_value"), "{messages:?}");
}

#[test]
fn unknown_output_is_reported_with_location() {
    let text = r#"
[plans.p.steps.a]
wait = "1s"
[plans.p.steps.b]
http.request = { url = "https://x.example", headers = { x = { step = "a", output = "endpoint" } } }
[plans.p.steps.c]
after = ["a"]
http.request = { url = "https://x.example", headers = { x = { step = "a", output = "endpoint" } } }
[plans.p.steps.d]
http.request = { url = "https://x.example", headers = { x = { param = "nothing" } } }
[plans.p.steps.e]
http.request = { url = "https://x.example", body = "{{ run.idd }}" }
[plans.p.steps.f]
http.request = { url = "https://x.example", body = "{{ run.id" }
"#;
    let messages = errors(text);
    let assert_error = |line: usize, part: &str| {
        assert!(
            messages.iter().any(|message| message.starts_with(&format!("{line} ")) && message.contains(part)),
            "{line} {part}: {messages:#?}"
        );
    };
    assert_error(5, "`a` is not a step before this one");
    assert_error(8, "`a` has no output `endpoint`");
    assert_error(10, "the plan has no parameter `nothing`");
    assert_error(12, "undefined");
    assert_error(14, "syntax error");
    assert_eq!(messages.len(), 5, "{messages:#?}");
}

#[test]
fn expansion_errors_are_reported_once_with_location() {
    let text = r#"
[plans.p.steps.a]
for_each = []
wait = "1s"
[plans.p.steps.b]
minimum_success = 1
wait = "1s"
[plans.p.steps.c]
for_each = ["x", "y"]
minimum_success = 3
kubernetes.scale = { deployment = "no", replicas = 1 }
[plans.p.steps.d]
run_plan = { plan = "q" }
[plans.p.steps.e]
run_plan = { plan = "nested" }
[plans.nested.steps.a]
run_plan = { plan = "p" }
[plans.p.steps.f]
for_each = ["x"]
wait = "1s"
http.request = { url = "https://x.example", body = { item = "name" } }
[plans.p.steps.g]
http.request = { url = "https://x.example", body = { item = "value" } }
"#;
    let messages = errors(text);
    let assert_error = |line: usize, part: &str| {
        let count = messages
            .iter()
            .filter(|message| message.starts_with(&format!("{line} ")) && message.contains(part))
            .count();
        assert_eq!(count, 1, "{line} {part}: {messages:#?}");
    };
    assert_error(3, "must be a list with at least");
    assert_error(6, "are no items to count");
    assert_error(10, "3 of 2 cannot be required");
    assert_error(11, "does not name a Deployment");
    assert_error(13, "there is no plan `q`");
    assert_error(15, "one level");
    assert_error(19, "has no `name`");
    assert_error(23, "no `for_each`");
}

#[test]
fn parameters_are_typed_and_scenario_plans_need_defaults() {
    let messages = errors(
        r#"
[plans.p.parameters.at]
type = "time"
default = "noon"
[plans.p.parameters.n]
type = "integer"
[plans.p.steps.a]
when = { param = "n", is = "many" }
wait = "1s"
[probes.a]
tcp = { address = "a:1" }
[scenarios.s]
severity = "P1"
when = "a"
confirm_for = "5s"
rto = "5m"
plan = "p"
"#,
    );
    let assert_error = |line: usize, part: &str| {
        assert!(
            messages.iter().any(|message| message.starts_with(&format!("{line} ")) && message.contains(part)),
            "{line} {part}: {messages:#?}"
        );
    };
    assert_error(4, "RFC 3339");
    assert_error(8, "whole number");
    assert_error(17, "this plan cannot start automatically");
}

#[test]
fn fence_requirement_sets_on_error() {
    let text = |fence: &str| {
        format!(
            "\n[plans.p.steps.fence]\nhttp.request = {{ url = \"https://x.example\", effect = \"fence\" }}\n{fence}\n\
             [plans.p.steps.promote]\nafter = [\"fence\"]\nredis.promote = {{ url = \"redis://cache.example\" }}\n"
        )
    };
    assert_eq!(step(&load_plan(&text("fence = \"best-effort\"")), "fence").on_error, kernel::model::OnError::Continue);
    assert_eq!(step(&load_plan(&text("fence = \"required\"")), "fence").on_error, kernel::model::OnError::Park);
    assert_eq!(step(&load_plan(&text("")), "fence").retry, kernel::model::Retry::default(), "no limit of attempts");
    assert!(errors(&text("on_error = \"continue\""))[0].contains("fence_guards_nothing"));
    assert!(
        errors(&text("fence = \"required\"\non_error = \"continue\""))
            .iter()
            .any(|message| message.contains("contradict"))
    );
}

#[test]
fn routing_must_share_conditions_of_its_promotion() {
    let text = |route: &str| {
        format!(
            "\n[plans.p.steps.promote]\nonly_in = \"graceful\"\nredis.promote = {{ url = \"redis://cache.example\" }}\n\
             [plans.p.steps.route]\nafter = [\"promote\"]\n{route}\n\
             route53.upsert_alias = {{ zone = \"Z1\", name = \"a.example\", values = [\"192.0.2.1\"] }}\n"
        )
    };
    assert!(errors(&text("")).iter().any(|message| message.contains("route_before_promotion")));
    load_plan(&text("only_in = \"graceful\""));
}

#[test]
fn destructive_step_requires_approval() {
    let text = |after: &str| {
        format!(
            "\n[plans.p.steps.sure]\napproval = {{ message = \"Really?\" }}\n\
             [plans.p.steps.flush]\n{after}\nredis.flush = {{ url = \"redis://cache.example\" }}\n"
        )
    };
    assert!(errors(&text(""))[0].contains("needs_approval"));
    load_plan(&text("after = [\"sure\"]"));
}

/// A value that is only known at run time does not stop the rest of the plan from being validated.
#[test]
fn rto_is_validated_despite_runtime_values() {
    let text = |rto: &str| {
        format!(
            r#"
[probes.api]
tcp = {{ address = "192.0.2.1:443" }}
[notify.a]
webhook = {{ url = "https://a.shop.example" }}
[notify.b]
webhook = {{ url = "https://b.shop.example" }}
[scenarios.api-down]
severity = "P1"
when = "api"
confirm_for = "10s"
rto = "{rto}"
plan = "p"
[plans.p.parameters.name]
default = "api"
[plans.p.steps.scale]
kubernetes.scale = {{ deployment = {{ join = ["shop/", {{ param = "name" }}] }}, replicas = 3 }}
estimate = "5m"
"#
        )
    };
    let messages = errors(&text("5m"));
    assert_eq!(messages.len(), 1, "{messages:?}");
    assert!(messages[0].contains("rto_out_of_reach"), "{messages:?}");
    assert_eq!(errors(&text("10m")), [""; 0]);
}

#[test]
fn text_that_only_chooses_a_step_should_list_its_values() {
    let warns = |parameter: &str| {
        let step = "[plans.p.steps.a]\nwhen = { param = 'from', is = 'dump' }\nwait = '1s'";
        let codes =
            ConfigDir::new(&format!("{HEADER}[plans.p.parameters.from]\n{parameter}\n{step}")).codes_except(&[]);
        codes.iter().any(|code| code == "parameter_without_values")
    };
    assert!(warns("default = 'dump'") && !warns("one_of = ['dump', 'archive']"));
}
