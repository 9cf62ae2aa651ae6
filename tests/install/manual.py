#!/usr/bin/env python3
"""Follows pages of the manual, with their own files and commands: `manual.py BINARY PAGE...`."""
import atexit
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import textwrap

import kubelet
from common import BINARY, PROJECT, WORK, has, run, until

NOBODY = 65534
# A reader repeats these until they show what the page shows.
REPEATABLE = re.compile(r"redis-cli .* [gs]et |failoverd (services|status|explain|readiness|notices)|curl .*/metrics")
FAST = """policy = { startup_grace = "1ms", tilt_for = "50ms" }
defaults.probe = { interval = "200ms", timeout = "3s" }
anchors.tcp = ["127.0.0.1:8002"]
"""
# The service to which a page adds its file. A folder is served for each region.
SERVICE = """daemon = { mode = "auto", state = "sqlite:HOME/state.db", socket = "HOME/failoverd.sock" }
[services.shop]
regions = ["us-east-1", "us-west-2"]
rto = "5m"
confirm_for = "1s"
health = { us-east-1 = "http://127.0.0.1:8001/health", us-west-2 = "http://127.0.0.1:8002/health" }
traffic.health_switch.name = "{region}"
[health_switch]
listen = "127.0.0.1:9465"
directory = "HOME"
switches = { us-east-1.initially = "on", us-west-2.initially = "off" }
"""
# The tutorial's service, which the examples of many pages show.
TUTORIAL_SERVICE = """notify.pager.webhook.url = "http://127.0.0.1:8002"
[daemon]
mode = "approve"
failure_domain = "third"
state = "sqlite:HOME/state.db"
socket = "HOME/failoverd.sock"
[services.shop]
regions = ["east", "west"]
rto = "15m"
rpo = "10m"
confirm_for = "1s"
database.redis.url = { east = "redis://127.0.0.1:7001", west = "redis://127.0.0.1:7002" }
"""
POSTGRES_BIN = "/usr/lib/postgresql/15/bin"
POSTGRES_PORTS = {"east": 5432, "west": 5442}
POSTGRES_SETTINGS = """unix_socket_directories = 'HOME'
wal_log_hints = on
wal_keep_size = 64MB
fsync = off
"""
POSTGRES_PART = """[services.shop.database.postgres]
url = { east = "postgresql://postgres@127.0.0.1:5432/postgres", west = "postgresql://postgres@127.0.0.1:5442/postgres" }
agent = { east = "https://127.0.0.2:7947", west = "https://127.0.0.3:7947" }
[vantage_tls]
ca_file = "HOME/ca.pem"
certificate_file = "HOME/dr.pem"
key_file = "HOME/dr.key"
"""
AGENT = """service = "shop"
region = "{region}"
daemons = ["dr"]
listen = "{host}:7947"
vantage_tls = {{ ca_file = "HOME/ca.pem", certificate_file = "HOME/{region}.pem", key_file = "HOME/{region}.key" }}
[postgres]
url = "postgresql://postgres@127.0.0.1:{port}/postgres"
data_directory = "HOME/{region}/main"
bin_directory = "{programs}"
peers.{peer} = "postgresql://postgres@127.0.0.1:{peer_port}/postgres"
"""
PAGER = """import http.server, json
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(*json.loads(self.rfile.read(int(self.headers["content-length"]))).values(), flush=True)
        self.send_response(204)
        self.end_headers()
http.server.ThreadingHTTPServer(("127.0.0.1", 8002), Handler).serve_forever()
"""


def blocks(page: str, *languages: str) -> list[str]:
    """Returns the code blocks of a page, or of one of its sections: `testing#In CI`."""
    page, _, heading = page.partition("#")
    text = (PROJECT / "docs" / f"{page}.md").read_text()
    if heading:
        [text] = [section for section in text.split("\n## ") if section.startswith(f"{heading}\n")]
    found = re.findall(r"(?ms)^ *```([^\n]+)\n(.*?)^ *```$", text)
    return [textwrap.dedent(body) for language, body in found if language in languages]


def fill(text: str, values: dict[str, str]) -> str:
    for example, value in values.items():
        text = text.replace(example, value)
    return text


