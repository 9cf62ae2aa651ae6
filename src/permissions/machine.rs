//! The part of the CloudFormation template that runs the daemon: one small instance that replaces itself, keeps its state
//! on a volume, has no open port, and raises an alarm when the daemon is dead.

use serde_json::{Value, json};

use super::iam::document;
use providers::discovery::aws::DISCOVERY_READS;

/// The condition under which these resources are created.
const CONDITION: &str = "HasMachine";
const SETUP_SCRIPT: &str = include_str!("machine.sh");
/// The minutes without a sign of life after which the alarm goes off. A new machine needs about as long.
const ALARM_MINUTES: u32 = 5;

const SETUP_TIMEOUT: &str = "PT20M";

fn reference(name: &str) -> Value {
    json!({ "Ref": name })
}

/// Adds the machine to a stack that has the daemon's role. `has_role` is the name of that role's condition.
pub(super) fn add_machine(stack: &mut Value, has_role: &str) {
    let text = |description: &str, pattern: &str| json!({ "Type": "String", "Default": "", "AllowedPattern": pattern, "Description": description });
    stack["Parameters"]["Package"] = text(
        "To run the daemon in this region: the URL of its Debian package for arm64. Empty for no machine.",
        "(https://[^\\s']+)?",
    );
    stack["Parameters"]["AlarmEmail"] =
        text("Who gets the pages of the topics, and the alarm when the daemon is dead.", "(\\S+@\\S+)?");
    stack["Parameters"]["Network"] = json!({
        "Type": "String", "Default": "10.254.254.0/28",
        "Description": "The addresses of the machine's VPC. They matter only if you peer it, for a database login.",
    });
    let is_set = |parameter: &str| json!({ "Fn::Not": [{ "Fn::Equals": [reference(parameter), ""] }] });
    stack["Conditions"][CONDITION] = json!({ "Fn::And": [{ "Condition": has_role }, is_set("Package")] });
    stack["Conditions"]["HasAlarmEmail"] = is_set("AlarmEmail");
    for (name, kind, properties) in [network(), instance(), alarm()].into_iter().flatten() {
        stack["Resources"][name] =
            json!({ "Type": format!("AWS::{kind}"), "Condition": CONDITION, "Properties": properties });
    }
    let resources = &mut stack["Resources"];
    resources["DefaultRoute"]["DependsOn"] = "GatewayAttachment".into();
    resources["Machine"]["DependsOn"] = json!(["DefaultRoute", "SubnetRoutes", "MachinePolicy"]);
    // The stack waits for the machine's word. The volume has room for one machine, so an update ends the old one first.
    // <https://docs.aws.amazon.com/AWSCloudFormation/latest/TemplateReference/aws-attribute-updatepolicy.html>
    resources["Machine"]["CreationPolicy"] = json!({ "ResourceSignal": { "Count": 1, "Timeout": SETUP_TIMEOUT } });
    resources["Machine"]["UpdatePolicy"] = json!({ "AutoScalingRollingUpdate": {
        "MinInstancesInService": 0, "WaitOnResourceSignals": true, "PauseTime": SETUP_TIMEOUT,
    } });
    for key in ["DeletionPolicy", "UpdateReplacePolicy"] {
        resources["State"][key] = "Snapshot".into();
    }
    stack["Outputs"]["AlarmTopic"] = json!({ "Condition": CONDITION, "Value": reference("AlarmTopic") });
}

type Resources = Vec<(&'static str, &'static str, Value)>;

/// The machine reaches AWS and the health checks from a public address, which costs less than a NAT gateway.
fn network() -> Resources {
    let (vpc, gateway, routes) = (reference("Vpc"), reference("Gateway"), reference("Routes"));
    let zone = json!({ "Fn::Select": [0, { "Fn::GetAZs": "" }] });
    vec![
        ("Vpc", "EC2::VPC", json!({ "CidrBlock": reference("Network"), "EnableDnsHostnames": true })),
        ("Gateway", "EC2::InternetGateway", json!({})),
        ("GatewayAttachment", "EC2::VPCGatewayAttachment", json!({ "VpcId": vpc, "InternetGatewayId": gateway })),
        ("Routes", "EC2::RouteTable", json!({ "VpcId": vpc })),
        (
            "DefaultRoute",
            "EC2::Route",
            json!({ "RouteTableId": routes, "DestinationCidrBlock": "0.0.0.0/0", "GatewayId": gateway }),
        ),
        (
            "Subnet",
            "EC2::Subnet",
            json!({ "VpcId": vpc, "CidrBlock": reference("Network"), "AvailabilityZone": zone, "MapPublicIpOnLaunch": true }),
        ),
        (
            "SubnetRoutes",
            "EC2::SubnetRouteTableAssociation",
            json!({ "SubnetId": reference("Subnet"), "RouteTableId": routes }),
        ),
        ("NoInbound", "EC2::SecurityGroup", json!({ "VpcId": vpc, "GroupDescription": "failoverd has no open port" })),
    ]
}

