"""The cluster under test. Each node has its own network, disk and clock, as far as the machine allows."""

import functools
import os
import random
import shutil
import signal
import subprocess
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any, TypeVar

from jepsen.runner import sandbox
from jepsen.runner.interface import Recorder, Security
from jepsen.runner.plan import BUSY_TOPIC, ROOT, Plan
from tests.support.harness import block_device, loop_fs, netns
from tests.support.harness.broker import BootId, Broker, NotReady
from tests.support.harness.certificates import Authority
from tests.support.harness.cluster import Cluster
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.primitives import WireError

T = TypeVar("T")

DISK_MEGABYTES = 512
AGREED = "all nodes showed the same leaders, epochs and full ISRs for all topics"
NO_ANSWER = (OSError, NotReady, WireError, wire.KafkaError)

# A demotion lasts twice as long at each relapse. From its default, repeated faults would outlast a run's patience.
SHORT_DEMOTION = {"log.dir.demotion.ms": "1000"}

# The timeouts are short enough for a fault of a few seconds to outlast them.
SETTINGS = {
    **SHORT_DEMOTION,
    "replica.lag.time.max.ms": "3000",
    "replica.socket.timeout.ms": "5000",
    "leader.imbalance.check.interval.seconds": "5",
    "initial.broker.registration.timeout.ms": "600000",  # Apache Kafka exits if the other nodes start slowly
    "offsets.topic.num.partitions": "3",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.num.partitions": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
}

# These are fluxmq's defaults. If they were set there, it would fence no node early.
KAFKA_SESSIONS = {"broker.heartbeat.interval.ms": "500", "broker.session.timeout.ms": "3000"}

# The production profile keeps the default timers. Only retention must run often, or the load would fill the memory.
PROFILE_SETTINGS = {"workers": "4", "log.retention.check.interval.ms": "1000"}


def faketime_library() -> Path | None:
    return next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


@functools.cache
def why_no_disks() -> str | None:
    if reason := sandbox.why_no_namespaces() or loop_fs.why_not():
        return str(reason)
    trial = ("mount -t tmpfs none /tmp && cd /tmp && truncate -s 8M image && mkfs.ext4 -q image && mkdir disk "
             "&& mount -o loop image disk")
    done = subprocess.run(["unshare", "--mount", "sh", "-c", trial], capture_output=True, text=True, check=False)
    return f"it needs loop devices ({done.stderr.strip()})" if done.returncode else None


def replace_text(path: Path, text: str) -> None:
    """A node that reads the file meanwhile sees all of the old text or all of the new."""
    new = path.with_suffix(".new")
    new.write_text(text)
    new.replace(path)


def make_device(plan: Plan) -> block_device.Disk | None:
    """Returns a disk whose speed can be set, if the plan needs one and the machine allows it."""
    if profile := plan.profile:
        return block_device.Disk(profile.fs, profile.disk_size_mb, mb_per_s=profile.disk_mb_per_s,
                                 latency_ms=profile.sync_ms, read_ms=profile.read_ms - profile.sync_ms,
                                 small_bytes=block_device.SCALED["small_bytes"])
    if plan.slows_disks and not (why_no_disks() or block_device.why_not()):
        return block_device.Disk("ext4", DISK_MEGABYTES, "commit=300,errors=remount-ro", write_cache=True)
    return None


class Machine:
    """What one node runs on."""

    def __init__(self, directory: Path, plan: Plan) -> None:
        namespaces = not sandbox.why_no_namespaces()
        directory.mkdir()
        self.device: Any = make_device(plan)
        self.disk: Any = self.device  # the node's own file system, if it has one
        self.data = directory / "data"
        if self.device:
            self.data = self.device.path / "data"
        elif plan.script and not plan.is_monitored:
            # On tmpfs, a node truncates a log in another way than on a disk. So this lies beside the sandbox's tmpfs.
            self.data = directory.parents[1] / directory.name / "data"
        elif not why_no_disks():
            self.disk = loop_fs.LoopFs(DISK_MEGABYTES)
            self.data = Path(self.disk.mount_point) / "data"
        self.log_disks: list[Any] = [loop_fs.LoopFs(megabytes) for megabytes in plan.log_disks_mb]
        self.log_dirs = [Path(disk.mount_point, "data") for disk in self.log_disks] or [self.data]
        # As a slave, the node's mount namespace lets go of another node's disk when that is unmounted.
        self.boot: Any = BootId(str(directory / "boot-id"), random.Random(), "slave") if namespaces else None
        self.clock_file, self.io_file, self.io_hits = directory / "clock", directory / "io", directory / "io-hits"
        self.clock_file.write_text("+0\n")
        self.io_hits.touch()

    def environment(self, libraries: Collection[Path]) -> dict[str, str]:
        return {"LD_PRELOAD": " ".join(map(str, libraries)),
                "FAULTIO": str(self.io_file), "FAULTIO_HITS": str(self.io_hits),
                "FAKETIME_TIMESTAMP_FILE": str(self.clock_file), "FAKETIME_CACHE_DURATION": "1",
                "FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0", "NO_FAKE_STAT": "1",
                "JAVA_TOOL_OPTIONS": "-XX:TieredStopAtLevel=1 -XX:-UsePerfData"}


