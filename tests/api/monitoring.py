"""Evaluates the shipped tiles and alert rules with promtool, on scrapes of a real daemon during a failover."""

import json
import re
import subprocess
import time

from harness import FOLDER, ROOT, Browser, Daemon, Shop, until

dashboard = json.loads((ROOT / "deploy/prometheus/dashboard.json").read_text())
panels = {panel["title"]: panel for panel in dashboard["panels"] if "targets" in panel}
assert all(target["instant"] for panel in panels.values() if panel["type"] == "stat" for target in panel["targets"])
shop, daemon = Shop(), Daemon()
daemon.configure(shop.config(["moved", "left", "stopped-1", "stopped-2"])).start()


def scrape():
    return Browser().open(f"http://127.0.0.1:{daemon.metrics_port}/metrics").body


def query(title):
    return re.sub(r"\$\w+", ".*", panels[title]["targets"][0]["expr"])


def check(expected):
    """Holds one scrape for 20 minutes, as two members and another program report it."""
    series, now = [("process_resident_memory_bytes", '{job="node", instance="n"}', 1)], time.time()
    for name, labels, value in re.findall(r"(?m)^(\w+)(?:\{(.*)\})? (\S+)$", scrape()):
        value = float(value) - (now if "timestamp" in name else 0)
        series += [(name, f'{{job="failoverd", instance="{member}", {labels}}}', value) for member in "ab"]
    test = {
        "interval": "1m",
        "input_series": [{"series": name + labels, "values": f"{value:f}+0x20"} for name, labels, value in series],
        "promql_expr_test": [
            {
                "expr": expression,
                "eval_time": "20m",
                "exp_samples": [{"labels": labels, "value": value} for labels, value in samples.items()],
            }
            for expression, samples in expected.items()
        ],
    }
    rules = [str(ROOT / "deploy/prometheus/alerts.yml")]
    (FOLDER / "test.json").write_text(json.dumps({"rule_files": rules, "tests": [test]}))
    subprocess.run(["promtool", "test", "rules", FOLDER / "test.json"], check=True)


shop.broken.update(["/moved", "/left", "/stopped-1", "/stopped-2", "/move/stopped-1", "/move/stopped-2"])
until("four requests", lambda: len(daemon.requests()) == 4)
token = daemon.token("ci", "approver")
for incident in daemon.requests():
    if incident["scenario"] != "left":
        assert daemon.command(token, command="approve", incident=incident["id"]).status == 200
until("the runs", lambda: "runs_waiting 2" in (text := scrape()) and 'recovered{scenario="moved"} 1' in text)
until("the notices", lambda: not re.search(r"(?m)^failoverd_notifications_undelivered\S* [1-9]", scrape()))
paged = 'group by (alertname, region, service) (ALERTS{severity="page"})'
check(
    {
        query("Down"): {"{}": 3},
        query("Runs that wait for an operator"): {"{}": 2},
        query("Mode"): {'{mode="approve"}': 1},
        f"group by (region) ({query('Time left to decide')})": {'{region="us-east-1"}': 1},
        f"group by (job) ({query('Memory')})": {'{job="failoverd"}': 1},
        f"{paged} unless on (alertname) ALERTS{{alertname='FailoverdStuck'}}": {
            '{alertname="FailoverdRegionDown", region="us-east-1"}': 1,
            '{alertname="FailoverdDecisionDue", region="us-east-1"}': 1,
            '{alertname="FailoverdObjectiveMissed", region="us-east-1"}': 1,
            '{alertname="FailoverdRunParked", service="stopped-1"}': 1,
            '{alertname="FailoverdRunParked", service="stopped-2"}': 1,
        },
    }
)
