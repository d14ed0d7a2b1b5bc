"""Tests which FluxmqClusters, and which edits of them, the real API server refuses. No operator runs. Needs root.

An edit maps paths below `spec` to their new values, and None removes a field.
"""

import contextlib
import copy
import json
import re

import pytest

from tests.cluster.containers.control_plane import ControlPlane, find_programs
from tests.cluster.operator.cluster import pool
from tests.cluster.operator.names import API_VERSION
from tests.runner import namespaces
from tests.support.harness.checks import check
from tests.support.harness.go import OPERATOR
from tests.support.harness.wait import patiently

pytestmark = [pytest.mark.slow, pytest.mark.root, pytest.mark.timeout(900), pytest.mark.packages("iproute2", "openssl")]

CLUSTERS = f"/apis/{API_VERSION}/namespaces/default/fluxmqclusters"
DEFINITION = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/fluxmqclusters.fluxmq.io"
ACCEPTED = None
VOTERS, BROKERS = pool("a"), pool("b", firstId=100, voters=0, roles=["broker"])
SPEC = {"image": "fluxmq:test", "pools": [VOTERS, BROKERS]}
EXTERNAL = {"enabled": True, "host": "kafka-{id}.example.com"}
PASSWORD = "config/listener.name.external.ssl.key.password"
POD = "pools/0/podTemplate"
LARGEST = {"config": {f"{n:0240}.password": "x" * 4096 for n in range(256)},
           "pools": [VOTERS, *(pool(f"p{n}", firstId=1000 * n, replicas=1000, voters=0) for n in range(1, 16))]}

NAMES = [("x" * 32, ACCEPTED), ("nodes-1", ACCEPTED),
         *((name, "metadata.name must") for name in ("x" * 33, "1st", "a.b")),
         *((f"a-{end}", "metadata.name cannot end") for end in ("nodes", "brokers", "external", "external-0"))]

