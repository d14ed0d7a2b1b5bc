"""Without a trust store, a command trusts the system's authorities, wherever the distribution keeps them."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.harness.broker import Broker
from tests.support.harness.certificates import Authority, openssl

pytestmark = pytest.mark.namespaces("mount")


def hide(folder):
    subprocess.run(["mount", "-t", "tmpfs", "none", folder], check=True)


def trust_as(system, certificate):
    if system == "Red Hat":
        place = Path("/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem")
    else:
        place = Path("/etc/ssl/certs", openssl("x509", "-hash", "-noout", "-in", certificate).strip() + ".0")
    place.parent.mkdir(parents=True)
    shutil.copy(certificate, place)
    if system == "Debian":
        Path("/usr/lib/ssl/certs").symlink_to(place.parent)


@pytest.mark.parametrize("system", ["Debian", "Red Hat", "SUSE"])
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
        trust_as(system, authority.certificate)
        assert list_topics().returncode == 0
        assert "certificate" in list_topics(SSL_CERT_DIR=str(tmp_path)).stderr
