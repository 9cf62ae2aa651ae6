#!/usr/bin/env python3
"""docs/terraform.md with OpenTofu and the real AWS provider, on the AWS double: a switchover, and back.

TOFU is the program, and TOFU_PLUGINS a directory with the provider."""

import http.server
import json
import os
import re
import socket
import subprocess
import threading
import time
from collections.abc import Callable

import boto3
from common import BINARY, PROJECT, WORK, has, run

EAST, WEST = REGIONS = ["us-east-1", "us-west-2"]
INSTANCES = {EAST: "shop", WEST: "shop-west"}
ENDPOINT = os.environ["AWS_ENDPOINT_URL"]
[GUIDE] = re.findall(r"```hcl\n(.*?)```", (PROJECT / "docs/terraform.md").read_text(), re.DOTALL)
SOURCE = f"arn:aws:rds:{EAST}:123456789012:db:shop"
ZONE = boto3.client("route53", EAST).create_hosted_zone(Name="shop.example", CallerReference="1")["HostedZone"]["Id"].split("/")[-1]
PAGES: list[str] = []


class Pager(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        PAGES.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.send_response_only(200)
        self.end_headers()


def block(kind: str, attributes: str) -> str:
    """Returns the guide's block, with these attributes."""
    [(head, rest)] = re.findall(rf'^(\w+ "{kind}".*?)\n(.*?^}})', GUIDE, re.DOTALL | re.MULTILINE)
    return f"{head}\n{attributes}\n{rest}\n"


def write_region(region: str) -> None:
    is_first = region == EAST
    primary = 'engine = "postgres"\nusername = "shop"\npassword = "not-a-secret"\nallocated_storage = 20\nbackup_retention_period = 7'
    database = f'identifier = "{INSTANCES[region]}"\ninstance_class = "db.t4g.micro"\nskip_final_snapshot = true\n'
    database += "vpc_security_group_ids = [var.group]\n" + (primary if is_first else f'replicate_source_db = "{SOURCE}"')
    module = WORK / region / "database"
    module.mkdir(parents=True)
    output = 'variable "group" {}\noutput "address" { value = aws_db_instance.shop.address }\n'
    (module / "main.tf").write_text(block("aws_db_instance", database) + output)
    sizes = f'min_size = 1\nmax_size = {4 if is_first else 2}\ndesired_capacity = {3 if is_first else 1}'
    group = f'name = "web"\n{sizes}\navailability_zones = ["{region}a"]\nwait_for_capacity_timeout = "0"\n'
    text = block("aws", f'region = "{region}"') + block("aws_autoscaling_group", group + "launch_template { id = aws_launch_template.web.id }")
    text += """resource "aws_launch_template" "web" {
  image_id = "ami-12c6146b"
  instance_type = "t2.micro"
}
resource "aws_security_group" "database" { name = "database" }
module "database" {
  source = "./database"
  group = aws_security_group.database.id
}
output "address" { value = module.database.address }
"""
    if is_first:
        record = f'zone_id = "{ZONE}"\nname = "api.shop.example"\ntype = "A"\nttl = 1\nrecords = ["127.0.0.1"]'
        text += block("aws_route53_record", record)
    (WORK / region / "main.tf").write_text(text)


def terraform(region: str, command: str) -> str:
    return run("bash", "-c", f'terraform() {{ "$TOFU" "$@"; }}; cd {region} && {command}')


def failoverd(*arguments: str) -> str:
    return run(BINARY, "-c", WORK / "failoverd.toml", *arguments)


def wait(check: Callable[[], object]) -> None:
    end = time.monotonic() + 400
    while True:
        try:
            check()
            return
        except AssertionError:
            if time.monotonic() > end:
                raise
            time.sleep(1)


def check_protected(region: str) -> None:
    status = json.loads(failoverd("status", "--json"))
    assert not status["protection"][0]["unprotected"] and status["placements"][0]["active"] == region, failoverd("status")


def changes(region: str) -> dict[str, list[str]]:
    """Returns the attributes that the plan would change, by resource and by output."""
    plan = json.loads(terraform(region, "terraform plan -out=plan >/dev/null && terraform show -json plan"))
    found = {name: own["actions"] for name, own in plan["output_changes"].items() if own["actions"] != ["no-op"]}
    for resource in plan["resource_changes"]:
        before, after = resource["change"]["before"] or {}, resource["change"]["after"] or {}
        if resource["change"]["actions"] != ["no-op"]:
            found[resource["address"]] = resource["change"]["actions"] + [key for key in after if after[key] != before.get(key)]
    return found


os.environ |= {"TF_INPUT": "0", "TF_CLI_ARGS_apply": "-auto-approve", "TF_CLI_CONFIG_FILE": os.devnull}
for region in REGIONS:
    write_region(region)
    terraform(region, 'terraform init -plugin-dir "$TOFU_PLUGINS" && terraform apply')
    print(region, "at first:", changes(region), flush=True)
pager = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Pager)
threading.Thread(target=pager.serve_forever, daemon=True).start()
listener = socket.create_server(("127.0.0.1", 0), backlog=1000)
port = listener.getsockname()[1]
second_listener = socket.create_server(("127.0.0.2", port), backlog=1000)
(WORK / "failoverd.toml").write_text(f"""
daemon = {{ mode = "auto", failure_domain = "us-east-2", state = "sqlite:{WORK}/state.db", socket = "{WORK}/socket" }}
metrics.listen = ""
policy.startup_grace = "1s"
readiness = {{ ports = [{port}], accepts = ["route53.amazonaws.com", "sts.us-east-1.amazonaws.com"] }}
notify.pager.webhook.url = "http://127.0.0.1:{pager.server_port}/"
[services.shop]
regions = {REGIONS}
rto = "30m"
rpo = "15m"
health = "{ENDPOINT}/_fault?{{region}}"
database.rds = {{ instance = {{ {EAST} = "shop", {WEST} = "shop-west" }}, interval = "2s" }}
compute.autoscaling.group = "web"
traffic.route53 = {{ zone = "{ZONE}", name = "api.shop.example", values = {{ {EAST} = ["127.0.0.1"], {WEST} = ["127.0.0.2"] }} }}
""")
daemon = subprocess.Popen([BINARY, "run", "-c", WORK / "failoverd.toml"])
try:
    wait(lambda: check_protected(EAST))
    for old, new in [(EAST, WEST), (WEST, EAST)]:
        wait(lambda: failoverd("switchover", "shop", "--yes"))
        wait(lambda new=new: check_protected(new))
        has(str(changes(old)), "identifier")
        pattern = rf"for {old} before the next apply: `(.*?)`, and for {new}: `(.*?)`"
        wait(lambda old=old: has("\n".join(PAGES), f"for {old} before"))
        repair, refresh = re.findall(pattern, "\n".join(PAGES).replace('\\"', '"'))[-1]
        terraform(old, repair)
        terraform(new, refresh)
        for region in REGIONS:
            planned = changes(region)
            print(region, f"after the move to {new}:", planned, flush=True)
            # These exist only in Terraform's state, and an import does not set them.
            assert all(set(own) <= {"update", "skip_final_snapshot", "apply_immediately"} for own in planned.values()), planned
            has(terraform(region, "terraform apply >/dev/null && terraform output -raw address"), f"{INSTANCES[region]}.")
        wait(lambda new=new: check_protected(new))
finally:
    daemon.kill()
