//! Plans: a DAG of steps with one point of no return.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::parameter::{Arguments, BindError, Parameter, bind_parameters};
use super::reference::{self, Reference};
use super::terms::{StepGuard, Terms};
use crate::ids::{ActionKind, PlanHash, PlanName, ProbeName, RegionName, ServiceName, StepName};
use crate::syntax::Syntax;
use crate::time::HumanDuration;

/// A validated plan: step names are unique, `after` refers to steps of this plan, and there is no cycle.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The plan's name.
    pub name: PlanName,
    /// The steps, in source order.
    pub steps: Vec<Step>,
    /// Once this step's intent is journaled, the run can only go forward or stop; nothing is undone.
    pub point_of_no_return: Option<StepName>,
    /// The parameters that the plan takes when it is executed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parameters: Vec<Parameter>,
    /// The recovery-time objective for manual runs of a plan that no scenario refers to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rto: Option<HumanDuration>,
}

impl Plan {
    /// Returns the step with the given name.
    pub fn step(&self, name: &StepName) -> Option<&Step> {
        self.steps.iter().find(|step| step.name == *name)
    }

    /// Returns the plan with all parameters bound to `arguments` or their defaults.
    ///
    /// # Errors
    /// Fails if a parameter is unknown, missing or of the wrong type.
    pub fn bind(&self, arguments: &Arguments) -> Result<Self, BindError> {
        let parameters = bind_parameters(&self.parameters, arguments)?;
        let value = |name: &str| parameters.iter().find(|parameter| parameter.name == name)?.value.clone();
        let mut resolver = |reference: &Reference| match reference {
            Reference::Parameter(name) => value(name).map(Some).ok_or_else(|| BindError::Undeclared(name.clone())),
            Reference::Output { .. } | Reference::Join(_) | Reference::Item(_) => Ok(None),
        };
        let mut steps = self.steps.clone();
        for step in &mut steps {
            let guard_values = step.terms.when.iter_mut().filter_map(|guard| match guard {
                StepGuard::Parameter { value, .. } => Some(value),
                StepGuard::Step { .. } | StepGuard::Holds(_) => None,
            });
            let addresses = step.terms.roles.assigns.iter_mut().map(|server| &mut server.address);
            for value in guard_values.chain(step.terms.values.values_mut()).chain(addresses) {
                *value = reference::substitute("", value, &|_| None, &mut resolver)?;
            }
            if let Work::Action(spec) = &mut step.work {
                for (_, unresolved) in Reference::find_all(&spec.params) {
                    let filled = reference::substitute("", &unresolved.to_value(), &|_| None, &mut resolver)?;
                    let replacement = Reference::from_value(&filled)
                        .map_or_else(|| reference::format_for_target(&filled), |remaining| remaining.to_string());
                    spec.target = spec.target.replace(&unresolved.to_string(), &replacement);
                }
                let filled = reference::substitute(
                    "",
                    &spec.params,
                    &|pointer_path| spec.syntax_at(pointer_path),
                    &mut resolver,
                );
                spec.params =
                    filled.map_err(|error| BindError::InStep { step: step.name.clone(), error: Box::new(error) })?;
            }
        }
        Ok(Self { steps, parameters, ..self.clone() })
    }

    /// Converts parameter values entered as strings to their declared types.
    pub fn parse_arguments(&self, raw: &Arguments) -> Result<Arguments, BindError> {
        let parse_entry = |(name, value): (&String, &serde_json::Value)| {
            let parameter = self.parameters.iter().find(|parameter| parameter.name == *name);
            let value = match (parameter, value.as_str()) {
                (Some(parameter), Some(text)) => {
                    parameter.kind.parse(text).map_err(|reason| BindError::Invalid { name: name.clone(), reason })?
                }
                _ => value.clone(),
            };
            Ok((name.clone(), value))
        };
        raw.iter().map(parse_entry).collect()
    }

    /// Returns the SHA-256 of the plan's JSON. serde writes fields in declaration order and maps sorted, so equal plans
    /// have equal hashes.
    pub fn hash(&self) -> PlanHash {
        // `syntax` is derived from the action, so it must not affect the hash.
        let mut plan = self.clone();
        for step in &mut plan.steps {
            // Earlier releases stored this number when `attempts` was omitted; keep their hash.
            if step.retry.is_unlimited() {
                step.retry.attempts = Retry::FALLBACK_ATTEMPTS;
            }
            if let Work::Action(spec) = &mut step.work {
                spec.syntax.clear();
            }
        }
        let json = serde_json::to_vec(&plan).unwrap_or_default();
        let digest = Sha256::digest(&json);
        PlanHash::new(digest.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
    }
}

/// An action and its position in a plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// The step's name, unique in the plan.
    pub name: StepName,
    /// The steps that must succeed before this one starts.
    pub after: Vec<StepName>,
    /// The work to perform.
    pub work: Work,
    /// The timeout for the whole step, from its first observation to its verification.
    pub timeout: HumanDuration,
    /// The retry policy for a rejected or unfinished apply.
    pub retry: Retry,
    /// The behavior when the step fails.
    pub on_error: OnError,
    /// The expected duration, used until runs and drills have measured it.
    pub estimate: HumanDuration,
    /// The conditions under which the step runs.
    #[serde(default, skip_serializing_if = "Terms::is_default")]
    pub terms: Terms,
}

