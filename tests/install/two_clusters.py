#!/usr/bin/env python3
"""The chart runs the declared service of docs/eks.md, there and back, with RDS, workers and a CronJob.

The API server of KUBECONFIG stands for both clusters. Each is a namespace with an address and an identity of its own.
AWS_ENDPOINT_URL is the AWS double, with both instances."""
import base64
import contextlib
import ctypes
import http.server
import json
import os
import pathlib
import re
import select
import socket
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor

from common import BINARY, PROJECT, WORK, has, run, until
from kubelet import Pod, pods

CHART = PROJECT / "deploy/helm/failoverd"
CLUSTER = json.loads(run("kubectl", "config", "view", "--minify", "--flatten", "-o", "json"))["clusters"][0]["cluster"]
API_PORTS, HEALTH_PORTS = {"east": 6443, "west": 443}, {"east": 8081, "west": 8082}
AWS_PORT, REGIONS = 4566, {"east": "us-east-1", "west": "us-west-2"}
SETTINGS = """daemon.mode = "auto"
policy = { startup_grace = "1s", cool_down = "2s" }
defaults.probe.interval = "500ms"
anchors.tcp = ["127.0.0.1:8082"]
"""
lost: set[str] = set()


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 64


def is_lost(connection: socket.socket) -> bool:
    return any(connection.getsockname()[1] in (API_PORTS[region], HEALTH_PORTS[region]) for region in tuple(lost))


