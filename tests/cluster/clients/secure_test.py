"""The client matrix over TLS, mutual TLS and each SASL mechanism.

    ./dev test clients/secure [--whole] [--clients a,b]

Every client produces and reads back in each of the six ways. With --whole, it also runs in each way the scenarios of
scenarios.py that need no proxy, and a consumer group, while its SASL sessions expire every few seconds.

A client program reads its settings from the JSON file that MATRIX_SECURITY names, whenever it makes a client object.
"""

import concurrent.futures
import json
from pathlib import Path

import pytest

from tests.cluster.clients import groups, scenarios
from tests.runner.options import Option, sizes
from tests.support.harness import broker as brokers
from tests.support.harness import certificates, oauth_provider, toolchains
from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import sasl

OPTIONS = {"whole": Option(False, "all scenarios, which takes minutes"),
           "clients": Option(",".join(toolchains.CLIENTS), "names, separated by commas"),
           "work": Option(None, "keep the clients' files and logs in this directory")}
USER, PASSWORD = "alice", "a-password"
LISTENERS = {"SSL": "SSL", "MTLS": "SSL", "SASL": "SASL_SSL"}
WAYS = ["SSL", "MTLS", *sasl.MODULES]
# These do not re-authenticate (KIP-368), so their sessions must not expire. librdkafka does from 2.2.0 on.
NEEDS_LONG_SESSIONS = {"librdkafka", "aiokafka", "kafka-go"}
SESSION_MS = 5000
RENEWALS = 'kafka_server_socket_server_metrics_successful_reauthentication_total{listener="SHORT"}'


class Setup:
    """One broker with a listener for each way, and one more whose SASL sessions are short."""

    def __init__(self, broker, work, provider):
        self.broker, self.provider = broker, provider
        self.authority = certificates.Authority(work)
        self.identity = self.authority.issue("/CN=" + USER)
        self.token = provider.token(USER)
        provider.clients = {USER: PASSWORD}
        protocols = {**LISTENERS, "SHORT": "SASL_SSL"}
        self.addresses = {name: f"{broker.host}:{port}"
                          for name, port in zip(protocols, brokers.free_ports(len(protocols)), strict=True)}
        listeners = ",".join(f"{name}://{at}" for name, at in {"PLAINTEXT": broker.bootstrap, **self.addresses}.items())
        broker.properties = {
            "listeners": f"{listeners},CONTROLLER://{broker.host}:{broker.controller_port}",
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT," + ",".join(
                f"{name}:{protocol}" for name, protocol in protocols.items()),
            "listener.name.mtls.ssl.client.auth": "required",
            "sasl.enabled.mechanisms": ",".join(sasl.MODULES),
            "listener.name.sasl.plain.sasl.jaas.config": sasl.jaas("PLAIN", user_alice=PASSWORD),
            "listener.name.short.plain.sasl.jaas.config": sasl.jaas("PLAIN", user_alice=PASSWORD),
            "listener.name.short.connections.max.reauth.ms": SESSION_MS,
            "group.initial.rebalance.delay.ms": 0, "audit.log": "off",
            "group.consumer.min.heartbeat.interval.ms": 500, "group.consumer.heartbeat.interval.ms": 500,
            **self.authority.issue("/CN=node", [broker.host]).properties(), **provider.properties()}
        broker.start()
        with broker.connect() as conn:
            for mechanism in sasl.SCRAM:
                if sasl.alter_users(conn, [sasl.credential(USER, mechanism, PASSWORD)])[USER][0]:
                    raise SystemExit("the SCRAM user cannot be created")

    def settings(self, way):
        """What the client programs read: the facts, and the same as properties of Java and of librdkafka."""
        protocol = "SASL_SSL" if way in sasl.MODULES else "SSL"
        java = {"security.protocol": protocol, **self.authority.properties()}
        rdkafka = {"security.protocol": protocol, "ssl.ca.location": self.authority.certificate}
        s = {"authority": self.authority.certificate, "java": java, "librdkafka": rdkafka}
        if way == "MTLS":
            s["identity"] = self.identity.store
            java.update(self.identity.properties())
            rdkafka.update({"ssl.certificate.location": self.identity.certificate,
                            "ssl.key.location": self.identity.key})
        elif way in sasl.MODULES:
            s.update(mechanism=way, user=USER, password=PASSWORD)
            java.update({"sasl.mechanism": way, "sasl.jaas.config": sasl.jaas(way, username=USER, password=PASSWORD)})
            rdkafka.update({"sasl.mechanism": way, "sasl.username": USER, "sasl.password": PASSWORD})
        if way == "OAUTHBEARER":
            endpoint = {"sasl.oauthbearer.token.endpoint.url": self.provider.token_url}
            java.update(endpoint)
            java["sasl.jaas.config"] = sasl.jaas(way, clientId=USER, clientSecret=PASSWORD)
            java["sasl.login.callback.handler.class"] = sasl.SECURITY + "oauthbearer.OAuthBearerLoginCallbackHandler"
            s["token"] = self.token
            s["librdkafka_oidc"] = {"sasl.oauthbearer.method": "oidc", "sasl.oauthbearer.client.id": USER,
                                    "sasl.oauthbearer.client.secret": PASSWORD, **endpoint}
        return s