def pattern(shown: str) -> str:
    """Matches output as a page shows it. `…` is any text, and numbers with their units may differ.

    A time of day has a date in front of it if it is not today, as happens around midnight.
    """
    parts = [re.escape(" ".join(part.split())) for part in shown.split("…")]
    number = r"\d+(?:\\\.\d+)*(\\ min\\ \d+\\ s\b|\\ (ms|s|min)\b)?"
    any_number = r"(\\d+ [A-Z][a-z]{2} (?=\\d\\d:))?\\d[\\d.]*( min \\d+ s| ms| s| min)?"
    return ".*".join(re.sub(number, any_number, part) for part in parts)


class Terminal:
    """A shell of an unprivileged user, with nothing but loopback for a network."""

    def __init__(self, name: str) -> None:
        self.home = WORK / name
        (self.home / "target/release").mkdir(parents=True)
        (self.home / "conf.d").mkdir()
        (self.home / "target/release/failoverd").symlink_to(WORK / "bin/failoverd")
        os.chown(self.home, NOBODY, NOBODY)
        environment = {
            "PATH": "/usr/sbin:/usr/bin:/bin", "HOME": str(self.home), "LANG": "C.UTF-8",
            "AWS_EC2_METADATA_DISABLED": "true", "AWS_ENDPOINT_URL": "http://127.0.0.1:9",
        }
        start = f"ip link set lo up; umask 002; exec setpriv --reuid={NOBODY} --regid={NOBODY} --clear-groups bash"
        # PostgreSQL leaves the process group, so only a PID namespace ends it with the shell.
        namespaces = ["--net", "--pid", "--fork", "--mount-proc"]
        self.shell = subprocess.Popen(
            ["unshare", *namespaces, "sh", "-c", start], cwd=self.home, env=environment, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, process_group=0,
        )
        atexit.register(self.close)

    def close(self) -> None:
        if self.shell.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.shell.pid, signal.SIGKILL)
            self.shell.wait()

    def write(self, name: str, text: str) -> None:
        (self.home / name).write_text(text.replace("HOME", str(self.home)))
        os.chown(self.home / name, NOBODY, NOBODY)

    def run(self, command: str, shown: str = "", fails: bool = False) -> str:
        print(f'{{ {command}\n}} </dev/null >"$HOME/output" 2>&1; echo $?', file=self.shell.stdin, flush=True)
        status, output = self.shell.stdout.readline(), (self.home / "output").read_text()
        is_as_shown = re.search(pattern(shown), " ".join(output.split()))
        has_failed = status != "0\n"
        assert has_failed == fails and is_as_shown, f"$ {command}\n{output}exit code {status}The page shows:\n{shown}"
        return output

    def follow(self, block: str, fails: bool = False, pasted: bool = False) -> None:
        """Runs the commands of a block, and compares their output with the block's.

        With `fails`, each must fail. With `pasted`, none is repeated.
        """
        block = block.replace("\\\n", "")
        for step in re.split(r"(?m)^\$ ", block)[1:] or block.splitlines():
            command, _, shown = step.partition("\n")
            # At a terminal, redis-cli quotes values.
            command = command.replace("redis-cli ", "redis-cli --no-raw ")
            if REPEATABLE.match(command) and not pasted:
                output = until(lambda command=command, shown=shown: self.run(command, shown, fails))
            else:
                output = self.run(command, shown, fails)
            # In a log, so much output would hide the step that has failed.
            if sys.stdout.isatty():
                print(f"$ {command}\n{output}", end="")

    def expect(self, command: str, shown: str) -> None:
        until(lambda: self.run(command, shown))

    def add_failoverd(self) -> None:
        self.run("export PATH=$HOME/target/release:$PATH FAILOVERD_CONFIG=$HOME/failoverd.toml")

    def start_service(self) -> None:
        self.add_failoverd()
        self.write("failoverd.toml", FAST + SERVICE)
        for folder, port in [("east", 8001), ("west", 8002)]:
            self.run(f"mkdir {folder}-app; touch {folder}-app/health")
            self.run(f"python3 -m http.server -b 127.0.0.1 -d {folder}-app {port} &>/dev/null &")
            self.expect(f"curl -fs 127.0.0.1:{port}/health", "")

    def start_daemon(self) -> None:
        self.run("failoverd run 2>failoverd.log & daemon=$!")
        self.expect("failoverd services", "shop us-east-1 yes, not proved us-west-2 (ready)")

    def start_redis(self, port: int, options: str = "") -> None:
        self.run(f"redis-server --port {port} --dbfilename {port}.rdb --repl-diskless-sync-delay 0 {options} &>/dev/null &")
        self.expect(f"redis-cli -p {port} ping", "PONG")

    def start_pager(self) -> None:
        self.write("pager.py", PAGER)
        self.run("python3 pager.py >pages 2>/dev/null &")

    def create_postgres(self, directory: str) -> None:
        self.run(f"export PATH=$PATH:{POSTGRES_BIN} PGHOST=$HOME PGUSER=postgres")
        self.write("settings.conf", POSTGRES_SETTINGS)
        self.run(f"initdb --no-sync -U postgres {directory} && cat settings.conf >>{directory}/postgresql.conf")

    def start_postgres(self, directory: str, port: int) -> None:
        self.run(f"echo 'port = {port}' >>{directory}/postgresql.conf; pg_ctl start -D {directory} -l {port}.log")

    def start_tutorial_service(self) -> None:
        self.add_failoverd()
        self.write("failoverd.toml", FAST + TUTORIAL_SERVICE)
        self.start_pager()
        self.start_redis(7001)
        self.start_redis(7002, "--replicaof 127.0.0.1 7001")
        self.run("redis-cli -p 7001 set order:1 book; failoverd run 2>failoverd.log &")
        self.expect("failoverd notify test --resolve-after 0s && failoverd services", "shop east yes west (ready)")


