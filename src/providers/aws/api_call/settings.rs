//! Parameters of `aws.call`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::request::AwsRequest;
use crate::sdk::action::metadata::metadata;
use crate::sdk::action::parameters::validate_service;
use crate::sdk::action::requirements::{RequiredPermissions, Requirement};
use crate::sdk::config::diagnostics::report::Report;
use crate::sdk::config::path::Path;
use crate::sdk::config::validators::{is_host, validate_aws_region};
use crate::sdk::config::values::arn::{Arn, Partition};
use crate::{AwsPermission, Parameters};
use model::{EffectKind, HumanDuration, Syntax, Touch};

/// `aws.call` sends one signed request to any AWS API. Done when the answer to `look` matches `done_when`.
///
/// A pattern is a part of the answer. A list in the answer matches if one of its items does. `{ absent = true }`
/// matches what is missing or empty. Answers are never shown, because they can hold secrets.
///
/// AWS does not guarantee that a read shows a write at once. If the answer to `request` is lost and `look` shows no
/// change yet, the request is sent again. No epoch is stored.
/// <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv.html>
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AwsCall {
    /// Region to call. For CloudFront, IAM and Route 53: `us-east-1`.
    pub region: String,
    /// Signing name of the API, such as `events`, `lambda` or `elasticloadbalancing`.
    pub api: String,
    /// Host of the API (default: `API.REGION.amazonaws.com`). It must belong to AWS.
    pub host: Option<String>,
    /// Permissions that the requests need on `touches`, such as `events:EnableRule`.
    pub needs: Vec<String>,
    /// Permissions that AWS does not limit to resources.
    #[serde(default)]
    pub needs_everywhere: Vec<String>,
    /// ARNs of what the request changes.
    pub touches: Vec<String>,
    /// Request that makes the change. It has `target` (JSON APIs), `action` and `version` (query APIs), or `method` and
    /// `path` (REST APIs); and `input`.
    pub request: Box<AwsRequest>,
    /// Request that shows the state: a `GET`, or an operation that begins with `Describe`, `Get` or `List`.
    pub look: Box<AwsRequest>,
    /// Pattern that the answer to `look` matches when the change is complete.
    pub done_when: Map<String, Value>,
    /// Pattern that the response to `look` matches while the change is under way. The request is then not sent again.
    #[serde(default)]
    pub busy_when: Map<String, Value>,
    /// Request that undoes the change. In it, `{ before = "/JSON/pointer" }` is a value of the answer to `look` before
    /// the change. That value is stored in the journal.
    pub undo: Option<Box<AwsRequest>>,
    /// Whether the request creates what `look` asks for, so that "not found" means "not done" (default: false).
    #[serde(default)]
    pub creates: bool,
    /// Kind of change, for the guards: `call` (default), `fence`, `promote`, `route` or `scale`.
    #[serde(default)]
    pub effect: AwsEffect,
    /// Name of the promoted service, for the guard "one promotion per service and epoch". Required for `promote`.
    pub service: Option<String>,
}

/// Kind of change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AwsEffect {
    /// None of the others.
    #[default]
    Call,
    /// Stops writes.
    Fence,
    /// Makes a copy writable.
    Promote,
    /// Moves traffic.
    Route,
    /// Changes capacity.
    Scale,
}

/// An invalid parameter. It is reported by validation, and again when the action is built.
#[derive(Debug, thiserror::Error)]
#[error("`{key}`: {problem}; {fix}")]
pub(super) struct InvalidParameter {
    key: &'static str,
    problem: &'static str,
    fix: &'static str,
}

impl AwsCall {
    fn arns(&self) -> Vec<Arn> {
        self.touches.iter().map(|name| Arn::new(&self.api, &self.region, "", name)).collect()
    }

