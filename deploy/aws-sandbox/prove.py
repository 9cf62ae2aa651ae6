#!/usr/bin/env python3
"""Proves failoverd in your AWS account: creates a sandbox in two regions, cuts one off, and removes it again."""

import argparse
import contextlib
import ctypes
import ipaddress
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from kinds import KINDS, Kind, Rds
from preflight import check_region, default_version
from recorder import Recorder
from sandbox import (
    EXPECTED_ERRORS,
    HOUR,
    NAME_PATTERN,
    NAME_PREFIX,
    POLICY_NAME,
    Failure,
    NotYet,
    Sandbox,
    client,
    ignoring,
    say,
    wait,
)
from writer import Writer, fetch

# The README's service, and where the daemon keeps its files.
CONFIG = """\
[daemon]
mode = "auto"
state = "sqlite:{folder}/state/state.db"
socket = "{folder}/state/socket"
failure_domain = "workstation"
[metrics]
listen = ""
[policy]
# By default the service would be unprotected for an hour after its failover.
cool_down = "10s"
[readiness]
ports = [80]
# Route 53 is changed through us-east-1. The daemon needs no STS, because the script renews its credentials.
accepts = ["route53.amazonaws.com", "sts.us-east-1.amazonaws.com"]

[services.shop]
regions = ["{first}", "{second}"]
rto = "15m"
rpo = "{rpo}s"
health = {{ {first} = "http://{balancers[0]}/health", {second} = "http://{balancers[1]}/health" }}
{parts}
[services.shop.traffic.route53]
zone = "{zone}"
name = "{record}"
load_balancer = "{name}"
[notify]
first.sns.topic = "{pagers[0]}"
second.sns.topic = "{pagers[1]}"
"""
# The settings of the AWS SDKs that say where AWS is, and not who calls it.
ENDPOINT_SETTINGS = ("AWS_ENDPOINT_URL", "AWS_CA_BUNDLE", "AWS_USE_")
# A role's credentials last for an hour.
RENEWAL_SECONDS = 20 * 60
POLL_SECONDS = 2
RPO_SECONDS = 12 * 60
PR_SET_PDEATHSIG = 1


class Daemon:
    """failoverd, with the sandbox's role as its only credentials."""

    def __init__(self, binary: str, sandbox: Sandbox, folder: Path) -> None:
        self.binary, self.sandbox, self.folder = binary, sandbox, folder
        self.role = sandbox.outputs(sandbox.regions[0])["Role"]
        self.renew_at = 0.0
        self.process: subprocess.Popen[bytes] | None = None
        self.environment = {
            name: value
            for name, value in os.environ.items()
            if name.startswith(ENDPOINT_SETTINGS) or not name.startswith(("AWS_", "FAILOVERD"))
        } | {
            "AWS_SHARED_CREDENTIALS_FILE": str(folder / "credentials"),
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_REGION": sandbox.regions[0],
        }

    def command_line(self, *arguments: str) -> list[str]:
        return [self.binary, *arguments, "--config", str(self.folder / "failoverd.toml")]

    def run(self, *arguments: str) -> str:
        """Runs a command. One that fails is worth repeating: IAM is slow to change, and guards wait for evidence."""
        done = subprocess.run(
            self.command_line(*arguments), env=self.environment, capture_output=True, text=True, check=False
        )
        if done.returncode:
            command = " ".join(arguments)
            raise NotYet(f"`failoverd {command}` exited with {done.returncode}:\n{done.stdout}{done.stderr}")
        return done.stdout

    def fetch(self, command: str) -> Any:
        return json.loads(self.run(command, "--json"))

    def grant_policy(self) -> None:
        policy = self.run("iam", "--document", "--account", self.role.split(":")[4], "--role", self.sandbox.name)
        (self.folder / "policy.json").write_text(policy)
        iam = client("iam", self.sandbox.regions[0])
        iam.put_role_policy(RoleName=self.sandbox.name, PolicyName=POLICY_NAME, PolicyDocument=policy)

    def renew_credentials(self) -> None:
        """The daemon reads the file again when it changes."""
        if time.monotonic() < self.renew_at:
            return
        with ignoring("AccessDenied"):
            sts = client("sts", self.sandbox.regions[0])
            keys = sts.assume_role(RoleArn=self.role, RoleSessionName="failoverd")["Credentials"]
            draft = self.folder / "credentials.new"
            draft.touch(0o600)
            draft.write_text(
                f"[default]\naws_access_key_id = {keys['AccessKeyId']}\n"
                f"aws_secret_access_key = {keys['SecretAccessKey']}\naws_session_token = {keys['SessionToken']}\n"
            )
            draft.replace(self.folder / "credentials")
            self.renew_at = time.monotonic() + RENEWAL_SECONDS
            return
        raise NotYet(f"you may not assume {self.role}")

    def wait(self, what: str, seconds: float, check: Callable[[], object]) -> None:
        def check_while_running() -> None:
            if self.process and self.process.poll() is not None:
                raise Failure(f"the daemon has exited with {self.process.returncode}")
            self.renew_credentials()
            check()

        wait(what, seconds, check_while_running, POLL_SECONDS)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        wait("the role's credentials", 120, self.renew_credentials)
        (self.folder / "state").mkdir(0o700)
        prctl = ctypes.CDLL(None).prctl
        with (self.folder / "daemon.log").open("w") as log:
            self.process = subprocess.Popen(
                self.command_line("run"),
                env=self.environment,
                stdout=log,
                stderr=log,
                # The daemon must not outlive this script, even if that is killed.
                preexec_fn=lambda: prctl(PR_SET_PDEATHSIG, signal.SIGKILL),  # noqa: PLW1509
            )
        try:
            yield
        finally:
            self.process.kill()
            self.process.wait()
            (self.folder / "credentials").unlink()


