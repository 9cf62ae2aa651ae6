"""Sites are network namespaces. The harness is the router between them, and the place of clients, DNS and the pager."""

import contextlib
import ctypes
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path("/run/chaos")
HUB = "10.0.0.1"
# `control` is the third place, in which only a daemon runs.
SITES = ["east", "west", "north", "control"]
ENVIRONMENT = {
    "PATH": os.environ["PATH"],
    "LANG": "C.UTF-8",
    "NO_COLOR": "1",
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_ENDPOINT_URL": "http://127.0.0.1:9",
}
CLONE_NEWNET = 0x40000000


def run(*argv: object, stdin: str = "") -> str:
    words = [str(word) for word in argv]
    result = subprocess.run(words, input=stdin, text=True, capture_output=True, env=ENVIRONMENT, cwd="/", check=False)
    if result.returncode:
        raise RuntimeError(f"{' '.join(words)}: {result.stdout}{result.stderr}")
    return result.stdout


def in_background(function: Callable, *arguments: object) -> None:
    threading.Thread(target=function, args=arguments, daemon=True).start()


def wait(seconds: float, is_met: Callable[[], object], interval: float = 0.3) -> bool:
    deadline = time.monotonic() + seconds
    while not is_met():
        if time.monotonic() > deadline:
            return False
        time.sleep(interval)
    return True


def require(what: str, is_met: Callable[[], object], interval: float = 0.3) -> None:
    if not wait(120, is_met, interval):
        raise RuntimeError(f"waited in vain for {what}")


def address(site: str) -> str:
    return f"10.0.{SITES.index(site) + 1}.2"


def as_user(name: str) -> list[str]:
    return ["setpriv", f"--reuid={name}", f"--regid={name}", "--clear-groups"]


def create() -> None:
    if os.getpid() != 2:
        raise RuntimeError("a history changes mounts and firewalls, so only run.py may start it, in its own namespaces")
    run("mount", "-t", "tmpfs", "-o", "mode=755", "chaos", "/run")
    run("mount", "-t", "tmpfs", "chaos", "/dev/shm")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    run("ip", "-batch", "-", stdin=f"link set lo up\naddress add {HUB}/32 dev lo\n")
    for number, site in enumerate(SITES, 1):
        gateway = f"10.0.{number}.1"
        outside = [f"netns add {site}", f"link add {site} type veth peer name eth0 netns {site}"]
        outside += [f"address add {gateway}/24 dev {site}", f"link set {site} up"]
        inside = ["link set lo up", f"address add {address(site)}/24 dev eth0", "link set eth0 up"]
        run("ip", "-batch", "-", stdin="\n".join(outside) + "\n")
        run("ip", "-netns", site, "-batch", "-", stdin="\n".join([*inside, f"route add default via {gateway}\n"]))
        (ROOT / site).mkdir(parents=True)
        run("mount", "-t", "tmpfs", "-o", "size=2g,mode=755", site, ROOT / site)


def add_distance() -> None:
    """Sends the packets between sites through delay.py. Large packets keep a copy of a database cheap for it."""
    commands = ["tuntap add delay mode tun", "link set delay up mtu 60000", "route add default dev delay table 80"]
    for site in SITES:
        commands += [f"link set {site} mtu 60000", f"rule add iif {site} table 80"]
        run("ip", "-netns", site, "link", "set", "eth0", "mtu", 60000)
    run("ip", "-batch", "-", stdin="\n".join(commands) + "\n")
    for device in ("all", "delay"):
        Path(f"/proc/sys/net/ipv4/conf/{device}/rp_filter").write_text("0")
    spawn(None, "delay", sys.executable, Path(__file__).with_name("delay.py"))
    require("the delay", lambda: "LOWER_UP" in run("ip", "link", "show", "delay"))


def set_firewall(rules: list[str]) -> None:
    """Drops the packets that match any of these nftables expressions."""
    drops = "".join(f"{rule} drop\n" for rule in rules)
    hooks = ("forward", "input", "output")
    chains = "".join(f"chain {hook} {{ type filter hook {hook} priority 0\n{drops}}}\n" for hook in hooks)
    run("nft", "-f", "-", stdin=f"flush ruleset\ntable ip chaos {{\n{chains}}}\n")


def spawn(site: str | None, log: str, *argv: object) -> subprocess.Popen:
    """Starts a process in a site. Its output goes to a file in the history's folder."""
    enter = ["nsenter", f"--net=/run/netns/{site}"] if site else []
    with open(f"{log}.log", "a") as output:
        words = enter + [str(word) for word in argv]
        return subprocess.Popen(words, env=ENVIRONMENT, cwd="/", stdout=output, stderr=output, start_new_session=True)


def processes(site: str, *programs: str) -> list[int]:
    """Finds processes by their name, because an agent may have started them."""
    found, namespace = [], f"/run/netns/{site}"
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if (process / "comm").read_text().strip() in programs and (process / "ns/net").samefile(namespace):
                found.append(int(process.name))
    return found


def signal(site: str, programs: tuple[str, ...], number: int) -> None:
    for pid in processes(site, *programs):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def listen(site: str, port: int, host: str = "") -> socket.socket:
    """Returns a socket that listens within a site."""

    def in_namespace() -> socket.socket:
        with open(f"/run/netns/{site}") as namespace:
            if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "setns")
        return socket.create_server((host, port))

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(in_namespace).result()