    /// Returns the invalid parameters.
    pub(super) fn validation_errors(&self) -> Vec<InvalidParameter> {
        let is_word = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        let is_permission =
            |text: &String| text.split_once(':').is_some_and(|(api, verb)| is_word(api) && is_word(verb));
        let partition = Partition::for_region(&self.region);
        let suffixes = [partition.suffix, partition.dual_stack_suffix()].map(|suffix| format!(".{suffix}"));
        let is_aws_host = |host: &String| is_host(host) && suffixes.iter().any(|suffix| host.ends_with(suffix));
        let permissions: Vec<&String> = self.needs.iter().chain(&self.needs_everywhere).collect();
        let rules = [
            (is_word(&self.api), "api", "this is not the name of an API", "write it like `events`"),
            (is_word(&self.region), "region", "this is not a region", "write it like `us-west-2`"),
            (self.host.iter().all(is_aws_host), "host", "signed requests go to AWS only", "leave it out"),
            (
                !permissions.is_empty() && permissions.into_iter().all(is_permission),
                "needs",
                "these are not permissions",
                "write them like `events:EnableRule`",
            ),
            (!self.touches.is_empty(), "touches", "the resource that is changed is not named", "write its ARN"),
            (
                self.look.is_read_only(),
                "look",
                "this may change something, and is sent in dry runs too",
                "use a `GET`, or `Describe…`, `Get…` or `List…`",
            ),
            (!self.done_when.is_empty(), "done_when", "every answer would count as done", "write a part of the answer"),
            (
                (self.effect == AwsEffect::Promote) == self.service.is_some(),
                "effect",
                "`promote` and `service` go together",
                "write both, or neither",
            ),
        ];
        let requests = [("request", Some(&self.request)), ("look", Some(&self.look)), ("undo", self.undo.as_ref())];
        let request_errors = requests
            .into_iter()
            .filter_map(|(key, request)| Some((key, "this is not a request", request?.protocol().err()?)));
        request_errors
            .chain(rules.into_iter().filter(|rule| !rule.0).map(|(_, key, problem, fix)| (key, problem, fix)))
            .map(|(key, problem, fix)| InvalidParameter { key, problem, fix })
            .collect()
    }
}

impl RequiredPermissions for AwsCall {
    // There is no way to know whether the API is served only from its own region.
    const REGIONAL: bool = false;
    const NEEDS: &'static [Requirement<Self>] = &[Requirement::aws_declared(|call| {
        let need =
            |action: &String, on| AwsPermission { action: action.clone(), on, condition: None, dispensable: false };
        let scoped = call.needs.iter().map(|action| need(action, Some(call.arns())));
        scoped.chain(call.needs_everywhere.iter().map(|action| need(action, None))).collect()
    })];
}

impl Parameters for AwsCall {
    metadata!(estimate = HumanDuration::secs(30));

    fn effect(&self) -> EffectKind {
        match self.effect {
            AwsEffect::Call => EffectKind::Call,
            AwsEffect::Fence => EffectKind::Fence,
            AwsEffect::Promote => EffectKind::Promote,
            AwsEffect::Route => EffectKind::Route,
            AwsEffect::Scale => EffectKind::Scale,
        }
    }

    fn service(&self) -> Option<String> {
        self.service.clone()
    }

    fn region(&self) -> Option<String> {
        Some(self.region.clone())
    }

    fn makes(&self) -> bool {
        self.creates
    }

    fn target(&self) -> String {
        format!("{} {} on {}", self.api, self.request.operation(), self.touches.join(", "))
    }

    fn touches(&self) -> Vec<Touch> {
        self.arns().iter().map(Arn::touch).collect()
    }

    fn syntax(&self, pointer: &str) -> Option<Syntax> {
        ["/request/path", "/look/path", "/undo/path"].contains(&pointer).then_some(Syntax::Url)
    }

    fn check(&self, at: &Path, report: &mut Report<'_>) {
        validate_aws_region(report, &at.key("region"), &self.region);
        validate_service(report, at, self.service.as_deref());
        for InvalidParameter { key, problem, fix } in self.validation_errors() {
            report.error("bad_call", &at.key(key), problem, fix);
        }
        for (index, name) in self.touches.iter().enumerate().filter(|(_, name)| Arn::parse(name).is_none()) {
            report.error(
                "bad_call",
                &at.key("touches").index(index),
                format!("{name:?} is not an ARN"),
                "write `arn:aws:…`",
            );
        }
    }
}
