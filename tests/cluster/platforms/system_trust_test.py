"""Without a trust store, a command trusts the system's authorities, wherever the distribution keeps them.

A system's OpenSSL configuration that cannot be used is an error, and no crash.
"""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.certificates import Authority, openssl

pytestmark = pytest.mark.namespaces("mount")

BUNDLES = {"Red Hat": "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
           "distroless": "/etc/ssl/certs/ca-certificates.crt"}


def hide(folder):
    subprocess.run(["mount", "-t", "tmpfs", "none", folder], check=True)


def trust_as(system, certificate):
    hashed = openssl("x509", "-hash", "-noout", "-in", certificate).strip() + ".0"
    place = Path(BUNDLES.get(system, f"/etc/ssl/certs/{hashed}"))
    place.parent.mkdir(parents=True)
    shutil.copy(certificate, place)
    if system == "Debian":
        Path("/usr/lib/ssl/certs").symlink_to(place.parent)


@pytest.mark.parametrize("system", ["Debian", "SUSE", *BUNDLES])
def test_system_authorities(fluxmq, tmp_path, system):
    authority = Authority(tmp_path)
    settings = tmp_path / "client.properties"
    settings.write_text("security.protocol=SSL\n")
    with Broker(fluxmq=fluxmq, properties=authority.issue("/CN=node", hosts=["127.0.0.1"]).properties()) as node:
        node.properties["listener.security.protocol.map"] = "CONTROLLER:PLAINTEXT,PLAINTEXT:SSL"
        node.tls = authority.client()
        node.start()
        hide("/etc")
        hide("/usr/lib/ssl")

        def list_topics(**environment):
            return subprocess.run([fluxmq, "topic", "list", "-b", node.bootstrap, "--command-config", settings],
                                  env=environment, capture_output=True, text=True, check=False)

        assert "certificate" in list_topics().stderr
        assert list_topics(SSL_CERT_FILE=str(authority.certificate)).returncode == 0
        trust_as(system, authority.certificate)
        assert list_topics().returncode == 0
        assert "certificate" in list_topics(SSL_CERT_DIR=str(tmp_path)).stderr


def test_unusable_openssl_configuration(fluxmq, tmp_path):
    (tmp_path / "fips.cnf").write_text("openssl_conf = a\n[a]\nalg_section = b\n[b]\ndefault_properties = fips=yes\n")
    (tmp_path / "client.properties").write_text("security.protocol=SSL\n")
    (port,) = free_ports(1)
    for words in (f"server --host 127.0.0.1 --port {port} --data-dir data",
                  f"topic list -b 127.0.0.1:{port} --command-config client.properties"):
        done = subprocess.run([fluxmq, *words.split()], env={"OPENSSL_CONF": "fips.cnf"}, cwd=tmp_path,
                              capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 2 and "OPENSSL_CONF" in done.stderr, done
