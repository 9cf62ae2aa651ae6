//! The calls to the IAM policy simulator, and their findings.

use std::collections::BTreeMap;
use std::time::Instant;

use aws_sdk_iam::types::{ContextEntry, ContextKeyTypeEnum, EvaluationResult, PolicyEvaluationDecisionType};

use crate::aws::client::Region;
use crate::sdk::clients::{Api, Clients, Failure};
use crate::sdk::config::values::arn::Arn;
use crate::sdk::readiness::SIMULATED_FOR;
use crate::{AwsPermission, aws};
use kernel::model::{Aspect, Finding};

/// The daemon's IAM identity.
struct Principal {
    arn: String,
    account: String,
}

async fn fetch_principal(
    clients: &Clients,
    region: &Region,
    region_name: &str,
    deadline: Instant,
) -> Result<Principal, Failure> {
    clients.pace(Api::Aws, deadline).await?;
    let identity =
        aws::read("sts GetCallerIdentity", deadline, region.api(aws_sdk_sts::Client::new).get_caller_identity().send())
            .await?;
    let (arn, account) = (identity.arn.unwrap_or_default(), identity.account.unwrap_or_default());
    let Some(session) = arn.split(":assumed-role/").nth(1) else { return Ok(Principal { arn, account }) };
    let role = session.split('/').next().unwrap_or_default();
    // The session ARN omits the role's path.
    clients.pace(Api::Aws, deadline).await?;
    let response =
        aws::read("iam GetRole", deadline, region.api(aws_sdk_iam::Client::new).get_role().role_name(role).send())
            .await;
    let arn = response.ok().and_then(|response| response.role).map(|role| role.arn);
    let arn = arn.unwrap_or_else(|| Arn::global("iam", region_name, "role/", role).to_policy_string(&account));
    Ok(Principal { arn, account })
}

pub(super) async fn simulate(
    needs: &[AwsPermission],
    region: &str,
    clients: &Clients,
    deadline: Instant,
) -> Result<Vec<Finding>, Failure> {
    let client = clients.aws(region, deadline).await?;
    let principal = fetch_principal(clients, &client, region, deadline).await?;
    // Report one finding per action: the worst across its resources.
    let mut findings: BTreeMap<&str, Finding> = BTreeMap::new();
    for need in needs {
        let scoped = need.on.iter().flatten().map(|arn| Resource {
            name: arn.to_policy_string(&principal.account),
            is_exact: arn.is_exact(),
            region: Some(arn.region()).filter(|own| !own.is_empty()).unwrap_or(region),
        });
        let wildcard = need.on.is_none().then(|| Resource { name: "*".to_owned(), is_exact: true, region });
        for resource in scoped.chain(wildcard) {
            clients.pace(Api::Aws, deadline).await?;
            let request = client
                .api(aws_sdk_iam::Client::new)
                .simulate_principal_policy()
                .policy_source_arn(&principal.arn)
                .action_names(need.action.as_str())
                .resource_arns(&resource.name)
                .set_context_entries(Some(request_context(need, &resource, &principal)));
            let response = aws::read("iam SimulatePrincipalPolicy", deadline, request.send()).await?;
            let evaluation = response.evaluation_results().first();
            let finding = to_finding(need.action.as_str(), &resource, evaluation, &principal.arn);
            if findings.get(need.action.as_str()).is_none_or(|worst| severity(&finding) > severity(worst)) {
                findings.insert(need.action.as_str(), finding);
            }
        }
    }
    Ok(findings.into_values().collect())
}

/// Returns the keys of the real call that policies commonly test. A policy that limits the regions, or a KMS key to
/// one service, is not met without them.
/// <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_condition-keys.html>
fn request_context(need: &AwsPermission, resource: &Resource<'_>, principal: &Principal) -> Vec<ContextEntry> {
    let via_service =
        need.condition.as_ref().and_then(|condition| condition["StringEquals"]["kms:ViaService"].as_str());
    let keys = [
        ("aws:RequestedRegion", Some(resource.region)),
        ("aws:PrincipalArn", Some(principal.arn.as_str())),
        ("kms:ViaService", via_service),
    ];
    let entry = |(key, value): (&str, Option<&str>)| {
        let entry = ContextEntry::builder().context_key_name(key).context_key_values(value?);
        Some(entry.context_key_type(ContextKeyTypeEnum::String).build())
    };
    keys.into_iter().filter_map(entry).collect()
}

