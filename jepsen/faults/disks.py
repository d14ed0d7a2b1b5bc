"""Full, slow and failing disks, and power loss."""

import errno
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from jepsen.faults.fault import Aim, Fault, Probe, eventually
from jepsen.runner.nodes import Machine, replace_text
from tests.support.harness.block_device import power_cut
from tests.support.harness.loop_fs import write_back_some
from tests.support.harness.wire import kafka as wire


def write_error(path: Path) -> int:
    """Returns the errno of a synced append of 64 KiB, or 0."""
    try:
        with path.open("ab", buffering=0) as f:
            for _ in range(16):
                f.write(bytes(4096))
            os.fsync(f.fileno())
    except OSError as e:
        return e.errno or 0
    return 0


def fill(machine: Machine) -> bool:
    # The node would release this space a moment later, and the disk would no longer be full.
    (machine.data / "fluxmq.ballast").unlink(missing_ok=True)
    with machine.data.with_name("filler").open("ab") as f:
        step = 64 << 20
        while step >= 4096:
            try:
                os.posix_fallocate(f.fileno(), f.seek(0, os.SEEK_END), step)
            except OSError as e:
                if e.errno != errno.ENOSPC:
                    raise
                step //= 2
    return write_error(machine.data.with_name("probe")) == errno.ENOSPC


def full(aim: Aim) -> Fault:
    nodes, machines = aim.nodes, [aim.nodes.machines[i] for i in aim.victims]
    if nodes.plan.kafka:  # Apache Kafka exits, and fluxmq must not
        nodes.may_exit.update(aim.victims)
    in_force = eventually(lambda: all([fill(machine) for machine in machines]))
    yield Probe(in_force, "a write failed with ENOSPC" if in_force else "a write still succeeded")
    for machine in machines:
        machine.data.with_name("filler").unlink()
        machine.data.with_name("probe").unlink(missing_ok=True)
    if nodes.plan.kafka:
        nodes.kill_all(aim.victims)
        nodes.launch_missing(aim.victims)


def disturb_io(aim: Aim, disturb: Callable[[Machine], None], is_hit: Callable[[Machine], bool]) -> bool:
    """Disturbs each victim's disk, and returns whether all victims have run into that."""
    machines = [aim.nodes.machines[i] for i in aim.victims]
    # By default, a node syncs only now and then. A record for this topic makes it sync at once.
    topic = aim.nodes.create_probe_topic(aim.victims, {"flush.messages": "1", "min.insync.replicas": "1"})
    batch = wire.encode_batch([(None, bytes(70_000), ())])  # more than a new segment preallocates
    for machine in machines:
        disturb(machine)

    def hit() -> bool:
        for partition, i in enumerate(aim.victims):
            if not is_hit(aim.nodes.machines[i]):
                aim.nodes.ask_once(i, partial(wire.produce, topic=topic, partition=partition, batch=batch), 0.5)
        return all(map(is_hit, machines))

    return eventually(hit)


def intercept(aim: Aim, rule: str, text: str) -> Probe:
    """Gives a rule to tests/support/c/faultio.c, which counts the node's calls that it affects."""
    def give_rule(machine: Machine) -> None:
        machine.io_hits.write_bytes(b"")
        replace_text(machine.io_file, f"{rule} {machine.data}\n")

    in_force = disturb_io(aim, give_rule, lambda machine: machine.io_hits.stat().st_size > 0)
    calls = sum(aim.nodes.machines[i].io_hits.stat().st_size for i in aim.victims)
    return Probe(in_force, f"{text}; calls so far: {calls}")


def end_interception(aim: Aim) -> None:
    for i in aim.victims:
        aim.nodes.machines[i].io_file.unlink(missing_ok=True)


def slow(aim: Aim) -> Fault:
    milliseconds = aim.choose([20, 100, 400, 1500])
    devices = [aim.nodes.machines[i].device for i in aim.victims]
    if not all(devices):
        yield intercept(aim, f"slow {milliseconds}", f"each write and sync takes {milliseconds} ms longer")
        end_interception(aim)
        return
    usual_ms = aim.nodes.plan.profile.sync_ms if aim.nodes.plan.profile else 0

    def slow_down(machine: Machine) -> None:
        machine.device.set(latency_ms=usual_ms + milliseconds)
        machine.device.reset_counters()

    in_force = disturb_io(aim, slow_down, lambda machine: machine.device.counters().longest_wait_ms >= milliseconds)
    yield Probe(in_force, f"each request to the disk takes {milliseconds} ms longer")
    for device in devices:
        device.set(latency_ms=usual_ms)


def failing(aim: Aim) -> Fault:
    nodes, machines = aim.nodes, [aim.nodes.machines[i] for i in aim.victims]
    nodes.may_exit.update(aim.victims)  # the disk also holds the metadata log, without which a node cannot go on
    can_break = machines[0].disk and not nodes.plan.profile
    how = aim.choose(["write", "sync", "file system"] if can_break else ["write", "sync"])
    if how == "file system":
        for machine in machines:
            machine.disk.break_it()
        in_force = eventually(lambda: all(write_error(m.data.with_name("probe")) for m in machines))
        yield Probe(in_force, "ext4 met an error, and a write " + ("failed" if in_force else "still succeeded"))
    else:
        yield intercept(aim, f"{how} {errno.EIO}", f"each {how} fails with EIO")
        # The probe topic has one replica, so its return would be an unclean election, which alerts for 15 minutes.
        if others := [i for i in nodes.ids if i not in aim.victims]:
            nodes.delete_topic(others[0], nodes.last_probe_topic)
    nodes.kill_all(aim.victims)
    end_interception(aim)
    for machine in machines if how == "file system" else ():
        machine.disk.unmount()
        machine.disk.mount()  # this replays the journal
    nodes.launch_missing(aim.victims)


def power_loss(aim: Aim) -> Fault:
    nodes, machines = aim.nodes, [aim.nodes.machines[i] for i in aim.victims]
    # A machine without power does not close its connections. One node is cut off before it dies. Several nodes must
    # die at the same moment, which cutting them off in turn would spoil.
    if len(aim.victims) == 1:
        nodes.net.isolate(aim.victims[0])
    nodes.kill_all(aim.victims)
    ranges = survivors = 0
    for machine in machines:
        ranges += write_back_some(machine.data, aim.rng, aim.rng.choice([0, 0.3, 0.6]))
        unsynced = machine.data.with_name("unsynced")
        unsynced.write_text("not synced")
        if machine.device:
            power_cut([machine.device], kept_share=aim.rng.choice([0, 0.5, 1]))
        else:
            machine.disk.set_aside()
            machine.disk.power_failure()
        survivors += unsynced.exists() and unsynced.read_text() == "not synced"
        unsynced.unlink(missing_ok=True)
        if aim.rng.random() < 0.75:  # otherwise only the disk lost its power, which the node must notice too
            machine.boot.renew()
    yield Probe(not survivors, f"{ranges} ranges of pages were written first, and an unsynced file "
                + ("survived" if survivors else "was lost"))
    nodes.net.heal()
    nodes.launch_missing(aim.victims)
