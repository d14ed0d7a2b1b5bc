"""A second listener of the counted node, which uses TLS."""

import ssl
from pathlib import Path

from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.certificates import Authority
from tests.support.harness.wire import kafka as wire


def add(node: Broker, folder: Path) -> None:
    clients = f"PLAINTEXT://{node.bootstrap},SSL://{node.host}:{free_ports(1)[0]}"
    node.properties |= Authority(folder).issue("/CN=node", [node.host]).properties() | {
        "listeners": f"{clients},CONTROLLER://{node.host}:{node.controller_port}",
        "advertised.listeners": clients,
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL",
    }


def connect(node: Broker, timeout: float) -> wire.Connection:
    port = int(node.properties["advertised.listeners"].rpartition(":")[2])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(node.properties["ssl.truststore.location"])
    return wire.Connection(node.host, port, timeout=timeout, tls=context)