/// The work of a step. The engine itself performs work that needs no external call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Work {
    /// An action of `src/providers`.
    Action(ActionSpec),
    /// Waits for a fixed time.
    Wait {
        /// The time to wait.
        duration: HumanDuration,
    },
    /// Waits for an operator's approval.
    Approval {
        /// The text of the approval request.
        message: String,
    },
    /// Completes when enough steps of a group have completed.
    Gather {
        /// The steps of the group, which precede this step.
        of: Vec<StepName>,
        /// The number of steps that must complete.
        minimum: usize,
    },
    /// Assigns a manual task to an operator and waits for its completion.
    Task {
        /// The description of the task.
        message: String,
        /// The interval between reminders until the task is done.
        remind: Option<HumanDuration>,
    },
    /// Waits until a probe has been Up for a period, counting only observations started during the step.
    VerifyProbe {
        probe: ProbeName,
        /// The time for which the probe must be continuously Up.
        hold: HumanDuration,
    },
}

impl Work {
    /// Returns the kind as written in the configuration: `rds.promote_read_replica`, `wait`, …
    pub fn kind(&self) -> ActionKind {
        match self {
            Self::Action(spec) => spec.kind.clone(),
            Self::Wait { .. } => "wait".into(),
            Self::Approval { .. } => "approval".into(),
            Self::Gather { .. } => "gather".into(),
            Self::Task { .. } => "task".into(),
            Self::VerifyProbe { .. } => "verify.probe".into(),
        }
    }

    /// Returns the action, if this work needs an external call.
    pub fn action(&self) -> Option<&ActionSpec> {
        match self {
            Self::Action(spec) => Some(spec),
            Self::Wait { .. }
            | Self::Approval { .. }
            | Self::Gather { .. }
            | Self::Task { .. }
            | Self::VerifyProbe { .. } => None,
        }
    }
}

/// An action with its parameters. Secrets are included by reference only.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ActionSpec {
    /// `family.verb`.
    pub kind: ActionKind,
    /// The kind of change, used by the guards.
    pub effect: EffectKind,
    /// The strategy for resolving an unknown outcome.
    pub repeat: Repeat,
    /// A human-readable line that names the target.
    pub target: String,
    /// The service whose writable copy the action moves; `Some` if and only if `effect` is `Promote`.
    pub service: Option<ServiceName>,
    /// The region that the action calls.
    pub region: Option<RegionName>,
    /// The expected duration, used until runs have measured it.
    pub estimate: HumanDuration,
    /// JSON pointers to the entries of `params` that are message templates, rendered when the step starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<String>,
    /// True if the action creates resources that later steps need.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub makes: bool,
    /// True if the call itself does the work (a download, a restore) rather than the remote system. Such a call gets
    /// the whole step timeout, and aborting the run cancels it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub works: bool,
    /// True if the action promotes another copy behind the same address, so clients see no move.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_place: bool,
    /// The syntax of each string that is joined from values, keyed by JSON pointer into `params`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub syntax: BTreeMap<String, Syntax>,
    /// The role to assume for AWS calls.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Box<AwsRole>>,
    /// The parameters of `services::ActionConfig`, as JSON. References to parameters are resolved when the run starts,
    /// and references to outputs of earlier steps when the step starts.
    pub params: serde_json::Value,
}

/// The AWS identity of a step, probe or receiver: a role, a profile, or a role assumed by a profile.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AwsRole {
    /// `arn:aws:iam::123456789012:role/dns`.
    pub arn: Option<String>,
    /// A profile of the shared configuration files.
    pub profile: Option<String>,
    /// The external ID that the role requires, to prevent confused-deputy use. Not a secret.
    pub external_id: Option<String>,
}

impl AwsRole {
    /// Returns a display name such as `role/dns of 123456789012`.
    pub fn name(&self) -> String {
        let Some(arn) = &self.arn else { return format!("profile {}", self.profile.as_deref().unwrap_or_default()) };
        let mut parts = arn.splitn(6, ':').skip(4);
        let account = parts.next().unwrap_or_default();
        format!("{} of {account}", parts.next().unwrap_or_default())
    }

