"""The only member of a group, which commits a growing number, and a reader of that number at each node.

It retries at once, so its waits are those of the cluster. A paused node finds the readers' requests when it resumes.
"""

import select
import threading
import time
from time import monotonic as now
from typing import Any

from jepsen.runner.interface import Context
from jepsen.workloads.load import WIRE_ERRORS
from jepsen.workloads.steady import RAW as TOPIC
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire

ANSWER_S = 0.5  # after that, the member asks another node
LATE_S = 1.5  # a request that took longer has waited in a paused node
UNREAD_MAX = 1000  # requests that wait in a paused node
UNANSWERED_S = 30


class RawMember:
    def __init__(self, context: Context, name: str, protocol: str) -> None:
        self.cluster, self.observe, self.name, self.protocol = context.cluster, context.recorder.observe, name, protocol
        self.member_id, self.generation, self.over = "", -1, False
        self.owned: dict[bytes, list[int]] = {}
        self.floor, self.number = -1, 0  # the newest commit that was acknowledged, and that was tried
        self.acks: list[float] = []
        self.reads = self.late = 0  # responses that had an offset, and that took longer than LATE_S
        self.planted = 0  # the readers expect so much more than was acknowledged
        self.threads = [threading.Thread(target=self._live, daemon=True)] + [
            threading.Thread(target=self._read_from, args=(i, b), daemon=True)
            for i, b in self.cluster.nodes.items()]
        for t in self.threads:
            t.start()

    def end(self) -> None:
        self.over = True
        for t in self.threads:
            t.join()

    def _live(self) -> None:
        """The node that failed last is not asked for the coordinator."""
        nodes, at = self.cluster.nodes, 1
        while not self.over:
            try:
                asked = at = at % len(nodes) + 1
                with nodes[asked].connect("raw", timeout=ANSWER_S) as conn:
                    asked = groups.find_coordinator(conn, self.name)
                with nodes[asked].connect("raw", timeout=ANSWER_S) as conn:
                    self._belong(conn)
            except WIRE_ERRORS:
                at = asked
                time.sleep(0.01)

    def _belong(self, conn: Any) -> None:
        """Commits until it has to look for the coordinator again."""
        if self.generation < 0 and not self._join(conn):
            return
        beat = 0.0
        while not self.over:
            if now() > beat + 0.5:
                self._take(self._heartbeat(conn), "heartbeat")
                beat = now()
            self.number += 1
            number = self.number
            errors = groups.commit(conn, self.name, {(TOPIC, 0): number}, self.generation, self.member_id)
            if self._take(errors[TOPIC, 0], "commit"):
                self.floor = number
                self.acks.append(now())
            time.sleep(0.02)

    def _take(self, error: int, what: str) -> bool:
        """Returns whether the request succeeded. It raises an error that points to another coordinator."""
        if error in groups.COORDINATOR_ELSEWHERE:
            raise wire.KafkaError(error, what)
        if error:
            self.observe("member-disturbed", value=f"A {what} in group {self.name} got {wire.error_name(error)}.")
            time.sleep(0.1)
        return not error

    def _join(self, conn: Any) -> bool:
        conn.sock.settimeout(10)
        if self.protocol == "classic":
            joined = groups.join(conn, self.name)
            if not self._take(joined.error, "join"):
                return False
            self._take(groups.sync(conn, self.name, joined, {joined.member_id: b""})[0], "sync")
            self.member_id, self.generation = joined.member_id, joined.generation
        else:
            self.member_id = f"{self.name}-member"
            beat = groups.consumer_join(conn, self.name, self.member_id, [TOPIC])
            if not self._take(beat.error, "join"):
                return False
            self.generation, self.owned = beat.epoch, beat.assignment or {}
        conn.sock.settimeout(ANSWER_S)
        return True

    def _heartbeat(self, conn: Any) -> Any:
        if self.protocol == "classic":
            return groups.heartbeat(conn, self.name, self.generation, self.member_id)
        beat = groups.consumer_heartbeat(conn, self.name, self.member_id, self.generation, owned=self.owned)
        if not beat.error and beat.epoch != self.generation:
            self.observe("member-disturbed", value=f"In {self.name}, epoch {self.generation} became {beat.epoch}.")
            self.generation = beat.epoch
        return beat.error

    def _read_from(self, i: int, node: Any) -> None:
        while not self.over:
            try:
                with node.connect("reader", timeout=2) as conn:
                    self._ask_on(i, conn)
            except WIRE_ERRORS:
                time.sleep(0.02)

    def _ask_on(self, i: int, conn: Any) -> None:
        """Sends a request every 10 ms, without waiting for the earlier ones. Each must get a response."""
        floors: dict[int, tuple[int, float]] = {}
        body = groups.fetch_body(self.name, [(TOPIC, 0)])
        while floors or not self.over:
            if len(floors) < UNREAD_MAX and not self.over:
                floor = self.floor + self.planted
                floors[conn.send(groups.OFFSET_FETCH, 9, body)] = (floor, now())
            due = now() + 0.01
            while (left := due - now()) > 0:
                if not select.select([conn.sock], [], [], left)[0]:
                    oldest = next(iter(floors.values()), (0, now()))[1]
                    if self.over and now() - oldest > UNANSWERED_S:
                        self.observe("client-error", value=f"Node {i} left {len(floors)} OffsetFetch unanswered.")
                        return
                    break
                data = conn.sock.recv(1 << 16)
                if not data:
                    return
                for number, _, _, r in conn.feed(data):
                    self._compare(i, *floors.pop(number), *groups.read_fetch(r))

    def _compare(self, i: int, floor: int, asked: float, error: int, offsets: Any) -> None:
        self.late += now() - asked > LATE_S
        if error in groups.COORDINATOR_ELSEWHERE:
            return
        error, offset = (error, -1) if error else offsets[TOPIC, 0]
        self.reads += not error
        if error:
            self.observe("client-error", value=f"OffsetFetch got {wire.error_name(error)} from node {i}.")
        elif offset < floor:
            self.observe("committed-offset-regression",
                         value=f"Node {i} returned {offset} for group {self.name}, after {floor} was acknowledged.")
