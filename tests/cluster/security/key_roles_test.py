"""Nodes verify each other with a key store that has one certificate for serving and one for connecting."""

import subprocess

import pytest

from tests.support.harness.certificates import Authority, openssl
from tests.support.harness.cluster import Cluster
from tests.support.harness.wire import kafka as wire

PASSWORD = "store-password"
WITH_KEYTOOL = [pytest.mark.slow, pytest.mark.kafka]


def store_of(directory, kind, identities):
    """Returns the properties of a key store with the keys of all `identities`."""
    store = directory / "keys"
    properties = {"ssl.keystore.type": kind, "ssl.keystore.location": store, "ssl.keymanager.algorithm": "PKIX"}
    if kind == "PEM":
        store.write_text("".join(identity.store.read_text() for identity in identities))
        return properties
    for identity in identities:
        one = directory / "one.p12"
        openssl("pkcs12", "-export", "-in", identity.store, "-name", identity.serial, "-out", one,
                "-passout", "pass:" + PASSWORD)
        subprocess.run(["keytool", "-importkeystore", "-srckeystore", one, "-srcstorepass", PASSWORD,
                        "-destkeystore", store, "-deststoretype", kind, "-deststorepass", PASSWORD], check=True)
    return {**properties, "ssl.keystore.password": PASSWORD}


@pytest.mark.parametrize(
    "kind", ["PEM", pytest.param("JKS", marks=WITH_KEYTOOL), pytest.param("PKCS12", marks=WITH_KEYTOOL)])
def test_nodes_replicate_with_one_certificate_for_each_role(fluxmq, tmp_path, kind):
    ca = Authority(tmp_path)
    server = ca.issue("/CN=server", ["127.0.0.1"], usage="serverAuth")
    client = ca.issue("/CN=client", usage="clientAuth")
    properties = {"listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:SSL", "ssl.client.auth": "required",
                  **ca.properties(), **store_of(tmp_path, kind, [server, client])}
    with Cluster(2, properties, fluxmq=fluxmq) as cluster:
        for node in cluster.nodes.values():
            node.tls = ca.client(client)
        cluster.start()
        cluster.create("t", replicas=[[1, 2]], configs={"min.insync.replicas": "2"})
        with cluster.nodes[1].connect() as conn:
            assert wire.produce(conn, "t", 0, wire.encode_batch([(None, b"value", ())])).base_offset == 0
        assert not any("WARN  tls: the " in node.log_since_start() for node in cluster.nodes.values())
