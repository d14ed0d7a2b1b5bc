"""A successful SaslAuthenticate looks as it does in Kafka, which is all that most clients were tested with."""

from tests.support.harness.wire import acls, sasl
from tests.support.harness.wire import kafka as wire


def test_the_error_message_is_empty_and_not_null(fluxmq):
    with acls.SecuredBroker(["alice"], fluxmq=fluxmq).start() as broker:
        for version in range(3):
            with wire.Connection(broker.host, broker.users_port) as conn:
                sasl.handshake(conn, "PLAIN")
                assert sasl.authenticate(conn, f"\0alice\0{acls.PASSWORD}".encode(), version) == (0, "", b"", 0)
