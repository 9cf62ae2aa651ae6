#!/usr/bin/env python3
"""docs/own-servers.md with Gitea, through a loss, the return and a switchover. usage: application.py BINARY cold|warm

It boots systemd on a throw-away copy of this machine. The daemon runs from the package's unit, and reaches the
application through sshd and sudo. Each region is a range of loopback addresses, which nftables cuts off.
"""

import http.client
import json
import os
import pathlib
import re
import secrets
import shutil
import subprocess
import sys
import threading
import time

PROJECT = pathlib.Path(__file__).resolve().parents[2]
ADDRESS = {"east": "127.0.1.1", "west": "127.0.2.1"}
TTL = 10
ETC = pathlib.Path("/etc/failoverd")
# The most seconds with errors: detection, `confirm_for`, the plan, and the TTL of each name that moves.
LIMITS = {"loss": 90, "return": 0, "switchover": 40}


def run(*command, given=None):
    done = subprocess.run(list(map(str, command)), input=given, capture_output=True, text=True, check=False)
    assert not done.returncode, f"{command}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def until(seconds, check):
    end = time.monotonic() + seconds
    while True:
        try:
            return check()
        except (AssertionError, OSError):
            if time.monotonic() > end:
                raise
            time.sleep(0.5)


def write(path, text, owner="root", mode=0o644):
    path = pathlib.Path(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    shutil.chown(path, owner)
    path.chmod(mode)


def unit(name, command, user="root", more=""):
    service = f"[Service]\nUser={user}\nExecStart={command}\n{more}\n"
    write(f"/etc/systemd/system/{name}.service", f"[Unit]\nDefaultDependencies=no\n{service}")


def sql(region, statement):
    return run("psql", f"postgresql://postgres:secret@{ADDRESS[region]}/gitea", "-XAtc", statement).split()


def start_dns():
    """An authoritative server, and a resolver that keeps its answers for their TTL."""
    key = run("openssl", "rand", "-base64", "32").strip()
    hosts = "".join(f"{name}.{region} A {address}\n" for region, address in ADDRESS.items() for name in ("app", "db"))
    moving = f"www {TTL} CNAME app.east\ndb {TTL} CNAME db.east\n"
    write("/srv/dns/zone", f"$TTL 300\n@ SOA ns admin 1 60 60 60 60\n@ NS ns\nns A 127.0.0.2\n{hosts}{moving}")
    zones = {
        "127.0.0.2": 'type primary; file "zone"; allow-update { key failoverd; };',
        "127.0.0.53": "type forward; forward only; forwarders { 127.0.0.2; };",
    }
    for address, zone in zones.items():
        run("ip", "address", "add", f"{address}/8", "dev", "lo")
        options = f'directory "/srv/dns"; pid-file none; session-keyfile none; listen-on {{ {address}; }};'
        write(
            f"/srv/dns/{address}.conf",
            f'key failoverd {{ algorithm hmac-sha256; secret "{key}"; }}; controls {{ }};\n'
            f'options {{ {options} listen-on-v6 {{ none; }}; dnssec-validation no; }}; zone "git.example" {{ {zone} }};',
        )
        unit(f"dns-{address}", f"/usr/sbin/named -g -n 1 -c /srv/dns/{address}.conf")
        run("systemctl", "start", f"dns-{address}")
    pathlib.Path("/etc/resolv.conf").unlink(missing_ok=True)
    write("/etc/resolv.conf", "nameserver 127.0.0.53\n")
    write(ETC / "secrets/dns.key", key, "failoverd", 0o600)
    until(30, lambda: run("getent", "hosts", "db.git.example"))


def start_databases():
    programs = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin"))
    os.chdir(ETC)
    run("failoverd", "certs", "init")
    run("failoverd", "certs", "issue", "dr", "--domain", "hub")
    shutil.chown(ETC / "dr.key", "failoverd")
    for region, other in (("east", "west"), ("west", "east")):
        home, url = pathlib.Path(f"/srv/db-{region}"), f"postgresql://postgres:secret@db.{region}.git.example/postgres"
        run("failoverd", "certs", "issue", f"db-{region}", "--domain", region, "--host", f"db.{region}.git.example")
        run("install", "-d", "-o", "postgres", home)
        run("install", "-o", "postgres", "-m", "600", "ca.pem", f"db-{region}.pem", f"db-{region}.key", home)
        write(ETC / f"secrets/{region}.url", url, "failoverd", 0o600)
        write(home / "peer.url", url.replace(region, other), "postgres", 0o600)
        as_postgres = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]
        if region == "east":
            run(*as_postgres, programs / "initdb", "-N", "-E", "UTF8", "--auth-host=scram-sha-256", "-D", home / "data")
            with (home / "data/pg_hba.conf").open("a") as rules:
                rules.write("host all all samenet scram-sha-256\nhost replication all samenet scram-sha-256\n")
        else:
            source = url.replace(region, other)
            run(*as_postgres, programs / "pg_basebackup", "-NR", "-c", "fast", "-D", home / "data", "-d", source)
        with (home / "data/postgresql.conf").open("a") as settings:
            settings.write(f"listen_addresses = '{ADDRESS[region]}'\nunix_socket_directories = '{home}'\n")
            settings.write("wal_log_hints = on\nwal_keep_size = 256MB\n")
        write(
            home / "agent.toml",
            f'service = "git"\nregion = "{region}"\ndaemons = ["dr"]\nlisten = "{ADDRESS[region]}:7947"\n'
            f'[vantage_tls]\nca_file = "{home}/ca.pem"\ncertificate_file = "{home}/db-{region}.pem"\n'
            f'key_file = "{home}/db-{region}.key"\n[postgres]\nurl = "postgresql://postgres@%2Fsrv%2Fdb-{region}/postgres"\n'
            f'data_directory = "{home}/data"\nbin_directory = "{programs}"\npeers.{other}.file = "{home}/peer.url"\n',
        )
        start = f"ExecStartPre={programs}/pg_ctl start -w -D {home}/data -l {home}/log\nKillMode=process"
        unit(f"db-{region}", f"/usr/bin/failoverd agent --config {home}/agent.toml", "postgres", start)
        run("systemctl", "start", f"db-{region}")
        if region == "east":
            create = ["-c", "ALTER ROLE postgres PASSWORD 'secret'", "-c", "CREATE ROLE gitea LOGIN PASSWORD 'gitea'"]
            run(*as_postgres, "psql", "-h", home, *create, "-c", "CREATE DATABASE gitea OWNER gitea")


