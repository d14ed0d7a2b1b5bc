"""The release binary has the post-quantum key exchange of OpenSSL 3.5, and all that worked with 3.0."""

import socket
import ssl
import struct
import subprocess

import pytest

from tests.cluster.security.tls_nodes import CLIENT_TLS, HOSTS
from tests.support.harness.broker import Broker
from tests.support.harness.certificates import Authority, openssl

X25519, X25519MLKEM768 = 0x001D, 0x11EC
CLASSIC_GROUPS = "X25519 X448 P-256 P-384 P-521 ffdhe2048 ffdhe3072 ffdhe4096 ffdhe6144 ffdhe8192".split()
HANDSHAKE, KEY_SHARE = 22, 51


def sized(data):
    return struct.pack(">H", len(data)) + data


def chosen_group(node, *groups):
    """Offers the groups without a key, so the node names its choice in a HelloRetryRequest. None is a refusal."""
    extensions = {43: b"\x02\x03\x04", 10: sized(struct.pack(f">{len(groups)}H", *groups)),
                  13: sized(bytes.fromhex("04030804")), KEY_SHARE: sized(b"")}
    hello = (b"\x03\x03" + bytes(33) + sized(b"\x13\x01") + b"\x01\x00"
             + sized(b"".join(struct.pack(">H", kind) + sized(value) for kind, value in extensions.items())))
    with socket.create_connection((node.host, node.port)) as conn, conn.makefile("rb") as responses:
        conn.sendall(bytes([HANDSHAKE, 3, 1]) + sized(b"\x01\x00" + sized(hello)))
        header = responses.read(5)
        if header[:1] != bytes([HANDSHAKE]):
            return None
        retry = responses.read(int.from_bytes(header[3:]))
    return int.from_bytes(retry.rpartition(struct.pack(">HH", KEY_SHARE, 2))[2][:2])


@pytest.fixture
def node(fluxmq, tmp_path, monkeypatch):
    monkeypatch.setenv("OPENSSL_CONF", "/dev/null")  # The machine's file may name other groups.
    authority = Authority(tmp_path)
    with Broker(fluxmq=fluxmq, properties=authority.issue("/CN=node", hosts=HOSTS).properties() | CLIENT_TLS) as made:
        made.tls = authority.client()
        yield made


def test_the_post_quantum_exchange_is_preferred(node):
    node.start()
    assert chosen_group(node, X25519, X25519MLKEM768) == X25519MLKEM768
    assert chosen_group(node, X25519) == X25519


def test_each_classic_exchange_works(node):
    node.start()
    assert [group for group in CLASSIC_GROUPS if subprocess.run(
        ["openssl", "s_client", "-connect", node.bootstrap, "-tls1_3", "-groups", group], input=b"",
        capture_output=True, check=False).returncode != 0] == []


def test_the_configuration_of_openssl_can_choose_the_groups(node, tmp_path, monkeypatch):
    (tmp_path / "openssl.cnf").write_text(
        "openssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\nGroups = X25519\n")
    monkeypatch.setenv("OPENSSL_CONF", str(tmp_path / "openssl.cnf"))
    node.start()
    assert chosen_group(node, X25519MLKEM768) is None
    assert chosen_group(node, X25519MLKEM768, X25519) == X25519


def test_a_wrong_line_of_that_configuration_stops_no_node(node, tmp_path, monkeypatch):
    (tmp_path / "openssl.cnf").write_text(
        "config_diagnostics = 1\nopenssl_conf = a\n[a]\nssl_conf = b\n[b]\nsystem_default = c\n[c]\nUnknown = 1\n")
    monkeypatch.setenv("OPENSSL_CONF", str(tmp_path / "openssl.cnf"))
    assert chosen_group(node.start(), X25519) == X25519


@pytest.mark.parametrize("cipher", ["RC2-CBC", "RC2-40-CBC"])
def test_a_store_with_pbes2_and_rc2(node, tmp_path, cipher):
    key, certificate, store = (tmp_path / name for name in ("rc2.key", "rc2.crt", "rc2.p12"))
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-subj", "/CN=node",
            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate)
    openssl("pkcs12", "-export", "-legacy", "-keypbe", cipher, "-certpbe", cipher, "-inkey", key, "-in", certificate,
            "-passout", "pass:secret", "-out", store)
    node.properties = {name: value for name, value in node.properties.items() if not name.startswith("ssl.")}
    node.properties |= {"ssl.keystore.location": store, "ssl.keystore.password": "secret"}
    node.tls = ssl.create_default_context(cafile=certificate)
    assert chosen_group(node.start(), X25519) == X25519
