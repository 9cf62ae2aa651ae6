"""Makes what config/examples/aws-calls.toml works on, and prints the names that stand for those of the example."""

import io
import json
import zipfile

import boto3

ELB = "arn:aws:elasticloadbalancing:us-west-2:123456789012:"


def api(name, region="us-west-2"):
    return boto3.client(name, region_name=region)


api("secretsmanager", "us-east-1").create_secret(Name="shop", SecretString="x", AddReplicaRegions=[{"Region": "us-west-2"}])
api("events").put_rule(Name="billing", ScheduleExpression="rate(1 hour)", State="DISABLED")

code = io.BytesIO()
with zipfile.ZipFile(code, "w") as archive:
    archive.writestr("f.py", "")
role = api("iam").create_role(RoleName="f", AssumeRolePolicyDocument="{}")["Role"]["Arn"]
functions = api("lambda")
functions.create_function(FunctionName="orders", Runtime="python3.12", Role=role, Handler="f.f", Code={"ZipFile": code.getvalue()})
functions.put_function_concurrency(FunctionName="orders", ReservedConcurrentExecutions=1)
api("sqs").create_queue(QueueName="q")
queue = "arn:aws:sqs:us-west-2:123456789012:q"
names = {"MAPPING": functions.create_event_source_mapping(EventSourceArn=queue, FunctionName="orders", Enabled=False)["UUID"]}

# moto has no engine of DocumentDB.
for name, engine in [("documents", "aurora-postgresql"), ("graph", "neptune")]:
    of = {"GlobalClusterIdentifier": name, "Engine": engine}
    east = api("rds", "us-east-1")
    east.create_global_cluster(**of)
    east.create_db_cluster(DBClusterIdentifier=f"{name}-east", MasterUsername="u", MasterUserPassword="password", **of)
    api("rds").create_db_cluster(DBClusterIdentifier=f"{name}-west", **of)

elb, subnets = api("elbv2"), api("ec2").describe_subnets()["Subnets"][:2]
balancer = elb.create_load_balancer(Name="shop", Subnets=[one["SubnetId"] for one in subnets])["LoadBalancers"][0]
groups = []
for name, number, weight in [("old", 4, 100), ("new", 5, 0)]:
    group = elb.create_target_group(Name=name, Protocol="HTTP", Port=80, VpcId=subnets[0]["VpcId"])["TargetGroups"][0]
    names[f"{ELB}targetgroup/{name}/{number}"] = group["TargetGroupArn"]
    groups.append({"TargetGroupArn": group["TargetGroupArn"], "Weight": weight})
forward = [{"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}]
listener = elb.create_listener(LoadBalancerArn=balancer["LoadBalancerArn"], Protocol="HTTP", Port=80, DefaultActions=forward)
everything = [{"Field": "path-pattern", "Values": ["/*"]}]
rule = elb.create_rule(ListenerArn=listener["Listeners"][0]["ListenerArn"], Priority=1, Conditions=everything, Actions=forward)
names[f"{ELB}listener-rule/app/shop/1/2/3"] = rule["Rules"][0]["RuleArn"]

origins = [{"Id": name, "DomainName": f"{name}.s3.amazonaws.com", "S3OriginConfig": {"OriginAccessIdentity": ""}} for name in ["east", "west"]]
distribution = {
    "CallerReference": "shop",
    "Comment": "a & b",
    "Enabled": True,
    "Origins": {"Quantity": 2, "Items": origins},
    "DefaultCacheBehavior": {"TargetOriginId": "east", "ViewerProtocolPolicy": "allow-all"},
}
names["DISTRIBUTION"] = api("cloudfront").create_distribution(DistributionConfig=distribution)["Distribution"]["Id"]
print(json.dumps(names))
