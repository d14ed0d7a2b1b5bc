"""Makes the root file systems of the images, and runs the plain one by chroot for the stand-in of the kubelet."""

import contextlib
import json
import os
import re
import select
import shlex
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from tests.support.harness.cluster import PATIENCE

PACKAGING = Path(__file__).resolve().parents[3] / "broker/packaging"
CONTAINERFILE = PACKAGING / "container/Containerfile"


def make_root(binary, root, variant=False):
    """Runs the scripts that the Containerfile names."""
    plain, kafka = re.findall(r"(?m)^RUN (\S+/rootfs\.sh) ", CONTAINERFILE.read_text())
    subprocess.run(["strip", "-o", root.with_name("fluxmq"), binary], check=True)
    subprocess.run([PACKAGING.parents[1] / plain, root.with_name("fluxmq"), root], check=True)
    if variant:
        subprocess.run([PACKAGING.parents[1] / kafka, root], check=True)


class Image:
    def __init__(self, binary, directory, name="rootfs"):
        self.directory, self.root = directory, directory / name
        last = dict(re.findall(r"(?m)^([A-Z]+) (.*)$", CONTAINERFILE.read_text().split("\nFROM scratch\n")[1]))
        self.entrypoint, self.command = json.loads(last["ENTRYPOINT"]), json.loads(last["CMD"])
        self.user = tuple(map(int, last["USER"].split(":")))
        self.environment = dict(pair.split("=") for pair in last["ENV"].split())
        self.workdir = last["WORKDIR"]
        make_root(binary, self.root)


class Container:
    """Process 1 of new namespaces, in a chroot, without privileges. `mounts` maps inner to outer paths."""

    def __init__(self, image, network, number, name, arguments, environment, mounts, user=None, command=(),
                 read_only=()):
        self.root = Path(tempfile.mkdtemp(dir=image.directory), "root")
        self.log, self.was_killed = image.directory / f"{name}.log", False
        subprocess.run(["cp", "-al", image.root, self.root], check=True)
        hosts = self.root.parent / "hosts"
        hosts.write_text(f"127.0.0.1 localhost\n{network.bridge.address(number)} {name}\n")
        mounts = {"/etc/hosts": hosts, "/etc/resolv.conf": network.resolv_conf, "/dev/null": "/dev/null",
                  "/dev/urandom": "/dev/urandom", **mounts}
        for inner, outer in mounts.items():
            point = Path(f"{self.root}{inner}")
            point.parent.mkdir(parents=True, exist_ok=True)
            point.mkdir(exist_ok=True) if os.path.isdir(outer) else point.touch()
        uid, gid = user or image.user
        self.enter = ["setpriv", "--no-new-privs", "env", "-i",
                      *(f"{k}={v}" for k, v in {**image.environment, **environment}.items()), shutil.which("unshare"),
                      f"--root={self.root}", f"--wd={image.workdir}", f"--setuid={uid}", f"--setgid={gid}"]
        script = [["hostname", name[:63]],
                  ["mount", "--bind", "-o", "ro", self.root, self.root],
                  ["mount", "-t", "proc", "proc", self.root / "proc"],
                  ["mount", "-t", "sysfs", "-o", "ro", "sysfs", self.root / "sys"],
                  *(["mount", "--bind", "-o", "ro" if inner in read_only else "rw", outer, f"{self.root}{inner}"]
                    for inner, outer in sorted(mounts.items())),
                  ["echo"],
                  ["exec", *self.enter, *(command or image.entrypoint),
                   *(arguments if arguments or command else image.command)]]
        with self.log.open("a") as log:
            self.log_start = log.tell()
            self.process = subprocess.Popen(
                [*network.bridge.wrapper(number), "unshare", "--mount", "--uts", "--pid", "--fork", "sh", "-ec",
                 "\n".join(shlex.join(map(str, line)) for line in script) + " >&2"],
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log)
        self.process.stdout.readline()

    def pid(self):
        """Raises OSError or ValueError if it has ended."""
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def execute(self, *words, stdin=""):
        return subprocess.run(["nsenter", f"--target={self.pid()}", "--mount", "--net", "--uts", "--pid", *self.enter,
                               *words], input=stdin, capture_output=True, text=True, timeout=PATIENCE, check=False)

    def output(self):
        return self.log.read_bytes()[self.log_start:]

    def send(self, how):
        if self.process.poll() is None:
            with contextlib.suppress(OSError, ValueError):
                os.kill(self.pid(), how)

    def kill(self):
        self.was_killed = True
        self.send(signal.SIGKILL)
        self.process.wait(PATIENCE)

    def ends_within(self, seconds):
        """Popen.wait() would poll. The pipe closes when the container's parent exits."""
        return bool(select.select([self.process.stdout], [], [], seconds)[0])

    def exit_code(self):
        """A container engine reports a signal as 128 plus its number."""
        self.process.communicate()
        code = -signal.SIGKILL if self.was_killed else self.process.returncode
        return code if code >= 0 else 128 - code
