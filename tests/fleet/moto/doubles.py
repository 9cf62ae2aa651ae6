"""Doubles of calls that moto lacks. Each names its page below https://docs.aws.amazon.com/."""

import copy
import json

import botocore.session
from botocore.validate import validate_parameters
from moto.dynamodb.responses import DynamoHandler
from moto.secretsmanager.responses import SecretsManagerResponse

SHIFTS = []
REPLICAS = {}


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
