#!/usr/bin/env python3
"""Compares the double's answers with recorded answers of AWS. usage: compare.py FOLDER

Each JSON file in the folder holds {"data": ANSWER}, with the answer as boto3 returns it and each time as
{"__class__": "datetime"}. deploy/aws-sandbox/prove.py writes such a folder.

It starts a double, collects the answers of samples.py, and prints each field and each status word that AWS has and the
double lacks. A line starts with `!` if the source of the AWS provider names the field, and then the exit code is 1.
That is a search for words, so it may mark a field that the daemon does not read: add that to UNREAD.
"""

import collections
import datetime
import json
import pathlib
import re
import sys
import threading

import samples
import server
from botocore import xform_name
from werkzeug.serving import make_server

PROVIDER = pathlib.Path(__file__).resolve().parents[3] / "src/providers/aws"
# The fields whose values AWS chooses from a fixed set of words.
VOCABULARY = re.compile(r"(Status|State|Role|Mode|AutomaticFailover|MultiAZ|PolicyType|StatusType)$", re.IGNORECASE)
# The provider uses these names only for other resources.
UNREAD = {
    "DBInstances.Endpoint.HostedZoneId",
    "ReplicationGroups.AutoMinorVersionUpgrade",
    "ReplicationGroups.PendingModifiedValues",
    "ScalableTargets.RoleARN",
    "services.createdAt",
    "services.roleArn",
}


def fields(value, path):
    """Yields the path of each field, with its type or its status word. The items of a list share its path."""
    if isinstance(value, datetime.datetime) or isinstance(value, dict) and "__class__" in value:
        yield path, "a time"
    elif isinstance(value, dict):
        yield path, "an object"
        for key, item in value.items():
            yield from fields(item, (*path, key))
    elif isinstance(value, list):
        # The SDK reads an empty list and an absent one alike.
        for item in value:
            yield from fields(item, path)
    elif isinstance(value, str):
        yield path, repr(value) if VOCABULARY.search(path[-1]) else "a string"
    else:
        yield path, "a boolean" if isinstance(value, bool) else "a number"


def shape(answers):
    """Returns the types and status words that occur at each path."""
    forms = collections.defaultdict(set)
    for answer in answers:
        for key in answer.keys() - {"ResponseMetadata"}:
            for path, form in fields(answer[key], (key,)):
                forms[path].add(form)
    return dict(forms)


def sample_double():
    double = make_server("127.0.0.1", 0, server.Fleet(), threaded=True, request_handler=server.Handler)
    threading.Thread(target=double.serve_forever, daemon=True).start()
    return samples.collect(f"http://127.0.0.1:{double.port}")


def is_named(path, source):
    """Whether the source has an accessor or a quoted key for each part of the path."""
    return all(re.search(rf'(\.|::){xform_name(key)}\b|"{key}"', source) for key in path[1:])


def main(folder):
    answers = [json.loads(file.read_text())["data"] for file in folder.glob("*.json")]
    if not answers:
        sys.exit(f"{folder} has no JSON files")
    recorded, doubled = shape(answers), shape(sample_double())
    source = "".join(file.read_text() for file in PROVIDER.rglob("*.rs"))
    marks = []
    for path, forms in sorted(recorded.items()):
        ours = doubled.get(path, set())
        is_below_a_missing_field = len(path) > 1 and path[:-1] not in doubled
        if forms <= ours or is_below_a_missing_field:
            continue
        marks.append("!" if is_named(path, source) and ".".join(path) not in UNREAD else " ")
        missing, present = ", ".join(sorted(forms - ours)), ", ".join(sorted(ours)) or "nothing"
        print(f"{marks[-1]} {'.'.join(path)}: AWS has {missing}; the double has {present}")
    print(f"{len(answers)} answers, {len(recorded)} fields, {len(marks)} differences, {marks.count('!')} marked")
    return 1 if "!" in marks else 0


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1])) if len(sys.argv) == 2 else __doc__)
