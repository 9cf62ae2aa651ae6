//! Generates a CloudFormation template for the roles, topics and health checks of a configuration, and for the
//! machine of the daemon. The same template is
//! deployed to every account and region involved, and conditions select the resources that belong there.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::iam::{document, policies, trust_policy};
use super::machine::{add_machine, email_subscription};
use super::{ACCOUNT, Permissions};
use crate::config::raw::File;

/// Builds the template.
pub fn template(permissions: &Permissions, file: &File) -> Value {
    let mut stack = json!({
        "AWSTemplateFormatVersion": "2010-09-09",
        "Description": "What failoverd needs in AWS. Made by `failoverd iam --cloudformation`.",
        "Parameters": {
            "CreateGlobal": choice_parameter("Create roles and health checks. Say no in every region but one.", &["yes", "no"]),
            "RunsOn": choice_parameter("The service that gives failoverd its role.", &["ec2.amazonaws.com", "ecs-tasks.amazonaws.com", "pods.eks.amazonaws.com"]),
        },
    });
    if permissions.account == ACCOUNT {
        stack["Parameters"]["Account"] = json!({ "Type": "String", "AllowedPattern": "[0-9]{12}", "Description": "The account in which failoverd runs." });
    }
    add_roles(&mut stack, permissions);
    let has_role = stack["Resources"]["Role"]["Condition"].as_str().unwrap_or_default().to_owned();
    add_machine(&mut stack, &has_role);
    add_topics(&mut stack, permissions);
    add_health_checks(&mut stack, permissions, file);
    if permissions.account == ACCOUNT {
        fill_account(&mut stack);
    }
    stack
}

fn choice_parameter(description: &str, values: &[&str]) -> Value {
    json!({ "Type": "String", "Description": description, "AllowedValues": values, "Default": values.first() })
}

/// Returns a logical ID that is stable when other resources are added or removed. CloudFormation replaces a resource
/// whose ID changes.
fn logical_id(kind: &str, key: &str) -> String {
    Sha256::digest(key).iter().take(4).fold(kind.to_owned(), |id, byte| format!("{id}{byte:02X}"))
}

/// Adds a resource that is only created if the parameters in `only_if` have the given values.
fn add_resource(stack: &mut Value, name: &str, kind: &str, only_if: &[(&str, &str)], properties: Value) {
    let conditions = Value::from_iter(
        only_if.iter().map(|(parameter, value)| json!({ "Fn::Equals": [{ "Ref": parameter }, value] })),
    );
    let condition = logical_id("Here", &conditions.to_string());
    stack["Conditions"][&condition] = json!({ "Fn::And": conditions });
    stack["Resources"][name] = json!({ "Type": kind, "Condition": condition, "Properties": properties });
}

fn global_conditions(account: &str) -> [(&str, &str); 2] {
    [("CreateGlobal", "yes"), ("AWS::AccountId", account)]
}

fn role_properties(path: &str, trust: Value) -> Value {
    let (prefix, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
    json!({ "RoleName": name, "Path": format!("/{}", prefix.trim_start_matches('/')), "AssumeRolePolicyDocument": trust })
}

fn add_roles(stack: &mut Value, permissions: &Permissions) {
    let own_account = global_conditions(&permissions.account);
    // EKS Pod Identity tags its sessions: <https://docs.aws.amazon.com/eks/latest/userguide/pod-id-role.html>
    let trust = json!({ "Effect": "Allow", "Principal": { "Service": { "Ref": "RunsOn" } }, "Action": ["sts:AssumeRole", "sts:TagSession"] });
    add_resource(
        stack,
        "Role",
        "AWS::IAM::Role",
        &own_account,
        role_properties(permissions.own_role.as_deref().unwrap_or("failoverd"), document(vec![trust])),
    );
    add_resource(
        stack,
        "InstanceProfile",
        "AWS::IAM::InstanceProfile",
        &own_account,
        json!({ "Roles": [{ "Ref": "Role" }] }),
    );
    // Skip policies for profiles, because the identity behind a profile is unknown.
    for policy in policies(permissions).into_iter().filter(|policy| policy.profile.is_none()) {
        let (mut name, mut only_if) = ("Role".to_owned(), own_account);
        if let Some(arn) = &policy.role {
            (name, only_if) = (logical_id("Role", arn), global_conditions(arn.split(':').nth(4).unwrap_or_default()));
            add_resource(
                stack,
                &name,
                "AWS::IAM::Role",
                &only_if,
                role_properties(arn.split_once(":role/").unwrap_or_default().1, trust_policy(permissions, arn)),
            );
            if only_if == own_account {
                // IAM rejects a principal that does not exist yet.
                stack["Resources"][&name]["DependsOn"] = "Role".into();
            }
        }
        let properties = json!({ "PolicyDocument": policy.document, "Roles": [{ "Ref": name }] });
        add_resource(stack, &logical_id("Policy", &policy.name), "AWS::IAM::ManagedPolicy", &only_if, properties);
    }
}

fn add_topics(stack: &mut Value, permissions: &Permissions) {
    let published = permissions
        .aws
        .iter()
        .filter(|permission| permission.action == "sns:Publish")
        .flat_map(|permission| &permission.on);
    for arn in published.filter(|arn| !arn.contains('*')).collect::<BTreeSet<_>>() {
        let [_, _, _, region, account, name] = arn.split(':').collect::<Vec<_>>()[..] else { continue };
        stack["Parameters"]["CreateTopics"] =
            choice_parameter("Create the topics of this region. Say no if they exist.", &["yes", "no"]);
        let mut properties = json!({ "TopicName": name });
        if name.ends_with(".fifo") {
            properties["FifoTopic"] = true.into();
        } else {
            properties["Subscription"] = email_subscription();
        }
        let only_if = [("CreateTopics", "yes"), ("AWS::AccountId", account), ("AWS::Region", region)];
        add_resource(stack, &logical_id("Topic", arn), "AWS::SNS::Topic", &only_if, properties);
    }
}

fn add_health_checks(stack: &mut Value, permissions: &Permissions, file: &File) {
    let Some(port) = file.health_switch.address().and_then(|address| address.rsplit(':').next()?.parse::<u16>().ok())
    else {
        return;
    };
    for name in file.health_switch.switches.keys() {
        stack["Parameters"]["SwitchHost"] =
            json!({ "Type": "String", "Description": "The public name of health_switch.listen." });
        let check = json!({
            "HealthCheckConfig": {
                "Type": "HTTP", "FullyQualifiedDomainName": { "Ref": "SwitchHost" }, "Port": port,
                "ResourcePath": format!("/health/{name}"), "RequestInterval": 10, "FailureThreshold": 3,
            },
            "HealthCheckTags": [{ "Key": "Name", "Value": format!("failoverd {name}") }],
        });
        add_resource(
            stack,
            &logical_id("HealthCheck", name),
            "AWS::Route53::HealthCheck",
            &global_conditions(&permissions.account),
            check,
        );
    }
}

/// Replaces the unknown-account placeholder with the `Account` parameter.
fn fill_account(value: &mut Value) {
    let placeholder = format!(":{ACCOUNT}:");
    match value {
        Value::Array(children) => children.iter_mut().for_each(fill_account),
        Value::Object(children) => children.values_mut().for_each(fill_account),
        Value::String(text) if text == ACCOUNT => *value = json!({ "Ref": "Account" }),
        Value::String(text) if text.contains(&placeholder) => {
            *value = json!({ "Fn::Sub": text.replace("${", "${!").replace(&placeholder, ":${Account}:") })
        }
        _ => {}
    }
}
