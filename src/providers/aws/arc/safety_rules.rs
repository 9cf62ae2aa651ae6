//! The safety rules of a control panel, and whether they would allow an update.
//!
//! The cluster shows its rules only by refusing an update. An update has no condition, so one that is sent as a test and
//! comes late would undo a move. Readiness therefore reads the rules from the control plane, which no move needs.
//! <https://docs.aws.amazon.com/r53recovery/latest/dg/routing-control.safety-rules.html>

use std::collections::BTreeMap;
use std::time::Instant;

use aws_sdk_route53recoverycontrolconfig::Client;
use aws_sdk_route53recoverycontrolconfig::types::{Rule, RuleConfig, RuleType};

use super::ArcState;
use crate::aws;
use crate::sdk::clients::{Clients, Failure, LimitedApi};

/// The only region of the control plane.
const CONTROL_PLANE: &str = "us-west-2";
const MAX_PAGES: usize = 10;

/// The state of each routing control, by its ARN.
pub(super) type States = BTreeMap<String, ArcState>;

#[derive(Debug)]
pub(super) struct SafetyRule {
    pub(super) arn: String,
    pub(super) name: String,
    /// The controls whose updates it judges.
    guarded: Vec<String>,
    /// The controls whose states it counts. An assertion rule counts the guarded ones, and a gating rule its gates.
    pub(super) counted: Vec<String>,
    config: RuleConfig,
}

impl SafetyRule {
    fn from_api(rule: &Rule) -> Option<Self> {
        let (arn, name, guarded, counted, config) = match (rule.assertion(), rule.gating()) {
            (Some(own), _) => {
                (own.safety_rule_arn(), own.name(), own.asserted_controls(), own.asserted_controls(), own.rule_config())
            }
            (None, Some(own)) => {
                (own.safety_rule_arn(), own.name(), own.target_controls(), own.gating_controls(), own.rule_config())
            }
            (None, None) => return None,
        };
        let (guarded, counted) = (guarded.to_vec(), counted.to_vec());
        Some(Self { arn: arn?.to_owned(), name: name?.to_owned(), guarded, counted, config: config?.clone() })
    }

    pub(super) fn applies_to(&self, update: &States) -> bool {
        self.guarded.iter().any(|control| update.contains_key(control))
    }

    /// Judges the states that an update would leave. Returns `None` for a type of rule that is not known here.
    pub(super) fn allows(&self, states: &States) -> Option<bool> {
        let on = self.counted.iter().filter(|control| states.get(*control) == Some(&ArcState::On)).count();
        let needed = match self.config.r#type()? {
            RuleType::And => self.counted.len(),
            RuleType::Or => 1,
            RuleType::Atleast => usize::try_from(self.config.threshold()?).ok()?,
            _ => return None,
        };
        Some((on >= needed) != self.config.inverted().unwrap_or(false))
    }
}

/// Returns all rules of a control panel.
pub(super) async fn fetch(clients: &Clients, panel: &str, deadline: Instant) -> Result<Vec<SafetyRule>, Failure> {
    const OPERATION: &str = "arc ListSafetyRules";
    let client = clients.aws(CONTROL_PLANE, deadline).await?.api(Client::new);
    let (mut rules, mut token) = (Vec::new(), None);
    for _ in 0..MAX_PAGES {
        let key = format!("{panel} {token:?}");
        let request = client.list_safety_rules().control_panel_arn(panel).set_next_token(token);
        let page =
            aws::read_shared(clients, LimitedApi::global("arc"), OPERATION, &key, deadline, || request.send()).await?;
        for rule in page.safety_rules() {
            let incomplete = || Failure::unknown(format!("{OPERATION}: a rule is incomplete"));
            rules.push(SafetyRule::from_api(rule).ok_or_else(incomplete)?);
        }
        token = page.next_token.filter(|token| !token.is_empty());
        if token.is_none() {
            return Ok(rules);
        }
    }
    Err(Failure::unknown(format!("{OPERATION}: the answer has more than {MAX_PAGES} pages")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_counts_the_controls_that_are_on() {
        let states = States::from([("east".into(), ArcState::Off), ("west".into(), ArcState::On)]);
        for (kind, threshold, is_inverted, expected) in [
            (RuleType::Or, 0, false, true),
            (RuleType::Or, 0, true, false),
            (RuleType::And, 0, false, false),
            (RuleType::Atleast, 1, false, true),
            (RuleType::Atleast, 2, false, false),
            (RuleType::Atleast, 2, true, true),
        ] {
            let config = RuleConfig::builder().r#type(kind).threshold(threshold).inverted(is_inverted).build();
            let counted = states.keys().cloned().collect();
            let rule = SafetyRule { arn: String::new(), name: String::new(), guarded: Vec::new(), counted, config };
            assert_eq!(rule.allows(&states), Some(expected), "{rule:?}");
        }
    }
}