def examples(terminal: Terminal) -> None:
    """Checks the examples of the pages that explain a subject: at rest, in an outage, and after it."""
    files(terminal)
    terminal.start_tutorial_service()
    [in_outage] = blocks("decisions#When it acts", "console")
    at_rest = blocks("decisions#Time budget", "console") + blocks("decisions#Maintenance windows", "console")
    for page in ["concepts", "services", "data-loss", "readiness", "notifications", "operations", "production"]:
        at_rest += blocks(page, "console")
    for block in at_rest:
        terminal.follow(block)
    terminal.follow(*blocks("console", "console"))
    terminal.run("failoverd pause; redis-cli -p 7001 shutdown")
    terminal.follow(*blocks("troubleshooting", "console"))
    terminal.run("failoverd resume")
    for block in [in_outage, *blocks("probes", "console"), blocks("approvals", "console")[0]]:
        terminal.follow(block)
    terminal.follow(*blocks("switchover", "console"))


def files(terminal: Terminal) -> None:
    """Checks the examples that need no daemon, on the first file of their page."""
    terminal.add_failoverd()
    databases = ["rds", "aurora", "reference/postgresql-by-hand", "patroni", "cloudnativepg", "mysql", "redis"]
    procedures = ["procedures/scenarios", "procedures/plans", "procedures/actions"]
    for page in [*databases, "compute", "regional-outages", *procedures, "permissions"]:
        terminal.write("failoverd.toml", blocks("rds" if page == "permissions" else page, "toml")[0])
        terminal.follow(blocks(page, "console")[0])
    terminal.follow(*blocks("high-availability#Set up three members", "console"))

    # The plan cannot reach its targets here, which only the column that the page leaves out shows.
    terminal.write("failoverd.toml", blocks("procedures/targets", "toml")[0])
    terminal.follow(*blocks("procedures/targets", "console"), fails=True)

    terminal.write("failoverd.toml", blocks("rds", "toml")[0])
    terminal.write("failoverd.test.toml", *blocks("testing#Test files", "toml test"))
    terminal.follow(*blocks("testing#Test files", "console"), fails=True)
    terminal.run("chmod 646 failoverd.toml")
    terminal.follow(*blocks("SECURITY", "console"), fails=True)
    terminal.run("rm failoverd.toml")
    terminal.follow(*blocks("install", "console"))
    terminal.run("rm failoverd.toml")