class Proof:
    """The steps, and the time that each took."""

    def __init__(self, binary: str, sandbox: Sandbox, kind: Kind, folder: Path, times: dict[str, float]) -> None:
        self.sandbox, self.kind, self.times = sandbox, kind, times
        self.first, self.second = sandbox.regions
        outputs = [sandbox.outputs(region) for region in sandbox.regions]
        self.zone = outputs[0]["Zone"]
        self.balancers = {region: output["Balancer"].lower() for region, output in zip(sandbox.regions, outputs)}
        config = CONFIG.format(
            folder=folder,
            rpo=RPO_SECONDS,
            first=self.first,
            second=self.second,
            name=sandbox.name,
            parts=kind.config(sandbox),
            zone=self.zone,
            record=sandbox.record,
            balancers=list(self.balancers.values()),
            pagers=[output["Pager"] for output in outputs],
        )
        (folder / "failoverd.toml").write_text(config)
        self.daemon = Daemon(binary, sandbox, folder)
        self.writer = Writer(self.alias_target)

    def run(self) -> None:
        first, second, daemon = self.first, self.second, self.daemon
        daemon.grant_policy()
        # A daemon that starts before the application would fail it over.
        wait("the applications, which must be reachable from --allow-from", HOUR / 4, self.check_applications)
        with daemon.running(), self.writer.running():
            say("waiting until the service is protected and its plans are ready")
            daemon.wait("the service to be protected", HOUR / 2, self.check_protected)
            wait("the readiness check", 300, lambda: daemon.run("readiness", "--now"))
            with timed(self.times, "a withdrawn permission, until it is named"):
                self.withdraw_permission()
            if isinstance(self.kind, Rds):
                with timed(self.times, "Multi-AZ failover, without a move"):
                    self.force_multi_az_failover()
            self.lose_first_region()
            self.sandbox.reconnect(first)
            self.reprotect(first, source=second)
            self.switch_back()
            self.reprotect(second, source=first)

    def alias_target(self) -> str:
        aliases = [record["AliasTarget"] for record in self.sandbox.records(self.zone) if record["Type"] == "A"]
        return str(aliases[0]["DNSName"]).lower().removeprefix("dualstack.").removesuffix(".")

    def is_healthy(self, region: str) -> bool:
        return fetch(self.balancers[region], "health") is not None

    def check_applications(self) -> None:
        for region in self.sandbox.regions:
            if not self.is_healthy(region):
                raise NotYet(f"http://{self.balancers[region]}/health fails")

    def check_protected(self) -> None:
        status = self.daemon.fetch("status")
        if unprotected := status["protection"][0]["unprotected"]:
            raise NotYet(unprotected["detail"])
        if (state := status["placements"][0]["standbys"][0]["state"]) != "ready":
            raise NotYet(f"the standby is {state}")

    def check_serves(self, region: str) -> None:
        """Asks AWS and the application, and not the daemon."""
        if (target := self.alias_target()) != self.balancers[region]:
            raise NotYet(f"the alias points to {target}")
        if not self.kind.is_primary(self.sandbox, region):
            raise NotYet(f"the database in {region} is not the primary")
        if not self.is_healthy(region):
            raise NotYet(f"the health check of {region} fails")

    def check_runs_are_done(self) -> None:
        for run in self.daemon.fetch("runs"):
            for step in run["steps"]:
                if step["state"] == "parked":
                    raise Failure(f"{run['plan']} has stopped at the step {step['name']}: {step['detail']}")
            if run["result"] == "aborted":
                raise Failure(f"{run['plan']} was aborted:\n{self.daemon.run('runs', run['id'])}")
            if run["result"] is None:
                raise NotYet(self.daemon.run("runs", run["id"]))

    def withdraw_permission(self) -> None:
        """The service must not be called protected while its promotion would be denied."""

        def check_named() -> None:
            with contextlib.suppress(NotYet):
                self.daemon.run("readiness", "--now")
            unprotected = self.daemon.fetch("status")["protection"][0]["unprotected"]
            if not unprotected or self.kind.promotion not in unprotected["detail"]:
                raise NotYet(f"the daemon has not named {self.kind.promotion}")

        def check_restored() -> None:
            self.daemon.run("readiness", "--now")
            self.check_protected()

        with self.sandbox.denying(self.kind.promotion):
            self.daemon.wait("the denial to be named", HOUR / 4, check_named)
        self.daemon.wait("the service to be protected again", HOUR / 4, check_restored)

    def force_multi_az_failover(self) -> None:
        rds, name = client("rds", self.first), self.sandbox.name
        failed_checks: list[float] = []

        def reboot() -> None:
            with ignoring("InvalidDBInstanceState"):
                rds.reboot_db_instance(DBInstanceIdentifier=name, ForceFailover=True)
                return
            raise NotYet("the instance is not available")

        def check_over() -> None:
            if runs := self.daemon.fetch("runs"):
                raise Failure(f"the daemon has started {runs[0]['plan']} for a Multi-AZ failover")
            if not self.is_healthy(self.first):
                failed_checks.append(time.monotonic())
                raise NotYet("the health check fails")
            events = rds.describe_events(SourceType="db-instance", SourceIdentifier=name, EventCategories=["failover"])
            if not any("completed" in event["Message"] for event in events["Events"]):
                raise NotYet("RDS has not reported the end of the failover")
            if self.sandbox.database(self.first)["DBInstanceStatus"] != "available":
                raise NotYet("the instance is not available")
            if any(incident["closed"] is None for incident in self.daemon.fetch("incidents")):
                raise NotYet("the daemon's incident is open")
            self.check_protected()
            self.check_serves(self.first)

        self.daemon.wait("the reboot", HOUR / 4, reboot)
        self.daemon.wait("the end of the Multi-AZ failover", HOUR / 2, check_over)
        outage = failed_checks[-1] - failed_checks[0] if failed_checks else 0
        incidents = len(self.daemon.fetch("incidents"))
        say(f"the health check failed for {format_seconds(outage)}; incidents: {incidents}, runs: 0")

    def lose_first_region(self) -> None:
        """Nobody gives a command."""

        def check_blind() -> None:
            probes = self.daemon.fetch("status")["probes"]
            health = {probe["name"]: probe["health"] for probe in probes}
            if health[f"shop-{self.kind.name}-{self.first}"] == "up":
                raise NotYet("the daemon still reaches RDS there")

        began = time.monotonic()
        self.daemon.wait("a write", HOUR / 4, lambda: self.writer.check_writes_to(self.balancers[self.first], began))
        # IAM is slower than the network. A daemon that still saw the database work would switch over instead.
        self.sandbox.deny_apis(self.first)
        self.daemon.wait("the denial to take effect", HOUR / 4, check_blind)
        self.sandbox.cut_network(self.first)
        lost = self.await_move(f"outage of {self.first}, until the failover", "failover", self.second)
        if lost and lost[-1] - lost[0] > RPO_SECONDS:
            raise Failure(f"{format_seconds(lost[-1] - lost[0])} of writes were lost, which is more than the RPO")

    def switch_back(self) -> None:
        command = ("switchover", "shop", "--to", self.first, "--yes")
        self.daemon.wait("the daemon to accept the switchover", HOUR / 4, lambda: self.daemon.run(*command))
        if lost := self.await_move(f"switchover to {self.first}", "switchover", self.first):
            raise Failure(f"the switchover has lost {len(lost)} acknowledged writes")

    def await_move(self, title: str, plan: str, region: str) -> list[float]:
        """Waits until the region takes the writes. Returns the time of each acknowledged write that it lacks."""
        began, host = time.monotonic(), self.balancers[region]
        lost: list[float] = []

        def check_moved() -> None:
            with contextlib.suppress(NotYet):
                self.check_runs_are_done()
            runs = [run for run in self.daemon.fetch("runs") if run["plan"].startswith(f"shop-{plan}")]
            if not runs or runs[0]["result"] != "done":
                raise NotYet(self.daemon.run("status"))
            self.check_serves(region)
            self.writer.check_writes_to(host, began)
            lost.extend(self.writer.take_missing(host))

        with timed(self.times, title):
            self.daemon.wait(f"the {plan}", HOUR, check_moved)
        pause, kept = format_seconds(self.writer.longest_pause(began)), len(self.writer.acknowledged)
        say(f"writes paused for {pause}; lost: {len(lost)} of {kept + len(lost)} acknowledged writes")
        return lost

    def reprotect(self, region: str, source: str) -> None:
        """In mode `auto` the daemon starts this by itself."""

        def check_follows() -> None:
            self.check_runs_are_done()
            self.check_protected()
            if not self.kind.follows(self.sandbox, region, source):
                raise NotYet(f"the database in {region} does not follow the one in {source}")
            self.check_applications()

        with timed(self.times, f"reprotect of {region}"):
            self.daemon.wait(f"{region} to be a standby", 2 * HOUR, check_follows)


