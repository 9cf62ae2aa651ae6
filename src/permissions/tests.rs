use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::iam::{MAX_POLICY_CHARS, Policy, policies};
use super::rbac::{ClusterPermissions, Subject, clusters};
use super::*;
use crate::config::{LoadOptions, load};
use kernel::model::{EffectKind, HumanDuration, Plan, Repeat};
use providers::aws::route53::settings::iam_record_name;
use providers::kubernetes::KubernetesApply;
use providers::registry::actions::find_kind;
use providers::registry::examples;
use providers::sdk::config::values::arn::Arn;

const ACCOUNT_NUMBER: &str = "123456789012";

fn no_manifests(_: &KubernetesApply) -> Result<Vec<Manifest>, String> {
    Err("not read in this test".into())
}

fn default_options() -> Options<'static> {
    Options {
        account: Some(ACCOUNT_NUMBER.to_owned()),
        role: Some("dr/failoverd".into()),
        keys: Vec::new(),
        manifests: &no_manifests,
    }
}

fn example_files() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples");
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).expect("the examples").flatten() {
        let path = entry.path();
        let file = if path.is_dir() { path.join("failoverd.toml") } else { path };
        files.extend(
            Some(file).filter(|file| file.extension().is_some_and(|extension| extension == "toml") && file.is_file()),
        );
    }
    files.retain(|file| !file.to_string_lossy().ends_with(".test.toml"));
    files.sort();
    files
}

fn load_permissions(file: &Path) -> Permissions {
    let loaded =
        load(&LoadOptions::file_only(file)).unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)));
    Permissions::from_config(&loaded, &default_options())
}

