"""Creates one resource of each kind on a double in this process, moves it, and collects its answers for compare.py."""

import functools
import time

import boto3
import honest_aurora
import honest_elasticache
import settings

EAST, WEST = REGIONS = ["us-east-1", "us-west-2"]
NAME = "sample"
LOGIN = {"MasterUsername": "postgres", "MasterUserPassword": "not-a-secret"}
# Each state lasts for at least this long, so that a poll sees it.
STATE_SECONDS = 0.5


def collect(endpoint):
    session = boto3.Session(aws_access_key_id="testing", aws_secret_access_key="testing")
    client = functools.cache(lambda service, region=EAST: session.client(service, region, endpoint_url=endpoint))
    settings.change(**dict.fromkeys(settings.DELAYS, STATE_SECONDS))
    for region in REGIONS:
        subnets = [subnet["SubnetId"] for subnet in client("ec2", region).describe_subnets()["Subnets"]]
        group = {"DBSubnetGroupName": NAME, "DBSubnetGroupDescription": NAME, "SubnetIds": subnets}
        client("rds", region).create_db_subnet_group(**group)
    return [answer for kind in (aurora, rds, elasticache, ecs, autoscaling) for answer in kind(client)]


def watch(describe, states=1):
    """Yields answers until so many passing states are over."""
    end = time.monotonic() + (states + 0.5) * STATE_SECONDS
    while time.monotonic() < end:
        yield describe()
        time.sleep(STATE_SECONDS / 5)
    yield describe()


def placement(client, region):
    group = client("ec2", region).describe_security_groups()["SecurityGroups"][0]["GroupId"]
    return {"DBSubnetGroupName": NAME, "VpcSecurityGroupIds": [group], "Tags": [{"Key": "team", "Value": NAME}]}


def aurora(client):
    east, world, engine = client("rds"), {"GlobalClusterIdentifier": NAME}, {"Engine": "aurora-postgresql"}
    east.create_global_cluster(**world, **engine)
    targets = {}
    for region in REGIONS:
        api, cluster = client("rds", region), {"DBClusterIdentifier": f"{NAME}-{region}", **engine}
        first_only = {"DatabaseName": NAME, **LOGIN} if region == EAST else {}
        created = api.create_db_cluster(**world, **cluster, **first_only, **placement(client, region))["DBCluster"]
        targets[region] = {"TargetDbClusterIdentifier": created["DBClusterArn"], **world}
        api.create_db_instance(DBInstanceIdentifier=f"{NAME}-1", DBInstanceClass="db.r6g.large", **cluster)
        yield api.describe_db_clusters()
        yield api.describe_db_instances()
    east.failover_global_cluster(AllowDataLoss=True, **targets[WEST])
    yield from watch(east.describe_global_clusters, states=2)
    honest_aurora.rejoin(EAST, f"{NAME}-{EAST}")
    copy = {"TargetDBClusterSnapshotIdentifier": NAME, "Tags": [{"Key": "team", "Value": NAME}]}
    snapshot = east.describe_db_cluster_snapshots()["DBClusterSnapshots"][-1]["DBClusterSnapshotIdentifier"]
    east.copy_db_cluster_snapshot(SourceDBClusterSnapshotIdentifier=snapshot, **copy)
    yield from watch(east.describe_db_cluster_snapshots)
    honest_aurora.cancel_next_switchover(NAME)
    east.switchover_global_cluster(**targets[EAST])
    yield from watch(east.describe_global_clusters, states=2)
    east.switchover_global_cluster(**targets[EAST])
    yield from watch(east.describe_global_clusters, states=2)