/// The resource on which a permission is required.
struct Resource<'a> {
    name: String,
    /// False if only AWS knows part of the name, so that a policy with the full name would not match.
    is_exact: bool,
    /// The region that the real call goes to.
    region: &'a str,
}

fn severity(finding: &Finding) -> u8 {
    match finding.verdict.name() {
        "ready" => 0,
        "unknown" => 1,
        _ => 2,
    }
}

fn to_finding(
    action: &str,
    resource: &Resource<'_>,
    evaluation: Option<&EvaluationResult>,
    principal: &str,
) -> Finding {
    use PolicyEvaluationDecisionType::{Allowed, ExplicitDeny, ImplicitDeny};
    let (aspect, name) = (Aspect::Permitted, &resource.name);
    let decision = evaluation.map(EvaluationResult::eval_decision);
    let missing = evaluation.map(|evaluation| evaluation.missing_context_values().join(", ")).unwrap_or_default();
    let by_organization = evaluation.and_then(EvaluationResult::organizations_decision_detail);
    let finding = match decision {
        Some(Allowed) => Finding::ready(action, aspect),
        Some(ImplicitDeny | ExplicitDeny) if !resource.is_exact => Finding::unknown(
            action,
            aspect,
            format!("no policy of {principal} allows it on all of {name}, and only AWS knows which of them is meant"),
        ),
        // The keys that an organization's policies test are not listed as missing.
        Some(ImplicitDeny | ExplicitDeny)
            if by_organization.is_some_and(|detail| !detail.allowed_by_organizations()) =>
        {
            let reason = format!(
                "a policy of the organization may deny it in {}, unless it depends on conditions that only the real \
                 call has",
                resource.region
            );
            Finding::unknown(action, aspect, reason)
        }
        Some(ImplicitDeny | ExplicitDeny) if !missing.is_empty() => {
            Finding::unknown(action, aspect, format!("it depends on conditions that only the real call has: {missing}"))
        }
        Some(ExplicitDeny) => {
            Finding::not_ready(action, aspect, format!("a policy of {principal} denies it on {name}"))
        }
        Some(ImplicitDeny) => {
            Finding::not_ready(action, aspect, format!("no policy of {principal} allows it on {name}"))
        }
        decision => {
            let decision_name = decision.map_or("nothing", |decision| decision.as_str());
            Finding::unknown(action, aspect, format!("IAM's simulator answered {decision_name}"))
        }
    };
    finding.with(SIMULATED_FOR, principal)
}

#[cfg(test)]
mod tests {
    use aws_sdk_iam::types::OrganizationsDecisionDetail;

    use super::*;

    #[test]
    fn denial_is_unknown_if_the_simulator_may_lack_the_context() {
        let resource = Resource { name: "*".into(), is_exact: true, region: "eu-west-1" };
        for (is_allowed_by_organization, missing, verdict) in
            [(true, None, "not_ready"), (false, None, "unknown"), (true, Some("aws:SourceVpc"), "unknown")]
        {
            let detail = OrganizationsDecisionDetail::builder().allowed_by_organizations(is_allowed_by_organization);
            let evaluation = EvaluationResult::builder()
                .eval_action_name("rds:PromoteReadReplica")
                .eval_decision(PolicyEvaluationDecisionType::ExplicitDeny)
                .organizations_decision_detail(detail.build())
                .set_missing_context_values(missing.map(|key| vec![key.to_owned()]))
                .build()
                .unwrap();
            let finding = to_finding("rds:PromoteReadReplica", &resource, Some(&evaluation), "a role");
            assert_eq!(finding.verdict.name(), verdict, "{finding:?}");
        }
    }
}
