"""Doubles of calls that moto lacks. Each names its page below https://docs.aws.amazon.com/."""

import copy
import json

import botocore.session
from botocore.validate import validate_parameters
from moto.dynamodb.responses import DynamoHandler
from moto.secretsmanager.responses import SecretsManagerResponse

SHIFTS = []
REPLICAS = {}
TARGETS = {}
CONTROLS = {}
DIALS = {}
ENDPOINTS: dict[str, list] = {}


def answer(call):
    """The answer of the double of this call, or None where moto answers it."""
    if call["action"] == "DescribeTargetHealth" and call["params"]["TargetGroupArn"] in TARGETS:
        return target_health(call)
    if call["service"] == "route53-recovery-control-config":
        return safety_rules(call)
    double = {"arc-zonal-shift": zonal_shift, "route53-recovery-cluster": routing_control, "globalaccelerator": dial}
    return double[call["service"]](call) if call["service"] in double else None


def as_json(value):
    return "200 OK", [("Content-Type", "application/x-amz-json-1.1")], json.dumps(value).encode()


def routing_control(call):
    """routing-control/latest/APIReference/API_UpdateRoutingControlStates.html. Every control exists, and starts Off."""
    for entry in call["params"].get("UpdateRoutingControlStateEntries", []):
        CONTROLS[entry["RoutingControlArn"]] = entry["RoutingControlState"]
    arn = call["params"].get("RoutingControlArn")
    return as_json({"RoutingControlArn": arn, "RoutingControlState": CONTROLS.get(arn, "Off")} if arn else {})


def safety_rules(call: dict) -> tuple:
    """recovery-cluster/latest/api/controlpanel-controlpanelarn-safetyrules.html

    A control named `gate` that has ever been set is the gate of all others. Its rule comes on a second page.
    """
    gates = [arn for arn in CONTROLS if arn.endswith("/gate")]
    if not gates or "NextToken" not in call["params"]["query"]:
        return as_json({"SafetyRules": [], **({"NextToken": "2"} if gates else {})})
    rule = {
        "Name": "gate", "SafetyRuleArn": gates[0].replace("routingcontrol", "safetyrule"), "GatingControls": gates,
        "TargetControls": [arn for arn in CONTROLS if arn not in gates],
        "RuleConfig": {"Type": "OR", "Threshold": 0, "Inverted": False},
    }
    return as_json({"SafetyRules": [{"GATING": rule}]})


def dial(call):
    """global-accelerator/latest/api/API_UpdateEndpointGroup.html. Every group exists, and starts empty, at 100."""
    if call["action"] == "DescribeAccelerator":
        return as_json({"Accelerator": {"Status": "DEPLOYED"}})
    arn = call["params"]["EndpointGroupArn"]
    DIALS[arn] = call["params"].get("TrafficDialPercentage", DIALS.get(arn, 100))
    ENDPOINTS[arn] = call["params"].get("EndpointConfigurations", ENDPOINTS.get(arn, []))
    group = {"EndpointGroupArn": arn, "TrafficDialPercentage": DIALS[arn], "EndpointDescriptions": ENDPOINTS[arn]}
    return as_json({"EndpointGroup": group})


def set_targets(group, states):
    TARGETS[group] = states
    return {}


def target_health(call):
    """elasticloadbalancing/latest/APIReference/API_DescribeTargetHealth.html, with the states that a test has set."""
    members = "".join(
        f"<member><Target><Id>{id}</Id></Target><TargetHealth><State>{state}</State></TargetHealth></member>"
        for id, state in TARGETS[call["params"]["TargetGroupArn"]].items()
    )
    result = f"<DescribeTargetHealthResult><TargetHealthDescriptions>{members}</TargetHealthDescriptions></DescribeTargetHealthResult>"
    return "200 OK", [("Content-Type", "text/xml")], f"<DescribeTargetHealthResponse>{result}</DescribeTargetHealthResponse>".encode()


def zonal_shift(call):
    """arc-zonal-shift/latest/api/API_StartZonalShift.html and API_GetManagedResource.html"""
    if call["action"] == "StartZonalShift":
        given = json.loads(call["params"]["body"])
        model = botocore.session.get_session().get_service_model("arc-zonal-shift")
        validate_parameters(given, model.operation_model("StartZonalShift").input_shape)
        SHIFTS.append({**given, "zonalShiftId": f"shift-{len(SHIFTS)}", "appliedStatus": "APPLIED"})
        status, answer = "201 Created", {**given, "status": "ACTIVE"}
    else:
        of = [shift for shift in SHIFTS if call["path"] == f"/managedresources/{shift['resourceIdentifier']}"]
        status, answer = "200 OK", {"zonalShifts": of}
    return status, [("Content-Type", "application/json")], json.dumps(answer).encode()


def stop_replication_to_replica(self):
    """secretsmanager/latest/apireference/API_StopReplicationToReplica.html: the replica stands alone."""
    replica = self.backend.describe_secret(self._get_param("SecretId"))
    alone = copy.copy(replica.source)
    alone.arn, alone.region, alone.replicas = replica.arn, replica.region, []
    for key in [key for key, secret in self.backend.secrets.items() if secret is replica]:
        self.backend.secrets[key] = alone
    return json.dumps({"ARN": alone.arn})


def update_table(self, moto=DynamoHandler.update_table):
    """amazondynamodb/latest/APIReference/API_ReplicationGroupUpdate.html"""
    for update in self.body.get("ReplicaUpdates", []):
        REPLICAS.setdefault(self.body["TableName"], []).append({**update["Create"], "ReplicaStatus": "ACTIVE"})
    return moto(self)


def describe_table(self):
    """amazondynamodb/latest/APIReference/API_ReplicaDescription.html"""
    name = self.body["TableName"]
    replicas = {"Replicas": REPLICAS[name]} if name in REPLICAS else {}
    return json.dumps({"Table": {"TableName": self.dynamodb_backend.get_table(name).name, "TableStatus": "ACTIVE", **replicas}})


def install():
    DynamoHandler.update_table, DynamoHandler.describe_table = update_table, describe_table
    SecretsManagerResponse.stop_replication_to_replica = stop_replication_to_replica