def on_call(terminal: Terminal) -> None:
    terminal.start_tutorial_service()
    down, question, returned, conflict = blocks("on-call", "text page")
    explain, approve, reprotect, stay = blocks("on-call", "console")
    terminal.run("redis-cli -p 7001 shutdown")
    terminal.expect("cat pages", f"{down} … What to do: run `failoverd status`")
    terminal.follow(explain)
    terminal.expect("cat pages", question)
    terminal.follow(approve)
    # A primary that returns within two probe intervals of the promotion is fenced before the page is due.
    terminal.expect("failoverd status", "shop runs in west since … (1 s ago)")
    terminal.start_redis(7001)
    terminal.expect("cat pages", returned)
    terminal.follow(reprotect)
    terminal.expect("failoverd services", "east (ready)")
    terminal.run("redis-cli -p 7001 replicaof no one")
    terminal.expect("cat pages", conflict)
    terminal.follow(stay)
    terminal.expect("failoverd services", "shop west … east (ready)")


def second_faults(terminal: Terminal) -> None:
    terminal.start_tutorial_service()
    terminal.run("redis-cli -p 7001 shutdown")
    terminal.expect("failoverd explain shop", "WAITING for approval")
    terminal.run("failoverd approve shop --yes --watch")
    terminal.start_redis(7001)
    terminal.expect("failoverd services", "east (needs reprotect)")
    terminal.expect("failoverd reprotect shop --watch", "DONE")
    terminal.expect("failoverd services", "east (ready)")
    terminal.run("redis-cli -p 7002 shutdown")
    terminal.expect("cat pages", *blocks("decisions#Second faults", "text page"))
    terminal.follow(*blocks("decisions#Second faults", "console"))


def drills(terminal: Terminal) -> None:
    values = {
        '"redis://cache.{region}.shop.example"': '{ east = "redis://127.0.0.1:7001", west = "redis://127.0.0.1:7002" }',
        "staging-a.shop.example": "127.0.0.1:7003", "staging-b.shop.example": "127.0.0.1:7004",
    }
    terminal.write("conf.d/page.toml", fill(*blocks("drills", "toml"), values))
    terminal.start_redis(7003)
    terminal.start_redis(7004, "--replicaof 127.0.0.1 7003")
    terminal.expect("redis-cli -p 7004 role", "connected")
    terminal.start_tutorial_service()
    for block in blocks("drills", "console"):
        terminal.follow(block)


def backups(terminal: Terminal) -> None:
    """Takes a dump, and proves it. There is no S3 here, so the upload is left out."""
    terminal.add_failoverd()
    terminal.create_postgres("data")
    terminal.start_postgres("data", 5432)
    for database in ["shop", "scratch"]:
        terminal.run(f"createdb {database}; install -m 600 <(echo postgresql://postgres@127.0.0.1/{database}) {database}.url")
    terminal.run("psql shop -c 'CREATE TABLE orders AS SELECT 1 AS id'")
    values = {"/etc/failoverd": "HOME", "/var/lib/failoverd": "HOME"}
    take, prove = (fill(blocks(f"backups#{part}", "toml")[0], values) for part in ["Take backups", "Prove them"])
    terminal.write("conf.d/take.toml", re.sub(r".*bucket.*\n", "", take))
    terminal.write("conf.d/prove.toml", prove)
    terminal.start_tutorial_service()
    terminal.run("failoverd execute take-backup --yes --watch", "DONE")
    terminal.follow(*blocks("backups#Prove them", "console"))


def placement(terminal: Terminal) -> None:
    traffic = 'services.shop.traffic.health_switch.name = "{region}"\nhealth_switch.listen = "127.0.0.1:9465"\n'
    terminal.write("conf.d/traffic.toml", traffic)
    terminal.start_tutorial_service()
    terminal.run("redis-cli -p 7002 replicaof no one")
    terminal.expect("cat pages", *blocks("decisions#Where a service can serve", "text page"))
    terminal.follow(*blocks("decisions#Where a service can serve", "console"))
    terminal.expect("failoverd services", "shop east yes west (ready)")