class Health(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response_only(503 if is_lost(self.request) else 200)
        self.end_headers()


class Relay(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        server = os.environ["AWS_ENDPOINT_URL"] if self.request.getsockname()[1] == AWS_PORT else CLUSTER["server"]
        port = int(server.rsplit(":", 1)[1])
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as api:
            while True:
                for side in select.select([api, self.request], [], [])[0]:
                    data = side.recv(65536)
                    if not data or is_lost(self.request):
                        return
                    (self.request if side is api else api).sendall(data)


def connect(pod: Pod) -> None:
    """Gives the pod its service account, and the addresses of both regions."""

    def listen() -> list[Server]:
        # Only this thread enters the pod's network.
        assert ctypes.CDLL(None).setns(os.open(pod.network, os.O_RDONLY), 0) == 0
        relays = [Server(("127.0.0.1", port), Relay) for port in [*API_PORTS.values(), AWS_PORT]]
        return relays + [Server(("127.0.0.1", port), Health) for port in HEALTH_PORTS.values()]

    with ThreadPoolExecutor(1) as thread:
        for server in thread.submit(listen).result():
            threading.Thread(target=server.serve_forever, daemon=True).start()
    account = WORK / "account"
    account.mkdir()
    (account / "token").write_text(run("kubectl", "create", "token", pod.spec["serviceAccountName"]).strip())
    (account / "namespace").write_text("default")
    (account / "ca.crt").write_bytes(base64.b64decode(CLUSTER["certificate-authority-data"]))
    pod.mounts["/var/run/secrets/kubernetes.io/serviceaccount"] = account


def create_region(region: str, web: int, workers: int) -> None:
    run("kubectl", "create", "namespace", region)
    kubectl = ["kubectl", "-n", region]
    run(*kubectl, "create", "deployment", "web", "--image=web", f"--replicas={web}")
    run(*kubectl, "autoscale", "deployment", "web", "--min=2", "--max=20")
    worker = json.loads(run(*kubectl, "create", "deployment", "worker", "--image=worker", "--dry-run=client", "-o=json"))
    del worker["spec"]["strategy"], worker["status"]
    worker["spec"] |= {"replicas": workers, "serviceName": "worker"}
    run(*kubectl, "apply", "-f", "-", given=json.dumps(worker | {"kind": "StatefulSet"}))
    run(*kubectl, "create", "cronjob", "invoices", "--image=invoices", "--schedule=0 3 * * *")
    run(*kubectl, "patch", "cronjob", "invoices", "-p", json.dumps({"spec": {"suspend": workers == 0}}))


def state(region: str) -> str:
    names = ["deployment/web", "hpa/web", "statefulset/worker", "cronjob/invoices"]
    listed = json.loads(run("kubectl", "-n", region, "get", "-o=json", *names))["items"]
    web, limits, worker, cronjob = (item["spec"] for item in listed)
    jobs = "suspended" if cronjob["suspend"] else "scheduled"
    return f"{web['replicas']} in {limits['minReplicas']}..{limits['maxReplicas']}, {worker['replicas']} workers, {jobs}"


def set_running_jobs(region: str, *names: str) -> None:
    status = json.dumps({"status": {"active": [{"name": name} for name in names]}})
    run("kubectl", "-n", region, "patch", "cronjob", "invoices", "--subresource=status", "--type=merge", "-p", status)


def write_config() -> pathlib.Path:
    [text] = re.findall(r"```toml\n(.*?)```", (PROJECT / "docs/eks.md").read_text(), re.DOTALL)
    urls = ", ".join(f'{REGIONS[region]} = "http://127.0.0.1:{port}/"' for region, port in HEALTH_PORTS.items())
    text = text.replace('"https://{region}.shop.example/health"', f'{{ {urls} }}\nconfirm_for = "1s"')
    text = re.sub(r'"shop/(\w+)"', r'{ us-east-1 = "east/\1", us-west-2 = "west/\1" }', text)
    (WORK / "failoverd.toml").write_text(SETTINGS + text.replace("database.rds.", 'database.rds.interval = "1s"\ndatabase.rds.'))
    return WORK / "failoverd.toml"


def create_kubeconfig_of_east(config: pathlib.Path) -> None:
    run("kubectl", "-n", "east", "create", "serviceaccount", "remote")
    run("kubectl", "apply", "-f", "-", given=run(BINARY, "rbac", config, "--document=us-east-1", "--service-account=east/remote"))
    kubeconfig = {
        "current-context": "only",
        "contexts": [{"name": "only", "context": {"cluster": "only", "user": "only"}}],
        "clusters": [{"name": "only", "cluster": CLUSTER | {"server": f"https://127.0.0.1:{API_PORTS['east']}"}}],
        "users": [{"name": "only", "user": {"token": run("kubectl", "-n", "east", "create", "token", "remote").strip()}}],
    }
    run("kubectl", "create", "secret", "generic", "east", f"--from-literal=kubeconfig={json.dumps(kubeconfig)}")


os.umask(0o022)
create_region("east", web=6, workers=2)
create_region("west", web=2, workers=0)
create_kubeconfig_of_east(write_config())
(WORK / "rbac.yaml").write_text(run(BINARY, "rbac", "failoverd.toml", "--document=us-west-2"))
aws = {name: os.environ[name] for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION"]}
aws["AWS_ENDPOINT_URL"] = f"http://127.0.0.1:{AWS_PORT}"
(WORK / "values.json").write_text(json.dumps({"env": [{"name": name, "value": value} for name, value in aws.items()]}))
role = r"--set=serviceAccount.annotations.eks\.amazonaws\.com/role-arn=arn:aws:iam::123456789012:role/failoverd"
# The second release must not collide with the first.
for release in ["shop", "second"]:
    run("helm", "install", release, CHART, "--set-file=config=failoverd.toml,rbac=rbac.yaml", "--values=values.json", role,
        "--set=region=us-west-2,secrets={east},ports.switches=9465")
has(run("kubectl", "get", "serviceaccount/shop", "statefulset/shop", "-o=json"), "role/failoverd")
[daemon] = pods("shop", connect)
until(lambda: has(" ".join(daemon.failoverd("services").split()), "shop us-east-1 yes, not proved us-west-2 (ready)"))
until(lambda: has(str(len(list(WORK.glob("shop-0/state/*.capacity/*.json")))), "3"))

lost.add("east")
until(lambda: daemon.fetch(9465, "/health/us-west-2"))
has(state("west"), "6 in ")
until(lambda: has(state("west"), "6 in 2..20, 2 workers, scheduled"))
has(state("east"), "6 in 2..20, 2 workers, scheduled")
lost.clear()
until(lambda: has(state("east"), "1 in 1..20, 0 workers, suspended"))

until(lambda: has(daemon.failoverd("services"), "us-east-1 (ready)"))
set_running_jobs("west", "invoices-1")
until(lambda: daemon.failoverd("switchover", "shop", "--to=us-east-1", "--yes"))
until(lambda: has(state("west"), "0 workers, suspended"))
until(lambda: has(daemon.failoverd("status", "--json"), "Jobs still run: invoices-1"))
has(state("east"), "6 in 6..20, 0 workers, suspended")
set_running_jobs("west")
until(lambda: has(state("east"), "6 in 2..20, 2 workers, scheduled"))
until(lambda: has(state("west"), "2 in 2..20, 0 workers, suspended"))
daemon.fetch(9465, "/health/us-east-1")

# The team suspends the CronJob, and the next move leaves it so.
until(lambda: has(daemon.failoverd("services"), "us-west-2 (ready)"))
run("kubectl", "-n", "east", "patch", "cronjob", "invoices", "-p", json.dumps({"spec": {"suspend": True}}))
until(lambda: daemon.failoverd("readiness", "--now"))
until(lambda: daemon.failoverd("switchover", "shop", "--yes"))
until(lambda: has(daemon.failoverd("runs", "--json"), "left stopped, because your team had stopped it in us-east-1"))
until(lambda: has(state("west"), "2 workers, suspended"))

container = daemon.spec["containers"][0]
run(*daemon.command(container, "sqlite3", "/var/lib/failoverd/state.db", ".backup /var/lib/failoverd/backup.db"))
has(run(*daemon.command(container, "sqlite3", "/var/lib/failoverd/backup.db", "PRAGMA integrity_check", ".tables")), "ok\n", "journal")
