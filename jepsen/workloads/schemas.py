"""Registers Avro schemas through all nodes at once, and reads them back. checker/schemas.py judges the record."""

import json
import time
from functools import partial
from typing import Any

from jepsen.checker.schemas import NOT_FOUND, OK, RANKS, rank
from jepsen.runner.interface import Strike
from jepsen.runner.plan import Step
from jepsen.workloads.load import Actor, Bystander, Load
from tests.support.harness.registry import Registry

TYPES = ("int", "long", "float", "double")  # by rank; Avro promotes each of them to the later ones
INCOMPATIBLE = 409
TIMEOUT_S = 5
SUBJECT_S = 2  # all clients move on to two new subjects after this time
UNUSED_ID = 2**31 - 1
# While one of these is in force, a node that answers one request must also answer the next.
STEADY_FAULTS = ("kill", "stop", "pause", "isolate", "halves", "bridge", "one-way")


def body_of(schema: int) -> dict[str, str]:
    return {"schema": json.dumps({"type": "record", "name": "R", "doc": str(schema),
                                  "fields": [{"name": "value", "type": TYPES[rank(schema)]}]})}


def schema_in(response: dict[str, Any]) -> int:
    return int(json.loads(response["schema"])["doc"])


def ask(load: Load, node: int, path: str, body: object = None) -> tuple[int | None, Any]:
    """A body makes it a POST. The status is None if the node has not responded."""
    try:
        with Registry(load.context.cluster.nodes[node], timeout=TIMEOUT_S) as registry:
            status, response = registry.call("GET" if body is None else "POST", path, body)
    except OSError:
        return None, None
    return status, response


def read_by_id(load: Load, node: int, schema_id: int, miss: int | None = None) -> bool:
    status, response = ask(load, node, f"/schemas/ids/{schema_id}")
    load.recorder.observe("schema-read", node=node, id=schema_id, status=status, miss=miss,
                          schema=schema_in(response) if status == OK else None)
    return status == OK


def register(load: Load, node: int, subject: str, schema: int) -> int | None:
    """Returns the id, if the node has acknowledged it."""
    status, response = ask(load, node, f"/subjects/{subject}/versions", body_of(schema))
    schema_id: int | None = response["id"] if status == OK else None
    load.recorder.observe("schema-write", subject=subject, schema=schema, id=schema_id,
                          type="ok" if status == OK else "fail" if status == INCOMPATIBLE else "info")
    return schema_id


class Registrar(Actor):
    """Registrars work in the same ticks of the clock, so their requests race for the same subjects and schemas."""

    interval_s = 0.1

    def any_node(self) -> int:
        return int(self.rng.choice(list(self.context.cluster.nodes)))

    def step(self) -> None:
        now_s = self.recorder.now_ns() / 1e9
        subject = f"subject-{int(now_s / SUBJECT_S)}-{self.rng.randrange(2)}"
        # The rank rises while a subject is in use, so some schemas are compatible and others are not.
        wanted = min(RANKS - 1, int(now_s % SUBJECT_S / SUBJECT_S * (RANKS - 1)) + self.rng.randrange(2))
        schema = (int(now_s / self.interval_s) * 2 + self.rng.randrange(2)) * RANKS + wanted
        if (schema_id := register(self.load, self.any_node(), subject, schema)) is None:
            return
        node, invoked = self.any_node(), self.recorder.now_ns()
        if self.rng.randrange(2):
            read_by_id(self.load, node, schema_id)
            return
        status, response = ask(self.load, node, f"/subjects/{subject}", body_of(schema))
        found = {"id": response["id"], "version": response["version"]} if status == OK else {}
        self.recorder.observe("schema-lookup", node=node, subject=subject, schema=schema, invoked=invoked,
                              status=status, **found)

    def run(self) -> None:
        while not self.context.stop.is_set():
            self.step()
            time.sleep(self.interval_s - time.monotonic() % self.interval_s)


class SchemaReader(Bystander):
    """Reads a known id from every node during each fault, and all versions from every node at the end."""

    def setup(self, load: Load, number: int) -> None:
        super().setup(load, number)
        self.known_id = load.await_result(lambda: register(load, 1, "known", 0))
        self.served: dict[int, int] = {}  # by node: the process that has served the id

    def before_fault(self, step: Step) -> None:
        nodes = self.context.cluster.nodes
        self.served = {i: nodes[i].pid for i in nodes if self.known_id and step.kind in STEADY_FAULTS
                       and read_by_id(self.load, i, self.known_id)}

    def during_fault(self, _strike: Strike) -> None:
        """A node shows that it has no quorum by its response to an unknown id."""
        for i, pid in self.served.items():
            if self.context.cluster.nodes[i].pid == pid:
                miss, _ = ask(self.load, i, f"/schemas/ids/{UNUSED_ID}")
                if miss:
                    read_by_id(self.load, i, self.known_id, miss)

    def list_versions(self, node: int) -> dict[str, list[list[int]]] | None:
        """A 404 for an unknown id shows that the node is up to date."""
        if ask(self.load, node, f"/schemas/ids/{UNUSED_ID}")[0] != NOT_FOUND:
            return None
        subjects: dict[str, list[list[int]]] = {}
        count = 0
        while True:
            status, page = ask(self.load, node, f"/schemas?offset={count}&limit=500")
            if status != OK:
                return None
            if not page:
                return subjects
            count += len(page)
            for row in page:
                subjects.setdefault(row["subject"], []).append([row["version"], row["id"], schema_in(row)])

    def final_check(self) -> None:
        for node in self.context.cluster.running():
            subjects = self.load.await_result(partial(self.list_versions, node))
            if subjects is None:
                self.recorder.observe("incomplete", value=f"Node {node} did not list its schemas.")
            else:
                self.recorder.observe("schema-versions", node=node, subjects=subjects)