def set_up_ssh(guide):
    """The guide's own files, with one unit for each region, because both share a systemd."""
    [config] = re.findall(r"(?s)('User dr'.*?)>", guide)
    [sudoers] = re.findall(r"'(dr ALL=.*?)'", guide)
    write(ETC / "ssh/config", "\n".join(re.findall(r"'(.*?)'", config)) + "\n")
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", ETC / "ssh/key")
    shutil.chown(ETC / "ssh/key", "failoverd")
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "/srv/host-key")
    write(ETC / "ssh/known_hosts", "*.git.example " + pathlib.Path("/srv/host-key.pub").read_text())
    write("/srv/authorized", (ETC / "ssh/key.pub").read_text())
    write("/etc/sudoers.d/dr", "".join(sudoers.replace("blog", f"gitea-{region}") + "\n" for region in ADDRESS), mode=0o440)
    run("useradd", "--system", "--create-home", "--shell", "/bin/sh", "--password", "*", "dr")
    pathlib.Path("/run/sshd").mkdir(exist_ok=True)
    # systemctl asks systemd through D-Bus unless it runs as root.
    run("systemctl", "start", "dbus")
    for region, address in ADDRESS.items():
        options = f"-oListenAddress={address} -oAuthorizedKeysFile=/srv/authorized -oPidFile=none"
        unit(f"ssh-{region}", f"/usr/sbin/sshd -D -f /dev/null -h /srv/host-key {options}")
        run("systemctl", "start", f"ssh-{region}")