def postgresql_agent(terminal: Terminal) -> None:
    """Strands a row in east, and finds it in the copy that the agent saves."""
    terminal.add_failoverd()
    terminal.start_pager()
    service = TUTORIAL_SERVICE.partition("database.redis")[0].replace("[daemon]", '[daemon]\nname = "dr"')
    terminal.write("failoverd.toml", FAST + service + POSTGRES_PART)
    terminal.create_postgres("east/main")
    terminal.start_postgres("east/main", POSTGRES_PORTS["east"])
    terminal.run("createuser -s nobody; createdb shop; psql shop -c \"CREATE TABLE orders AS SELECT 1 AS id, 'book' AS item\"")
    terminal.run("pg_basebackup -h 127.0.0.1 -D west/main -R -c fast --no-sync")
    terminal.start_postgres("west/main", POSTGRES_PORTS["west"])
    terminal.run("failoverd certs init; failoverd certs issue dr --domain third")
    for region, host, peer in [("east", "127.0.0.2", "west"), ("west", "127.0.0.3", "east")]:
        ports = {"port": POSTGRES_PORTS[region], "peer_port": POSTGRES_PORTS[peer]}
        terminal.write(f"{region}.toml", AGENT.format(region=region, host=host, peer=peer, programs=POSTGRES_BIN, **ports))
        terminal.run(f"failoverd certs issue {region} --domain {region} --host {host}")
        terminal.run(f"failoverd agent --config {region}.toml 2>{region}.log & {region}=$!")
    terminal.run("failoverd run 2>failoverd.log &")
    terminal.expect("failoverd services", "shop east yes… west (ready)")

    terminal.run("kill -9 $east; pg_ctl stop -D east/main -m immediate")
    terminal.expect("failoverd explain shop", "WAITING for approval")
    terminal.run("failoverd approve shop --yes --watch")
    terminal.run("rm -f east/main/standby.signal")
    terminal.run("postgres --single -D east/main shop <<<\"INSERT INTO orders VALUES (2, 'lamp')\"")
    terminal.run("touch east/main/standby.signal; pg_ctl start -D east/main -l 5432.log")
    terminal.run("failoverd agent --config east.toml 2>east.log &")
    terminal.expect("failoverd services", "east (needs reprotect)")
    terminal.run("failoverd reprotect shop --watch")
    [copy] = (terminal.home / "east/main.failoverd-stranded").iterdir()
    values = {"/var/lib/postgresql/15/main.failoverd-stranded/TIME": str(copy)}
    terminal.expect("cat pages", fill(*blocks("postgresql#The agent", "text page"), values))
    # The copy admits only its owner, who may not write to the default directory of sockets here.
    terminal.run(f"unset PGUSER; echo \"unix_socket_directories = '$HOME'\" >>{copy}/postgresql.conf")
    terminal.follow(fill(*blocks("postgresql#The agent", "console"), values))


def getting_started(terminal: Terminal) -> None:
    for block in blocks("getting-started", "sh", "console"):
        if block.startswith("$ "):
            terminal.follow(block, pasted=True)
        else:
            terminal.run(block)
    written = (terminal.home / "tutorial/failoverd.toml").read_text()
    has(written, *blocks("getting-started", "toml")[0].splitlines())


def ci(terminal: Terminal) -> None:
    terminal.add_failoverd()
    terminal.write("old.toml", blocks("rds", "toml")[0].replace('rpo = "15m"', 'rpo = "5m"'))
    terminal.run("git init -q repository; cd repository; cp ../old.toml failoverd.toml; git add .")
    terminal.run("git -c user.name=a -c user.email=a@shop.example commit -qm a; git tag origin/main")
    terminal.write("repository/failoverd.toml", blocks("rds", "toml")[0])
    terminal.write("repository/failoverd.test.toml", *blocks("testing#In CI", "toml test"))
    terminal.run("unset FAILOVERD_CONFIG")
    for block in blocks("testing#In CI", "sh", "console"):
        terminal.follow(block)
    terminal.run("cat comment.md results.xml", "RPO … <testsuite")
    terminal.write("repository/failoverd.toml", *blocks("random-histories", "toml"))
    terminal.follow(*blocks("random-histories", "console"), fails=True)


