//! The calls to the IAM policy simulator, and their findings.

use std::collections::BTreeMap;
use std::time::Instant;

use aws_sdk_iam::types::{ContextEntry, ContextKeyTypeEnum, PolicyEvaluationDecisionType};

use crate::aws::client::Region;
use crate::sdk::clients::{Api, Clients, Failure};
use crate::sdk::config::values::arn::Arn;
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
        let scoped = need
            .on
            .iter()
            .flatten()
            .map(|arn| Resource { name: arn.to_policy_string(&principal.account), is_exact: arn.is_exact() });
        let wildcard = need.on.is_none().then(|| Resource { name: "*".to_owned(), is_exact: true });
        for resource in scoped.chain(wildcard) {
            clients.pace(Api::Aws, deadline).await?;
            let request = client
                .api(aws_sdk_iam::Client::new)
                .simulate_principal_policy()
                .policy_source_arn(&principal.arn)
                .action_names(need.action.as_str())
                .resource_arns(&resource.name)
                .set_context_entries(via_service(need).map(|entry| vec![entry]));
            let response = aws::read("iam SimulatePrincipalPolicy", deadline, request.send()).await?;
            let evaluation = response.evaluation_results().first();
            let decision = evaluation.map(|evaluation| evaluation.eval_decision());
            let missing =
                evaluation.map(|evaluation| evaluation.missing_context_values().join(", ")).unwrap_or_default();
            let finding = to_finding(need.action.as_str(), &resource, decision, &missing, &principal.arn);
            if findings.get(need.action.as_str()).is_none_or(|worst| severity(&finding) > severity(worst)) {
                findings.insert(need.action.as_str(), finding);
            }
        }
    }
    Ok(findings.into_values().collect())
}

/// Returns the service through which a KMS key is used, without which a policy that limits the key to it is not met.
fn via_service(need: &AwsPermission) -> Option<ContextEntry> {
    let service = need.condition.as_ref()?["StringEquals"]["kms:ViaService"].as_str()?;
    let entry = ContextEntry::builder().context_key_name("kms:ViaService").context_key_values(service);
    Some(entry.context_key_type(ContextKeyTypeEnum::String).build())
}

/// The resource on which a permission is required.
struct Resource {
    name: String,
    /// False if only AWS knows part of the name, so that a policy with the full name would not match.
    is_exact: bool,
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
    resource: &Resource,
    decision: Option<&PolicyEvaluationDecisionType>,
    missing: &str,
    principal: &str,
) -> Finding {
    use PolicyEvaluationDecisionType::{Allowed, ExplicitDeny, ImplicitDeny};
    let (aspect, name) = (Aspect::Permitted, &resource.name);
    let finding = match decision {
        Some(Allowed) => Finding::ready(action, aspect),
        Some(ImplicitDeny | ExplicitDeny) if !resource.is_exact => Finding::unknown(
            action,
            aspect,
            format!("no policy of {principal} allows it on all of {name}, and only AWS knows which of them is meant"),
        ),
        Some(ExplicitDeny) => {
            Finding::not_ready(action, aspect, format!("a policy of {principal} denies it on {name}"))
        }
        Some(ImplicitDeny) if missing.is_empty() => {
            Finding::not_ready(action, aspect, format!("no policy of {principal} allows it on {name}"))
        }
        Some(ImplicitDeny) => {
            Finding::unknown(action, aspect, format!("it depends on conditions that only the real call has: {missing}"))
        }
        decision => {
            let decision_name = decision.map_or("nothing", |decision| decision.as_str());
            Finding::unknown(action, aspect, format!("IAM's simulator answered {decision_name}"))
        }
    };
    finding.with("principal", principal)
}