def start_gitea(is_warm):
    """Returns a token of its API."""
    run("useradd", "--system", "--create-home", "gitea")
    secret = secrets.token_hex(32)
    for region, address in ADDRESS.items():
        home, database = f"/srv/gitea-{region}", "db.git.example" if is_warm else f"db.{region}.git.example"
        run("install", "-d", "-o", "gitea", home)
        write(
            f"{home}/app.ini",
            f"RUN_USER = gitea\nWORK_PATH = {home}\n[server]\nHTTP_ADDR = {address}\nDISABLE_SSH = true\n"
            f"[database]\nDB_TYPE = postgres\nHOST = {database}:5432\nNAME = gitea\nUSER = gitea\nPASSWD = gitea\n"
            f"[security]\nINSTALL_LOCK = true\nSECRET_KEY = {secret}\n[log]\nLEVEL = Warn\n",
            "gitea",
        )
        unit(f"gitea-{region}", f"/opt/gitea/bin/gitea web -c {home}/app.ini", "gitea")
    gitea = ["runuser", "-u", "gitea", "--", "/opt/gitea/bin/gitea", "-c", "/srv/gitea-east/app.ini"]
    run(*gitea, "migrate")
    run(*gitea, "admin", "user", "create", "--username=ann", "--random-password", "--email=ann@git.example")
    token = run(*gitea, "admin", "user", "generate-access-token", "--username=ann", "--raw").split()[-1]
    for region in ADDRESS if is_warm else ["east"]:
        run("systemctl", "start", f"gitea-{region}")
        until(60, lambda region=region: run("curl", "-fs", f"http://{ADDRESS[region]}:3000/api/healthz"))
    return token


class Load(threading.Thread):
    """Creates five labels a second, and keeps each DNS answer for the full TTL."""

    def __init__(self, token):
        super().__init__(daemon=True)
        self.token, self.host, self.resolved = token, None, -TTL
        self.acknowledged, self.errors = [], []

    def post(self, path, body):
        if time.monotonic() - self.resolved >= TTL:
            self.host = run("dig", "+short", "@127.0.0.2", "www.git.example").split()[-1]
            self.resolved = time.monotonic()
        connection = http.client.HTTPConnection(self.host, 3000, timeout=2)
        try:
            headers = {"Authorization": f"token {self.token}", "Content-Type": "application/json"}
            connection.request("POST", f"/api/v1/{path}", json.dumps(body), headers)
            return connection.getresponse().status == 201
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def run(self):
        while True:
            name, began = f"n{len(self.acknowledged) + len(self.errors)}", time.monotonic()
            if self.post("orgs/acme/labels", {"name": name, "color": "#000000"}):
                self.acknowledged.append((began, self.host, name))
            else:
                self.errors.append((began, time.monotonic()))
            time.sleep(0.2)

    def check_served_by(self, region):
        now = time.monotonic()
        at, host, _ = self.acknowledged[-1]
        assert host == ADDRESS[region] and now - at < 2 and all(now - end > 5 for _, end in self.errors[-1:])

    def report(self, event, since):
        errors = [error for error in self.errors if error[0] >= since]
        seconds = errors[-1][1] - errors[0][0] if errors else 0
        print(f"{event}: errors for {seconds:.0f} s", flush=True)
        assert seconds <= LIMITS[event]


def check_protected(region):
    status = json.loads(run("failoverd", "status", "--json"))
    assert not status["protection"][0]["unprotected"], status["protection"]
    assert (status["placements"][0]["active"], status["placements"][0]["standbys"][0]["state"]) == (region, "ready")


def check_stopped(region):
    assert run("systemctl", "show", "--value", "-pActiveState", f"gitea-{region}").strip() in ("inactive", "failed")


