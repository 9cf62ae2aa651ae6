"""Three declared services lose their region and get it back, with `readiness.tell = "page"` and a restart in between.

People get at most four pages, read no generated name, and can open each link. A real Prometheus has data for each panel.
"""

import atexit
import json
import os
import re
import subprocess
import sys
from urllib.parse import urlencode

from harness import FOLDER, PORTS, ROOT, Browser, Daemon, serve, spawn, stop, until

MODE = os.environ.get("MODE", "approve")
SERVICES = ["auth", "cart", "feed"]
GENERATED = re.compile(r"\S*(?:east-to-west|west-to-east|-fence-[ew]|-from-[ew])\S*")
VIEWS = ["status", "services", "check", "explain auth", "incidents", "runs", "matrix", "readiness", "drill --list"]
MISTAKES = ["failback east", "failback shop --yes", "readiness shop", "execute shop --yes", "failover shop --yes"]
PAGES = ["/", "/services", "/services/auth", "/incidents", "/readiness", "/matrix", "/drills"]
lost, notices, pages, servers = set(), [], [], {}
atexit.register(lambda: print("\n".join(notice["subject"] for notice in notices), file=sys.stderr))
ports = {(name, region): next(PORTS) for name in SERVICES for region in ("east", "west")}


def answer(request, body):
    if (request.command, request.path) == ("POST", "/hold"):
        # A whole run can fit between two scrapes, so this step holds one.
        until("a scrape during a run", lambda: has_data("failoverd_service_run"))
    elif request.command == "POST":
        (pages if request.path == "/pager" else notices).append(json.loads(body))
    return (503 if request.path.strip("/") in lost else 200), {}, "ok"


def redis(name, region, *words):
    command = ["redis-cli", "-p", str(ports[name, region]), *words]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def boot(name, region, *more):
    options = ["--port", str(ports[name, region]), "--dir", FOLDER, "--dbfilename", f"{name}-{region}.rdb"]
    options += ["--repl-diskless-sync-delay", "0", "--user", "copy", "on", ">copy", "+@all", "~*", *more]
    servers[name, region] = spawn(["redis-server", "--bind", "127.0.0.1", *options], FOLDER / "redis.log")
    until("Redis", lambda: "PONG" in redis(name, region, "ping"))


def are_standbys(region):
    return all("link_status:up" in redis(name, region, "info") for name in SERVICES)


def told(text):
    return [notice for notice in notices if text in notice["subject"]]


def assert_no_generated_name(where, text):
    assert not GENERATED.search(text), f"{where}: {GENERATED.findall(text)}"


def read_everything():
    for command in VIEWS + MISTAKES:
        result = daemon.cli(*command.split())
        assert_no_generated_name(command, result.stdout + result.stderr)
    for path in PAGES:
        page = until(path, lambda path=path: (page := browser.open(daemon.url + path)).status == 200 and page)
        assert_no_generated_name(path, re.sub(r"<[^>]*>", " ", page.body))


def has_data(expression):
    # The step is shorter than the interval of the scrapes.
    query = urlencode({"query": "last_over_time((" + re.sub(r"\$\w+", ".*", expression) + ")[10m:250ms])"})
    return json.loads(Browser().open(f"{prometheus}/api/v1/query?{query}").body)["data"]["result"]


def check_readiness(count):
    for _ in range(count):
        daemon.cli("readiness", "--now")