# Each row has an edit of SPEC, and words of the refusal.
CREATIONS = [
    ({}, ACCEPTED),
    (LARGEST, ACCEPTED),
    ({"imag": "x"}, "spec.imag"),
    ({"image": None}, "spec.image"),
    ({"image": "fluxmq:1 "}, "image must"),
    ({"image": "registry.example.com:5000/a/fluxmq@sha256:" + "0" * 64}, ACCEPTED),
    ({"clusterDomain": "a\nb=c"}, "clusterDomain must"),
    ({"minReadySeconds": -1}, "spec.minReadySeconds"),
    ({"monitoring/labels": {"a b": ""}}, "spec.monitoring.labels"),
    ({"replace": {"node": 0, "claimUID": "data-main-a-0"}}, "claimUID must"),
    ({"replace": {"node": 0}}, "spec.replace.claimUID"),
    ({"replace": {"node": 0, "claimUID": "0b1c2d3e-0000-4000-8000-123456789abc"}}, ACCEPTED),

    ({"config": {"num.partitions": "6", "topic.policy.name.pattern": r"^\w{3}$"}}, ACCEPTED),
    ({"config/num.partitions": 6}, "num.partitions"),
    *(({"config/workers": f"1{end}log.dirs=/tmp"}, "one line") for end in "\n\r\0"),
    *(({"config": {key: "1"}}, "of config must have") for key in ("log.dirs=/tmp", " log.dirs", "LOG.DIRS", "")),
    ({"config": {"a\nlog.dirs": "1"}}, "spec.config"),
    ({PASSWORD: "${dir:/etc/fluxmq/mounts/mine:password}"}, ACCEPTED),
    *(({PASSWORD: value}, "can use a provider only as") for value in (
        "${env:HOME}", "${dir:/etc/fluxmq/secrets:admin-password}", "${dir:/etc/fluxmq/mounts/../secrets:a}",
        "${dir:/etc/fluxmq/mounts/a:b}${env:HOME}")),
    ({f"config/remote.log.storage.s3.{key}": "${dir:/etc/fluxmq/mounts/bucket:key}"
      for key in ("access.key.id", "secret.access.key")}, ACCEPTED),
    ({"config/log.retention.ms": "${dir:/etc/fluxmq/mounts/a:b}"}, "log.retention.ms in config cannot use"),
    ({"config/sasl.enabled.mechanisms": "SCRAM-SHA-512,OAUTHBEARER"}, ACCEPTED),
    ({"config/sasl.enabled.mechanisms": "OAUTHBEARER"}, "must include SCRAM-SHA-512"),
    ({"config/listener.name.external.sasl.enabled.mechanisms": "PLAIN"}, "cannot include PLAIN"),

    ({"pools": []}, "spec.pools"),
    ({"pools/1/name": "a"}, "Duplicate"),
    ({"pools/1/name": "b-1"}, "spec.pools[1].name"),
    ({"pools/1/name": "b" * 16}, "spec.pools[1].name"),
    ({"pools/1/firstId": 3}, ACCEPTED),
    ({"pools/1/firstId": 2}, "overlap"),
    ({"pools/1/firstId": None, "pools/1/replicas": 0}, "overlap"),
    *(({"pools/0/voters": voters}, "voters of all pools") for voters in (None, 2)),
    ({"pools/0/roles": ["broker"]}, "needs controller"),
    ({"pools/0/roles": ["controller"]}, ACCEPTED),
    ({"pools/0/roles": ["controller"], "pools/0/replicas": 4}, "replicas must equal voters"),
    ({"pools/0/roles": ["controller"], "pools/1/replicas": 0}, "role broker"),
    *(({"pools/0/zone": zone}, "zone must") for zone in ("a\nlog.dirs=/tmp", "$(HOME)")),
    *(({"pools/0/storage/size": size}, "storage.size") for size in (100, "100", "100m", "0Gi", "1GB", "1e1.5")),
    ({"pools/0/storage/storageClass": "Fast"}, "storageClass must"),
    ({"pools/0/resources": {"requests": {"cpu": "500m", "memory": "1.5Gi"}, "limits": {"cpu": 2}}}, ACCEPTED),
    *(({f"pools/0/resources/{kind}/{name}": amount}, f"{kind}.{name}") for kind in ("requests", "limits")
      for name, amount in (("cpu", -1), ("cpu", "1e1.5"), ("memory", "512m"))),
    ({POD: {"labels": {"example.com/team": "a"}, "tolerations": [{"operator": "Exists"}]}}, ACCEPTED),
    *(({f"{POD}/labels": {key: "1"}}, f"cannot set {key}")
      for key in ("fluxmq.io/cluster", "apps.kubernetes.io/pod-index", "app.kubernetes.io/managed-by")),
    ({f"{POD}/annotations": {"fluxmq.io/revision": "1"}}, "annotations cannot"),
    *(({f"{POD}/{field}": {"a b": ""}}, f"{field} has a key") for field in ("labels", "annotations", "nodeSelector")),
    *(({f"{POD}/{field}": "A"}, f"{field} must") for field in ("serviceAccountName", "priorityClassName")),
    ({f"{POD}/secretMounts": ["../secrets"]}, "secretMounts must"),
    ({f"{POD}/topologySpreadConstraints": [{"maxSkew": 2**31, "topologyKey": "a", "whenUnsatisfiable": "a"}]},
     "maxSkew"),
    ({f"{POD}/topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "a", "whenUnsatisfiable": "DoNotSchedule"}]},
     ACCEPTED),
    ({f"{POD}/securityContext/runAsUser": 2**63}, "runAsUser"),

    ({"tls": {"enabled": False, "existingSecret": "mine"}}, "TLS is off"),
    ({"tls/existingSecret": ""}, "existingSecret must"),
    *(({"tls/certificateLifetime": time}, ACCEPTED) for time in ("60s", "2160h0m0s")),
    *(({"tls/certificateLifetime": time}, "certificateLifetime must") for time in ("59s", "90d", "99999h")),
    ({"sasl/superUsers": ["User:CN=alice, O=example"]}, ACCEPTED),
    *(({"sasl/superUsers": [user]}, "superUsers must") for user in ("a", "User:a;User:b", "User:a\n", "User:${env:A}")),
    ({"sasl": {"enabled": False, "superUsers": ["User:a"]}}, "SASL is off"),
    ({"external": EXTERNAL, "external/sourceRanges": ["192.0.2.0/24", "2001:db8::/32"]}, ACCEPTED),
    ({"external": EXTERNAL, "sasl/enabled": False}, "allowWithoutSasl"),
    ({"external": EXTERNAL, "sasl/enabled": False, "external/allowWithoutSasl": True}, ACCEPTED),
    ({"external": EXTERNAL, "external/host": "example.com"}, "must contain {id}"),
    ({"external": EXTERNAL, "external/type": "NodePort", "external/nodePort": 65433}, "external.nodePort plus"),
    ({"external": {"enabled": True, "type": "NodePort"}}, "external.host is required"),
    ({"external": {"enabled": True, "type": "NodePort"}, "tls/enabled": False}, ACCEPTED),
    ({"external": {"type": "NodePort", "sourceRanges": ["192.0.2.0/24"]}}, "no effect"),
    *(({f"external/{field}": "a:1,OTHER://b"}, f"{field} must") for field in ("host", "bootstrapHost")),
    ({"external/sourceRanges": ["192.0.2.1"]}, "sourceRanges must"),
    ({"external/annotations": {"a b": ""}}, "spec.external.annotations"),
]

# Each of these is refused both as an edit of SPEC and as the way back, which removes the field or its parent.
FIXED = [
    ({"tls/enabled": False}, "tls.enabled cannot change"),
    ({"sasl/enabled": False}, "sasl.enabled cannot change"),
    ({"tls/existingSecret": "mine"}, "existingSecret cannot"),
    ({"clusterDomain": "example.com"}, "clusterDomain cannot change"),
    ({"pools/0/firstId": 10}, "firstId cannot change"),
    ({"pools/0/voters": 1}, "voters cannot change"),
    ({"pools/0/roles": ["controller"]}, "roles cannot change"),
    ({"pools/0/zone": "a"}, "zone cannot change"),
    ({"pools": [BROKERS, VOTERS], "pools/0/zone": "a"}, "zone cannot change"),
    ({"pools/0/storage/storageClass": "fast"}, "storageClass cannot change"),
    ({"pools/1/name": "c"}, "cannot be renamed"),
    ({"pools/0/name": "c", "pools/0/firstId": 10}, "with voters cannot be removed"),
]

# Each row has the edit that gives the stored resource, the one that gives the new resource, and words of the refusal.
# The status of the stored resource has the feature level 5.
UPDATES = [
    *(({}, edit, words) for edit, words in FIXED),
    *((edit, {}, words) for edit, words in FIXED),
    (LARGEST, {**LARGEST, "pools/1/replicas": 1}, ACCEPTED),
    ({}, {"image": "fluxmq:next", "external": EXTERNAL, "tls/enabled": True, "pools/0/firstId": None}, ACCEPTED),
    ({}, {"pools": [BROKERS, VOTERS], "pools/1/roles": ["controller", "broker"]}, ACCEPTED),
    ({}, {"pools": [VOTERS]}, ACCEPTED),
    ({}, {"pools/0/replicas": 100, "pools/1/replicas": 0}, ACCEPTED),
    ({}, {"pools/1/name": "c", "pools/1/firstId": 200}, ACCEPTED),
    ({}, {"pools/0/replicas": 2}, "replicas cannot be less than voters"),
    ({}, {"pools": [VOTERS], "pools/0/replicas": 101}, "take over"),
    ({}, {"pools": [VOTERS, pool("c", firstId=200, voters=2)]}, "new pool cannot have voters"),
    *(({}, {"pools/0/storage/size": size}, ACCEPTED) for size in ("1024Mi", "1.5Gi", "1T")),
    *(({}, {"pools/0/storage/size": size}, "size cannot be lowered") for size in ("1023Mi", "1G")),
    ({}, {"featureLevel": 4}, "featureLevel cannot be lower"),
    ({"featureLevel": 99}, {"featureLevel": 5}, ACCEPTED),
    ({"featureLevel": 5}, {}, ACCEPTED),
    ({"featureLevel": 4}, {"featureLevel": 4, "paused": True}, ACCEPTED),
]


def resource(edit, **metadata):
    spec = copy.deepcopy(SPEC)
    for path, value in edit.items():
        *parents, field = path.split("/")
        parent = spec
        for name in parents:
            parent = parent[int(name)] if isinstance(parent, list) else parent.setdefault(name, {})
        parent[field] = copy.deepcopy(value)
        if value is None:
            del parent[field]
    return {"apiVersion": API_VERSION, "kind": "FluxmqCluster", "metadata": {"name": "main", **metadata}, "spec": spec}


def reserved_keys():
    """The operator has its own list, because the installed definitions can be older than it."""
    table = re.search(r"var reservedKeys = (.*?)\n}", (OPERATOR / "render/validate.go").read_text(), re.S)[1]
    return re.findall(r'"(.+?)"', table.replace("*", "location"))


def rule_messages(schema):
    """Yields the message of each rule. In some, %s stands for a key."""
    for rule in schema.get("x-kubernetes-validations", []):
        yield rule.get("message") or rule["messageExpression"].split("'")[1]
    for child in (*schema.get("properties", {}).values(), schema.get("items"), schema.get("additionalProperties")):
        yield from rule_messages(child) if child else ()


class Attempts:
    def __init__(self, plane):
        self.plane, self.refusals = plane, ""

    def expect(self, method, path, body, words, what):
        status, text = self.plane.request(method, f"{path}?dryRun=All&fieldValidation=Strict", body)
        message = json.loads(text).get("message", "")
        self.refusals += message + "\n"
        if words is ACCEPTED:
            check(status < 300, f"accepted: {what:.150}", message[:1000])
        else:
            check(status in (400, 422) and words in message and "evaluating rule" not in message,
                  f"refused: {what:.150}", f"{status} {message:.1000}")

    def create(self, edit, words, name="main"):
        self.expect("POST", CLUSTERS, resource(edit, name=name), words, f"{name} with {edit}")

    def update(self, before, after, words):
        self.plane.call("POST", CLUSTERS, resource(before))
        stored = self.plane.call("PATCH", f"{CLUSTERS}/main/status", {"status": {"featureLevel": 5}})
        body = resource(after, resourceVersion=stored["metadata"]["resourceVersion"])
        self.expect("PUT", f"{CLUSTERS}/main", body, words, f"from {before} to {after}")
        self.plane.call("DELETE", f"{CLUSTERS}/main")


@pytest.fixture
def plane(tmp_path):
    programs = find_programs()
    namespaces.enter(["net"])
    with contextlib.closing(ControlPlane(programs, tmp_path)) as started:
        done = started.run("kubectl", "apply", "-f", OPERATOR / "chart/crds")
        assert done.returncode == 0, done.stderr
        patiently(lambda: started.find(CLUSTERS), what="the API server serves clusters")
        yield started


def test_rules(plane):
    attempts = Attempts(plane)
    for name, words in NAMES:
        attempts.create({}, words, name)
    for edit, words in CREATIONS:
        attempts.create(edit, words)
    for key in reserved_keys():
        attempts.create({f"config/{key}": "1"}, f"config cannot set {key},")
    for row in UPDATES:
        attempts.update(*row)
    messages = set(rule_messages(plane.find(DEFINITION)["spec"]["versions"][0]["schema"]["openAPIV3Schema"]))
    unseen = [text for text in messages if not re.search(re.escape(text).replace("%s", r"\S*"), attempts.refusals)]
    check(messages and not unseen, f"each of the rules' {len(messages)} messages was given", unseen)
