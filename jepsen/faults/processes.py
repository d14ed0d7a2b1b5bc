"""Faults of a node's process."""

import signal
from pathlib import Path

from jepsen.faults.fault import Aim, Fault, Probe, eventually


def gone(aim: Aim, ended: list[int], how: str) -> Probe:
    in_force = len(ended) == len(aim.victims) and not any(aim.nodes.nodes[i].process for i in ended)
    return Probe(in_force, f"{len(ended)} of {len(aim.victims)} processes exited after {how}")


def kill(aim: Aim) -> Fault:
    yield gone(aim, aim.nodes.kill_all(aim.victims), "SIGKILL")
    aim.nodes.launch_missing(aim.victims)


def stop(aim: Aim) -> Fault:
    yield gone(aim, aim.nodes.stop_all(aim.victims), "SIGTERM")
    aim.nodes.launch_missing(aim.victims)


def is_stopped(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"


def pause(aim: Aim) -> Fault:
    nodes = aim.nodes
    paused = nodes.signal_all(aim.victims, signal.SIGSTOP)
    nodes.paused.update(paused)
    stopped = [i for i in paused if eventually(lambda: is_stopped(nodes.nodes[i].pid))]  # noqa: B023
    yield Probe(stopped == aim.victims, f"the kernel shows {len(stopped)} of {len(aim.victims)} processes as stopped")
    nodes.signal_all(paused, signal.SIGCONT)
    nodes.paused.difference_update(paused)
