"""Gives a node a listener with every SASL mechanism, and logs in to it."""

from tests.support.harness import broker as brokers
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import sasl

PATIENCE = 60
# Every password here contains this, and so it must be in nothing that a node shows.
PLANTED = "plant3d"
ALICE, ADMIN, BOB = (f"{PLANTED}-{name}" for name in ("alice", "admin", "bob"))
VALIDATOR = sasl.SECURITY + "oauthbearer.OAuthBearerValidatorCallbackHandler"


def add_listener(broker, properties):
    """Gives a broker the SASL listener SECURE beside its plaintext one."""
    (broker.secure_port,) = brokers.free_ports(1)
    clients = f"PLAINTEXT://{broker.bootstrap},SECURE://{broker.host}:{broker.secure_port}"
    broker.properties.update({
        "listeners": f"{clients},CONTROLLER://{broker.host}:{broker.controller_port}",
        "advertised.listeners": clients,
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_PLAINTEXT",
        **properties})
    return broker


def all_mechanisms(provider):
    prefix = "listener.name.secure."
    return {
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        prefix + "plain.sasl.jaas.config": sasl.jaas("PLAIN", user_alice=ALICE, user_bob=BOB),
        prefix + "scram-sha-256.sasl.jaas.config": sasl.jaas("SCRAM-SHA-256"),
        prefix + "scram-sha-512.sasl.jaas.config": sasl.jaas("SCRAM-SHA-512"),
        prefix + "oauthbearer.sasl.jaas.config": sasl.jaas("OAUTHBEARER", unsecuredLoginStringClaim_sub="unused"),
        prefix + "oauthbearer.sasl.server.callback.handler.class": VALIDATOR,
        prefix + "plain.connections.max.reauth.ms": 3600_000,
        "connection.failed.authentication.delay.ms": 10,
        **provider.properties()}


def connect(broker):
    return wire.Connection(broker.host, broker.secure_port, timeout=PATIENCE)


def attempt(broker, *credentials, **options):
    """-> "in" if the login succeeds and the connection then serves; else how it was refused"""
    with connect(broker) as conn:
        try:
            sasl.login(conn, *credentials, **options)
            wire.metadata(conn, [])
        except sasl.Refused as refusal:
            return (*refusal.args, "closed" if sasl.is_closed(conn) else "open")
        except (wire.WireError, ConnectionError):
            return "closed"
    return "in"


def login_properties(mechanism, provider, password=ADMIN):
    """-> (the JAAS line, further keys)"""
    if mechanism != "OAUTHBEARER":
        return sasl.jaas(mechanism, username="admin", password=password, user_admin=ADMIN), {}
    return sasl.jaas(mechanism, clientId="admin", clientSecret=password), {
        "sasl.oauthbearer.token.endpoint.url": provider.token_url,
        "sasl.login.callback.handler.class": sasl.SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler"}
