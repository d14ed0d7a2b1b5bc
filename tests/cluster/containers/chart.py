"""Clusters that helm installs and that the real StatefulSet controller updates, under load."""

import subprocess
import time

from tests.cluster.containers.network import HOST
from tests.cluster.containers.release import Release
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import sasl as sasl_wire
from tests.support.harness.certificates import Authority
from tests.support.harness.checks import check

HELD_SECONDS = 8  # four periods of the readiness probe
TOO_MANY_REQUESTS = 429
INVALID_REPLICATION_FACTOR = 38


def check_refused(release, words, what, **changes):
    done = release.try_upgrade(**changes)
    check(done.returncode and words in done.stderr, what, done.stderr)


def check_notes(release, notes):
    """Runs the command that helm has printed."""
    words = notes.replace("\\\n", "").partition(" -- ")[2].partition("\n")[0].split()
    release.wait(lambda: release.pod(0).container.execute(*words).returncode != 1)
    done = release.pod(0).container.execute(*words)
    check("all is well" in done.stdout, "the command in the chart's notes says that all is well", done)


def block_replication(release, pod, verb):
    subprocess.run([*release.kubelet.network.bridge.wrapper(pod.number), "ip", "rule", verb, "ipproto", "tcp", "dport",
                    "9091-9092", "unreachable"], check=True)


def roll(release, clients, meanwhile=lambda: None, only_if_changed=False, **changes):
    """Whenever a pod is stopped, asks the cluster itself whether the other nodes are in sync.

    With `only_if_changed`, an upgrade that keeps the pod template must stop no pod.
    """
    stops, ids = [], sorted(release.pods(), reverse=True)
    template = release.stateful_set()["spec"]["template"]
    release.kubelet.before_stop = lambda pod: stops.append((int(pod.name.rpartition("-")[2]), clients.outside_isr()))
    release.upgrade(**changes)
    meanwhile()
    release.wait_rolled_out()
    release.kubelet.before_stop = lambda pod: None
    if only_if_changed and release.stateful_set()["spec"]["template"] == template:
        ids = []
    check([i for i, _ in stops] == ids and all(behind <= {i} for i, behind in stops),
          "the update has stopped each pod once, and only while all others were in sync", stops)


def install_before_names_resolve(release):
    release.kubelet.publishes_names.clear()
    notes = release.upgrade()
    release.wait(lambda: all(release.pod(i) and release.pod(i).get("/live")[0] == 200 for i in range(3)))
    time.sleep(HELD_SECONDS)
    check(all(release.pod(i).get("/in-sync")[0] == 503 for i in range(3)), "without DNS, the pods live and wait")
    release.kubelet.publishes_names.set()
    release.wait_rolled_out()
    check(len({pod["spec"]["nodeName"] for pod in release.pods().values()}) == 3,
          "with DNS, they become ready without a restart, on three machines")
    check_notes(release, notes)


def roll_with_a_slow_node(release, clients):
    before, held = release.uids(), []

    def hold_node_1(pod):
        if pod.name.endswith("-1"):
            block_replication(release, pod, "add")
            held.append(pod)

    def meanwhile():
        release.wait(lambda: held and "outside the ISR" in held[0].get("/in-sync")[1])
        time.sleep(HELD_SECONDS)
        check(held[0].get("/ready")[0] == 200 and release.uids().get(0) == before[0],
              "while a restarted node serves but cannot catch up, the update waits")
        check(release.evict(0) == TOO_MANY_REQUESTS, "the disruption budget refuses an eviction")
        check_refused(release, "-1 is not ready", "helm refuses a further update", config={"num.partitions": 5})
        block_replication(release, held[0], "del")

    release.kubelet.before_start = hold_node_1
    roll(release, clients, meanwhile, config={"num.partitions": 4})
    release.kubelet.before_start = lambda pod: None
    release.wait(lambda: release.evict(0) < 300)
    done = release.pod(0).container.execute("fluxmq", *release.pod(0).spec["containers"][0]["args"], "--print-config")
    check("\nnum.partitions=4 " in done.stdout, "afterwards evictions are allowed, and the new value is used", done)


def lose_volume(release, clients, node):
    voters, old = clients.voters(), release.pod(node)
    for kind, name in (("pvc", f"data-{old.name}"), ("pod", old.name)):
        release.plane.run("kubectl", "-n", release.namespace, "delete", kind, name, "--wait=false").check_returncode()
    release.wait(lambda: release.pod(node) is not old)
    release.wait_rolled_out()
    check(release.pod(node).volumes["data"] != old.volumes["data"] and not clients.outside_isr(),
          f"pod {node} with an empty volume is ready only when it has its replicas again")
    release.wait(lambda: clients.voters().get(node, voters[node]) != voters[node])
    check(clients.voters().keys() == voters.keys(), "it votes under a new directory id, and no voter is missing")


def add_a_broker(release, clients, topic):
    before = release.uids()
    release.upgrade(replicas=4)
    release.wait_rolled_out()
    check(before.items() < release.uids().items(), "a fourth broker is added without restarting a pod")
    clients.ask(lambda conn: wire.alter_reassignments(conn, {(topic, 0): [3, 1, 2]}))
    release.wait(lambda: sorted(clients.partitions([topic])[topic, 0].isr) == [1, 2, 3])
    check(sorted(clients.voters()) == [0, 1, 2] and sorted(clients.nodes) == [0, 1, 2, 3],
          "it holds a replica and does not vote")


