//! The calls to the IAM policy simulator, and their findings.

use std::collections::BTreeMap;
use std::time::Instant;

use aws_sdk_iam::operation::simulate_principal_policy::builders::SimulatePrincipalPolicyFluentBuilder;
use aws_sdk_iam::types::{ContextEntry, ContextKeyTypeEnum, EvaluationResult, PolicyEvaluationDecisionType};

use crate::aws::client::Region;
use crate::sdk::clients::reader::{Answers, Batch, Batching};
use crate::sdk::clients::{Clients, Failure, LimitedApi};
use crate::sdk::config::values::arn::Arn;
use crate::sdk::readiness::{SIMULATED_FOR, acceptable_finding};
use crate::{AwsPermission, aws};
use model::{Aspect, Finding};

const OPERATION: &str = "iam SimulatePrincipalPolicy";
/// The results that one page has by default.
const RESOURCES_PER_CALL: usize = 100;

/// The key that lists the records which a request changes.
const RECORD_NAMES: &str = "route53:ChangeResourceRecordSetsNormalizedRecordNames";
/// The keys that a request has only if the condition of its permission names them.
const KEYS_OF_SINGLE_ACTIONS: [&str; 2] = ["aws:TagKeys", "route53:ChangeResourceRecordSets"];
/// The prefixes of the keys that describe the caller or the network, whichever service is called.
/// <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_condition-keys.html>
const PREFIXES_OF_ANY_REQUEST: [&str; 9] =
    ["aws", "codebuild", "ec2", "glue", "identitystore", "lambda", "saml", "ssm", "sts"];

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
    let (api, request) =
        (LimitedApi::aws("sts", region_name), region.api(aws_sdk_sts::Client::new).get_caller_identity());
    let identity = aws::read_shared(clients, api, "sts GetCallerIdentity", "", deadline, || request.send()).await?;
    let (arn, account) = (identity.arn.unwrap_or_default(), identity.account.unwrap_or_default());
    let Some(session) = arn.split(":assumed-role/").nth(1) else { return Ok(Principal { arn, account }) };
    let role = session.split('/').next().unwrap_or_default();
    // The session ARN omits the role's path.
    let (api, request) = (LimitedApi::global("iam"), region.api(aws_sdk_iam::Client::new).get_role().role_name(role));
    let response = aws::read_shared(clients, api, "iam GetRole", role, deadline, || request.send()).await;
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
    let (client, principal) = (&client.api(aws_sdk_iam::Client::new), &principal);
    let mut simulations = Vec::new();
    for need in needs {
        let scoped = need.on.iter().flatten().map(|arn| Resource {
            name: arn.to_policy_string(&principal.account),
            is_exact: arn.is_exact(),
            region: Some(arn.region()).filter(|own| !own.is_empty()).unwrap_or(region),
        });
        let wildcard = need.on.is_none().then(|| Resource { name: "*".to_owned(), is_exact: true, region });
        for resource in scoped.chain(wildcard) {
            simulations.push(simulate_exactly(clients, client, principal, need, resource, deadline));
        }
    }
    // Report one finding per action: the worst across its resources.
    let mut findings: BTreeMap<String, Finding> = BTreeMap::new();
    for finding in futures::future::try_join_all(simulations).await? {
        if findings.get(&finding.subject).is_none_or(|worst| severity(&finding) > severity(worst)) {
            findings.insert(finding.subject.clone(), finding);
        }
    }
    Ok(findings.into_values().collect())
}

/// Only AWS knows the ID in the ARN of an Auto Scaling group, so a denial of its pattern says nothing. The group is read
/// then, and its real ARN is simulated.
async fn simulate_exactly(
    clients: &Clients,
    client: &aws_sdk_iam::Client,
    principal: &Principal,
    need: &AwsPermission,
    resource: Resource<'_>,
    deadline: Instant,
) -> Result<Finding, Failure> {
    let finding = simulate_one(clients, client, principal, need, &resource, deadline).await?;
    #[cfg(feature = "autoscaling")]
    if !resource.is_exact
        && finding.is_unchecked()
        && let Some((_, name)) = resource.name.split_once(":autoScalingGroupName/")
        && let Ok(Some(group)) = aws::autoscaling::listing::find_group(clients, resource.region, name, deadline).await
        && let Some(name) = group.auto_scaling_group_arn
    {
        let exact = Resource { name, is_exact: true, region: resource.region };
        return simulate_one(clients, client, principal, need, &exact, deadline).await;
    }
    Ok(finding)
}

