#!/usr/bin/env python3
"""`failoverd init` on a real Prometheus, the API server of KUBECONFIG, and doubles of AWS and Patroni."""
import functools
import http.server
import json
import os
import re
import threading

import boto3
from common import BINARY, WORK, has, run, until
from kubelet import start

# As in https://patroni.readthedocs.io/en/latest/rest_api.html#cluster-status-endpoints
for cluster, role in [("east", "leader"), ("west", "standby_leader"), ("north", "standby_leader")]:
    members = [{"name": f'{cluster}"]\n[daemon', "role": role, "api_url": f"http://{cluster}.example:8008/patroni"}]
    (WORK / cluster).mkdir()
    (WORK / cluster / "cluster").write_text(json.dumps({"members": members}))
server = http.server.HTTPServer(("127.0.0.1", 0), functools.partial(http.server.SimpleHTTPRequestHandler, directory=WORK))
threading.Thread(target=server.serve_forever, daemon=True).start()
patroni, prometheus = f"http://127.0.0.1:{server.server_port}", f"127.0.0.1:{os.environ['PORT']}"

targets = {"https://shop.example/": "http_2xx", "10.0.0.1:5432": "tcp_connect", "https://ann:hunter2@shop.example/": "http_2xx"}
jobs = [{"job_name": f"job{place}", "metrics_path": "/probe", "params": {"target": [target], "module": [module]},
         "static_configs": [{"targets": [prometheus]}]} for place, (target, module) in enumerate(targets.items())]
(WORK / "prometheus.yml").write_text(json.dumps({"scrape_configs": jobs}))
start("prometheus", f"--config.file={WORK}/prometheus.yml", f"--storage.tsdb.path={WORK}/data", f"--web.listen-address={prometheus}", "--log.level=error")
until(lambda: has(run("curl", "-fs", f"http://{prometheus}/api/v1/targets"), "job0", "job1", "job2"))

boto3.client("sns", "us-west-2").create_topic(Name="pages")
dns = boto3.client("route53", "us-east-1")
zone = dns.create_hosted_zone(Name="shop.example", CallerReference="init")["HostedZone"]["Id"]
alias = {"HostedZoneId": "Z35SXDOTRQ7X7K", "DNSName": "lb.us-east-1.elb.amazonaws.com.", "EvaluateTargetHealth": False}
dns.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": [
    {"Action": "CREATE", "ResourceRecordSet": {"Name": "api.shop.example", "Type": "A", "AliasTarget": alias}}]})
run("kubectl", "create", "deployment", "web", "--image=web")
has(run(BINARY, "init", "-c", "cluster.toml", "--kubernetes"), "CloudNativePG clusters: 0")
run("kubectl", "apply", "-f", "-", given="""
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: clusters.postgresql.cnpg.io}
spec:
  group: postgresql.cnpg.io
  scope: Namespaced
  names: {kind: Cluster, plural: clusters}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
""")
database = "apiVersion: postgresql.cnpg.io/v1\nkind: Cluster\nmetadata: {name: orders}\nspec: {replica: {enabled: true}}"
until(lambda: run("kubectl", "apply", "-f", "-", given=database))

told = run(BINARY, "init", "-c", "all.toml", "--aws", "--primary-region=us-east-1", "--backup-region=us-west-2", "--kubernetes",
           f"--prometheus=http://{prometheus}", *(f"--patroni={patroni}/{cluster}" for cluster in ["east", "west", "north"]))
has(told, "databases in us-east-1: 1", "taken: 2 of 3", "CloudNativePG clusters: 1")
# Without its database, the service would move to a region that lacks the data.
for unread in [f"--patroni={patroni}/none", "--database=redis://127.0.0.1:1 --database=redis://127.0.0.1:2"]:
    refusal = run(BINARY, "init", "-c", "unread.toml", "--primary=http://a.example", "--backup=http://b.example",
                  *unread.split(), fails=True)
    has(refusal, "could not be read", "No file was written")
    assert not list(WORK.glob("unread.toml*"))
text = (WORK / "all.toml").read_text()
has(text, '"us-west-2" = "shop-replica"', ":pages", '"api.shop.example"', '"default/web"', "orders-rw.default", "patroni.promote",
    'database.patroni = { api = { "us-east-1" = ["http://east.example:8008"]')
assert "hunter2" not in text + told
has(run(BINARY, "check", "-c", "all.toml", "--explain"), "mode alert-only", "NOBODY IS NOTIFIED", "the scenario has no plan")
# Every suggestion is right once its `#` is gone, its blanks are filled, and it has its place in the order.
text = re.sub(r"(?m)^#(?=\S)(?!plan =)", "", text).replace("#plan", "plan", 1).replace("15m", "2h")
text = text.replace('target = "", target_zone = ""', 'target = "backup.shop.example", target_zone = "Z1"')
text = text.replace("route53.upsert_alias", 'after = ["promote-patroni"]\nroute53.upsert_alias')
(WORK / "all.toml").write_text(text.replace('"alert-only"', '"approve"'), encoding="utf-16")
has(run(BINARY, "check", "-c", "all.toml", "--explain", "--no-inspect"),
    "It continues only if shop-rds-us-west-2 is up.", "Then it asks an approver.", "after fence-rds: rds.promote_read_replica")

has(run(BINARY, "init", "-c", "all.toml", "--primary=http://a.example", fails=True), "exists")
has(run(BINARY, "init", "-c", "new.toml", "--primary=a.example", fails=True), "nothing was written")
has(run(BINARY, "init", "-c", "new.toml", fails=True), "no terminal")
assert not list(WORK.glob("new.toml*"))
run("script", "-qec", f"{BINARY} init -c new.toml", "/dev/null", given="http://a.example\nhttp://b.example\nsoon\n5m\n")
has((WORK / "new.toml").read_text(), "b.example", 'rto = "5m"')

# Each --force keeps what it replaces, and one that fails replaces nothing.
first = (WORK / "new.toml").read_text()
has(run(BINARY, "init", "-c", "new.toml", "--force", "--primary=a.example", fails=True), "nothing was written")
for copy in ["new.toml.old", "new.toml.old.2"]:
    has(run(BINARY, "init", "-c", "new.toml", "--force", "--primary=http://c.example"), f"Kept the old file as {copy}.")
assert (WORK / "new.toml.old").read_text() == first != (WORK / "new.toml").read_text()
assert (WORK / "new.toml.old").stat().st_mode & 0o777 == 0o600
