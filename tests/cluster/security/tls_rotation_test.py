"""Stores that change, and the restarts after it (docs/security/tls.md): only the current authority's peers get in."""

import stat
import urllib.request
from pathlib import Path

import pytest

from tests.cluster.security.tls_nodes import (
    BROKER_RESOURCE,
    CLIENT_TLS,
    HOSTS,
    INVALID_REQUEST,
    is_served,
    logged,
    served_serial,
    start_with,
)
from tests.support.harness.broker import Broker
from tests.support.harness.certificates import Authority, replace
from tests.support.harness.checks import check
from tests.support.harness.cluster import PATIENCE, Cluster
from tests.support.harness.wait import patiently
from tests.support.harness.wire import kafka as wire

TRUST, KEYS = "listener.name.{}.ssl.truststore.location", "listener.name.{}.ssl.keystore.location"
SET, DELETE = 0, 1
ALTER_CONFIGS = 33


def change(node, values, name=None):
    """IncrementalAlterConfigs of the broker. None deletes a key. Returns the error and its message."""
    w = wire.Writer(True).count(1).i8(BROKER_RESOURCE).string(name or str(node.properties.get("node.id", 1)))
    w.count(len(values))
    for key, value in values.items():
        w.string(key).i8(DELETE if value is None else SET).string(str(value)).tags()
    with node.connect() as conn:
        r = conn.call(wire.INCREMENTAL_ALTER_CONFIGS, 1, w.tags().boolean(False).tags().bytes())
        r.i32(), r.count()
        return r.i16(), r.string()


def remove_all(node):
    """AlterConfigs without a key. Returns the error."""
    w = wire.Writer(True).count(1).i8(BROKER_RESOURCE).string("1").count(0).tags().boolean(False).tags()
    with node.connect() as conn:
        r = conn.call(ALTER_CONFIGS, 2, w.bytes())
        r.i32(), r.count()
        return r.i16()


def bundle(directory, name, *authorities):
    path = Path(directory, name)
    replace(path, "".join(a.certificate.read_text() for a in authorities))
    return path


def saved_keys(node):
    return Path(node.log_dirs[0], "fluxmq-raft.tls")


def is_scraped(node, tls):
    try:
        with urllib.request.urlopen(f"https://127.0.0.1:{node.metrics_port}/live", context=tls, timeout=PATIENCE):
            return True
    except OSError:
        return False


def spellings(node, former, both, current):
    """No check waits, because a confirmed change is in force."""
    check(change(node, {TRUST.format("PLAINTEXT"): both})[0] == 0 and is_served(node, former),
          "a key is set with the listener's name in upper case")
    check(change(node, {TRUST.format("plaintext"): current})[0] == 0 and not is_served(node, former),
          "a change in lower case replaces it")
    check(change(node, {TRUST.format("PlainText"): None})[0] == 0 and is_served(node, former),
          "a third spelling deletes it")
    answer = change(node, {TRUST.format("PLAINTEXT"): both, TRUST.format("plaintext"): current})
    check(answer[0] == INVALID_REQUEST, "two spellings in one request are refused", answer)
    check(change(node, {TRUST.format("plaintext"): current}, name="01")[0] == 0 and not is_served(node, former),
          "a change of broker 01 applies to broker 1")


def restarts(node, former, current):
    def former_is_never_served():
        node.start(wait=False)
        served = []
        patiently(lambda: served.append(is_served(node, former) or is_scraped(node, former)) or node.answers(),
                  PATIENCE, 0)
        return not any(served) and not is_served(node, former)

    check(change(node, {TRUST.format("metrics"): current})[0] == 0, "HTTPS gets the new trust store too")
    node.kill()
    check(former_is_never_served(), "the removed authority stays out during a restart")
    check(saved_keys(node).exists() and stat.S_IMODE(saved_keys(node).stat().st_mode) == 0o600,
          "only the node's user can read the saved keys")
    node.stop()
    saved_keys(node).unlink(missing_ok=True)
    check(former_is_never_served() and is_scraped(node, node.tls), "it stays out without the saved keys too")
    node.stop()

    kept = current.rename(f"{current}.kept")
    for state in ("with", "without"):
        node.start(wait=False)
        patiently(lambda: node.ended() is not None, PATIENCE)
        check(node.ended() == 2 and logged(node, "dynamic configs of this broker"),
              f"a missing dynamic store stops the start, {state} the saved keys", node.log_tail())
        node.kill()
        saved_keys(node).unlink(missing_ok=True)
    kept.rename(current)
    node.start()