    /// Returns the role's account ID.
    pub fn account(&self) -> &str {
        self.arn.as_deref().and_then(|arn| arn.split(':').nth(4)).unwrap_or_default()
    }
}

impl ActionSpec {
    /// Returns one of the action's own parameters, or null if it is not set.
    pub fn parameter(&self, name: &str) -> &serde_json::Value {
        &self.kind.as_str().split('.').fold(&self.params, |table, key| &table[key])[name]
    }

    /// Returns the syntax of the string at `pointer` in the parameters, if it has one.
    pub fn syntax_at(&self, pointer: &str) -> Option<Syntax> {
        let contains_pointer = |prefix: &String| {
            pointer.strip_prefix(prefix.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let message = self.messages.iter().any(contains_pointer).then_some(Syntax::Template);
        message.or_else(|| self.syntax.iter().find(|(prefix, _)| contains_pointer(prefix)).map(|(_, syntax)| *syntax))
    }
}

/// The kind of change that an action makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum EffectKind {
    /// Stops the old primary from accepting writes.
    Fence,
    /// Makes a replica writable.
    Promote,
    /// Moves traffic.
    Route,
    /// Changes capacity.
    Scale,
    /// Only reads.
    Verify,
    /// Sends a notification; its failure never fails a run.
    Notify,
    /// Anything else.
    Call,
}

/// The strategy for resolving an unknown outcome (timeout after send, 5xx, crash). It is never a blind retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Repeat {
    /// Observing the target shows whether the change was made.
    ByObservation,
    /// The change cannot be observed, and repeating it is harmless (a notification).
    AtLeastOnce,
    /// The change cannot be observed and must not be repeated, so an unknown outcome stops the run.
    Never,
}

/// Bounded, jittered retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Retry {
    /// Maximum number of attempts; at least 1. If omitted, attempts continue until the step's `timeout`.
    #[serde(default = "Retry::default_attempts")]
    #[schemars(transform = Retry::hide_default)]
    pub attempts: u32,
    /// The wait before the second attempt; doubled for each further one.
    #[serde(default = "Retry::default_backoff")]
    pub backoff: HumanDuration,
    /// The longest wait between two attempts.
    #[serde(default = "Retry::default_max_backoff")]
    pub max_backoff: HumanDuration,
}

impl Retry {
    /// Attempt limit for a step without `attempts` that is optional for the run, or whose outcome cannot be observed.
    #[doc(hidden)]
    pub const FALLBACK_ATTEMPTS: u32 = 5;

    /// True if only the step's timeout bounds its attempts.
    #[doc(hidden)]
    pub fn is_unlimited(&self) -> bool {
        self.attempts == Self::default_attempts()
    }

    fn default_attempts() -> u32 {
        u32::MAX
    }
    fn hide_default(schema: &mut schemars::Schema) {
        schema.remove("default");
    }
    fn default_backoff() -> HumanDuration {
        HumanDuration::millis(200)
    }
    fn default_max_backoff() -> HumanDuration {
        HumanDuration::secs(10)
    }
}

impl Default for Retry {
    fn default() -> Self {
        Self {
            attempts: Self::default_attempts(),
            backoff: Self::default_backoff(),
            max_backoff: Self::default_max_backoff(),
        }
    }
}

/// The behavior when a step fails, because its retries are exhausted or it is rejected permanently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnError {
    /// Page an operator and wait for `resume`, `skip`, `retry` or `abort`.
    #[default]
    Park,
    /// Continue without the step; the steps that depend on it still run.
    Continue,
    /// Before the point of no return, undo the completed steps in reverse order. After it, stop and page.
    Compensate,
}

impl Step {
    /// Returns what people see in place of the step's target, which is part of the plan's hash. The arguments of a
    /// program may hold a secret, and a server whose URL is in a file goes by the name of that file.
    #[doc(hidden)]
    pub fn label(&self) -> Option<String> {
        let spec = self.work.action()?;
        if spec.kind.as_str() != "exec.run" {
            return with_file_names(&spec.target);
        }
        Some(match self.terms.adjustment() {
            Some(adjustment) => format!("the application in {}", adjustment.region),
            None => spec.target.split(' ').next().unwrap_or_default().to_owned(),
        })
    }
}

/// Shortens each `the address in file /etc/east.url` to `east`. Returns `None` if there is none.
fn with_file_names(target: &str) -> Option<String> {
    let (before, rest) = target.split_once("the address in file ")?;
    let (path, after) = rest.split_at(rest.find([' ', ',', ':']).unwrap_or(rest.len()));
    let name = path.rsplit('/').next()?.strip_suffix(".url")?;
    Some(format!("{before}{name}{}", with_file_names(after).as_deref().unwrap_or(after)))
}