def check_plain(kubelet, tools):
    release = Release(kubelet, "plain", {"external": {"enabled": True, "type": "NodePort", "allowWithoutSasl": True}})
    install_before_names_resolve(release)
    outside = release.clients([(HOST, 30090)])
    addresses = {i: node.address for i, node in outside.nodes.items()}
    check(addresses == {i: (HOST, 30091 + i) for i in range(3)}, "each node advertises its node port", addresses)
    clients = release.clients()
    load = clients.start_load(tools, "plain")
    roll_with_a_slow_node(release, clients)
    lose_volume(release, clients, 0)
    add_a_broker(release, clients, "plain")
    check_refused(release, "remove node 3", "helm refuses to remove a broker that is not decommissioned", replicas=3)
    check_refused(release, "voters cannot change", "helm refuses other voters", voters=1)
    check_refused(release, "sasl.enabled cannot change", "helm refuses to turn SASL on", sasl={"enabled": True})
    done = release.pod(0).container.execute("fluxmq", "node", "decommission", "3", "--yes")
    check(done.returncode == 0, "a command in a pod decommissions the broker", done)
    release.upgrade(replicas=3, decommissioned=[3])
    release.wait_rolled_out()
    outside.check_load(load)
    before = release.uids()
    release.upgrade(updateStrategy="OnDelete", config={"num.partitions": 5})
    check(release.uids() == before, "the strategy can change to OnDelete")
    release.uninstall()
    release.upgrade()
    release.wait_rolled_out()
    check(("plain", 0) in clients.partitions(), "a new installation finds the topics on the kept volumes")
    release.uninstall()


def check_secured(kubelet, tools):
    release = Release(kubelet, "secured", {
        "tls": {"enabled": True}, "sasl": {"enabled": True},
        "external": {"enabled": True, "host": "kafka-{id}.example.test", "bootstrapHost": "kafka.example.test"}})
    kubelet.aliases = {f"kafka{suffix}.example.test": f"{release.name}-external{suffix}.secured.svc.cluster.local"
                       for suffix in ("", "-0", "-1", "-2", "-3")}
    notes = release.upgrade()
    release.wait_rolled_out()
    check_notes(release, notes)
    authority, password = kubelet.directory / "ca.crt", release.secret(f"{release.name}-credentials", "admin-password")
    authority.write_text(release.secret(f"{release.name}-tls", "ca.crt"))
    clients = release.clients([("kafka.example.test", 9094)], authority, password)
    load = clients.start_load(tools, "secured")
    try:
        refusal = release.clients(None, authority, "wrong").partitions()
    except sasl_wire.Refused as refused:
        refusal = refused
    check(isinstance(refusal, sasl_wire.Refused), "a wrong password is refused", refusal)
    check(not (release.pod(0).volumes["tls"] / "ca.key").exists(), "the authority's key is not in the pod")
    add_a_broker(release, clients, "secured")
    roll(release, clients, image={"tag": "next"})
    lose_volume(release, clients, 2)
    clients.check_load(load)
    release.uninstall()


def check_single(kubelet, tools):
    """One node with the user's own Secrets."""
    release = Release(kubelet, "single", {"replicas": 1, "voters": 1, "existingSecret": "own",
                                          "image": {"tag": "0.4.0"},
                                          "sasl": {"enabled": True}, "tls": {"enabled": True, "existingSecret": "own"}})
    authority, password = Authority(kubelet.directory), "p4ss/w+rd=="
    node = authority.issue("/CN=node", [f"*.{release.internal_addresses()[1][0]}", release.internal_addresses()[0][0]])
    kubelet.plane.call("POST", f"{release.path}/secrets", {"metadata": {"name": "own"}, "stringData": {
        "cluster-secret": "a secret of the test's own", "node-password": "another", "admin-password": password,
        "tls.crt": node.certificate.read_text(), "tls.key": node.key.read_text(),
        "ca.crt": authority.certificate.read_text()}})
    release.upgrade()
    release.wait_rolled_out()
    clients = release.clients(release.internal_addresses()[:1], authority.certificate, password)
    clients.check_load(clients.start_load(tools, "single", replication_factor=1))
    release.uninstall()


def check_one_voter(kubelet, _tools):
    release = Release(kubelet, "voter", {"voters": 1, "replicas": 2})
    kubelet.kept_down = {f"{release.name}-1"}
    release.upgrade()
    release.wait(lambda: release.pod(0) and release.pod(0).get("/ready")[0] == 200)
    clients, topics = release.clients(), [wire.Topic("early", 1, None, -1)]
    result = clients.ask(lambda conn: wire.create_topics(conn, topics, check=False))["early"]
    check(result[0] == INVALID_REPLICATION_FACTOR, "while a broker is missing, no topic gets a single replica", result)

    old = release.pod(0)
    release.kubectl("delete", f"pvc/data-{old.name}", f"pod/{old.name}", "--wait=false").check_returncode()
    release.wait(lambda: release.pod(0) is not old and release.pod(0).get("/live")[0] == 200)
    time.sleep(HELD_SECONDS)  # By default, it would form a cluster after 2.5 seconds.
    check(release.pod(0).get("/ready")[0] == 503, "with an empty volume, the only voter forms no second cluster")

    kubelet.kept_down = set()
    release.uninstall()
    release.kubectl("delete", "pvc", "--all").check_returncode()
    release.upgrade()
    release.wait_rolled_out()
    clients.ask(lambda conn: wire.create_topics(conn, topics))
    check(release.has_formed() and len(release.wait(clients.partitions)["early", 0].replicas) == 2,
          "without the claims, a new installation forms a cluster, and a topic gets both replicas")
    release.uninstall()
