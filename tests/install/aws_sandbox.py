#!/usr/bin/env python3
"""deploy/aws-sandbox on the AWS double. usage: aws_sandbox.py BINARY CASE...

The double listens on port 80 of a network namespace of its own, in which the names of the load balancers lead to it.
Each case must leave the account as it found it. FACTOR multiplies AWS's times.
"""

import fnmatch
import json
import os
import pathlib
import signal
import subprocess
import sys
import urllib.request

if "IN_NAMESPACE" not in os.environ:
    # With a PID namespace, no process outlives the test.
    isolated = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    os.execvpe("unshare", [*isolated, sys.executable, *sys.argv], {**os.environ, "IN_NAMESPACE": "1"})

import boto3
from common import BINARY, PROJECT, WORK, has, run, until

SANDBOX = PROJECT / "deploy/aws-sandbox"
REGIONS = ["us-east-1", "us-west-2"]
NAME = "failoverd-sandbox-test0001"
ACCOUNT = "123456789012"
ENDPOINT = "http://127.0.0.1"
# The IAM prefix of each service whose signing name differs.
PREFIXES = {"monitoring": "cloudwatch"}


def control(path, body=None, method=None):
    request = urllib.request.Request(ENDPOINT + path, body and json.dumps(body).encode(), method=method)
    try:
        with urllib.request.urlopen(request) as response:
            return json.load(response)
    except OSError as error:
        raise AssertionError(error) from error


def inventory():
    """Everything of the kinds that the sandbox or failoverd creates."""
    kinds = [
        ("cloudformation", "describe_stacks", "Stacks", "StackName"),
        ("rds", "describe_db_instances", "DBInstances", "DBInstanceIdentifier"),
        ("rds", "describe_db_snapshots", "DBSnapshots", "DBSnapshotIdentifier"),
        ("rds", "describe_db_subnet_groups", "DBSubnetGroups", "DBSubnetGroupName"),
        ("rds", "describe_db_clusters", "DBClusters", "DBClusterIdentifier"),
        ("rds", "describe_db_cluster_snapshots", "DBClusterSnapshots", "DBClusterSnapshotIdentifier"),
        ("rds", "describe_global_clusters", "GlobalClusters", "GlobalClusterIdentifier"),
        ("ecs", "list_clusters", "clusterArns", None),
        ("application-autoscaling", "describe_scalable_targets", "ScalableTargets", "ResourceId"),
        ("sqs", "list_queues", "QueueUrls", None),
        ("ec2", "describe_vpcs", "Vpcs", "VpcId"),
        ("ec2", "describe_security_groups", "SecurityGroups", "GroupId"),
        ("elbv2", "describe_load_balancers", "LoadBalancers", "LoadBalancerName"),
        ("autoscaling", "describe_auto_scaling_groups", "AutoScalingGroups", "AutoScalingGroupName"),
        ("sns", "list_topics", "Topics", "TopicArn"),
        ("route53", "list_hosted_zones", "HostedZones", "Name"),
        ("iam", "list_roles", "Roles", "RoleName"),
    ]
    parameters = {"describe_scalable_targets": {"ServiceNamespace": "ecs"}}
    return {
        (region, key, item[name] if name else item)
        for service, operation, key, name in kinds
        for region in REGIONS
        for item in getattr(boto3.client(service, region), operation)(**parameters.get(operation, {})).get(key, [])
    }


def create_bystanders():
    """Resources of somebody else, with names like those that the script removes."""
    rds, other = boto3.client("rds", REGIONS[0]), f"{NAME}0"
    rds.create_db_instance(DBInstanceIdentifier=other, DBInstanceClass="db.t4g.micro", Engine="postgres")
    rds.create_db_snapshot(DBInstanceIdentifier=other, DBSnapshotIdentifier=f"{other}-stranded-1")
    cluster = {"DBClusterIdentifier": f"{other}-{REGIONS[0]}"}
    world = {"GlobalClusterIdentifier": other, "Engine": "aurora-postgresql"}
    rds.create_global_cluster(**world)
    rds.create_db_cluster(**cluster, **world)
    rds.create_db_cluster_snapshot(DBClusterSnapshotIdentifier="unplanned-global-failover-other", **cluster)
    ec2 = boto3.client("ec2", REGIONS[0])
    vpc = ec2.describe_vpcs()["Vpcs"][0]["VpcId"]
    ec2.create_security_group(GroupName="failoverd-fence", Description="Of another VPC", VpcId=vpc)