/// Simulates one action on one resource. Resources with the same action and context share a call.
async fn simulate_one(
    clients: &Clients,
    client: &aws_sdk_iam::Client,
    principal: &Principal,
    need: &AwsPermission,
    resource: &Resource<'_>,
    deadline: Instant,
) -> Result<Finding, Failure> {
    let context = request_context(need, resource, principal);
    let values: Vec<_> = context.iter().map(ContextEntry::context_key_values).collect();
    let scope = format!("{} {values:?} {}", need.action, need.on.is_some());
    let request = client.simulate_principal_policy().policy_source_arn(&principal.arn).action_names(&need.action);
    let request = request.set_context_entries(Some(context));
    let reader = clients.reader(LimitedApi::global("iam"), OPERATION, &scope, Batching::IfAllowed { from: 2 });
    let evaluation = reader.get(&resource.name, deadline, request, simulate_batch).await?;
    let evaluation = evaluation.map(|evaluation| evaluation.for_need(need));
    Ok(to_finding(&need.action, resource, evaluation.as_ref(), &principal.arn))
}

async fn simulate_batch(
    request: SimulatePrincipalPolicyFluentBuilder,
    batch: Batch,
) -> Result<Answers<Option<Evaluation>>, Failure> {
    let names = batch.first(RESOURCES_PER_CALL);
    let request = request.set_resource_arns(Some(names.to_vec()));
    let results = batch.all_pages(|marker| async {
        let page = aws::read(OPERATION, batch.deadline, request.clone().set_marker(marker).send()).await?;
        Ok((page.evaluation_results, page.marker))
    });
    let results = results.await?;
    Ok(names.iter().map(|name| (name.clone(), Ok(Evaluation::of(name, &results)))).collect())
}

/// What the simulator says about one resource.
#[derive(Clone)]
struct Evaluation {
    decision: PolicyEvaluationDecisionType,
    missing_context: Vec<String>,
    is_denied_by_organization: bool,
}

impl Evaluation {
    /// The result of an action has the most restrictive decision of all its resources, and lists that of each.
    /// <https://docs.aws.amazon.com/IAM/latest/APIReference/API_EvaluationResult.html>
    fn of(resource: &str, results: &[EvaluationResult]) -> Option<Self> {
        let result = results.iter().find(|result| result.eval_resource_name() == Some(resource)).or(results.first())?;
        let own = result.resource_specific_results().iter().find(|own| own.eval_resource_name() == resource);
        let missing = own.map(|own| own.missing_context_values()).filter(|missing| !missing.is_empty());
        let organization = result.organizations_decision_detail();
        Some(Self {
            decision: own.map_or(result.eval_decision(), |own| own.eval_resource_decision()).clone(),
            missing_context: missing.unwrap_or(result.missing_context_values()).to_vec(),
            is_denied_by_organization: organization.is_some_and(|detail| !detail.allowed_by_organizations()),
        })
    }

    /// Drops the missing keys that the real call lacks too. IAM lists those of all statements in the role's policies, so
    /// without this any condition anywhere would excuse every denial.
    /// <https://github.com/boto/boto3/issues/3111>
    fn for_need(mut self, need: &AwsPermission) -> Self {
        let service = need.action.split(':').next().unwrap_or_default();
        let operators = need.condition.iter().filter_map(|condition| condition.as_object()).flatten();
        let own_keys: Vec<&String> =
            operators.filter_map(|(_, keys)| keys.as_object()).flatten().map(|(key, _)| key).collect();
        self.missing_context.retain(|key| {
            let prefix = key.split(':').next().unwrap_or_default();
            if KEYS_OF_SINGLE_ACTIONS.iter().any(|start| key.starts_with(start)) {
                // A statement that limits the names lists the types and actions too, and the names were given.
                return own_keys.contains(&key) && record_names(need).is_none();
            }
            // An identity provider's keys begin with its host name.
            prefix == service || prefix.contains('.') || PREFIXES_OF_ANY_REQUEST.contains(&prefix)
        });
        self
    }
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
    keys.into_iter().filter_map(entry).chain(record_names(need)).collect()
}

