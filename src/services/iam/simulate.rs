//! What IAM would permit, by its own simulator: the policies of our role or user, asked for each permission
//! that a step needs, on each resource that it is needed on.
//!
//! The simulator knows identity policies and permissions boundaries; it does not know service control
//! policies of the organization, and resource policies only where they are handed to it. So "allowed" is
//! not a promise, and "denied" is one.
//! <https://docs.aws.amazon.com/IAM/latest/APIReference/API_SimulatePrincipalPolicy.html>

use std::collections::BTreeMap;
use std::time::Instant;

use aws_sdk_iam::types::PolicyEvaluationDecisionType;

use super::settings::REGION;
use crate::clients::{Api, Clients, Failure, FailureKind, aws};
use crate::services::AwsNeed;
use crate::settings::arn::Arn;
use kernel::model::{ActionSpec, Aspect, Finding};

/// Who we are, as IAM names it.
struct Principal {
    arn: String,
    account: String,
}

async fn principal(clients: &Clients, region: &aws::Region, name: &str, until: Instant) -> Result<Principal, Failure> {
    clients.pace(Api::Aws, until).await?;
    let told =
        aws::call("sts GetCallerIdentity", until, region.api(aws_sdk_sts::Client::new).get_caller_identity().send())
            .await?;
    let (arn, account) = (told.arn.unwrap_or_default(), told.account.unwrap_or_default());
    let Some(session) = arn.split(":assumed-role/").nth(1) else { return Ok(Principal { arn, account }) };
    let role = session.split('/').next().unwrap_or_default();
    // The session does not tell the role's path.
    clients.pace(Api::Aws, until).await?;
    let found =
        aws::call("iam GetRole", until, region.api(aws_sdk_iam::Client::new).get_role().role_name(role).send()).await;
    let arn = found.ok().and_then(|found| found.role).map(|role| role.arn);
    let arn = arn.unwrap_or_else(|| Arn::global("iam", name, "role/", role).text(&account));
    Ok(Principal { arn, account })
}

/// Asks IAM about everything that a step needs; nothing for a step that needs nothing of AWS.
pub async fn permitted(spec: &ActionSpec, mut needs: Vec<AwsNeed>, clients: &Clients, until: Instant) -> Vec<Finding> {
    needs.retain(|need| !need.dispensable);
    if needs.is_empty() {
        return Vec::new();
    }
    let clients = &clients.acting_as(spec.role.as_deref());
    let region = spec.region.as_ref().map_or(REGION, |region| region.as_str());
    match ask(&needs, region, clients, until).await {
        Ok(findings) => findings,
        Err(failure) if failure.kind == FailureKind::Denied && failure.reason.contains("SimulatePrincipalPolicy") => {
            let reason =
                format!("{}; grant it on our own role, or set readiness.iam_simulation = false", failure.reason);
            vec![Finding::unknown("IAM", Aspect::Permitted, reason)]
        }
        Err(failure) if failure.kind == FailureKind::Denied => {
            vec![Finding::not_ready("credentials", Aspect::Permitted, failure.reason)]
        }
        Err(failure) => vec![Finding::unknown("IAM", Aspect::Permitted, failure.reason)],
    }
}

async fn ask(needs: &[AwsNeed], region: &str, clients: &Clients, until: Instant) -> Result<Vec<Finding>, Failure> {
    let client = clients.aws(region, until).await?;
    let us = principal(clients, &client, region, until).await?;
    // One finding for an action, and of several resources the worst.
    let mut findings: BTreeMap<&str, Finding> = BTreeMap::new();
    for need in needs {
        let named = need.on.iter().flatten().map(|arn| On { name: arn.text(&us.account), is_exact: arn.is_exact() });
        let everywhere = need.on.is_none().then(|| On { name: "*".to_owned(), is_exact: true });
        for on in named.chain(everywhere) {
            clients.pace(Api::Aws, until).await?;
            let request = client
                .api(aws_sdk_iam::Client::new)
                .simulate_principal_policy()
                .policy_source_arn(&us.arn)
                .action_names(need.action.as_str())
                .resource_arns(&on.name);
            let answer = aws::call("iam SimulatePrincipalPolicy", until, request.send()).await?;
            let found = answer.evaluation_results().first();
            let decision = found.map(|found| found.eval_decision());
            let missing = found.map(|found| found.missing_context_values().join(", ")).unwrap_or_default();
            let finding = judged(need.action.as_str(), &on, decision, &missing, &us.arn);
            if findings.get(need.action.as_str()).is_none_or(|worst| rank(&finding) > rank(worst)) {
                findings.insert(need.action.as_str(), finding);
            }
        }
    }
    Ok(findings.into_values().collect())
}

/// What a permission is needed on.
struct On {
    name: String,
    /// Else a part of the name is known to AWS alone, and a policy that names the whole does not fit it.
    is_exact: bool,
}

fn rank(finding: &Finding) -> u8 {
    match finding.verdict.name() {
        "ready" => 0,
        "unknown" => 1,
        _ => 2,
    }
}

fn judged(action: &str, on: &On, decision: Option<&PolicyEvaluationDecisionType>, missing: &str, us: &str) -> Finding {
    use PolicyEvaluationDecisionType::{Allowed, ExplicitDeny, ImplicitDeny};
    let (aspect, name) = (Aspect::Permitted, &on.name);
    let finding = match decision {
        Some(Allowed) => Finding::ready(action, aspect),
        Some(ImplicitDeny | ExplicitDeny) if !on.is_exact => Finding::unknown(
            action,
            aspect,
            format!("no policy of {us} allows it on all of {name}, and only AWS knows which of them is meant"),
        ),
        Some(ExplicitDeny) => Finding::not_ready(action, aspect, format!("a policy of {us} denies it on {name}")),
        Some(ImplicitDeny) if missing.is_empty() => {
            Finding::not_ready(action, aspect, format!("no policy of {us} allows it on {name}"))
        }
        Some(ImplicitDeny) => {
            Finding::unknown(action, aspect, format!("it hangs on conditions that only the real call has: {missing}"))
        }
        decision => {
            let said = decision.map_or("nothing", |decision| decision.as_str());
            Finding::unknown(action, aspect, format!("IAM's simulator answered {said}"))
        }
    };
    finding.with("principal", us)
}
