"""What a fluxmq binary says about itself: its APIs, features, metrics and subcommands."""

import json
import re
import subprocess
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from tests.cluster.tier.mock_store import MockStore
from tests.cluster.tier.tiered_cluster import STATIC_KEYS, store_properties
from tests.support.harness import oauth_provider
from tests.support.harness.wire import kafka as kafka_wire
from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.certificates import Authority

ROOT = Path(__file__).resolve().parents[2]


@dataclass
class Product:
    apis: dict[int, tuple[int, int]]  # API key -> lowest and highest version
    features: set[str]
    metrics: dict[str, tuple[str, str]]  # name -> type and help text
    summaries: dict[str, str]  # command -> its line in fluxmq --help
    helps: dict[str, dict[str, str]]  # "topic" -> the --help of "topic", "topic create" and so on

    @property
    def commands(self):
        """Maps each command to its whole help, with that of its subcommands."""
        return {name: "".join(helps.values()) for name, helps in self.helps.items()}


def output(*command):
    return subprocess.check_output(command, text=True)


def command_helps(binary, command):
    """The help of a command, and that of each of its subcommands, by their names."""
    text = output(binary, command, "--help")
    subcommands = re.findall(rf"(?m)^(?:Usage:| {{6}}) fluxmq {command} ([a-z][a-z-]*)", text)
    return {command: text} | {f"{command} {name}": output(binary, command, name, "--help") for name in subcommands}


def oauth_listener(broker):
    key_set = Path(broker.dir, "keys.json")
    key_set.write_text(json.dumps({"keys": [oauth_provider.Key(broker.dir, "only").jwk]}))
    clients = f"PLAINTEXT://{broker.bootstrap},OAUTH://{broker.host}:{free_ports(1)[0]}"
    return {"listeners": f"{clients},CONTROLLER://{broker.host}:{broker.controller_port}",
            "advertised.listeners": clients,
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OAUTH:SASL_SSL",
            "sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": key_set.as_uri(),
            "sasl.oauthbearer.expected.issuer": "issuer", "sasl.oauthbearer.expected.audience": "kafka"}


def ask(binary):
    """Starts one node with TLS, SASL and a bucket. Its scrape describes every metric, also those without a series."""
    with MockStore() as store, Broker(fluxmq=binary, registry=True) as broker:
        authority = Authority(broker.dir)
        broker.properties = {"tls.enable": "true", **authority.issue("/CN=node", [broker.host]).properties()}
        broker.properties.update(oauth_listener(broker) | store_properties(store.url) | STATIC_KEYS)
        broker.properties["schema.registry.security.protocol"] = "SASL_SSL"
        broker.tls = authority.client()
        broker.start()
        with broker.connect() as connection:
            apis, supported, finalized = kafka_wire.api_versions_full(connection)
        with urllib.request.urlopen(f"http://127.0.0.1:{broker.metrics_port}/metrics") as response:
            scrape = response.read().decode()
    described = re.findall(r"(?m)^# HELP (\S+) (.*)\n# TYPE \S+ (\S+)$", scrape)
    summaries = dict(re.findall(r"(?m)^  ([a-z-]+)  +(\S.*)$", output(binary, "--help")))
    return Product(
        apis=apis,
        features={*supported, *finalized},
        metrics={name: (kind, text) for name, text, kind in described},
        summaries=summaries,
        helps={name: command_helps(binary, name) for name in summaries},
    )
