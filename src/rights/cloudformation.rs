//! The AWS side of a configuration as a CloudFormation template: roles, topics and health checks. The same template goes to each
//! account and region that has one of them; conditions choose what belongs there.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::iam::{document, policies};
use super::{ACCOUNT, Rights, roles};
use crate::config::shape::File;

/// The template.
pub fn template(rights: &Rights, file: &File) -> Value {
    let mut stack = json!({
        "AWSTemplateFormatVersion": "2010-09-09",
        "Description": "What failoverd needs in AWS. Made by `failoverd iam --cloudformation`.",
        "Parameters": {
            "CreateGlobal": choice("Create roles and health checks. Say no in every region but one.", &["yes", "no"]),
            "RunsOn": choice("The service that gives failoverd its role.", &["ec2.amazonaws.com", "ecs-tasks.amazonaws.com", "pods.eks.amazonaws.com"]),
        },
    });
    if rights.account == ACCOUNT {
        stack["Parameters"]["Account"] = json!({ "Type": "String", "AllowedPattern": "[0-9]{12}", "Description": "The account in which failoverd runs." });
    }
    add_roles(&mut stack, rights);
    add_topics(&mut stack, rights);
    add_health_checks(&mut stack, rights, file);
    if rights.account == ACCOUNT {
        fill_account(&mut stack);
    }
    stack
}

fn choice(about: &str, values: &[&str]) -> Value {
    json!({ "Type": "String", "Description": about, "AllowedValues": values, "Default": values.first() })
}

/// A logical id that stays when others come and go: under a new one the resource would be replaced.
fn id(kind: &str, of: &str) -> String {
    Sha256::digest(of).iter().take(4).fold(kind.to_owned(), |id, byte| format!("{id}{byte:02X}"))
}

/// Adds a resource that is created where these parameters have these values.
fn add(stack: &mut Value, name: &str, kind: &str, only: &[(&str, &str)], properties: Value) {
    let all =
        Value::from_iter(only.iter().map(|(parameter, value)| json!({ "Fn::Equals": [{ "Ref": parameter }, value] })));
    let condition = id("Here", &all.to_string());
    stack["Conditions"][&condition] = json!({ "Fn::And": all });
    stack["Resources"][name] = json!({ "Type": kind, "Condition": condition, "Properties": properties });
}

fn global(account: &str) -> [(&str, &str); 2] {
    [("CreateGlobal", "yes"), ("AWS::AccountId", account)]
}

fn role(path: &str, trust: Value) -> Value {
    let (folder, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
    json!({ "RoleName": name, "Path": format!("/{}", folder.trim_start_matches('/')), "AssumeRolePolicyDocument": trust })
}

fn add_roles(stack: &mut Value, rights: &Rights) {
    let own = global(&rights.account);
    // EKS Pod Identity tags its sessions: <https://docs.aws.amazon.com/eks/latest/userguide/pod-id-role.html>
    let trust = json!({ "Effect": "Allow", "Principal": { "Service": { "Ref": "RunsOn" } }, "Action": ["sts:AssumeRole", "sts:TagSession"] });
    add(
        stack,
        "Role",
        "AWS::IAM::Role",
        &own,
        role(rights.own_role.as_deref().unwrap_or("failoverd"), document(vec![trust])),
    );
    add(stack, "InstanceProfile", "AWS::IAM::InstanceProfile", &own, json!({ "Roles": [{ "Ref": "Role" }] }));
    // Nobody knows here whom the policy of a profile is attached to.
    for policy in policies(rights).into_iter().filter(|policy| policy.profile.is_none()) {
        let (mut name, mut only) = ("Role".to_owned(), own);
        if let Some(arn) = &policy.role {
            (name, only) = (id("Role", arn), global(arn.split(':').nth(4).unwrap_or_default()));
            add(
                stack,
                &name,
                "AWS::IAM::Role",
                &only,
                role(arn.split_once(":role/").unwrap_or_default().1, roles::trust(rights, arn)),
            );
            if only == own {
                // IAM refuses a principal that is not there yet.
                stack["Resources"][&name]["DependsOn"] = "Role".into();
            }
        }
        let properties = json!({ "PolicyDocument": policy.document, "Roles": [{ "Ref": name }] });
        add(stack, &id("Policy", &policy.name), "AWS::IAM::ManagedPolicy", &only, properties);
    }
}

fn add_topics(stack: &mut Value, rights: &Rights) {
    let published = rights.aws.iter().filter(|right| right.action == "sns:Publish").flat_map(|right| &right.on);
    for arn in published.filter(|arn| !arn.contains('*')).collect::<BTreeSet<_>>() {
        let [_, _, _, region, account, name] = arn.split(':').collect::<Vec<_>>()[..] else { continue };
        stack["Parameters"]["CreateTopics"] =
            choice("Create the topics of this region. Say no if they exist.", &["yes", "no"]);
        let mut properties = json!({ "TopicName": name });
        if name.ends_with(".fifo") {
            properties["FifoTopic"] = true.into();
        }
        let only = [("CreateTopics", "yes"), ("AWS::AccountId", account), ("AWS::Region", region)];
        add(stack, &id("Topic", arn), "AWS::SNS::Topic", &only, properties);
    }
}

fn add_health_checks(stack: &mut Value, rights: &Rights, file: &File) {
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
        add(stack, &id("HealthCheck", name), "AWS::Route53::HealthCheck", &global(&rights.account), check);
    }
}

/// Puts the parameter where the account is not known.
fn fill_account(value: &mut Value) {
    let within = format!(":{ACCOUNT}:");
    match value {
        Value::Array(all) => all.iter_mut().for_each(fill_account),
        Value::Object(all) => all.values_mut().for_each(fill_account),
        Value::String(text) if text == ACCOUNT => *value = json!({ "Ref": "Account" }),
        Value::String(text) if text.contains(&within) => {
            *value = json!({ "Fn::Sub": text.replace("${", "${!").replace(&within, ":${Account}:") })
        }
        _ => {}
    }
}
