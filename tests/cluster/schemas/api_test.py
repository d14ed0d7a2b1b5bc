"""The schema registry on real nodes: concurrent changes, reads without a quorum, and stops with calls in progress.

The routes themselves are checked in tests/unit/broker/registry_routes_test.c.
"""

import contextlib
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness.cluster import Cluster
from tests.support.harness.registry import Registry, RegistryError
from tests.support.harness.wait import patiently


def record(*fields):
    return {"type": "record", "name": "R", "fields": list(fields)}


def optional(name, kind="int"):
    return {"name": name, "type": ["null", kind], "default": None}


@pytest.fixture
def nodes(fluxmq):
    with Cluster(fluxmq=fluxmq, registry=True) as cluster:
        cluster.start()
        for node in cluster.nodes.values():
            Registry(node).wait_ready().close()
        yield cluster


def call(node, method, path, body=None):
    """Repeats a call that the node has refused because the machine is busy."""
    def responded():
        with Registry(node) as registry:
            status, result = registry.call(method, path, body)
        return status < 500 and (status, result)
    return patiently(responded, what=f"a response to {method} {path}")


def register(node, subject, schema):
    return call(node, "POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema)})


def test_concurrent_registrations_on_all_nodes(nodes):
    places = list(nodes.nodes.values())
    with ThreadPoolExecutor(12) as pool:
        def on_all(subject, schemas):
            return list(pool.map(lambda i: register(places[i % 3], subject, schemas[i]), range(len(schemas))))

        same = on_all("same", [record()] * 12)
        different = on_all("different", [record(optional(f"f{i}")) for i in range(24)])
        # Each of these can follow the empty record, but none can follow another.
        register(places[0], "rivals", record())
        rivals = on_all("rivals", [record(optional("f", {"type": "fixed", "name": "F", "size": size}))
                                   for size in range(1, 13)])

    assert {(status, r["id"], r["version"]) for status, r in same} == {(200, 1, 1)}
    assert sorted(r["version"] for _, r in different) == list(range(1, 25))
    assert sorted(status for status, _ in rivals) == [200] + [409] * 11
    for i, (_, registered) in enumerate(different):
        _, found = call(places[(i + 1) % 3], "GET", f"/schemas/ids/{registered['id']}")
        assert json.loads(found["schema"]) == record(optional(f"f{i}"))
    patiently(lambda: places[0].metric("fluxmq_schema_registry_versions") == 27, what="the metric of the versions")


def test_a_node_without_a_quorum(nodes):
    _, known = register(nodes.nodes[1], "s", record())
    call(nodes.nodes[3], "GET", "/subjects")
    nodes.kill(1)
    nodes.kill(2)

    def ask(request):
        with Registry(nodes.nodes[3]) as registry:
            status, result = registry.call(*request)
        return result if status == 200 else result["error_code"]

    body = {"schema": json.dumps(record())}
    with ThreadPoolExecutor(8) as pool:
        by_id, versions, again, *refused = pool.map(ask, [
            ("GET", f"/schemas/ids/{known['id']}"),
            ("GET", "/subjects/s/versions"),
            ("POST", "/subjects/s/versions", body),
            ("GET", "/schemas/ids/99"),
            ("GET", "/subjects/unknown/versions/latest"),
            ("POST", "/compatibility/subjects/s/versions", body),
            ("POST", "/subjects/s/versions", {"schema": "{"}),
        ])
    assert (by_id["schema"], versions, again["id"]) == (known["schema"], [1], known["id"])
    assert refused == [50301, 50301, 50301, 42201]

    nodes.start([1, 2])
    assert register(nodes.nodes[3], "s", record(optional("a")))[1]["version"] == 2


def test_a_stop_with_calls_in_progress_loses_nothing(nodes):
    node = nodes.nodes[1]
    acknowledged = {}
    is_stopped = threading.Event()

    def keep_registering(client):
        with Registry(node) as registry:
            for count in range(100_000):
                if is_stopped.is_set():
                    return
                schema = record(optional(f"f{client}_{count}"))
                with contextlib.suppress(OSError, RegistryError):
                    acknowledged[registry.register(f"s{client % 2}", schema)] = schema

    with ThreadPoolExecutor(6) as pool:
        clients = [pool.submit(keep_registering, client) for client in range(6)]
        try:
            patiently(lambda: len(acknowledged) >= 20, what="some registrations")
            assert nodes.stop(1) == 0
        finally:
            is_stopped.set()
        for client in clients:
            client.result()

    nodes.start([1])
    stored = {v["id"]: json.loads(v["schema"]) for v in call(node, "GET", "/schemas")[1]}
    assert {i: stored.get(i) for i in acknowledged} == acknowledged