fn minimal_permissions() -> Permissions {
    load_permissions(&Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples/minimal.toml"))
}

/// Returns the permissions of a single step with this action and these parameters.
fn step_permissions(kind: &str, params: Value) -> Permissions {
    spec_permissions(&action_spec(kind, params))
}

fn action_spec(kind: &str, params: Value) -> kernel::model::ActionSpec {
    let (family, verb) = kind.split_once('.').expect("family.verb");
    kernel::model::ActionSpec {
        kind: kind.into(),
        effect: EffectKind::Call,
        repeat: Repeat::ByObservation,
        target: String::new(),
        service: None,
        region: None,
        estimate: HumanDuration::secs(1),
        messages: Vec::new(),
        syntax: std::collections::BTreeMap::new(),
        makes: false,
        works: false,
        in_place: false,
        role: None,
        params: json!({ family: { verb: params } }),
    }
}

fn spec_permissions(spec: &kernel::model::ActionSpec) -> Permissions {
    let plan = Plan {
        name: "plan".into(),
        steps: Vec::new(),
        point_of_no_return: None,
        parameters: vec![kernel::model::Parameter {
            name: "region".into(),
            kind: kernel::model::ParameterKind::default(),
            one_of: vec![json!("eu-west-1"), json!("eu-west-2")],
            description: String::new(),
            value: None,
        }],
        rto: None,
    };
    let mut permissions = Permissions { account: ACCOUNT_NUMBER.to_owned(), ..Permissions::default() };
    permissions.add_step(spec, &plan.parameters, "plan p, step s", &default_options());
    permissions
}

/// Asks iam-simulate, which knows AWS's actions and condition keys, whether the policies allow a call. One that touches
/// several resources needs each of them.
fn allows(policies: &[Policy], action: &str, resources: &[&str], context: &BTreeMap<&str, Vec<&str>>) -> bool {
    let documents: Vec<&Value> = policies.iter().map(|policy| &policy.document).collect();
    let request = tempfile::NamedTempFile::new().unwrap();
    let call = json!({ "account": ACCOUNT_NUMBER, "policies": documents, "action": action, "resources": resources, "context": context });
    std::fs::write(&request, call.to_string()).unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fleet/simulate_iam.mjs");
    let output = std::process::Command::new("node").arg(script).arg(request.path()).output().expect("Node.js");
    assert!(output.status.success(), "run tests/fleet/install.sh long: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn strings(value: &Value) -> Vec<&str> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

#[test]
#[ignore = "needs Node.js: make test-long"]
fn policy_allows_only_what_plan_needs() {
    let policies = policies(&minimal_permissions());
    let no_context = BTreeMap::new();
    let replica = "arn:aws:rds:us-west-2:123456789012:db:shop-replica";
    assert!(allows(&policies, "rds:PromoteReadReplica", &[replica], &no_context));
    for (action, resource) in [
        ("rds:PromoteReadReplica", "arn:aws:rds:us-west-2:123456789012:db:shop-replica-2"),
        ("rds:PromoteReadReplica", "arn:aws:rds:us-east-1:123456789012:db:shop-replica"),
        ("rds:PromoteReadReplica", "arn:aws:rds:us-west-2:999999999999:db:shop-replica"),
        ("rds:DeleteDBInstance", replica),
        ("rds:StopDBInstance", replica),
        ("sns:Publish", "arn:aws:sns:us-west-2:123456789012:other"),
        ("iam:SimulatePrincipalPolicy", "arn:aws:iam::123456789012:role/admin"),
    ] {
        assert!(!allows(&policies, action, &[resource], &no_context), "{action} on {resource}");
    }
    let tag = |key: &'static str| BTreeMap::from([("aws:TagKeys", vec![key])]);
    assert!(allows(&policies, "rds:AddTagsToResource", &[replica], &tag("failoverd:epoch")));
    assert!(!allows(&policies, "rds:AddTagsToResource", &[replica], &tag("owner")));
}

#[test]
#[ignore = "needs Node.js: make test-long"]
fn kms_key_is_limited_to_its_region_and_service() {
    let key = |region: &str| format!("arn:aws:kms:{region}:{ACCOUNT_NUMBER}:key/1234");
    let (west, east) = (key("us-west-2"), key("us-east-1"));
    let topic = format!("arn:aws:sns:us-west-2:{ACCOUNT_NUMBER}:pages");
    for (kind, params, action, via) in [
        (
            "rds.restore_snapshot",
            json!({ "region": "us-west-2", "instance": "n", "snapshot": "s" }),
            "kms:CreateGrant",
            "rds",
        ),
        ("sns.publish", json!({ "topic": topic, "message": "m" }), "kms:GenerateDataKey", "sns"),
        ("s3.fetch", json!({ "region": "us-west-2", "bucket": "b", "key": "k", "to": "/x" }), "kms:Decrypt", "s3"),
    ] {
        let without = step_permissions(kind, params.clone());
        assert!(without.aws_notes.iter().any(|note| note.contains(action) && note.contains("--kms-key")), "{kind}");
        let keys = [&west, &east].into_iter().filter_map(|key| Arn::parse(key)).collect();
        let mut permissions = Permissions { account: ACCOUNT_NUMBER.to_owned(), keys, ..Permissions::default() };
        permissions.add_step(&action_spec(kind, params), &[], "plan p, step s", &default_options());
        let (policies, via) = (policies(&permissions), format!("{via}.us-west-2.amazonaws.com"));
        let via_context = BTreeMap::from([("kms:ViaService", vec![via.as_str()])]);
        assert!(allows(&policies, action, &[&west], &via_context) && permissions.aws_notes.is_empty(), "{kind}");
        assert!(!allows(&policies, action, &[&west], &BTreeMap::new()), "{kind}: directly");
        assert!(!permissions.aws.iter().any(|permission| permission.on.contains(&east)), "{kind}: in another region");
    }
}

#[test]
#[ignore = "needs Node.js: make test-long"]
fn rejoin_may_use_keys_through_rds_and_delete_only_on_request() {
    let rejoin = |delete_retired: bool| {
        let params = json!({
            "region": "us-west-2", "instance": "shop", "source_region": "us-east-1", "source": "shop",
            "delete_retired": delete_retired,
        });
        policies(&step_permissions("rds.rejoin", params))
    };
    let retired = format!("arn:aws:rds:us-west-2:{ACCOUNT_NUMBER}:db:shop-retired-1234abcd");
    for delete_retired in [false, true] {
        assert_eq!(
            allows(&rejoin(delete_retired), "rds:DeleteDBInstance", &[&retired], &BTreeMap::new()),
            delete_retired
        );
    }
    let shop = load_permissions(&Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples/shop.toml"));
    assert!(shop.aws.iter().all(|permission| permission.action != "rds:DeleteDBInstance"));
    assert_eq!(policies(&shop).len(), 1);

    let key = format!("arn:aws:kms:us-west-2:{ACCOUNT_NUMBER}:key/1234");
    let via_rds = BTreeMap::from([("kms:ViaService", vec!["rds.us-west-2.amazonaws.com"])]);
    assert!(allows(&rejoin(false), "kms:CreateGrant", &[&key], &via_rds));
    assert!(!allows(&rejoin(false), "kms:CreateGrant", &[&key], &BTreeMap::new()));
}

#[test]
#[ignore = "needs Node.js: make test-long"]
fn route53_policy_allows_one_name_and_its_sentinel() {
    let policies = policies(&minimal_permissions());
    let zone = "arn:aws:route53:::hostedzone/Z123";
    let batch = |names: &[&'static str], types: &[&'static str], actions: &[&'static str]| {
        BTreeMap::from([
            ("route53:ChangeResourceRecordSetsNormalizedRecordNames", names.to_vec()),
            ("route53:ChangeResourceRecordSetsRecordTypes", types.to_vec()),
            ("route53:ChangeResourceRecordSetsActions", actions.to_vec()),
        ])
    };
    let (name, sentinel) = ("api.shop.example", "_failoverd.api.shop.example");
    let is_allowed =
        |resource: &str, context| allows(&policies, "route53:ChangeResourceRecordSets", &[resource], &context);
    assert!(is_allowed(zone, batch(&[name, sentinel], &["A", "TXT"], &["UPSERT", "DELETE", "CREATE"])), "the swap");
    for (resource, names, types) in [
        (zone, vec!["www.shop.example"], vec!["A"]),
        (zone, vec![name, "www.shop.example"], vec!["A"]),
        (zone, vec![name], vec!["MX"]),
        (zone, vec![name, sentinel], vec!["A", "NS"]),
        ("arn:aws:route53:::hostedzone/Z124", vec![name], vec!["A"]),
    ] {
        assert!(!is_allowed(resource, batch(&names, &types, &["UPSERT"])), "{names:?} {types:?} in {resource}");
    }
    assert_eq!(iam_record_name("*.Shop.Example."), "\\052.shop.example");
    assert_eq!(iam_record_name("_failoverd.api.example"), "_failoverd.api.example");
}

#[test]
#[ignore = "needs Node.js: make test-long"]
fn dual_stack_name_allows_both_record_types() {
    let params = json!({ "zone": "Z1", "name": "a.b", "values": ["192.0.2.1", "2001:db8::1"], "dual_stack": true });
    let batch = BTreeMap::from([("route53:ChangeResourceRecordSetsRecordTypes", vec!["A", "AAAA"])]);
    let policies = policies(&step_permissions("route53.upsert_alias", params));
    assert!(allows(&policies, "route53:ChangeResourceRecordSets", &["arn:aws:route53:::hostedzone/Z1"], &batch));
}

/// Returns the resources on which the step is permitted `action`.
fn resources_for(kind: &str, params: Value, action: &str) -> Vec<String> {
    let permissions = step_permissions(kind, params).aws.into_iter().filter(|permission| permission.action == action);
    permissions.flat_map(|permission| permission.on).collect()
}

#[test]
fn arns_use_the_partition_of_their_region() {
    for (region, partition) in
        [("us-west-2", "arn:aws:"), ("us-gov-east-1", "arn:aws-us-gov:"), ("cn-northwest-1", "arn:aws-cn:")]
    {
        let mut aws_actions = examples::accepted(region);
        aws_actions.retain(|(kind, _)| find_kind(kind).is_some_and(|kind| (kind.calls_aws)()));
        assert!(!aws_actions.is_empty());
        for (kind, params) in aws_actions {
            let permissions = step_permissions(&kind, params).aws;
            assert!(!permissions.is_empty(), "{kind}");
            for name in permissions.iter().flat_map(|permission| &permission.on).filter(|name| *name != "*") {
                assert!(name.starts_with(partition), "{kind} in {region}: {name}");
            }
        }
    }
}

#[test]
fn full_arn_is_kept_even_in_another_account() {
    let cluster = "arn:aws:ecs:eu-west-1:999999999999:cluster/shop";
    let service = |cluster: &str, service: &str| {
        let params = json!({ "region": "eu-west-1", "cluster": cluster, "service": service, "desired_count": 1 });
        resources_for("ecs.update_service", params, "ecs:UpdateService")
    };
    let foreign = ["arn:aws:ecs:eu-west-1:999999999999:service/shop/api"];
    assert_eq!(service(cluster, "api"), foreign);
    assert_eq!(service("shop", foreign[0]), foreign);
    assert_eq!(service(cluster, "arn:aws:ecs:eu-west-1:999999999999:service/api"), foreign, "the older form");
    let point = "arn:aws:s3:eu-west-1:999999999999:accesspoint/backups";
    let fetch = json!({ "region": "eu-west-1", "bucket": point, "key": "a/b", "to": "/x" });
    assert_eq!(resources_for("s3.fetch", fetch, "s3:GetObject"), [format!("{point}/object/a/b")]);
    let source = "arn:aws:rds:eu-west-1:999999999999:db:shop";
    let replica = step_permissions(
        "rds.create_read_replica",
        json!({ "region": "eu-west-2", "instance": "Copy", "source": source }),
    );
    let create = replica.aws.iter().filter(|permission| permission.action == "rds:CreateDBInstanceReadReplica");
    let create: BTreeMap<Option<&str>, &Vec<String>> =
        create.map(|permission| (permission.account.as_deref(), &permission.on)).collect();
    assert_eq!(create[&Some("999999999999")], &[source], "in a policy of its own");
    assert!(create[&None].contains(&format!("arn:aws:rds:eu-west-2:{ACCOUNT_NUMBER}:db:copy")), "{create:?}");
}

#[test]
fn restore_settings_are_permitted() {
    let settings = json!({ "subnet_group": "dr", "tags": { "owner": "shop" } });
    let params = json!({ "region": "eu-west-1", "instance": "n", "snapshot": "s", "settings": settings });
    let resources = resources_for("rds.restore_snapshot", params.clone(), "rds:RestoreDBInstanceFromDBSnapshot");
    assert!(resources.contains(&format!("arn:aws:rds:eu-west-1:{ACCOUNT_NUMBER}:subgrp:dr")), "{resources:?}");
    let permissions = step_permissions("rds.restore_snapshot", params).aws;
    let tags = permissions
        .iter()
        .find(|permission| permission.action == "rds:AddTagsToResource")
        .and_then(|permission| permission.condition.clone());
    assert!(tags.is_some_and(|tags| tags.to_string().contains("\"owner\"")));
}

#[test]
fn kubernetes_permissions_are_scoped_to_named_objects() {
    for (kind, params, expected) in [
        (
            "kubernetes.scale",
            json!({ "deployment": "shop/api", "replicas": 1 }),
            "get applications, get deployments/api, get helmreleases, get kustomizations, list events, \
             list horizontalpodautoscalers, list limitranges, list pods, list resourcequotas, list scaledobjects, \
             patch deployments/api, patch horizontalpodautoscalers, patch scaledobjects",
        ),
        (
            "kubernetes.rollout_restart",
            json!({ "namespace": "shop" }),
            "get deployments, list deployments, patch deployments",
        ),
        ("kubernetes.rollout_status", json!({ "deployments": ["shop/a"] }), "get deployments/a"),
        (
            "kubernetes.secret",
            json!({ "secret": "shop/db", "data": {} }),
            "create secrets, get secrets/db, patch secrets/db",
        ),
        ("kubernetes.create_job", json!({ "cron_job": "shop/replay" }), "create jobs, get cronjobs/replay, get jobs"),
        ("kubernetes.cordon", json!({ "nodes": ["n1"] }), "get nodes/n1, patch nodes/n1"),
        ("kubernetes.cordon", json!({ "selector": "a=b" }), "get nodes, list nodes, patch nodes"),
        (
            "kubernetes.delete_pods",
            json!({ "namespace": "shop", "selector": "a=b" }),
            "create configmaps, delete pods, get configmaps, list pods",
        ),
        ("kubernetes.wait", json!({ "resource": "node/n1", "condition": "Ready" }), "get nodes/n1"),
        (
            "velero.restore",
            json!({ "backup": "b" }),
            "create restores, get backups/b, get backupstoragelocations, get restores",
        ),
    ] {
        let describe = |permission: &KubernetesGrant| {
            let names: String = permission.names.iter().map(|name| format!("/{name}")).collect();
            format!("{} {}{names}", permission.verb, permission.resource)
        };
        let generated: BTreeSet<String> = step_permissions(kind, params).kubernetes.iter().map(describe).collect();
        assert_eq!(generated.into_iter().collect::<Vec<_>>().join(", "), expected, "{kind}");
    }
}

#[test]
fn runtime_value_gets_narrowest_wildcard_and_a_note() {
    let instance = json!({ "region": { "param": "region" }, "instance": "shop" });
    let resources: Vec<String> = step_permissions("rds.stop", instance).aws.remove(0).on;
    assert_eq!(resources, ["arn:aws:rds:eu-west-1:123456789012:db:shop", "arn:aws:rds:eu-west-2:123456789012:db:shop"]);
    let dynamic = json!({ "region": "eu-west-1", "instance": { "join": ["shop-", { "step": "a", "output": "b" }] } });
    let permissions = step_permissions("rds.stop", dynamic);
    assert_eq!(permissions.aws[0].on, ["arn:aws:rds:eu-west-1:123456789012:db:shop-*"]);
    assert!(permissions.notes.iter().any(|note| note.contains("known only in a run")), "{:?}", permissions.notes);
    let permissions =
        step_permissions("kubernetes.scale", json!({ "deployment": { "step": "a", "output": "b" }, "replicas": 1 }));
    assert!(
        permissions.kubernetes.iter().all(|permission| permission.namespace.is_none() && permission.names.is_empty())
    );
}

#[test]
#[ignore = "needs Node.js: make test-long"]
fn oversized_policy_is_split() {
    let mut permissions = Permissions { account: ACCOUNT_NUMBER.to_owned(), ..Permissions::default() };
    for number in 0..120 {
        let name = format!("a-database-with-quite-a-long-name-{number}");
        let step = step_permissions("rds.promote_read_replica", json!({ "region": "us-west-2", "instance": name }));
        permissions.aws.extend(step.aws);
    }
    let policies = policies(&permissions);
    assert!(policies.len() > 3, "{}", policies.len());
    for policy in &policies {
        assert_valid_policy(policy);
    }
    let last = "arn:aws:rds:us-west-2:123456789012:db:a-database-with-quite-a-long-name-119";
    assert!(allows(&policies, "rds:PromoteReadReplica", &[last], &BTreeMap::new()));
}

/// Returns the permissions of `count` services, each with a replica, an Auto Scaling group and a DNS record.
fn permissions_for_services(count: usize) -> Permissions {
    let mut permissions = Permissions { account: ACCOUNT_NUMBER.to_owned(), ..Permissions::default() };
    for name in (0..count).map(|number| format!("payment-service-{number}")) {
        for (kind, params) in [
            ("rds.promote_read_replica", json!({ "region": "us-west-2", "instance": name })),
            ("autoscaling.set_desired", json!({ "region": "us-west-2", "group": name, "desired": 2 })),
            (
                "route53.upsert_alias",
                json!({ "zone": "Z1", "name": format!("{name}.shop.example"), "values": ["192.0.2.1"] }),
            ),
        ] {
            permissions.add_step(
                &action_spec(kind, params),
                &[],
                &format!("plan {name}, step {kind}"),
                &default_options(),
            );
        }
    }
    permissions
}

#[test]
#[ignore = "needs Node.js: make test-long"]
fn hundred_services_fit_one_role_and_one_change_batch() {
    let permissions = permissions_for_services(100);
    let policies_of_all = policies(&permissions);
    assert!(policies_of_all.len() <= 6, "{} policies", policies_of_all.len());
    policies_of_all.iter().for_each(assert_valid_policy);
    let is_allowed = |action: &str, resource: &str| allows(&policies_of_all, action, &[resource], &BTreeMap::new());
    for number in [0, 9, 10, 57, 99, 100] {
        let instance = format!("arn:aws:rds:us-west-2:{ACCOUNT_NUMBER}:db:payment-service-{number}");
        assert_eq!(is_allowed("rds:PromoteReadReplica", &instance), number < 100, "{instance}");
    }
    let can_change = |names: &[String]| {
        let batch = BTreeMap::from([(
            "route53:ChangeResourceRecordSetsNormalizedRecordNames",
            names.iter().map(String::as_str).collect(),
        )]);
        allows(&policies_of_all, "route53:ChangeResourceRecordSets", &["arn:aws:route53:::hostedzone/Z1"], &batch)
    };
    let names = (0..100)
        .flat_map(|number| ["", "_failoverd."].map(|prefix| format!("{prefix}payment-service-{number}.shop.example")));
    assert!(can_change(&names.collect::<Vec<_>>()));
    assert!(!can_change(&["www.shop.example".to_owned()]));
    assert!(iam::quota_notes(&permissions).is_empty());

    let fleet = permissions_for_services(300);
    let policies_of_fleet = policies(&fleet);
    // With names of this length it takes two more than the default quota, and a note says how to raise that.
    assert!(policies_of_fleet.len() <= 12, "{} policies", policies_of_fleet.len());
    for (number, is_declared) in [(0, true), (299, true), (300, false)] {
        for (action, resource) in [
            ("rds:PromoteReadReplica", "rds:us-west-2:ACCOUNT:db:"),
            (
                "autoscaling:SetDesiredCapacity",
                "autoscaling:us-west-2:ACCOUNT:autoScalingGroup:1:autoScalingGroupName/",
            ),
        ] {
            let arn = format!("arn:aws:{}payment-service-{number}", resource.replace("ACCOUNT", ACCOUNT_NUMBER));
            assert_eq!(allows(&policies_of_fleet, action, &[&arn], &BTreeMap::new()), is_declared, "{arn}");
        }
    }
    assert!(iam::quota_notes(&fleet).concat().contains("in any region"));

    let many = permissions_for_services(800);
    policies(&many).iter().for_each(assert_valid_policy);
    assert!(iam::quota_notes(&many).concat().contains("raise that quota"));
}

/// Asserts that IAM would accept the policy.
fn assert_valid_policy(policy: &Policy) {
    assert!(policy.length <= MAX_POLICY_CHARS, "{}: {}", policy.name, policy.length);
    assert_eq!(policy.length, policy.document.to_string().len());
    let mut sids = BTreeSet::new();
    for statement in policy.document["Statement"].as_array().expect("statements") {
        let sid = statement["Sid"].as_str().expect("a name");
        assert!(sid.bytes().all(|byte| byte.is_ascii_alphanumeric()) && sids.insert(sid), "{sid}");
        assert!(policy.why.get(sid).is_some_and(|reasons| !reasons.is_empty()), "{sid}: why?");
        for action in strings(&statement["Action"]) {
            assert!(action.contains(':') && !action.contains('*'), "{action}");
        }
        for resource in strings(&statement["Resource"]) {
            let unbound = [
                "cloudwatch:",
                "health:",
                "rds:DescribeEvents",
                "rds:DescribeAccountAttributes",
                "ecs:DescribeTaskDefinition",
                // These list all resources of their kind.
                "rds:DescribeDBProx",
                "rds:DescribeBlueGreenDeployments",
                "rds:DescribeIntegrations",
                "ec2:DescribeSecurityGroups",
                "autoscaling:Describe",
                "elasticloadbalancing:Describe",
                "application-autoscaling:Describe",
            ];
            let allows_wildcard = strings(&statement["Action"])
                .iter()
                .all(|action| unbound.iter().any(|prefix| action.starts_with(prefix)));
            assert!(
                resource.starts_with("arn:aws") || (resource == "*" && allows_wildcard),
                "{resource} in {statement}"
            );
        }
    }
}

/// Asserts that the printed YAML parses back to the manifests and that no rule has a wildcard.
fn assert_valid_manifests(cluster: &ClusterPermissions) {
    let yaml = cluster.yaml();
    let documents: Vec<&str> = yaml.split("---\n").skip(1).collect();
    assert_eq!(documents.len(), cluster.manifests.len());
    for (text, manifest) in documents.into_iter().zip(&cluster.manifests) {
        let parsed: Value = serde_saphyr::from_str(text).unwrap_or_else(|error| panic!("{error}:\n{text}"));
        assert_eq!(&parsed, manifest, "{text}");
        for rule in manifest["rules"].as_array().into_iter().flatten() {
            let has_wildcard =
                ["apiGroups", "resources", "verbs"].iter().any(|key| strings(&rule[*key]).contains(&"*"));
            assert!(!has_wildcard, "{rule}");
        }
    }
}

#[test]
fn every_example_yields_valid_policies_and_manifests() {
    let subject = Subject::Account { namespace: "failoverd".into(), name: "failoverd".into() };
    let examples = example_files();
    assert!(examples.len() >= 8, "{examples:?}");
    let (mut with_aws, mut with_kubernetes) = (0, 0);
    for file in examples {
        let permissions = load_permissions(&file);
        let (policies, clusters) = (policies(&permissions), clusters(&permissions, &subject));
        let files = crate::config::load::source_files(&file).into_iter();
        let source: String = files.map(|file| std::fs::read_to_string(file).expect("it is there")).collect();
        let mentions = |needles: &[&str]| {
            source
                .lines()
                .filter(|line| !line.trim_start().starts_with('#'))
                .any(|line| needles.iter().any(|w| line.contains(w)))
        };
        assert_eq!(
            policies.is_empty(),
            !mentions(&["rds.", "rds =", "sns", "route53", "s3", "cloudwatch", "elasticache", "secretsmanager."]),
            "{}",
            file.display()
        );
        let uses_kubernetes = mentions(&["kubernetes.", "kubernetes =", "velero", "cloudnativepg."]);
        assert_eq!(clusters.is_empty(), !uses_kubernetes, "{}", file.display());
        with_aws += usize::from(!policies.is_empty());
        with_kubernetes += usize::from(!clusters.is_empty());
        policies.iter().for_each(assert_valid_policy);
        clusters.iter().for_each(assert_valid_manifests);
    }
    assert!(with_aws >= 3 && with_kubernetes >= 3, "{with_aws} {with_kubernetes}");
}

#[test]
fn sole_account_is_inferred_and_foreign_account_gets_own_policy() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("config/examples/minimal.toml");
    let loaded = load(&LoadOptions::file_only(file)).expect("good");
    let policies_for = |account: Option<&str>| {
        let options = Options { account: account.map(str::to_owned), role: None, ..default_options() };
        policies(&Permissions::from_config(&loaded, &options))
    };
    assert_eq!(policies_for(None)[0].account, ACCOUNT_NUMBER);
    let cross_account = policies_for(Some("111122223333"));
    let accounts: Vec<&str> = cross_account.iter().map(|policy| policy.account.as_str()).collect();
    assert_eq!(accounts, ["111122223333", ACCOUNT_NUMBER], "the topic is another account's");
    assert_eq!(cross_account[1].name, "failoverd-123456789012");
}

#[test]
fn assumed_role_has_own_policy_and_trusts_daemon_role() {
    let mut spec = action_spec("route53.upsert_alias", json!({ "zone": "Z1", "name": "a.b", "values": ["192.0.2.1"] }));
    let arn = "arn:aws:iam::222222222222:role/ops/dns";
    spec.role =
        Some(kernel::model::AwsRole { arn: Some(arn.into()), profile: None, external_id: Some("x-1".into()) }.into());
    let permissions = spec_permissions(&spec);
    let policies = policies(&permissions);
    let names: Vec<_> = policies.iter().map(|policy| (policy.name.as_str(), policy.account.as_str())).collect();
    assert_eq!(
        names,
        [("failoverd-222222222222", "222222222222"), ("failoverd-as-222222222222-ops-dns", "222222222222")]
    );
    assert_eq!(policies[0].document["Statement"][0]["Action"], json!(["sts:AssumeRole"]));
    assert_eq!(policies[0].document["Statement"][0]["Resource"], json!([arn]));
    assert!(policies[1].document.to_string().contains("route53:ChangeResourceRecordSets"));
    let trust = policies[1].trust.as_ref().unwrap();
    assert_eq!(trust["Statement"][0]["Principal"]["AWS"], format!("arn:aws:iam::{ACCOUNT_NUMBER}:role/failoverd"));
    assert_eq!(trust["Statement"][0]["Condition"]["StringEquals"]["sts:ExternalId"], json!(["x-1"]));
}

#[test]
fn declared_service_gets_the_permissions_of_both_directions() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("failoverd.toml");
    let text = r#"[services.shop]
        regions = ["us-east-1", "us-west-2"]
        rto = "1h"
        rpo = "10m"
        database.rds = { instance = "shop" }
        compute.kubernetes = { deployment = "shop/api" }"#;
    std::fs::write(&file, text).expect("written");
    let permissions = load_permissions(&file);
    for region in ["us-east-1", "us-west-2"] {
        let mut promotions = permissions.aws.iter().filter(|grant| grant.action == "rds:PromoteReadReplica");
        assert!(promotions.any(|grant| grant.on.iter().any(|arn| arn.contains(region))), "{region}");
        let mut changes = permissions.kubernetes.iter().filter(|grant| grant.verb == "patch");
        assert!(changes.any(|grant| grant.cluster.context.as_deref() == Some(region)), "{region}");
    }
}

#[test]
fn only_a_fleet_may_list_the_instances_of_its_region() {
    for (count, may_list) in [(7, false), (8, true)] {
        let probe =
            |number| format!("probes.p{number}.rds = {{ region = \"us-west-2\", instance = \"db{number}\" }}\n");
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("failoverd.toml");
        std::fs::write(&file, (0..count).map(probe).collect::<String>()).unwrap();
        let (policies, all) =
            (policies(&load_permissions(&file)), format!("arn:aws:rds:us-west-2:{ACCOUNT_NUMBER}:db:*"));
        let statements = policies.iter().flat_map(|policy| policy.document["Statement"].as_array().unwrap());
        let mut listing =
            statements.filter(|statement| strings(&statement["Action"]).contains(&"rds:DescribeDBInstances"));
        assert_eq!(listing.any(|statement| strings(&statement["Resource"]).contains(&all.as_str())), may_list);
    }
}