web, daemon, switches = serve(answer), Daemon("third"), next(PORTS)
config = f"""
[readiness]
tell = "page"
places."127.0.0.1" = "anywhere"
[notify]
pager.webhook.url = "{web}/pager"
chat = {{ from = "info", webhook.url = "{web}/chat" }}
[health_switch]
listen = "127.0.0.1:{switches}"
directory = "{FOLDER}/switches"
"""
config += "".join(f'switches.{name}-east.initially = "on"\nswitches.{name}-west.initially = "off"\n' for name in SERVICES)
for name in SERVICES:
    boot(name, "east")
    boot(name, "west", "--replicaof", "127.0.0.1", str(ports[name, "east"]), "--masteruser", "copy", "--masterauth", "copy")
    config += f"""[services.{name}]
regions = ["east", "west"]
rto = "15m"
rpo = "10m"
slo = "99.9%"
confirm_for = "4s"
after = {json.dumps(["auth"] if name == "cart" else [])}
health = "{web}/{{region}}"
traffic.health_switch.name = "{name}-{{region}}"
database.redis.url = {{ east = "redis://127.0.0.1:{ports[name, "east"]}", west = "redis://127.0.0.1:{ports[name, "west"]}" }}
"""
config += f"""[services.feed.steps.hold]
stage = "afterwards"
http.request = {{ url = "{web}/hold", method = "POST" }}
"""
until("the standbys", lambda: are_standbys("west"))
assert all(redis(name, "east", "set", "order", "1").strip() == "OK" for name in SERVICES)
daemon.configure(config).file.write_text(daemon.file.read_text().replace('mode = "approve"', f'mode = "{MODE}"'))
daemon.start()
scrape = {"job_name": "failoverd", "static_configs": [{"targets": [f"127.0.0.1:{daemon.metrics_port}"]}]}
settings = {
    "global": {"scrape_interval": "500ms", "evaluation_interval": "1s"},
    "rule_files": [str(ROOT / "deploy/prometheus/alerts.yml")],
    "scrape_configs": [scrape],
}
(FOLDER / "prometheus.yml").write_text(json.dumps(settings))
prometheus = f"http://127.0.0.1:{next(PORTS)}"
options = [f"--config.file={FOLDER}/prometheus.yml", f"--storage.tsdb.path={FOLDER}/tsdb"]
spawn(["prometheus", *options, f"--web.listen-address={prometheus[7:]}"], FOLDER / "prometheus.log")
browser = Browser()
browser.open(f"{daemon.url}/login", {"token": daemon.token("me", "approver", "--for", "root"), "next": "/"})
until("protection", lambda: len(has_data("failoverd_service_protected == 1")) == len(SERVICES))
read_everything()

for name in SERVICES:
    redis(name, "east", "save")
lost.add("east")
for name in SERVICES:
    stop(servers[name, "east"])
if MODE == "approve":
    until("the request", lambda: told("Fail over 3 services"))
    read_everything()
    assert daemon.cli("approve", "--yes").returncode == 0
until("the recovery", lambda: told("east: all 3 services are back"))
until("the notice about protection", lambda: told("3 services are unprotected"))
check_readiness(2)
read_everything()
daemon.start()
check_readiness(2)

lost.clear()
for name in SERVICES:
    boot(name, "east")
until("the return", lambda: told("east has returned"))
if MODE == "approve":
    until("the notice about the reprotect", lambda: any("reprotect auth" in notice["body"] for notice in notices))
    read_everything()
    assert daemon.cli("reprotect", "--region", "east", "--yes").returncode == 0
until("the standbys", lambda: told("east is a standby again for 3 services"))
until("protection", lambda: told({"approve": "3 services are protected", "auto": "able to fail over again"}[MODE]))
read_everything()

subjects = [page["subject"] for page in pages]
assert len(subjects) == {"approve": 4, "auto": 3}[MODE], "\n".join(subjects)
assert all(re.match(r"(P1 )?east\b", subject) for subject in subjects), subjects
assert len(told("3 services are unprotected")) <= 2, "the restart has repeated it"
assert not told("not ready"), told("not ready")
for notice in notices:
    assert_no_generated_name("a notice", f"{notice['subject']} {notice['body']}")
for page in pages:
    assert f"Console: {daemon.url}/" in page["body"], page
    url, anchor = re.search(r"What to do: (\S+)#(\S+)", page["body"]).groups()
    assert f'id="{anchor}"' in Browser().open(url).body, page

incident = min(incident["id"] for incident in daemon.json("incidents"))
report = daemon.cli("report", "--event", incident.replace("INC", "EVT")).stdout
assert "- RTO: met by 3 services" in report and len(report.splitlines()) < 60, report
for text in (report, daemon.cli("incidents", incident).stdout, daemon.cli("runs", "auth").stdout):
    assert_no_generated_name("a record", text)

panels = json.loads((ROOT / "deploy/prometheus/dashboard.json").read_text())["panels"]
# This daemon has no witness, and asks nobody in mode auto.
absent = {"Witnesses that answer"} | ({"Time left to decide"} if MODE == "auto" else set())
empty = {panel["title"] for panel in panels for target in panel.get("targets", []) if not has_data(target["expr"])}
assert empty == absent, empty
fired = [series["metric"]["alertname"] for series in has_data('ALERTS{alertstate="firing"}')]
assert fired == ["FailoverdRegionDown"], fired
