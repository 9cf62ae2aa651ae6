#!/usr/bin/env python3
"""The templates pass cfn-lint, and IAM's double takes their policies."""
import json

import boto3
from common import BINARY, PROJECT, WORK, run

(WORK / "more.toml").write_text("""
health_switch = { listen = "0.0.0.0:9465", switches.east.initially = "on" }
notify.pager.sns.topic = "arn:aws:sns:us-west-2:123456789012:pages.fifo"
[plans.move.steps]
promote.after = ["stop"]
promote.rds.promote_read_replica = { region = "us-west-2", instance = "replica" }
stop = { role_arn = "arn:aws:iam::210987654321:role/dr/fence", rds.stop = { region = "us-east-1", instance = "old" } }
""")
minimal = PROJECT / "config/examples/minimal.toml"
examples = [minimal, WORK / "more.toml", PROJECT / "config/starter.toml", *PROJECT.glob("config/examples/*/failoverd.toml")]
templates = [run(BINARY, "iam", example, "--cloudformation") for example in examples]
assert len(templates) == 8
for place, template in enumerate(templates):
    (WORK / f"{place}.json").write_text(template)
    assert "ACCOUNT" not in template
run("cfn-lint", *WORK.glob("*.json"))


def made(template, kind):
    return [one["Properties"] for one in json.loads(template)["Resources"].values() if one["Type"] == f"AWS::{kind}"]


machine_policy, policy = made(templates[0], "IAM::ManagedPolicy")
assert policy["PolicyDocument"] == json.loads(run(BINARY, "iam", minimal, "--document"))
boto3.client("iam", "us-east-1").create_policy(PolicyName="failoverd", PolicyDocument=json.dumps(policy["PolicyDocument"]))
assert [role["Path"] + role["RoleName"] for role in made(templates[1], "IAM::Role")] == ["/failoverd", "/dr/fence"]
assert {"TopicName": "pages.fifo", "FifoTopic": True} in made(templates[1], "SNS::Topic")
assert made(templates[1], "Route53::HealthCheck")[0]["HealthCheckConfig"]["ResourcePath"] == "/health/east"

assert "ssmmessages:OpenDataChannel" in json.dumps(machine_policy)
assert "cloudformation:SignalResource" in json.dumps(machine_policy) and "ecs:ListClusters" in json.dumps(machine_policy)
machine = json.loads(templates[0])["Resources"]["Machine"]
assert machine["CreationPolicy"]["ResourceSignal"]["Count"] == 1
assert machine["UpdatePolicy"]["AutoScalingRollingUpdate"]["WaitOnResourceSignals"]
assert "SecurityGroupIngress" not in made(templates[0], "EC2::SecurityGroup")[0]
assert made(templates[0], "CloudWatch::Alarm")[0]["TreatMissingData"] == "breaching"