/// Returns the names that a change of records would have. A policy limits them with `ForAllValues`, which holds for any
/// simulation that leaves them out.
/// <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_condition-single-vs-multi-valued-context-keys.html>
fn record_names(need: &AwsPermission) -> Option<ContextEntry> {
    // Names that only the run knows have another operator.
    let names = need.condition.as_ref()?["ForAllValues:StringEquals"][RECORD_NAMES].as_array()?;
    let names = names.iter().filter_map(|name| name.as_str().map(str::to_owned)).collect();
    let entry = ContextEntry::builder().context_key_name(RECORD_NAMES).set_context_key_values(Some(names));
    Some(entry.context_key_type(ContextKeyTypeEnum::StringList).build())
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

fn to_finding(action: &str, resource: &Resource<'_>, evaluation: Option<&Evaluation>, principal: &str) -> Finding {
    use PolicyEvaluationDecisionType::{Allowed, ExplicitDeny, ImplicitDeny};
    let (aspect, name) = (Aspect::Permitted, &resource.name);
    let decision = evaluation.map(|evaluation| &evaluation.decision);
    let missing = evaluation.map(|evaluation| evaluation.missing_context.join(", ")).unwrap_or_default();
    let finding = match decision {
        Some(Allowed) => Finding::ready(action, aspect),
        Some(ImplicitDeny | ExplicitDeny) if !resource.is_exact => Finding::unknown(
            action,
            aspect,
            format!("no policy of {principal} allows it on all of {name}, and only AWS knows which of them is meant"),
        ),
        Some(ImplicitDeny | ExplicitDeny) if !missing.is_empty() => {
            Finding::unknown(action, aspect, format!("it depends on conditions that only the real call has: {missing}"))
        }
        // The keys that an organization's policies test are not listed as missing, so the owner may know better.
        Some(ImplicitDeny | ExplicitDeny) if evaluation.is_some_and(|own| own.is_denied_by_organization) => {
            let problem = format!("a policy of the organization denies it in {}", resource.region);
            acceptable_finding(action.to_owned(), aspect, "organization_policy", problem)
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
    use aws_sdk_iam::types::{OrganizationsDecisionDetail, ResourceSpecificResult};

    use super::*;

    #[test]
    fn denial_of_one_resource_does_not_count_for_the_others_of_its_call() {
        use PolicyEvaluationDecisionType::{Allowed, ImplicitDeny};
        let own = |name, decision| {
            ResourceSpecificResult::builder().eval_resource_name(name).eval_resource_decision(decision).build().unwrap()
        };
        let result = EvaluationResult::builder()
            .eval_action_name("rds:PromoteReadReplica")
            .eval_decision(ImplicitDeny)
            .resource_specific_results(own("shop", Allowed))
            .resource_specific_results(own("cart", ImplicitDeny));
        let results = [result.build().unwrap()];
        assert_eq!(
            ["shop", "cart"].map(|name| Evaluation::of(name, &results).unwrap().decision),
            [Allowed, ImplicitDeny]
        );
    }

    #[test]
    fn conditions_of_other_statements_excuse_no_denial() {
        let keys =
            ["aws:TagKeys", "route53:ChangeResourceRecordSetsActions", "s3:prefix", "rds:db-tag/team", "aws:SourceVpc"];
        let evaluation = Evaluation {
            decision: PolicyEvaluationDecisionType::ImplicitDeny,
            missing_context: keys.map(str::to_owned).to_vec(),
            is_denied_by_organization: false,
        };
        let mut need =
            AwsPermission { action: "rds:PromoteReadReplica".into(), on: None, condition: None, dispensable: false };
        assert_eq!(evaluation.clone().for_need(&need).missing_context, keys[3..]);
        need.condition = Some(serde_json::json!({ "ForAllValues:StringEquals": { "aws:TagKeys": ["a"] } }));
        assert_eq!(evaluation.for_need(&need).missing_context, [keys[0], keys[3], keys[4]]);
    }

    #[test]
    fn change_of_records_is_simulated_with_their_names() {
        let condition = serde_json::json!({ "ForAllValues:StringEquals": { RECORD_NAMES: ["api.shop.example"] } });
        let action = "route53:ChangeResourceRecordSets".into();
        let need = AwsPermission { action, on: None, condition: Some(condition), dispensable: false };
        let principal = Principal { arn: "a role".into(), account: "1".into() };
        let context = request_context(&need, &Resource { name: "*".into(), is_exact: true, region: "a" }, &principal);
        let names = context.iter().find(|entry| entry.context_key_name() == Some(RECORD_NAMES)).unwrap();
        assert_eq!(names.context_key_values(), ["api.shop.example"]);
    }

    #[test]
    fn denial_is_unknown_if_the_simulator_may_lack_the_context() {
        let resource = Resource { name: "*".into(), is_exact: true, region: "eu-west-1" };
        for (is_allowed_by_organization, missing, verdict) in
            [(true, None, "not_ready"), (false, None, "not_ready"), (true, Some("aws:SourceVpc"), "unknown")]
        {
            let detail = OrganizationsDecisionDetail::builder().allowed_by_organizations(is_allowed_by_organization);
            let evaluation = EvaluationResult::builder()
                .eval_action_name("rds:PromoteReadReplica")
                .eval_decision(PolicyEvaluationDecisionType::ExplicitDeny)
                .organizations_decision_detail(detail.build())
                .set_missing_context_values(missing.map(|key| vec![key.to_owned()]))
                .build()
                .unwrap();
            let finding =
                to_finding("rds:PromoteReadReplica", &resource, Evaluation::of("*", &[evaluation]).as_ref(), "a role");
            assert_eq!(finding.verdict.name(), verdict, "{finding:?}");
        }
    }
}
