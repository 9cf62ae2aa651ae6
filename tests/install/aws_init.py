#!/usr/bin/env python3
"""`failoverd init --aws` on the AWS double, in an account whose names are generated as CDK does it."""

import secrets
import tomllib

import boto3
from common import BINARY, WORK, has, run

EAST, WEST = "us-east-1", "us-west-2"


def generated(stack, logical_id):
    tags = {"aws:cloudformation:stack-name": stack, "aws:cloudformation:logical-id": logical_id}
    return f"{stack[:4]}-{logical_id}-{secrets.token_hex(5)}", [{"Key": k, "Value": v} for k, v in tags.items()]


def create_stack(stack, region, kind):
    """Returns the DNS name of its load balancer, and the name of its compute."""
    elb, subnet = boto3.client("elbv2", region), boto3.client("ec2", region).describe_subnets()["Subnets"][0]
    name, tags = generated(stack, "LB8A12")
    balancer = elb.create_load_balancer(Name=name, Subnets=[subnet["SubnetId"]], Tags=tags)["LoadBalancers"][0]
    group = {"Protocol": "HTTP", "Port": 80, "VpcId": subnet["VpcId"], "HealthCheckPath": "/ready"}
    arn = elb.create_target_group(Name=generated(stack, "TG")[0], **group)["TargetGroups"][0]["TargetGroupArn"]
    forward = [{"Type": "forward", "TargetGroupArn": arn}]
    elb.create_listener(LoadBalancerArn=balancer["LoadBalancerArn"], Protocol="HTTP", Port=80, DefaultActions=forward)
    name, tags = generated(stack, "App46ED")
    if kind == "ecs":
        ecs, cluster = boto3.client("ecs", region), generated(stack, "Cluster")[0]
        ecs.create_cluster(clusterName=cluster)
        ecs.register_task_definition(family="app", containerDefinitions=[{"name": "app", "image": "app", "memory": 128}])
        targets = [{"targetGroupArn": arn, "containerName": "app", "containerPort": 80}]
        ecs.create_service(cluster=cluster, serviceName=name, taskDefinition="app", desiredCount=1, loadBalancers=targets)
    else:
        scaling = boto3.client("autoscaling", region)
        scaling.create_launch_configuration(LaunchConfigurationName=name, ImageId="ami-12c6146b", InstanceType="t2.micro")
        sizes = {"MinSize": 0, "MaxSize": 4, "DesiredCapacity": 0, "VPCZoneIdentifier": subnet["SubnetId"]}
        scaling.create_auto_scaling_group(AutoScalingGroupName=name, LaunchConfigurationName=name, TargetGroupARNs=[arn], Tags=tags, **sizes)
    return balancer["DNSName"].lower(), name


def create_database(stack):
    source, replica = (f"db{secrets.token_hex(6)}" for _ in range(2))
    size = {"DBInstanceClass": "db.t4g.micro"}
    created = boto3.client("rds", EAST).create_db_instance(DBInstanceIdentifier=source, Engine="postgres", **size)
    arn, tags = created["DBInstance"]["DBInstanceArn"], generated(stack, "Replica")[1]
    boto3.client("rds", WEST).create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=arn, Tags=tags)
    return {EAST: source, WEST: replica}


shop = {EAST: create_stack("ShopEast", EAST, "group"), WEST: create_stack("ShopWest", WEST, "group")}
blog = {EAST: create_stack("BlogEast", EAST, "ecs"), WEST: create_stack("BlogWest", WEST, "ecs")}
wiki = create_stack("WikiEast", EAST, "group")
orders, other = create_database("ShopWest"), create_database("DataWest")
dns = boto3.client("route53", EAST)
zone = dns.create_hosted_zone(Name="acme.example", CallerReference="init")["HostedZone"]["Id"]
targets = {"buy": shop[EAST][0], "news": blog[EAST][0], "wiki": wiki[0], "www": "d111111abcdef8.cloudfront.net"}
for name, target in targets.items():
    alias = {"HostedZoneId": "Z35SXDOTRQ7X7K", "DNSName": target, "EvaluateTargetHealth": False}
    record = {"Name": f"{name}.acme.example", "Type": "A", "AliasTarget": alias}
    dns.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": [{"Action": "CREATE", "ResourceRecordSet": record}]})


def init(*arguments):
    regions = [f"--primary-region={EAST}", f"--backup-region={WEST}"]
    told = run(BINARY, "init", "--force", "-c", "aws.toml", "--aws", *regions, *arguments)
    text = (WORK / "aws.toml").read_text()
    print(told, text)
    return told, text, tomllib.loads(text)["services"]


told, text, services = init("--service=buy.acme.example")
[service] = services.values()
assert service["database"]["rds"]["instance"] == orders
assert service["compute"]["autoscaling"]["group"] == {region: group for region, (_, group) in shop.items()}
balancers = {region: balancer for region, (balancer, _) in shop.items()}
assert service["traffic"]["route53"]["target"] == balancers
assert service["health"] == {"url": "http://buy.acme.example/ready", "connect_to": balancers}

told, text, services = init()
assert services["news-acme-example"]["compute"]["ecs"]["service"] == {region: name for region, (_, name) in blog.items()}
has(text.split("[services.news-acme-example]")[1].split("\n\n")[0], "# TODO: Which database is its own?", other[WEST])
has(text, f'"{EAST}" = "{wiki[0]}", "{WEST}" = "…"')
has(told, "Which origin serves www.acme.example", "See the lines with TODO")
