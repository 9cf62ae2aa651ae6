//! `failoverd iam` and `failoverd rbac`: print the least privileges that the configuration requires.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use crate::cli::context::{load_options, load_or_report};
use crate::cli::exit::{Failure, print, print_json, print_stderr, print_verbatim};
use crate::cli::options::Global;
use crate::cli::reference::{new_table, table_text};
use crate::permissions::iam::{MAX_POLICY_CHARS, Policy, policies};
use crate::permissions::rbac::{ClusterPermissions, Subject, cluster_of_region, clusters};
use crate::permissions::{ACCOUNT, Manifest, Options, Permissions};
use providers::kubernetes::KubernetesApply;
use providers::kubernetes::actions::manifests;
use providers::sdk::config::values::arn::{Arn, region_from_arn};

/// `failoverd iam`.
#[derive(Clone, Debug, Args)]
pub struct IamArgs {
    /// Configuration file [default: that of --config]
    #[arg(value_name = "CONFIG")]
    pub file: Option<PathBuf>,
    /// AWS account of failoverd's own credentials [default: the only one that the configuration names]
    #[arg(long, value_name = "NUMBER", value_parser = parse_account)]
    pub account: Option<String>,
    /// IAM role that failoverd runs as, with its path; readiness checks ask IAM about it [default: failoverd]
    #[arg(long, value_name = "NAME")]
    pub role: Option<String>,
    /// KMS key of an encrypted database, topic, bucket or secret, to be permitted too; can be repeated
    #[arg(long = "kms-key", value_name = "ARN", value_parser = parse_kms_key)]
    pub keys: Vec<Arn>,
    /// Print only this policy, in the form that IAM accepts [default: the only one]
    #[arg(long, value_name = "NAME", require_equals = true, conflicts_with = "json")]
    pub document: Option<Option<String>>,
    /// Print a CloudFormation template with the roles, topics and health checks, and a machine for the daemon
    #[arg(long, conflicts_with = "document")]
    pub cloudformation: bool,
}

/// `failoverd rbac`.
#[derive(Clone, Debug, Args)]
pub struct RbacArgs {
    /// Configuration file [default: that of --config]
    #[arg(value_name = "CONFIG")]
    pub file: Option<PathBuf>,
    /// Service account that gets the permissions
    #[arg(long, value_name = "NAMESPACE/NAME", default_value = "failoverd/failoverd", value_parser = parse_service_account)]
    pub service_account: (String, String),
    /// Group that gets the permissions instead of a service account, for an identity from outside of the cluster
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,
    /// Print only the manifests of this context or region, in the form that kubectl accepts [default: the only one]
    #[arg(long, value_name = "CONTEXT", require_equals = true, conflicts_with = "json")]
    pub document: Option<Option<String>>,
}

/// An invalid argument of `iam` or `rbac`.
#[derive(Debug, thiserror::Error)]
enum InvalidArgument {
    #[error("an account is a number of twelve digits")]
    Account,
    #[error("write the ARN of the key, arn:aws:kms:REGION:ACCOUNT:key/ID; a policy cannot name it by an alias")]
    KmsKey,
    #[error("write NAMESPACE/NAME")]
    ServiceAccount,
}

fn parse_account(text: &str) -> Result<String, InvalidArgument> {
    if text.len() == 12 && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(text.to_owned());
    }
    Err(InvalidArgument::Account)
}

fn parse_kms_key(text: &str) -> Result<Arn, InvalidArgument> {
    region_from_arn(text, "kms", "key/").and_then(|_| Arn::parse(text)).ok_or(InvalidArgument::KmsKey)
}

fn parse_service_account(text: &str) -> Result<(String, String), InvalidArgument> {
    match text.split_once('/') {
        Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() && !name.contains('/') => {
            Ok((namespace.to_owned(), name.to_owned()))
        }
        _ => Err(InvalidArgument::ServiceAccount),
    }
}

/// Reads the objects in an `apply` step's manifests, if they are available on this machine.
fn read_manifests(apply: &KubernetesApply) -> Result<Vec<Manifest>, String> {
    let objects = manifests::load(&apply.path).map_err(|failure| failure.reason)?;
    let convert = |object: manifests::Manifest| Manifest {
        api_version: object.api_version,
        kind: object.kind,
        namespace: object.namespace,
        name: object.name,
    };
    Ok(objects.into_iter().map(convert).collect())
}

