"""The image without a container engine: the root file system of rootfs.sh, and the settings of the Containerfile."""

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from tests.support.harness.wire import kafka as wire
from tests.support.harness.checks import check, say
from tests.support.harness.cluster import PATIENCE
from tests.support.harness.wait import patiently

PACKAGING = Path(__file__).resolve().parents[3] / "broker/packaging"


class Image:
    """target: the name of a stage, as for `docker build --target`."""

    def __init__(self, binary, directory, target=None):
        self.directory, self.root = directory, directory / f"rootfs-{target or 'plain'}"
        text = (PACKAGING / "container/Containerfile").read_text()
        before, stage = text.split(f"\nFROM scratch AS {target}\n" if target else "\nFROM scratch\n")
        last = dict(re.findall(r"(?m)^([A-Z]+) (.*)$", stage.split("\nFROM ")[0]))
        self.entrypoint, self.command = json.loads(last.get("ENTRYPOINT", "[]")), json.loads(last["CMD"])
        self.health_check = json.loads(last.get("HEALTHCHECK", " CMD []").partition(" CMD ")[2])
        self.user = tuple(map(int, last["USER"].split(":")))
        self.environment = dict(pair.split("=") for pair in last["ENV"].split())
        self.workdir, (self.volume,) = last["WORKDIR"], json.loads(last["VOLUME"])
        plain, variant = re.findall(r"(?m)^RUN (\S+/rootfs\.sh) ", before)
        subprocess.run(["strip", "-o", directory / "fluxmq", binary], check=True)
        subprocess.run([PACKAGING.parents[1] / plain, directory / "fluxmq", self.root], check=True)
        if target:
            subprocess.run([PACKAGING.parents[1] / variant, self.root], check=True)

    def megabytes(self):
        return sum(p.stat().st_size for p in self.root.rglob("*") if not p.is_symlink() and p.is_file()) / 1e6

    def new_volume(self, name, inner=None):
        """As in Docker, it gets the owner and the mode of the image's directory."""
        path = self.directory / f"volume-{name}"
        subprocess.run(["cp", "-a", f"{self.root}{inner or self.volume}", path], check=True)
        return path


class Container:
    """Process 1 of new namespaces, in a chroot, without privileges. `mounts` maps inner to outer paths."""

    def __init__(self, image, network, number, name, arguments, environment, mounts, user=None, writable=False):
        self.root = Path(tempfile.mkdtemp(dir=image.directory), "root")
        self.log = image.directory / f"{name}.log"
        subprocess.run(["cp", "-a" if writable else "-al", image.root, self.root], check=True)
        (self.root / "dev/stdin").symlink_to("/proc/self/fd/0")
        hosts = self.root.parent / "hosts"
        hosts.write_text(f"127.0.0.1 localhost\n{network.bridge.address(number)} {name}\n")
        mounts = {**mounts, "/etc/hosts": hosts, "/etc/resolv.conf": network.resolv_conf, "/dev/null": "/dev/null",
                  "/dev/urandom": "/dev/urandom"}
        for inner, outer in mounts.items():
            point = Path(f"{self.root}{inner}")
            point.parent.mkdir(parents=True, exist_ok=True)
            point.mkdir(exist_ok=True) if os.path.isdir(outer) else point.touch()
        uid, gid = user or image.user
        self.enter = ["setpriv", "--no-new-privs", "env", "-i",
                      *(f"{k}={v}" for k, v in {**image.environment, **environment}.items()), shutil.which("unshare"),
                      f"--root={self.root}", f"--wd={image.workdir}", f"--setuid={uid}", f"--setgid={gid}"]
        script = [["hostname", name],
                  ["mount", "--bind", "-o", "rw" if writable else "ro", self.root, self.root],
                  ["mount", "-t", "proc", "proc", self.root / "proc"],
                  ["mount", "-t", "sysfs", "-o", "ro", "sysfs", self.root / "sys"],
                  *(["mount", "--bind", outer, f"{self.root}{inner}"] for inner, outer in mounts.items()),
                  ["echo"],
                  ["exec", *self.enter, *image.entrypoint, *(arguments or image.command)]]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                [*network.bridge.wrapper(number), "unshare", "--mount", "--uts", "--pid", "--fork", "sh", "-ec",
                 "\n".join(shlex.join(map(str, line)) for line in script) + " >&2"],
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log)
        with self.process.stdout:
            self.process.stdout.readline()

    def pid(self):
        """Raises OSError or ValueError if it has ended."""
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def execute(self, *words):
        return subprocess.run(["nsenter", f"--target={self.pid()}", "--mount", "--net", "--uts", "--pid", *self.enter,
                               *words], capture_output=True, text=True, timeout=PATIENCE, check=False)

    def stop(self, how=signal.SIGTERM, grace=PATIENCE):
        """Returns the exit code."""
        with contextlib.suppress(OSError, ValueError):
            os.kill(self.pid(), how)
        return self.process.wait(grace)


def check_image(image, network):
    say(f"the root file system has {image.megabytes():.1f} MB")
    number, volume = network.attach(), image.new_volume("single")
    address = network.bridge.address(number)

    def start(user=None, **environment):
        container = Container(image, network, number, "single", [], environment, mounts, user)
        patiently(lambda: container.execute(*image.health_check).returncode == 0, PATIENCE, 0.1)
        return container

    mounts = {image.volume: volume}
    container = start()
    status = Path(f"/proc/{container.pid()}/status").read_text()
    check(re.search(r"Uid:\s+[1-9]", status) and re.search(r"CapEff:\s+0+\n", status),
          "without arguments, the image runs a healthy node that is not root and has no capability", status)
    with wire.Connection(address, 9092) as conn:
        wire.create_topics(conn, [wire.Topic("kept")])
    for url, code, words in (("http://127.0.0.1:9644/in-sync", 0, "in sync"), ("http://127.0.0.1:9644/x", 1, "/ready"),
                             ("localhost:9644", 2, "http://"), ("http://127.0.0.1:9645/", 3, "refused")):
        done = container.execute("fluxmq", "health", url)
        check(done.returncode == code and words in done.stdout + done.stderr, f"health {url} exits with {code}", done)
    check(container.stop() == 0, "as process 1, the node stops cleanly on SIGTERM")
    container = start(KAFKA_ADVERTISED_LISTENERS="PLAINTEXT://127.0.0.1:9092")
    done = container.execute("fluxmq", "status")
    check("all is well" in done.stdout, "fluxmq status needs no argument inside the container", done)
    version = container.execute("fluxmq", "--version").stdout.split()[1]
    check(f"\nappVersion: {version}\n" in (PACKAGING / "helm/Chart.yaml").read_text(),
          "the chart's appVersion is the binary's version", version)
    with wire.Connection(address, 9092) as conn:
        check([t.name for t in wire.metadata(conn).topics] == ["kept"], "a new container finds the data in the volume")
    container.stop()
    mounts = {image.volume: image.new_volume("other-user")}
    check(start(user=(1000700000, 0)).stop() == 0, "the image also runs as an unknown user of group 0")
    network.detach(number)
