"""Signs a request again with botocore: moto takes any signature."""

import re
from urllib.parse import parse_qsl, urlsplit

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

# `SECRET_KEY` of ../moto.rs
CREDENTIALS = Credentials("testing", "canary-aws-Kx81qv")


def signature(request, scope, time):
    _, _, region, service, _ = scope.split("/")
    signer = SigV4Auth(CREDENTIALS, service, region)
    request.context["timestamp"] = time
    return signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)


def is_right(environ, body):
    """Of what failoverd signs without the SDK; None for all else."""
    parts = re.search(r"Credential=(\S+), SignedHeaders=(\S+), Signature=(\w+)", environ.get("HTTP_AUTHORIZATION", ""))
    if not parts or not environ.get("HTTP_USER_AGENT", "").startswith("failoverd/"):
        return None
    keys = {name: name.upper().replace("-", "_") for name in parts[2].split(";")}
    headers = {name: environ.get(f"HTTP_{key}", environ.get(key)) for name, key in keys.items()}
    request = AWSRequest(environ["REQUEST_METHOD"], f"http://{headers['host']}{environ['RAW_URI']}", headers, body)
    return signature(request, parts[1], headers["x-amz-date"]) == parts[3]


def presigned(url, headers):
    """Is the signature in this address right? The address is not called."""
    query = dict(parse_qsl(urlsplit(url).query))
    given = query.pop("X-Amz-Signature")
    request = AWSRequest("GET", url.split("?")[0], headers, params=query)
    return signature(request, query["X-Amz-Credential"], query["X-Amz-Date"]) == given