def start(*arguments):
    command = [sys.executable, "-B", SANDBOX / "prove.py", "--regions", *REGIONS, "--name", NAME, *arguments]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


def start_proof(*arguments):
    return start("--failoverd", BINARY, "--allow-from", "192.0.2.1/32", *arguments)


def read(script, last=None):
    """Returns the output up to a line that contains `last`, or to its end."""
    text = ""
    for line in script.stdout:
        print(line, end="", flush=True)
        text += line
        if last and last in line:
            return text
    assert not last, f"the script has ended before {last!r}"
    return text


def complete():
    run("cfn-lint", SANDBOX / "region.yaml")
    script = start_proof()
    output = read(script)
    assert script.wait() == 0
    has(output, "runs: 0")
    check_proof(output)
    has(check_answers(output), '"ReadReplicaSourceDBInstanceIdentifier": "arn:aws:rds:us-west-2:ACCOUNT:', "InService")


def aurora():
    # The moves last long enough for the script to record them.
    delay = control("/_settings", method="POST")["rds_global"]
    control("/_settings", {"rds_global": max(delay, 12)})
    script = start_proof("--kind", "aurora")
    output = read(script, f"outage of {REGIONS[0]}")
    for region in REGIONS:
        topic = boto3.client("sns", region).get_topic_attributes(TopicArn=f"arn:aws:sns:{region}:{ACCOUNT}:{NAME}")
        assert topic["Attributes"]["SubscriptionsConfirmed"] == "1"
    # Aurora's snapshot of the old volume must be there when the script reconnects the region.
    control("/_rds_rejoin", {"region": REGIONS[0], "id": f"{NAME}-{REGIONS[0]}"})
    output += read(script, "removal")
    control("/_settings", {"rds_global": delay})
    output += read(script)
    assert script.wait() == 0
    has(output, "deleting the snapshot unplanned-global-failover-")
    check_proof(output)
    has(check_answers(output), '"failing-over"', '"switching-over"', '"COMPLETED"', '"healthy"', '"MinCapacity": 2')


def aurora_killed():
    """While the primary moves to the second region. The removal is not told the kind."""
    script = start_proof("--kind", "aurora")
    read(script, "waiting until the service is protected")
    script.kill()
    script.wait()
    delay = control("/_settings", method="POST")["rds_global"]
    control("/_settings", {"rds_global": max(delay, 6)})
    target = f"arn:aws:rds:{REGIONS[1]}:{ACCOUNT}:cluster:{NAME}-{REGIONS[1]}"
    rds = boto3.client("rds", REGIONS[0])
    rds.switchover_global_cluster(GlobalClusterIdentifier=NAME, TargetDbClusterIdentifier=target)
    removal = start("--remove")
    has(read(removal), "nothing is left")
    assert removal.wait() == 0
    control("/_settings", {"rds_global": delay})


def check_answers(output):
    """The kept answers hold nothing of the account, and compare.py reads them. Returns their text."""
    folder = pathlib.Path(output.split("are kept in ")[1].split()[0])
    text = "".join(file.read_text() for file in folder.iterdir())
    stack = next(call["params"] for call in control("/_calls") if call["action"] == "CreateStack")
    [password] = [stack[key.replace("Key", "Value")] for key, value in stack.items() if value == "Password"]
    for private in (ACCOUNT, password, "192.0.2.1", "vpc-", "subnet-", "sg-", "amazonaws.com", f"{NAME}0"):
        assert private not in text, private
    has(run(sys.executable, "-B", PROJECT / "tests/fleet/moto/compare.py", folder), ", 0 marked")
    return text