fn instance() -> Resources {
    let variables = "#!/bin/bash\nREGION=${AWS::Region} STACK=${AWS::StackName} VOLUME=${State} PACKAGE='${Package}'";
    let script = SETUP_SCRIPT.split_once('\n').map_or(SETUP_SCRIPT, |(_, rest)| rest);
    let template = json!({
        "ImageId": "resolve:ssm:/aws/service/debian/release/12/latest/arm64",
        "InstanceType": "t4g.micro",
        "IamInstanceProfile": { "Arn": { "Fn::GetAtt": ["InstanceProfile", "Arn"] } },
        "SecurityGroupIds": [{ "Fn::GetAtt": ["NoInbound", "GroupId"] }],
        "MetadataOptions": { "HttpTokens": "required" },
        "UserData": { "Fn::Base64": { "Fn::Join": ["\n", [{ "Fn::Sub": variables }, script]] } },
    });
    let group = json!({
        "MinSize": "1",
        "MaxSize": "1",
        "VPCZoneIdentifier": [reference("Subnet")],
        "LaunchTemplate": {
            "LaunchTemplateId": reference("MachineTemplate"),
            "Version": { "Fn::GetAtt": ["MachineTemplate", "LatestVersionNumber"] },
        },
        "Tags": [{ "Key": "Name", "Value": reference("AWS::StackName"), "PropagateAtLaunch": true }],
    });
    let zone = json!({ "Fn::GetAtt": ["Subnet", "AvailabilityZone"] });
    vec![
        (
            "State",
            "EC2::Volume",
            json!({ "AvailabilityZone": zone, "Size": 8, "VolumeType": "gp3", "Encrypted": true }),
        ),
        (
            "MachinePolicy",
            "IAM::ManagedPolicy",
            json!({ "PolicyDocument": machine_policy(), "Roles": [reference("Role")] }),
        ),
        ("MachineTemplate", "EC2::LaunchTemplate", json!({ "LaunchTemplateData": template })),
        ("Machine", "AutoScaling::AutoScalingGroup", group),
    ]
}

/// <https://docs.aws.amazon.com/systems-manager/latest/userguide/getting-started-create-iam-instance-profile.html>
fn machine_policy() -> Value {
    let arn = |resource: &str| json!({ "Fn::Sub": format!("arn:${{AWS::Partition}}:ec2:${{AWS::Region}}:${{AWS::AccountId}}:{resource}") });
    let session_manager = [
        "ssm:UpdateInstanceInformation",
        "ssmmessages:CreateControlChannel",
        "ssmmessages:CreateDataChannel",
        "ssmmessages:OpenControlChannel",
        "ssmmessages:OpenDataChannel",
    ];
    document(vec![
        json!({ "Effect": "Allow", "Action": "ec2:AttachVolume", "Resource": [arn("volume/${State}"), arn("instance/*")] }),
        json!({ "Effect": "Allow", "Action": "cloudformation:SignalResource", "Resource": reference("AWS::StackId") }),
        json!({ "Effect": "Allow", "Action": session_manager, "Resource": "*" }),
        json!({ "Effect": "Allow", "Action": DISCOVERY_READS, "Resource": "*" }),
        json!({
            "Effect": "Allow", "Action": "cloudwatch:PutMetricData", "Resource": "*",
            "Condition": { "StringEquals": { "cloudwatch:namespace": "failoverd" } },
        }),
    ])
}

/// Returns the `Subscription` of a topic.
pub(super) fn email_subscription() -> Value {
    let email = json!([{ "Protocol": "email", "Endpoint": reference("AlarmEmail") }]);
    json!({ "Fn::If": ["HasAlarmEmail", email, reference("AWS::NoValue")] })
}

fn alarm() -> Resources {
    let subscription = email_subscription();
    let alarm = json!({
        "AlarmDescription": "failoverd does not answer, so nothing would be failed over.",
        "Namespace": "failoverd",
        "MetricName": "Alive",
        "Dimensions": [{ "Name": "Stack", "Value": reference("AWS::StackName") }],
        "Statistic": "Sum",
        "Period": 60,
        "EvaluationPeriods": ALARM_MINUTES,
        "ComparisonOperator": "LessThanThreshold",
        "Threshold": 1,
        "TreatMissingData": "breaching",
        "AlarmActions": [reference("AlarmTopic")],
        "OKActions": [reference("AlarmTopic")],
    });
    vec![("AlarmTopic", "SNS::Topic", json!({ "Subscription": subscription })), ("Alarm", "CloudWatch::Alarm", alarm)]
}