def test_one_node(fluxmq, tmp_path):
    old, new = Authority(tmp_path, "/CN=old", days=9), Authority(tmp_path, "/CN=new")
    own, former = new.issue("/CN=node", HOSTS), new.client(old.issue("/CN=former"))
    both, current = bundle(tmp_path, "both", old, new), bundle(tmp_path, "current", new)
    properties = {**CLIENT_TLS, **own.properties(), "ssl.truststore.location": both, "ssl.client.auth": "required",
                  "metrics.security.protocol": "SSL", "listener.name.metrics.ssl.client.auth": "required"}
    with Broker(fluxmq=fluxmq, properties=properties, workers=1) as node:
        start_with(node, new.client(new.issue("/CN=app")))
        check('"CN=old" in the trust store of listener PLAINTEXT expires in 9.0 days' in node.log_since_start(),
              "the node warns of the authority that expires first")
        spellings(node, former, both, current)
        restarts(node, former, current)

        kept = both.rename(f"{both}.kept")
        check(remove_all(node) == INVALID_REQUEST, "AlterConfigs cannot go back to a store that is missing")
        kept.rename(both)
        check(remove_all(node) == 0 and is_served(node, former), "it can go back to one that is there")
        replace(own.store, "damaged")
        logged(node, "keeps its current certificates")
        bundle(tmp_path, "both", new)
        check(patiently(lambda: not is_served(node, former), PATIENCE) and served_serial(node) == own.serial,
              "an authority can be removed while the key store is refused")
        check(node.stop() == 0, "the node stops cleanly", node.log_tail())


@pytest.mark.slow
def test_quorum(fluxmq, tmp_path):
    """Node 2 does not vote and has no controller listener. Only dynamic keys name the new authority."""
    old, new = Authority(tmp_path, "/CN=old"), Authority(tmp_path, "/CN=new")
    first, renewed = old.issue("/CN=node", HOSTS), new.issue("/CN=node", HOSTS)
    both = bundle(tmp_path, "both", old, new)
    properties = {**first.properties(), "listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:PLAINTEXT"}
    with Cluster(1, properties, fluxmq=fluxmq, workers=1) as cluster:
        voter, broker = cluster.nodes[1], cluster.add(2)
        voter.properties["ssl.client.auth"] = "required"
        broker.properties.update({"process.roles": "broker", "listeners": "PLAINTEXT://" + broker.bootstrap})
        cluster.start()
        for_servers = old.issue("/CN=node", HOSTS, usage="serverAuth")
        answers = [change(node, {KEYS.format("controller"): for_servers.store}) for node in (voter, broker)]
        check(all(error == INVALID_REQUEST and "clientAuth" in message for error, message in answers),
              "both nodes refuse a certificate without clientAuth", answers)

        for key, value in [(TRUST, both), (KEYS, renewed.store), (TRUST, new.certificate)]:
            answers = [change(node, {key.format("controller"): value}) for node in (voter, broker)]
            check([error for error, _ in answers] == [0, 0], "both nodes take a step of the rotation", answers)
        first.store.unlink()
        broker.kill()
        voter.kill()
        cluster.start()
        check(len(cluster.metadata([], by=2).brokers) == 2, "both rejoin, although their first key store is gone")

        # As after an upgrade from a release that saved no keys.
        broker.stop()
        saved_keys(broker).unlink()
        broker.properties.update({"ssl.keystore.location": renewed.store, "ssl.truststore.location": both})
        broker.start()
        check(len(logged(broker, "it starts again")) == 1, "a node that started with a removed authority starts again")
        check([broker.stop(), voter.stop()] == [0, 0], "the nodes stop cleanly")
