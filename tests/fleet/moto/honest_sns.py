"""The subscribers of an SNS topic, which moto never counts. Pages are below https://docs.aws.amazon.com/sns/latest/."""

from honest_rds import ACCOUNT
from moto.sns.models import sns_backends
from moto.sns.responses import SNSResponse

# api/API_Subscribe.html: the owner of such an endpoint must confirm the subscription. Here nobody does.
NEEDS_CONFIRMATION = ("http", "https", "email", "email-json")
# Most tests only want a topic to publish to, so a topic without subscriptions reports one.
OPTIONS = {"assume_subscriber": True}


def set_options(assume_subscriber):
    OPTIONS["assume_subscriber"] = assume_subscriber
    return {}


def get_topic_attributes(self, moto=SNSResponse.get_topic_attributes):
    """api/API_GetTopicAttributes.html: SubscriptionsConfirmed and SubscriptionsPending; error NotFound."""
    topic = self.backend.get_topic(self._get_param("TopicArn"))
    subscriptions = [one for one in sns_backends[ACCOUNT][self.region].subscriptions.values() if one.topic is topic]
    pending = sum(one.protocol in NEEDS_CONFIRMATION for one in subscriptions)
    confirmed = len(subscriptions) - pending
    if not subscriptions and OPTIONS["assume_subscriber"]:
        confirmed = 1
    # The second name is spelled as in moto.
    topic.subscriptions_pending, topic.subscriptions_confimed = pending, confirmed
    return moto(self)


def install():
    SNSResponse.get_topic_attributes = get_topic_attributes
