"""Changes of the metadata quorum's voters."""

from typing import Any

from jepsen.faults.fault import Aim, Fault, Probe, eventually
from jepsen.runner.nodes import Nodes
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire.primitives import Writer

ADD_RAFT_VOTER = 80


def directories(nodes: Nodes, at_once: bool = False) -> dict[int, bytes]:
    """Returns the directory id of each voter. With `at_once`, it returns none if no node answers."""
    answers = (nodes.ask_once(i, wire.describe_quorum) for i in nodes.running())
    quorum = next(filter(None, answers), None) if at_once else nodes.ask(wire.describe_quorum)
    return {i: voter[0] for i, voter in quorum.voters.items()} if quorum else {}


def await_replacement(nodes: Nodes, i: int, old: dict[int, bytes]) -> None:
    """The next fault must wait for this, or two voters could be lost at once."""
    def replaced() -> bool:
        now = directories(nodes, at_once=True)
        return len(now) == len(nodes.voters) and i in now and now[i] != old.get(i)

    nodes.chores.append(("the emptied node was a voter again", replaced))


def add_voter(connection: Any, i: int, directory: bytes, node: Any) -> None:
    request = Writer(True).string(None).i32(3000).i32(i).raw(directory)
    request.count(1).string("CONTROLLER").string(node.host).raw(node.controller_port.to_bytes(2)).tags().tags()
    connection.call(ADD_RAFT_VOTER, 0, request.bytes())


def change(aim: Aim) -> Fault:
    """The node runs on as an observer, and is added again."""
    nodes, (i,) = aim.nodes, aim.victims
    directory, asked = directories(nodes)[i], aim.others[0]
    now: dict[int, bytes] = {}

    def removed() -> bool:
        nonlocal now
        nodes.ask_once(asked, lambda c: wire.remove_raft_voter(c, i, directory))
        now = directories(nodes, at_once=True)
        return bool(now) and i not in now

    def added() -> bool:
        nodes.ask_once(asked, lambda c: add_voter(c, i, directory, nodes.nodes[i]))
        return len(directories(nodes, at_once=True)) == len(nodes.ids)

    in_force = eventually(removed)
    yield Probe(in_force, "DescribeQuorum lists the voters " + ", ".join(map(str, sorted(now))))
    added()
    nodes.chores.append(("the removed node was a voter again", added))


def retire(aim: Aim) -> Fault:
    """The node is removed from the quorum for good. It notes beside its Raft files that it has given them up."""
    nodes, (i,) = aim.nodes, aim.victims
    directory, note = directories(nodes)[i], nodes.machines[i].data / "fluxmq-raft.retired"
    nodes.ask(lambda c: wire.remove_raft_voter(c, i, directory))
    nodes.chores.append(("the removed voter had given up its Raft files", note.exists))
    yield Probe(eventually(lambda: i not in directories(nodes)), "DescribeQuorum no longer lists it as a voter")