def manual_override(terminal: Terminal) -> None:
    terminal.start_service()
    terminal.write("conf.d/page.toml", *blocks("approvals#Manual override", "toml"))
    terminal.start_daemon()
    # A double of `systemctl kill --kill-who=main --signal=NAME`. It leaves the time that a reader needs to type.
    terminal.run('systemctl() { kill -s "${3#--signal=}" $daemon; sleep 1; }')
    pause, api, signals, failover = blocks("approvals#Manual override", "sh", "console")
    terminal.follow(pause)
    terminal.follow(api.replace("/run/failoverd", "$HOME"))
    terminal.expect("failoverd status", "PAUSED")
    terminal.follow(signals)
    terminal.expect("failoverd services", "shop us-west-2 yes, not proved us-east-1 (ready)")
    # The service runs in the region that the page names, so the command changes nothing.
    terminal.follow(failover)
    terminal.expect("curl -fs 127.0.0.1:9465/health/us-west-2", "")
    terminal.follow(failover.replace("us-west-2", "us-east-1"))
    terminal.expect("curl -fs 127.0.0.1:9465/health/us-east-1", "")


def monitoring(terminal: Terminal) -> None:
    terminal.start_service()
    terminal.start_daemon()
    terminal.follow(*blocks("monitoring", "console"))
    for rules in ["alerts.yml", "recording.yml"]:
        shutil.copy(PROJECT / "deploy/prometheus" / rules, terminal.home)
    faster = "global: {scrape_timeout: 1s, evaluation_interval: 1s}\n"
    values = {"dr.shop.example": "127.0.0.1", "15s": "1s"}
    terminal.write("prometheus.yml", faster + fill(*blocks("monitoring", "yaml"), values))
    terminal.follow(*blocks("monitoring", "sh"))
    terminal.run("prometheus --config.file=prometheus.yml --storage.tsdb.path=data &>prometheus.log &")
    named = re.findall(r"Failoverd\w+", (PROJECT / "docs/monitoring.md").read_text())
    until(lambda: has(terminal.run("curl -fs 127.0.0.1:9090/api/v1/rules"), *map(json.dumps, named)))
    terminal.run("rm east-app/health west-app/health")
    terminal.expect("curl -fs 127.0.0.1:9090/api/v1/alerts", "FailoverdIncidentOpen")


def quorum(terminal: Terminal) -> None:
    terminal.start_service()
    hosts = {"witness-east.shop.example": "127.0.0.2", "witness-eu.shop.example": "127.0.0.3"}
    # Each vantage runs in a folder of its own, and listens on its own address.
    terminal.write("conf.d/page.toml", fill(*blocks("high-availability#Add witnesses", "toml"), {**hosts, "/etc/failoverd/tls/": ""}))
    listen = 'witnesses = { east.listen = "127.0.0.2:7946", eu.listen = "127.0.0.3:7946" }\nmetrics.listen = ""\n'
    terminal.write("conf.d/test.toml", listen)
    terminal.follow(fill(*blocks("high-availability#Add witnesses", "sh"), hosts))
    for name, command in [("east", "witness east"), ("eu", "witness eu"), ("dr", "run")]:
        terminal.run(f"mkdir -m 700 {name}; cp ca.pem {name}; cp {name}.pem {name}/own.pem; cp {name}.key {name}/own.key")
        terminal.run(f"env -C {name} failoverd {command} 2>{name}.log & {name}=$!")
    terminal.expect("failoverd services", "shop us-east-1 yes, not proved us-west-2 (ready)")
    terminal.follow(*blocks("high-availability#Add witnesses", "console"))
    terminal.run("kill -9 $east; rm east-app/health")
    terminal.expect("failoverd services", "shop us-west-2")


def haproxy(terminal: Terminal) -> None:
    """Moves the clients of a real HAProxy there and back, and keeps them served without the daemon."""
    terminal.start_service()
    service = SERVICE.partition("traffic.health_switch")[0].replace("shop", "blog").replace("us-east-1", "east")
    switches = fill(*blocks("haproxy", "toml"), {"0.0.0.0": "127.0.0.1"})
    terminal.write("failoverd.toml", FAST + service.replace("us-west-2", "west") + switches)
    hosts = {"app.east.example:80": "127.0.0.1:8001", "app.west.example:80": "127.0.0.1:8002", "dr.example": "127.0.0.1"}
    terminal.write("haproxy.cfg", fill(*blocks("haproxy", "haproxy"), {**hosts, "bind :80": "bind 127.0.0.1:8080"}))
    terminal.run("for region in east west; do echo $region >$region-app/region; done")
    terminal.run("failoverd run 2>failoverd.log & daemon=$!")
    terminal.expect("failoverd services", "blog east yes… west (ready)")
    terminal.run("haproxy -db -f haproxy.cfg &>haproxy.log &")
    client = "curl -fs 127.0.0.1:8080/region"
    terminal.expect("cat haproxy.log", "Server west/app is DOWN")
    terminal.run(client, "east")

    # East's application still serves this file, so only the switches can have moved the client.
    terminal.run("rm east-app/health")
    terminal.expect(client, "west")
    terminal.run("touch east-app/health")
    terminal.expect("failoverd failback blog --yes --watch", "DONE")
    terminal.expect(client, "east")

    terminal.run("kill -9 $daemon")
    terminal.expect("grep -c 'Server east/app is DOWN' haproxy.log | grep -v -x 1 && echo again", "again")
    terminal.run(client, "east")
    terminal.run("kill %?east-app")
    terminal.expect(client, "west")