def start_daemon(service):
    head = """[daemon]\nname = "dr"\nmode = "auto"\nfailure_domain = "hub"
[policy]\nstartup_grace = "2s"\ncool_down = "5s"\n[readiness]\nports = [3000]\nplaces = { "ns.git.example" = "anywhere" }\n[anchors]\ntcp = ["127.0.0.2:53"]
[vantage_tls]\nca_file = "/etc/failoverd/ca.pem"\ncertificate_file = "/etc/failoverd/dr.pem"\nkey_file = "/etc/failoverd/dr.key"
"""
    write(ETC / "failoverd.toml", head + service.replace(" blog", " gitea-{region}"))
    run("systemctl", "restart", "failoverd")
    until(60, lambda: check_protected("east"))
    until(30, lambda: run("failoverd", "readiness", "--now"))


def cycle(case):
    guide = pathlib.Path("/run/work/own-servers.md").read_text()
    appended, _, warm, _ = re.findall(r"```toml\n(.*?)```", guide, re.DOTALL)
    process = appended.partition("\n\n")[0].replace("services.blog", "services.git").replace(".example", ".git.example")
    cold = re.sub(r"database.postgres.record.*\n", "", warm) + process
    run("sh", "-c", "rm -f /usr/sbin/policy-rc.d; dpkg -i /run/work/failoverd_*.deb")
    shutil.copytree("/run/work/gitea", "/opt/gitea")
    start_dns()
    start_databases()
    set_up_ssh(guide)
    load = Load(start_gitea(case == "warm"))
    start_daemon(warm if case == "warm" else cold)
    assert load.post("orgs", {"username": "acme"})
    load.start()
    until(10, lambda: load.acknowledged or run("false"))

    lost_at, east = time.monotonic(), ["db-east", "ssh-east", "gitea-east"]
    rules = f"ip daddr {ADDRESS['east']} drop; ip saddr {ADDRESS['east']} drop"
    run("nft", "-f", "-", given=f"table ip cut {{ chain cut {{ type filter hook input priority 0; {rules}; }}; }}")
    run("systemctl", "kill", "--signal=KILL", *east)
    until(120, lambda: load.check_served_by("west"))
    load.report("loss", lost_at)

    returned_at = time.monotonic()
    run("nft", "delete", "table", "ip", "cut")
    run("systemctl", "start", *east)
    until(90, lambda: check_protected("west"))
    if case == "cold":
        until(60, lambda: check_stopped("east"))
    else:
        until(60, lambda: run("curl", "-fs", f"http://{ADDRESS['east']}:3000/api/healthz"))
    load.report("return", returned_at)

    switched_at = time.monotonic()
    until(20, lambda: run("failoverd", "switchover", "git", "--yes", "--watch"))
    until(60, lambda: load.check_served_by("east"))
    until(60, lambda: check_protected("east"))
    load.report("switchover", switched_at)
    written = {name for at, _, name in load.acknowledged if not lost_at - 1 < at < lost_at}
    assert written <= set(sql("east", "SELECT name FROM label"))
    print(f"all is well: {len(written)} acknowledged writes are there")


def boot(case):
    from common import BINARY, WORK

    cache = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache")) / "failoverd"
    (WORK / "gitea/bin").mkdir(parents=True)
    shutil.copy(cache / "gitea/bin/gitea", WORK / "gitea/bin")
    shutil.copy(PROJECT / "docs/own-servers.md", WORK)
    run("env", "COMPRESSION=none", PROJECT / "deploy/debian/build.sh", BINARY, WORK)
    logs = "journalctl -o cat -u failoverd -u 'db-*' | grep -v drift:; failoverd runs"
    write(WORK / "check.sh", f"/usr/bin/python3 -B {__file__} inside {case} || {{ {logs}; }}\n")
    subprocess.run(["timeout", "-sKILL", "320", "sh", PROJECT / "tests/it/systemd_boot.sh", WORK, "", ""], check=False)
    said = (WORK / "said").read_text()
    print(said)
    assert "all is well" in said


(cycle if sys.argv[1] == "inside" else boot)(sys.argv[2])
