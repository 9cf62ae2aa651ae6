"""Fields that the daemon reads, that recorded answers of AWS have, and that moto leaves out. compare.py finds them."""

from moto.autoscaling.responses import AutoScalingResponse
from moto.rds.models import DBInstance, DBInstanceClustered


def init_instance(self, *args, moto=DBInstance.__init__, **given):
    """An option that is off is reported as false."""
    moto(self, *args, **given)
    self.publicly_accessible = bool(self.publicly_accessible)
    self.dedicated_log_volume = given.get("dedicated_log_volume", False)
    self.enable_performance_insights = given.get("enable_performance_insights", False)
    self.network_type = given.get("network_type", "IPV4")
    self.pending_modified_values = {}


def put_scaling_policy(self, moto=AutoScalingResponse.put_scaling_policy):
    """https://docs.aws.amazon.com/autoscaling/ec2/APIReference/API_PutScalingPolicy.html: enabled by default."""
    result = moto(self)
    named = (self._get_param("AutoScalingGroupName"), self._get_param("PolicyName"))
    for policy in self.autoscaling_backend.policies.values():
        if (policy.auto_scaling_group_name, policy.name) == named:
            policy.enabled = self._get_param("Enabled", True)
    return result


def install():
    DBInstance.__init__ = init_instance
    # A modification sets it by the name that it has in a request.
    DBInstance.performance_insights_enabled = property(
        lambda self: self.enable_performance_insights,
        lambda self, is_on: setattr(self, "enable_performance_insights", is_on),
    )
    DBInstanceClustered.storage_throughput = DBInstance.storage_throughput.getter(lambda _: 0)
    AutoScalingResponse.put_scaling_policy = put_scaling_policy
