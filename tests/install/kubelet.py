"""A double of the kubelet: runs the containers of a StatefulSet, each pod in a network of its own, on a read-only root, with
volumes laid out as in https://kubernetes.io/docs/concepts/storage/volumes/. This machine's /usr stands for the image."""
import atexit
import base64
import json
import os
import pathlib
import subprocess
import tempfile
import time

from common import BINARY, WORK, run, until

processes = []


def get(kind, name):
    return json.loads(run("kubectl", "get", kind, name, "-o", "json"))


def start(*command):
    processes.append(subprocess.Popen(list(map(str, command)), stdout=2))
    return processes[-1].pid


@atexit.register
def stop():
    while processes:
        processes.pop().kill()


def network():
    pid = start("unshare", "--net", "sleep", 600)
    while os.readlink(f"/proc/{pid}/ns/net") == os.readlink("/proc/self/ns/net"):
        time.sleep(0.02)
    return pid, ["nsenter", "-t", pid, "-n"]


def pods(name, prepare=lambda pod: None):
    """Starts the pods. `prepare` gets each one before its containers start."""
    spec = get("statefulset", name)["spec"]
    _, switch = network()
    run(*switch, "ip", "link", "add", "name", "br", "up", "type", "bridge")
    places = range(spec["replicas"])
    (WORK / "hosts").write_text("".join(f"10.9.0.{n + 1} {name}-{n}.{spec['serviceName']}.default.svc\n" for n in places))
    made = [Pod(f"{name}-{n}", n, spec["template"]["spec"], switch, prepare) for n in places]
    for pod in made:
        until(pod.check_ready)
    return made


class Pod:
    def __init__(self, name, place, spec, switch, prepare):
        self.name, self.spec, self.address = name, spec, f"10.9.0.{place + 1}"
        self.user = spec["securityContext"]["runAsUser"]
        pid, self.inside = network()
        self.network, self.mounts = f"/proc/{pid}/ns/net", {}
        run(*switch, "ip", "link", "add", f"v{place}", "up", "master", "br", "type", "veth", "peer", "eth0", "netns", pid)
        run(*self.inside, "ip", "-b", "-", given=f"addr add {self.address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n")
        modes = {volume["name"]: "2777" if "configMap" in volume else "3777" for volume in spec["volumes"]}
        for volume, mode in {**modes, "state": "0777"}.items():  # as from the local-path provisioner
            run("install", "-d", "-m", mode, "-g", self.user, WORK / name / volume)
        self.project()
        prepare(self)
        for container in spec.get("initContainers", []):
            run(*self.command(container))
        first = len(processes)
        for container in spec["containers"]:
            start(*self.command(container))
        self.containers = processes[first:]

    def fetch(self, port: int, path: str, fails: bool = False) -> str:
        return run(*self.inside, "curl", "-fsm5", "--noproxy", "*", f"http://{self.address}:{port}{path}", fails=fails)

    def check_ready(self) -> None:
        """Fails unless every readiness probe passes, which is what keeps a pod in its Services."""
        for container in self.spec["containers"]:
            if "readinessProbe" not in container:
                continue
            probe = container["readinessProbe"]["httpGet"]
            ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
            self.fetch(ports.get(probe["port"], probe["port"]), probe["path"])

    def kill(self) -> None:
        for container in self.containers:
            container.kill()

    def project(self):
        """Writes ConfigMaps and Secrets into a new folder, and swaps the link to it."""
        for volume in self.spec["volumes"]:
            if source := volume.get("configMap"):
                data = get("configmap", source["name"])["data"]
                items = source.get("items") or [{"key": key, "path": key} for key in data]
                files = {item["path"]: data[item["key"]].encode() for item in items}
            elif source := volume.get("secret"):
                files = {key: base64.b64decode(value) for key, value in get("secret", source["secretName"])["data"].items()}
            else:
                continue
            folder = WORK / self.name / volume["name"]
            new = folder / tempfile.mkdtemp(prefix="..", dir=folder)
            new.chmod(0o2755)
            for path, content in files.items():
                (new / path).parent.mkdir(exist_ok=True)
                (new / path).write_bytes(content)
                (new / path).chmod(source["defaultMode"])
            for link, to in [("..data", new.name)] + [(top, f"..data/{top}") for top in os.listdir(new)]:
                run("ln", "-sfT", to, folder / link)

    def command(self, container, *instead):
        env = {variable["name"]: variable.get("value", self.name) for variable in container.get("env", [])}
        words = ["bwrap", "--die-with-parent", "--unshare-pid", "--proc", "/proc", "--dev", "/dev"]
        for folder in ["/etc", "/etc/failoverd-secrets", "/opt", "/run", "/var/lib"]:
            words += ["--dir", folder]
        for folder in ["/usr", "/bin", "/lib", "/lib64", "/etc/ssl", "/etc/nsswitch.conf"]:
            words += ["--ro-bind-try", folder, folder]
        (WORK / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        for file, to in [(BINARY, "/opt/failoverd"), (WORK / "hosts", "/etc/hosts"), (WORK / "resolv.conf", "/etc/resolv.conf")]:
            words += ["--ro-bind", file, to]
        for mount in container.get("volumeMounts", []):
            words += ["--ro-bind" if mount.get("readOnly") else "--bind", WORK / self.name / mount["name"], mount["mountPath"]]
        for to, folder in self.mounts.items():
            for parent in reversed(pathlib.PurePath(to).parents):
                words += ["--dir", parent]
            words += ["--ro-bind", folder, to]
        words += ["--remount-ro", "/", "setpriv", "--reuid", self.user, "--regid", self.user, "--clear-groups", "--no-new-privs"]
        words += ["env", "-i", "PATH=/opt:/usr/bin", "AWS_EC2_METADATA_DISABLED=true", "KUBERNETES_SERVICE_HOST=127.0.0.1"]
        words += ["KUBERNETES_SERVICE_PORT=443"]
        words += map("=".join, env.items())
        return [str(word).replace("$(POD)", self.name) for word in [*self.inside, *words, *(instead or container["command"])]]

    def failoverd(self, *arguments):
        return run(*self.command(self.spec["containers"][0], "failoverd", *arguments))