def round_trip(c, setup, way):
    topic = f"{c.name}-{way}"
    with setup.broker.connect() as conn:
        wire.create_topics(conn, [wire.Topic(topic, scenarios.PARTITIONS)])
    c.keep(topic, c.produce(topic, c.plan(topic, 60)))


def codec(c, name):
    topic = c.create(name)
    c.keep(topic, c.produce(topic, c.plan(topic, scenarios.RECORDS_PER_CODEC), compression=name))


def all_scenarios(c, way):
    c.driver.stop()  # its admin client is of the way before
    for body in (scenarios.administration, scenarios.large, scenarios.append_time):
        if body.__name__.replace("_", " ") not in c.cannot:
            c.scenario(f"{way}: {body.__name__}", body)
    for name in scenarios.CODECS:
        c.scenario(f"{way}: {name}", codec, name)
    if c.name in scenarios.GROUPS:
        c.scenario(f"{way}: group", scenarios.group, scenarios.GROUPS[c.name][-1], groups.STEPS[:3])


def all_ways(setup, work, name, argv, whole):
    path = Path(work, f"{name}.json")
    allowed = "JDK_JAVA_OPTIONS=-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + setup.provider.token_url
    c = scenarios.Client(name, scenarios.Run(setup.addresses["SSL"], work),
                         ["env", f"MATRIX_SECURITY={path}", allowed, *argv])
    for way in WAYS:
        listener = way if way in LISTENERS else "SHORT" if whole and name not in NEEDS_LONG_SESSIONS else "SASL"
        path.write_text(json.dumps(setup.settings(way), default=str))
        c.run.bootstrap = c.driver.bootstrap = setup.addresses[listener]
        c.run.prefix = way
        c.driver.allow(2 * scenarios.CLIENT_SECONDS_MAX)
        if c.version == "unknown":
            scenarios.greet(c)
        c.scenario(way, round_trip, setup, way)
        if whole and way not in c.cannot:
            all_scenarios(c, way)
    c.driver.stop()
    c.cannot = {}  # matrix_test.py reports these
    return c


@pytest.mark.heavy
@sizes(quick={"clients": ",".join(toolchains.QUICK_CLIENTS)},
       short={"clients": ",".join(name for name in toolchains.CLIENTS
                                  if name not in ("java-4.1.1", *toolchains.QUICK_CLIENTS))},
       long={"whole": True})
def test_every_client_in_every_way(options, tmp_path):
    ready, temporary = scenarios.prepare(options.clients), str(tmp_path)
    with (oauth_provider.Provider(temporary, "RS256") as provider, brokers.Broker(fluxmq=options.fluxmq) as broker,
          concurrent.futures.ThreadPoolExecutor(3) as pool):
        setup = Setup(broker, temporary, provider)
        clients = list(pool.map(
            lambda name: all_ways(setup, options.work or temporary, name, ready[name], options.whole), ready))
        print(f"{broker.metric(RENEWALS):.0f} SASL sessions were renewed")
        if any(c.failures for c in clients):
            print(broker.log_tail())
        scenarios.report(clients)