def preloaded_libraries(needs: Collection[str], scratch: Path) -> list[Path]:
    libraries = []
    if "faultio" in needs:
        libraries.append(scratch / "faultio.so")
        subprocess.run(["cc", "-shared", "-fPIC", "-O1", "-o", libraries[0], ROOT / "tests/support/c/faultio.c"],
                       check=True)
    if "faketime" in needs and (faketime := faketime_library()):
        libraries.append(faketime)
    return libraries


class Nodes(Cluster):
    """Only the main thread starts and ends nodes."""

    def __init__(self, plan: Plan, settings: Mapping[str, str], needs: Collection[str], scratch: Path, folder: Path,
                 recorder: Recorder, net: netns.Network | None = None) -> None:
        self.plan, self.recorder, self.scratch, self.folder = plan, recorder, scratch, folder
        self.ids = list(range(1, plan.nodes + 1))
        self.voters = self.ids[:plan.voters]
        self.net: Any = net or (None if sandbox.why_no_namespaces() else netns.Network(plan.nodes))
        self.machines = {i: Machine(scratch / f"node-{i}", plan) for i in self.ids}
        self.libraries = preloaded_libraries(needs, scratch)
        self.may_exit: set[int] = set()  # the nodes that a fault entitles to exit with an error
        self.chores: list[tuple[str, Callable[[], bool]]] = []  # recovery calls each until it returns True
        self.probe_count = 0
        broker = {"kafka": plan.kafka, "log_level": "INFO"} if plan.kafka else {"fluxmq": plan.old or plan.fluxmq}
        own_settings = PROFILE_SETTINGS if plan.profile else {} if plan.script else SETTINGS
        if plan.kafka and not plan.script:
            own_settings = own_settings | KAFKA_SESSIONS
        if plan.slows_disks:
            own_settings = own_settings | SHORT_DEMOTION
        super().__init__(plan.voters, {**own_settings, **settings, **plan.node_settings}, self.place, **broker)
        for i in self.ids[plan.voters:]:
            self.add(i)
        self.patience = plan.patience_s
        for i, node in self.nodes.items():
            self.name_files(i, node)

    def name_files(self, i: int, node: Broker) -> None:
        node.log_path, node.config = str(self.folder / f"node-{i}.log"), str(self.folder / f"node-{i}.properties")
        if self.machines[i].log_disks:
            node.properties["metadata.log.dir"] = self.machines[i].data
        if self.plan.racks:
            node.properties["broker.rack"] = f"rack-{i % self.plan.racks}"

    def add_machine(self) -> int:
        """Adds a node without a vote, which does not run yet, and returns its id."""
        i = len(self.machines) + 1
        if self.net:
            self.net.add(i)
        self.machines[i] = Machine(self.scratch / f"node-{i}", self.plan)
        node = Broker(fluxmq=self.plan.fluxmq, properties={"node.id": i}, **self.place(i))
        self.name_files(i, node)
        self.nodes = {**self.nodes, i: node}  # other threads may be iterating over the old dictionary
        self.ids.append(i)
        return i

    def place(self, i: int) -> dict[str, Any]:
        machine = self.machines[i]
        options = {"log_dirs": list(map(str, machine.log_dirs)), "registry": self.plan.workload == "schemas",
                   "environment": machine.environment(self.libraries)}
        if self.plan.is_monitored:
            options["metrics_host"] = self.net.address(i)
        if self.net:
            return {**options, "host": self.net.address(i), "wrapper": self.net.wrapper(i) + machine.boot.wrapper}
        return {**options, "wrapper": ["setpriv", "--pdeathsig", "KILL"]}

    def sync_disks(self) -> None:
        """Kafka's format tool leaves files unsynced. A real cluster does not lose its power seconds after that."""
        for machine in self.machines.values():
            if machine.disk:
                subprocess.run(["sync", "--file-system", machine.data], check=True)

    def use_tls(self) -> Security:
        """Call it before the start."""
        authority = Authority(self.scratch)
        admin = authority.issue("/CN=admin", sorted({node.host for node in self.nodes.values()}))
        self.properties.update({
            **admin.properties(), "listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:SSL",
            "ssl.client.auth": "required", "super.users": "User:CN=admin",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
        for node in self.nodes.values():
            node.tls = authority.client(admin)
        return Security(authority, admin, authority.issue("/CN=client"))

    def ask_once(self, i: int, question: Callable[[Any], T], timeout_s: float = 5) -> T | None:
        """Returns None if the node does not answer, or answers with an error."""
        try:
            with self.nodes[i].connect(timeout=timeout_s) as connection:
                return question(connection)
        except NO_ANSWER:
            return None

    def agree(self) -> bool:
        """Whether AGREED holds at this moment."""
        def view(connection: Any) -> dict[tuple[str, int], Any]:
            return {(t.name, p.index): p for t in wire.metadata(connection).topics for p in t.partitions}

        first, *others = (self.ask_once(i, view) for i in self.ids)
        return (first is not None and all(other == first for other in others)
                and all(p.leader > 0 and len(p.isr) == len(p.replicas) for p in first.values()))

    def create_probe_topic(self, leaders: Collection[int], configs: Mapping[str, str]) -> str:
        """Tries to create a topic with one partition on each of these nodes. Recovery deletes it."""
        self.probe_count += 1
        name = self.last_probe_topic
        topic = wire.Topic(name, configs=dict(configs), replicas=[[i] for i in leaders])
        self.ask_once(self.ids[0], lambda c: wire.create_topics(c, [topic]), timeout_s=30)
        self.chores.append(("a topic could be deleted", lambda: self.delete_topic(self.ids[0], name)))
        return name

    @property
    def last_probe_topic(self) -> str:
        return f"jepsen-probe-{self.probe_count}"

    def delete_topic(self, by: int, name: str) -> bool:
        return self.ask_once(by, lambda c: wire.delete_topics(c, [name])[name]) in (0, 3)  # or it does not exist

    def note_exit(self, i: int, code: int | None) -> None:
        """A death by a signal counts as a crash under every fault."""
        if code is not None and code > 0 and i in self.may_exit:
            return
        how = ("did not stop in time" if code is None else f"exited with code {code}" if code >= 0
               else f"was ended by {signal.Signals(-code).name}")
        self.recorder.observe("node-crashed", value=f"Node {i} {how}. Its log ends: {self.nodes[i].log_tail(3)}")

    def collect_exited(self) -> list[int]:
        """Returns the nodes that have ended by themselves since the last call."""
        exited = [i for i, node in self.nodes.items() if node.ended() is not None]
        for i in exited:
            self.note_exit(i, self.nodes[i].ended())
            self.kill(i)
        return exited

    def signal_all(self, ids: Collection[int], number: signal.Signals) -> list[int]:
        """Returns those of the nodes that were running."""
        self.collect_exited()
        running = [i for i in ids if self.nodes[i].process]
        for i in running:
            os.kill(self.nodes[i].pid, number)
        return running

    def kill_all(self, ids: Collection[int]) -> list[int]:
        killed = self.signal_all(ids, signal.SIGKILL)
        for i in killed:
            self.kill(i)
        return killed

    def stop_all(self, ids: Collection[int]) -> list[int]:
        stopped = self.signal_all(ids, signal.SIGTERM)
        for i in stopped:
            try:
                code = self.nodes[i].process.wait(self.patience)
            except subprocess.TimeoutExpired:
                code = None
            self.kill(i)
            if code != (128 + signal.SIGTERM if self.plan.kafka else 0):
                self.note_exit(i, code)
        return stopped

    def launch_missing(self, ids: Collection[int]) -> None:
        self.collect_exited()
        self.may_exit -= set(ids)
        if missing := [i for i in ids if not self.nodes[i].process]:
            self.launch(missing)

    def keep_data(self, folder: Path) -> None:
        for i, machine in self.machines.items():
            for partition in list(machine.data.glob(f"{BUSY_TOPIC}-*")):  # gigabytes that the history does not cover
                shutil.rmtree(partition)
            kept = folder / f"node-{i}-data"
            subprocess.run(["cp", "-R", "--sparse=always", machine.data, kept], check=False)
            for number, directory in enumerate(machine.log_dirs if machine.log_disks else ()):
                subprocess.run(["cp", "-R", "--sparse=always", directory, kept / f"disk-{number}"], check=False)
            for ballast in list(kept.rglob("*.ballast")):
                ballast.unlink()