def rds(client):
    east, west = client("rds"), client("rds", WEST)
    instance = {"DBInstanceIdentifier": NAME, "DBInstanceClass": "db.t4g.micro", "MultiAZ": True}
    source = east.create_db_instance(Engine="postgres", **instance, **LOGIN, **placement(client, EAST))["DBInstance"]
    replica = {"SourceDBInstanceIdentifier": source["DBInstanceArn"], **placement(client, WEST)}
    west.create_db_instance_read_replica(**instance, **replica)
    yield from watch(west.describe_db_instances)
    east.reboot_db_instance(DBInstanceIdentifier=NAME, ForceFailover=True)
    yield from watch(east.describe_db_instances, states=2)
    yield east.describe_events()
    west.promote_read_replica(DBInstanceIdentifier=NAME)
    yield from watch(west.describe_db_instances, states=3)
    east.modify_db_instance(DBInstanceIdentifier=NAME, NewDBInstanceIdentifier=f"{NAME}-old", ApplyImmediately=True)
    yield from watch(east.describe_db_instances)


def elasticache(client):
    group = {"ReplicationGroupId": NAME, "ReplicationGroupDescription": NAME, "CacheNodeType": "cache.r6g.large"}
    for region in REGIONS:
        replicas = {"ReplicasPerNodeGroup": 1, "AutomaticFailoverEnabled": True} if region == EAST else {}
        client("elasticache", region).create_replication_group(Engine="redis", **group, **replicas)
    honest_elasticache.set_global(NAME, dict.fromkeys(REGIONS, NAME))
    for region in REGIONS:
        yield client("elasticache", region).describe_replication_groups()
    yield client("elasticache").describe_global_replication_groups(ShowMemberInfo=True)


def create_target_group(client, kind):
    vpc = client("ec2").describe_vpcs()["Vpcs"][0]["VpcId"]
    created = client("elbv2").create_target_group(Name=kind, TargetType=kind, Protocol="HTTP", Port=80, VpcId=vpc)
    return created["TargetGroups"][0]["TargetGroupArn"]


def ecs(client):
    api, targets = client("ecs"), create_target_group(client, "ip")
    api.create_cluster(clusterName=NAME)
    api.register_task_definition(family=NAME, containerDefinitions=[{"name": NAME, "image": NAME, "memory": 64}])
    api.create_service(
        cluster=NAME,
        serviceName=NAME,
        taskDefinition=NAME,
        desiredCount=1,
        loadBalancers=[{"targetGroupArn": targets, "containerName": NAME, "containerPort": 80}],
        tags=[{"key": "team", "value": NAME}],
    )
    api.update_service(cluster=NAME, service=NAME, forceNewDeployment=True)
    yield from watch(lambda: api.describe_services(cluster=NAME, services=[NAME], include=["TAGS"]))
    api.update_service(cluster=NAME, service=NAME, desiredCount=2)
    yield from watch(lambda: client("elbv2").describe_target_health(TargetGroupArn=targets), states=2)
    scaling = client("application-autoscaling")
    target = {"ResourceId": f"service/{NAME}/{NAME}", "ScalableDimension": "ecs:service:DesiredCount"}
    scaling.register_scalable_target(ServiceNamespace="ecs", MinCapacity=1, MaxCapacity=2, **target)
    yield scaling.describe_scalable_targets(ServiceNamespace="ecs")


def autoscaling(client):
    api, group = client("autoscaling"), {"AutoScalingGroupName": NAME}
    image = client("ec2").describe_images()["Images"][0]["ImageId"]
    machine = {"ImageId": image, "InstanceType": "t4g.micro"}
    client("ec2").create_launch_template(LaunchTemplateName=NAME, LaunchTemplateData=machine)
    api.create_auto_scaling_group(
        LaunchTemplate={"LaunchTemplateName": NAME, "Version": "1"},
        MinSize=1,
        MaxSize=2,
        VPCZoneIdentifier=client("ec2").describe_subnets()["Subnets"][0]["SubnetId"],
        TargetGroupARNs=[create_target_group(client, "instance")],
        Tags=[{"Key": "team", "Value": NAME}],
        **group,
    )
    api.set_desired_capacity(DesiredCapacity=2, **group)
    yield from watch(api.describe_auto_scaling_groups)
    metric = {"PredefinedMetricSpecification": {"PredefinedMetricType": "ASGAverageCPUUtilization"}, "TargetValue": 60}
    policy = {"PolicyName": NAME, "PolicyType": "TargetTrackingScaling", "TargetTrackingConfiguration": metric}
    api.put_scaling_policy(**policy, **group)
    yield api.describe_policies(**group)
