"""Kerberos with older clients, and with keytabs and tickets like those of Active Directory."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.cluster.security import kerberos_test
from tests.cluster.security.kerberos_test import REFUSED, SERVICE, attempt, kerberize, wait_logged
from tests.cluster.security.sasl_nodes import connect
from tests.support.harness.broker import Broker
from tests.support.harness.wire import gssapi
from tests.support.harness.wire import kafka as wire

pytestmark, kdc, node = kerberos_test.pytestmark, kerberos_test.kdc, kerberos_test.node
NO_HANDSHAKE = {"bare": True, "handshake": False}


def test_a_ticket_needs_no_handshake(node, kdc):
    kdc.kinit("alice")
    client = gssapi.Client(SERVICE, mutual=False)
    assert attempt(node.start(), client, **NO_HANDSHAKE) == "in"
    with connect(node) as conn:
        wire.api_versions(conn)
        gssapi.Client(SERVICE).login(conn, **NO_HANDSHAKE)
        assert wire.metadata(conn, []).brokers
    used = client.token
    for client.token in (used, used[:-9]):
        assert attempt(node, client, **NO_HANDSHAKE) == "closed"
    wait_logged(node, "the token is a replay")
    wait_logged(node, "not a valid Kerberos ticket")
    assert attempt(node, signs=False, **NO_HANDSHAKE) == "closed"


def test_a_ticket_does_not_enable_the_mechanism(node, kdc):
    node.properties["sasl.enabled.mechanisms"] = "SCRAM-SHA-256"
    kdc.kinit("alice")
    assert attempt(node.start(), **NO_HANDSHAKE) == "closed"
    wait_logged(node, "a frame is not a Kafka request")


def check_key_versions(node, kdc):
    def attempt_with(version):
        kdc.admin("modprinc", "-kvno", str(version), SERVICE)
        kdc.kinit("alice")
        return attempt(node)

    kdc.add("http/localhost")
    kdc.admin("ktadd", "-q", "-k", kdc.keytab(SERVICE), "http/localhost")
    node.start(timeout=240)
    assert [attempt_with(1), attempt_with(7)] == ["in", "in"]
    client = gssapi.Client(SERVICE, mutual=False)
    assert [attempt(node, client) == "in" for _ in range(2)] == [True, False]
    # Now the tickets name the listener's principal, but need the key of the keytab's other one.
    kdc.admin("delprinc", "-force", SERVICE)
    kdc.admin("renprinc", "-force", "http/localhost", SERVICE)
    assert attempt_with(7) == REFUSED


def test_the_key_counts_and_not_its_version(node, kdc):
    check_key_versions(node, kdc)


@pytest.mark.slow
@pytest.mark.kafka
def test_kafka_ignores_the_version_too(kafka, kdc):
    with kerberize(Broker(kafka=kafka), kdc) as broker:
        check_key_versions(broker, kdc)


def test_a_burst_with_one_large_ticket(node, kdc):
    """The KDC's indicators stand in for the groups of a user."""
    indicators = "".join(f"spake_preauth_indicator = {n:0900}\n" for n in range(53))
    kdc.config.write_text(kdc.config.read_text().replace("[realms]", "spake_preauth_groups = edwards25519\n[realms]")
                          .replace("database_name", indicators + "database_name"))
    kdc.stop()
    kdc.start()
    kdc.kinit("alice")
    node.start()
    clients = [gssapi.Client(SERVICE) for _ in range(40)]
    assert len(clients[0].token) > 48000
    with ThreadPoolExecutor(20) as pool:
        assert set(pool.map(lambda client: attempt(node, client), clients)) == {"in"}
    assert attempt(node, **NO_HANDSHAKE) == "in"