fn load_permissions(
    global: &Global,
    file: Option<&PathBuf>,
    aws: Option<&IamArgs>,
) -> Result<(Permissions, crate::config::Loaded), Failure> {
    let mut global = global.clone();
    if let Some(file) = file {
        global.config = Some(file.clone());
    }
    // Do not inspect referenced files, because permissions are often planned on another machine than the daemon's.
    let loaded = load_or_report(&global, &load_options(&global, false))?;
    let (account, role, keys) = aws.cloned().map(|args| (args.account, args.role, args.keys)).unwrap_or_default();
    let options = Options { account, role, keys, manifests: &read_manifests };
    Ok((Permissions::from_config(&loaded, &options), loaded))
}

/// Runs `failoverd iam`.
///
/// # Errors
/// Returns a [`Failure`] if the configuration has errors or there is no such policy.
pub(crate) fn iam(global: &Global, args: &IamArgs) -> Result<(), Failure> {
    let (permissions, loaded) = load_permissions(global, args.file.as_ref(), Some(args))?;
    if args.cloudformation {
        return print_template(&crate::permissions::cloudformation::template(&permissions, &loaded.file));
    }
    let policies = policies(&permissions);
    if global.json {
        return print_json(
            &json!({ "account": permissions.account, "policies": policies, "notes": all_notes(&permissions) }),
        );
    }
    if let Some(name) = &args.document {
        let names: Vec<&str> = policies.iter().map(|policy| policy.name.as_str()).collect();
        let index = select_index(name.as_deref(), &names, "policy")?;
        if permissions.account == ACCOUNT {
            print_stderr(
                "warning: the configuration does not name your AWS account, so the policy has the word ACCOUNT in its place. \
                 Add `--account \"$(aws sts get-caller-identity --query Account --output text)\"`.\n",
            );
        }
        return print_json(&policies[index].document);
    }
    print(&render_policies(&permissions, &policies))
}

/// Prints a template so that CloudFormation takes it, or else says how to deploy it.
/// <https://docs.aws.amazon.com/AWSCloudFormation/latest/UserGuide/cloudformation-limits.html>
fn print_template(template: &serde_json::Value) -> Result<(), Failure> {
    const MAX_BODY_BYTES: usize = 51_200;
    if format!("{template:#}").len() < MAX_BODY_BYTES {
        return print_json(template);
    }
    let text = format!("{template}\n");
    if text.len() > MAX_BODY_BYTES {
        print_stderr(&format!(
            "note: CloudFormation takes more than {MAX_BODY_BYTES} bytes only from S3, and this template has {}: add \
             `--s3-bucket BUCKET` to `aws cloudformation deploy`.\n",
            text.len()
        ));
    }
    crate::cli::exit::print_verbatim(&text)
}

/// Runs `failoverd rbac`.
///
/// # Errors
/// Returns a [`Failure`] if the configuration has errors or there is no such cluster.
pub(crate) fn rbac(global: &Global, args: &RbacArgs) -> Result<(), Failure> {
    let (permissions, loaded) = load_permissions(global, args.file.as_ref(), None)?;
    let (namespace, name) = args.service_account.clone();
    let subject = args.group.clone().map_or(Subject::Account { namespace, name }, Subject::Group);
    let clusters = clusters(&permissions, &subject);
    if global.json {
        return print_json(&json!({ "clusters": clusters, "notes": permissions.notes }));
    }
    if let Some(context) = &args.document {
        let names: Vec<String> = clusters.iter().map(cluster_name).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let by_region = || cluster_of_region(&loaded.settings, &clusters, context.as_deref()?);
        let cluster = match select_index(context.as_deref(), &names, "cluster") {
            Ok(index) => &clusters[index],
            Err(failure) => by_region().ok_or(failure)?,
        };
        return print_verbatim(&cluster.yaml());
    }
    print(&render_clusters(&permissions, &clusters))
}

/// Returns the index of the requested name, or of the only one.
fn select_index(requested: Option<&str>, names: &[&str], kind: &str) -> Result<usize, Failure> {
    let listed = names.join(", ");
    match (requested, names) {
        (_, []) => Err(Failure::usage(format!("the configuration needs no permissions, so there is no {kind}"))),
        (None, [_]) => Ok(0),
        (None, _) => Err(Failure::usage(format!("there is more than one {kind}: --document=NAME, one of {listed}"))),
        (Some(requested), _) => names
            .iter()
            .position(|name| *name == requested)
            .ok_or_else(|| Failure::usage(format!("there is no {kind} {requested}; there are {listed}"))),
    }
}

