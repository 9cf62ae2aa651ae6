"""Doubles for what uses a DB instance, and for what a read replica does not take over. Importing installs them.

Each names its page below https://docs.aws.amazon.com/AmazonRDS/latest/.
"""

from moto.core.responses import ActionResult
from moto.rds.models import RDSBackend
from moto.rds.responses import RDSResponse

INTEGRATIONS = []


def create_integration(self):
    """APIReference/API_CreateIntegration.html. moto has no zero-ETL integrations."""
    integration = {key: self.params[key] for key in ("IntegrationName", "SourceArn", "TargetArn")}
    INTEGRATIONS.append(integration)
    return ActionResult(integration)


def describe_integrations(self):
    """APIReference/API_DescribeIntegrations.html"""
    return ActionResult({"Integrations": [i for i in INTEGRATIONS if i["SourceArn"].split(":")[3] == self.region]})


def create_read_replica(self, db_kwargs, moto=RDSBackend.create_db_instance_read_replica):
    """APIReference/API_CreateDBInstanceReadReplica.html: MonitoringInterval is 0 by default, and the request has no
    associated roles. moto shares both with the source."""
    replica = moto(self, db_kwargs)
    replica._associated_roles = []
    replica.monitoring_interval = db_kwargs.get("monitoring_interval", 0)
    replica.monitoring_role_arn = db_kwargs.get("monitoring_role_arn")
    return replica


RDSResponse.create_integration = create_integration
RDSResponse.describe_integrations = describe_integrations
RDSBackend.create_db_instance_read_replica = create_read_replica
