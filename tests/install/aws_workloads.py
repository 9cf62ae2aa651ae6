#!/usr/bin/env python3
"""A group and two ECS workers on the AWS double: what a team and its deploys do to them around a switchover."""

import json
import socket
import subprocess

import boto3
from common import BINARY, WORK, has, run, until

EAST, WEST = REGIONS = ["us-east-1", "us-west-2"]
DNS = boto3.client("route53", EAST)


def create_region(region: str, web: int, workers: int) -> None:
    scaling, ecs = boto3.client("autoscaling", region), boto3.client("ecs", region)
    scaling.create_launch_configuration(LaunchConfigurationName="web", ImageId="ami-12c6146b", InstanceType="t2.micro")
    sizes = {"MinSize": 0, "MaxSize": 4, "DesiredCapacity": web, "AvailabilityZones": [f"{region}a"]}
    scaling.create_auto_scaling_group(AutoScalingGroupName="web", LaunchConfigurationName="web", **sizes)
    ecs.create_cluster(clusterName="shop")
    ecs.register_task_definition(family="app", containerDefinitions=[{"name": "app", "image": "app", "memory": 128}])
    for name in ("mail", "billing"):
        ecs.create_service(cluster="shop", serviceName=name, taskDefinition="app", desiredCount=workers)


def set_tasks(region: str, service: str, count: int) -> None:
    boto3.client("ecs", region).update_service(cluster="shop", service=service, desiredCount=count)


def sizes(region: str) -> str:
    [group] = boto3.client("autoscaling", region).describe_auto_scaling_groups()["AutoScalingGroups"]
    services = boto3.client("ecs", region).describe_services(cluster="shop", services=["mail", "billing"])["services"]
    return " ".join([f"web={group['DesiredCapacity']}", *(f"{own['serviceName']}={own['desiredCount']}" for own in services)])


def failoverd(*arguments: str) -> str:
    return run(BINARY, "-c", WORK / "failoverd.toml", *arguments)


def check_findings(*expected: str) -> None:
    command = [BINARY, "-c", str(WORK / "failoverd.toml"), "readiness", "--now", "--json"]
    found = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    has(found, "its size" if expected else "grow-ecs", *expected)
    assert found.count("leave its size alone") == 0 or expected, found


create_region(EAST, web=3, workers=2)
create_region(WEST, web=1, workers=0)
zone = DNS.create_hosted_zone(Name="shop.example", CallerReference="workloads")["HostedZone"]["Id"].split("/")[-1]
record = {"Name": "api.shop.example", "Type": "A", "TTL": 1, "ResourceRecords": [{"Value": "127.0.0.1"}]}
DNS.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": [{"Action": "CREATE", "ResourceRecordSet": record}]})
listener = socket.create_server(("127.0.0.1", 0), backlog=1000)
port = listener.getsockname()[1]
second_listener = socket.create_server(("127.0.0.2", port), backlog=1000)
(WORK / "failoverd.toml").write_text(f"""
daemon = {{ mode = "auto", failure_domain = "us-east-2", state = "sqlite:{WORK}/state.db", socket = "{WORK}/socket" }}
metrics.listen = ""
policy.startup_grace = "1s"
readiness = {{ ports = [{port}], accepts = ["route53.amazonaws.com", "sts.us-east-1.amazonaws.com"] }}
[services.shop]
regions = {REGIONS}
rto = "15m"
health = "{DNS.meta.endpoint_url}/_fault?{{region}}"
compute.autoscaling.group = "web"
compute.ecs = [{{ cluster = "shop", service = "mail", active_only = true }}, {{ cluster = "shop", service = "billing", active_only = true }}]
traffic.route53 = {{ zone = "{zone}", name = "api.shop.example", values = {{ {EAST} = ["127.0.0.1"], {WEST} = ["127.0.0.2"] }} }}
""")
daemon = subprocess.Popen([BINARY, "run", "-c", WORK / "failoverd.toml"])
try:
    until(lambda: has(str(len(list(WORK.glob("state.db.capacity/*.json")))), "4"))
    until(check_findings)

    set_tasks(EAST, "billing", 0)
    until(lambda: check_findings("it is stopped where the service runs", "--service billing --desired-count 2"))
    until(lambda: failoverd("switchover", "shop", "--yes"))
    until(lambda: has(sizes(WEST), "web=3 mail=2 billing=0"))
    until(lambda: has(failoverd("runs", "--json"), f"left stopped, because your team had stopped it in {EAST}"))
    until(lambda: has(str(all(own["result"] for own in json.loads(failoverd("runs", "--json")))), "True"))

    # A deploy applies the sizes from before the move.
    boto3.client("autoscaling", WEST).update_auto_scaling_group(AutoScalingGroupName="web", MinSize=0, DesiredCapacity=1)
    set_tasks(EAST, "mail", 2)
    remedies = [f"--region {WEST} --auto-scaling-group-name web --desired-capacity 3`", "--service mail --desired-count 0"]
    until(lambda: check_findings("it is set back to the size of a standby", "it runs in a standby", *remedies))
    has(sizes(WEST), "web=1")
finally:
    daemon.kill()