def format_seconds(seconds: float) -> str:
    return "{} min {:02} s".format(*divmod(round(seconds), 60))


@contextlib.contextmanager
def timed(times: dict[str, float], title: str) -> Iterator[None]:
    say(title)
    started = time.monotonic()
    yield
    times[title] = time.monotonic() - started


def remove(sandbox: Sandbox, times: dict[str, float]) -> bool:
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    try:
        with timed(times, "removal"):
            problems = sandbox.remove()
    except KeyboardInterrupt:
        problems = ["the removal was interrupted"]
    for problem in problems:
        say(f"FAILED: {problem}")
    say(f"Resources are left, and cost money. Run: {removal_command(sandbox)}" if problems else "nothing is left")
    return not problems


def removal_command(sandbox: Sandbox) -> str:
    return f"{sys.argv[0]} --regions {' '.join(sandbox.regions)} --name {sandbox.name} --remove"


def prove(sandbox: Sandbox, kind: Kind, binary: str, allow_from: str) -> bool:
    if any(sandbox.stack(region) for region in sandbox.regions):
        raise Failure(f"a stack {sandbox.name} exists: choose another name, or remove it with --remove")
    version = default_version(sandbox.regions[0], kind)
    zones = {region: check_region(region, kind, version) for region in sandbox.regions}
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    folder = Path(tempfile.mkdtemp(prefix="sandbox-"))
    say(f"the configuration, the policy and the daemon's log are in {folder}")
    say(f"if this script is killed, run: {removal_command(sandbox)}")
    times: dict[str, float] = {}
    has_passed = False
    try:
        with timed(times, "creation"):
            sandbox.create(zones, AllowFrom=allow_from, Kind=kind.name, EngineVersion=version)
        with Recorder(sandbox, kind, folder / "answers").running():
            Proof(binary, sandbox, kind, folder, times).run()
        has_passed = True
    except KeyboardInterrupt:
        say("interrupted")
    except EXPECTED_ERRORS as error:
        say(f"FAILED: {error}")
    finally:
        is_removed = remove(sandbox, times)
    for title, seconds in times.items():
        say(f"{title:<44} {format_seconds(seconds):>12}")
    say(("PASSED" if has_passed else "NOT PASSED") + ("" if is_removed else ", and resources are left: see above"))
    return has_passed and is_removed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--regions", nargs=2, required=True, metavar=("FIRST", "SECOND"))
    parser.add_argument("--kind", choices=KINDS, default="rds", help="rds with EC2 (default), or aurora with ECS")
    parser.add_argument("--failoverd", default="failoverd", metavar="PATH", help="the binary (default: on PATH)")
    parser.add_argument("--name", help=f"{NAME_PREFIX} and 8 letters or digits (default: random ones)")
    job = parser.add_mutually_exclusive_group(required=True)
    job.add_argument("--allow-from", type=ipaddress.IPv4Network, metavar="CIDR", help="this machine's public address")
    job.add_argument("--remove", action="store_true", help="only remove what is left of the sandbox --name")
    options = parser.parse_args()
    if options.regions[0] == options.regions[1]:
        parser.error("name two different regions")
    if options.remove and not options.name:
        parser.error("--remove needs --name")
    sandbox = Sandbox(options.name or NAME_PREFIX + secrets.token_hex(4), options.regions)
    if not NAME_PATTERN.fullmatch(sandbox.name):
        parser.error(f"a name is {NAME_PREFIX} and 8 lower-case letters or digits")
    if options.remove:
        return 0 if remove(sandbox, {}) else 1
    binary = shutil.which(options.failoverd)
    if binary is None:
        parser.error(f"{options.failoverd} was not found: install it, or name it with --failoverd")
    try:
        return 0 if prove(sandbox, KINDS[options.kind], binary, str(options.allow_from)) else 1
    except EXPECTED_ERRORS as error:
        say(f"nothing was created: {error}")
        return 1


if __name__ == "__main__":
    sys.exit(main())