fn cluster_name(cluster: &ClusterPermissions) -> String {
    let file = cluster.kubeconfig.as_ref().map(|file| format!(" of {file}")).unwrap_or_default();
    format!("{}{file}", cluster.context.as_deref().unwrap_or("current"))
}

fn join_lines<'a>(items: impl IntoIterator<Item = &'a String>) -> String {
    items.into_iter().map(String::as_str).collect::<Vec<_>>().join("\n")
}

fn join_strings(value: &serde_json::Value) -> String {
    let list = value.as_array().into_iter().flatten().filter_map(serde_json::Value::as_str);
    list.collect::<Vec<_>>().join("\n")
}

fn render_policies(permissions: &Permissions, policies: &[Policy]) -> String {
    if policies.is_empty() {
        return "The configuration needs no AWS permissions.\n".to_owned();
    }
    let mut text = String::new();
    for policy in policies {
        let _ = writeln!(
            text,
            "{} (account {}): {} of {MAX_POLICY_CHARS} characters",
            policy.name, policy.account, policy.length
        );
        let mut table = new_table(&["permission", "on", "only where", "why"]);
        for statement in policy.document["Statement"].as_array().into_iter().flatten() {
            let sid = statement["Sid"].as_str().unwrap_or_default();
            let reason = policy.why.get(sid).map(join_lines).unwrap_or_default();
            table.add_row([
                join_strings(&statement["Action"]),
                join_strings(&statement["Resource"]),
                format_conditions(&statement["Condition"]),
                reason,
            ]);
        }
        let _ = writeln!(text, "{}", table_text(&table));
        if let Some(role) = &policy.role {
            let _ = writeln!(text, "For {role}, which has to trust failoverd: `--json` prints its trust policy.");
        }
        text.push('\n');
    }
    if permissions.account == ACCOUNT {
        let _ =
            writeln!(text, "ACCOUNT stands for the account, which the configuration does not name: `--account` does.");
    }
    let foreign = policies
        .iter()
        .any(|policy| policy.role.is_none() && policy.profile.is_none() && policy.account != permissions.account);
    if foreign {
        text.push_str("Other accounts must also allow access to their resources (a policy on the topic or the key).\n");
    }
    text.push_str(&format_notes(&all_notes(permissions)));
    text.push_str("`failoverd iam CONFIG --document` prints a policy in IAM's format.\n");
    text
}

fn format_conditions(condition: &serde_json::Value) -> String {
    let mut entries = Vec::new();
    for (_, keys) in condition.as_object().into_iter().flatten() {
        for (key, values) in keys.as_object().into_iter().flatten() {
            entries.push(format!("{key}: {}", join_strings(values).replace('\n', ", ")));
        }
    }
    entries.join("\n")
}

fn render_clusters(permissions: &Permissions, clusters: &[ClusterPermissions]) -> String {
    if clusters.is_empty() {
        return "The configuration needs no Kubernetes permissions.\n".to_owned();
    }
    let mut text = String::new();
    for cluster in clusters {
        let _ = writeln!(text, "cluster {}", cluster_name(cluster));
        let mut table = new_table(&["namespace", "resource", "objects", "verbs", "why"]);
        for reason in &cluster.why {
            let names = if reason.names.is_empty() { "all".to_owned() } else { join_lines(&reason.names) };
            table.add_row([
                reason.namespace.as_deref().unwrap_or("-"),
                &reason.resource,
                &names,
                &reason.verbs.join(", "),
                &join_lines(&reason.needed_by),
            ]);
        }
        let _ = writeln!(text, "{}\n", table_text(&table));
    }
    text.push_str(&format_notes(&permissions.notes));
    text.push_str("`failoverd rbac CONFIG --document | kubectl apply -f -` grants them.\n");
    text
}

/// Returns the general notes together with the AWS-specific ones.
fn all_notes(permissions: &Permissions) -> BTreeSet<String> {
    permissions.notes.union(&permissions.aws_notes).cloned().collect()
}

fn format_notes(notes: &BTreeSet<String>) -> String {
    notes.iter().fold(String::new(), |mut text, note| {
        let _ = writeln!(text, "note: {note}");
        text
    })
}