def sidecar_output(terminal: Terminal) -> None:
    """Runs the sidecar's configuration without Kubernetes."""
    terminal.add_failoverd()
    [config] = re.findall(r"(?s)failoverd.toml: \|\n(.*?)---", *blocks("sidecar", "yaml"))
    values = {"https://east.shop.example": "http://127.0.0.1:8001", ":8080/health": ":8001/health?west"}
    terminal.write("failoverd.toml", fill(textwrap.dedent(config), values))
    pager = 'notify.pager.webhook.url = "http://127.0.0.1:8002"\nhealth_switch.directory = "HOME"\n'
    # Both regions are on loopback here, so the daemon cannot tell its own.
    daemon = 'daemon = { state = "sqlite:HOME/state.db", socket = "HOME/failoverd.sock", failure_domain = "west" }'
    terminal.write("conf.d/test.toml", FAST + pager + daemon)
    terminal.run("touch health; python3 -m http.server -b 127.0.0.1 8001 &>/dev/null &")
    terminal.start_pager()
    terminal.run("failoverd run 2>failoverd.log &")
    terminal.expect("failoverd status", "shop")
    terminal.follow(*(block.replace("kubectl exec shop-0 -c failoverd -- ", "") for block in blocks("sidecar", "console")))


def sidecar(terminal: Terminal) -> None:
    """Needs the API server of KUBECONFIG. The application's container stands for both regions."""
    terminal.close()
    server = "python3 -m http.server -d /usr/bin"
    application = {"command": ["sh", "-c", f"{server} 8080 & {server} 8081"], "volumeMounts": []}
    values = {
        "https://east.shop.example/health": "http://127.0.0.1:8081/env", ":8080/health": ":8080/env",
        '"1.1.1.1:443", "9.9.9.9:443"': '"127.0.0.1:8080"',
    }
    (WORK / "shop.yaml").write_text(fill(*blocks("sidecar", "yaml"), values))
    run(*blocks("sidecar", "sh")[0].splitlines()[0].split())
    run("kubectl", "create", "namespace", "restricted")
    run("kubectl", "label", "namespace", "restricted", "pod-security.kubernetes.io/warn=restricted")
    run("kubectl", "apply", "-n", "restricted", "-f", "shop.yaml", "--dry-run=server", "--warnings-as-errors")
    patch = {"spec": {"template": {"spec": {"containers": [{"name": "shop", **application}]}}}}
    run("kubectl", "patch", "statefulset", "shop", "-p", json.dumps(patch))
    [pod] = kubelet.pods("shop")
    until(lambda: has(" ".join(pod.failoverd("services").split()), "shop east yes, not proved west (ready)"))
    pod.fetch(9464, "/healthz")
    pod.fetch(9465, "/health/east")
    pod.failoverd("failover", "shop-east-to-west", "--yes", "--watch")
    until(lambda: pod.fetch(9465, "/health/west"))
    until(lambda: pod.fetch(9465, "/health/east", fails=True))


os.umask(0o022)
for folder in [WORK, WORK.parent]:
    folder.chmod(folder.stat().st_mode | 0o055)
(WORK / "bin").mkdir()
try:
    os.link(BINARY, WORK / "bin/failoverd")
except OSError:
    shutil.copy(BINARY, WORK / "bin/failoverd")
for page in sys.argv[2:]:
    with contextlib.closing(Terminal(page)) as page_terminal:
        globals()[page.replace("-", "_")](page_terminal)