def check_proof(output):
    has(output, "until it is named  ", "until the failover  ", "switchover to us-east-1  ", "reprotect of us-west-2  ")
    assert output.count("lost: 0 of ") == 2
    # The double enforces no policy. So compare: the daemon calls only as the role, and only actions of its policy.
    folder = pathlib.Path(output.split("log are in ")[1].split()[0])
    statements = json.loads((folder / "policy.json").read_text())["Statement"]
    allowed = [action for statement in statements for action in statement["Action"]]
    calls = [call for call in control("/_calls") if call["access_key"] and "Boto3" not in call["user_agent"]]
    assert calls and all(call["access_key"].startswith("ASIA") for call in calls)
    used = {f"{PREFIXES.get(call['service'], call['service'])}:{call['action']}" for call in calls}
    denied = {action for action in used if not any(fnmatch.fnmatch(action, pattern) for pattern in allowed)}
    assert denied <= {"sts:GetCallerIdentity"}, denied


def refused():
    """What would fail late is found first."""
    control("/_fault", {"kind": "access_denied", "action": "CreateVpc", "region": REGIONS[1]})
    has(read(start_proof()), "nothing was created", "us-west-2 is closed to you")
    control("/_fault", method="DELETE")
    for limits, reason in [({"db_instances": 2}, "DB instances: 1 of 2"), ({"zones": "ab"}, "has no two zones")]:
        control("/_account", limits)
        has(read(start_proof()), "nothing was created", reason)
        control("/_account", {"db_instances": 40, "zones": "abc"})
    control("/_fault", {"kind": "access_denied", "service": "ecs", "region": REGIONS[1]})
    has(read(start_proof("--kind", "aurora")), "nothing was created", "us-west-2 is closed to you")
    control("/_fault", method="DELETE")


def failed():
    """The second stack cannot be created."""
    control("/_fault", {"kind": "access_denied", "action": "CreateStack", "region": REGIONS[1]})
    script = start_proof()
    has(read(script), "FAILED", "AccessDenied", "nothing is left", "NOT PASSED")
    assert script.wait() == 1
    control("/_fault", method="DELETE")


def interrupted():
    """While the first region is cut off."""
    script = start_proof()
    read(script, f"outage of {REGIONS[0]}")
    script.send_signal(signal.SIGINT)
    has(read(script), "interrupted", "nothing is left")
    assert script.wait() == 1


def killed():
    script = start_proof()
    read(script, "waiting until the service is protected")
    script.kill()
    script.wait()
    again = start_proof()
    has(read(again), "nothing was created", "--remove")
    assert again.wait() == 1
    removal = start("--remove")
    has(read(removal), "nothing is left")
    assert removal.wait() == 0


def main():
    run("ip", "link", "set", "lo", "up")
    balancers = " ".join(f"{NAME}-1.{region}.elb.amazonaws.com" for region in REGIONS)
    (WORK / "hosts").write_text(f"127.0.0.1 localhost {balancers}\n")
    run("mount", "--bind", WORK / "hosts", "/etc/hosts")
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        del os.environ[name]
    os.environ.update(
        AWS_ENDPOINT_URL=ENDPOINT,
        AWS_ACCESS_KEY_ID="testing",
        AWS_SECRET_ACCESS_KEY="testing",
        AWS_EC2_METADATA_DISABLED="true",
        AWS_CONFIG_FILE=os.devnull,
        AWS_SHARED_CREDENTIALS_FILE=os.devnull,
    )
    double = subprocess.Popen([sys.executable, "-B", PROJECT / "tests/fleet/moto/server.py", "80"])
    try:
        until(lambda: control("/_calls"))
        control("/_sns", {"assume_subscriber": False})
        create_bystanders()
        before = inventory()
        if "FACTOR" in os.environ:
            control("/_settings", {"factor": float(os.environ["FACTOR"])})
        cases = (complete, aurora, aurora_killed, refused, failed, interrupted, killed)
        for case in sys.argv[2:]:
            control("/_calls", method="DELETE")
            {one.__name__: one for one in cases}[case]()
            after = inventory()
            assert after == before, f"{case}: left {after - before}, and removed {before - after}"
    finally:
        double.kill()


main()
