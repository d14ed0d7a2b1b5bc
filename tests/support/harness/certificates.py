"""Certificate authorities for tests, made by the openssl command.

    ca = Authority(directory)
    server = ca.issue("/CN=node", hosts=["127.0.0.1"])
    broker = Broker(fluxmq=binary, properties=server.properties())      # with an SSL listener
    conn = wire.Connection(host, port, tls=ca.client(ca.issue("/CN=alice")))

Identity.properties() works for brokers of both kinds and for Java clients.
"""

import itertools
import os
import ssl
import subprocess
from pathlib import Path

P256 = ("-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256")
RSA = ("-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048")
_serials = itertools.count(1)


def openssl(*words, text=None):
    done = subprocess.run(["openssl", *map(str, words)], input=text, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"openssl {words[0]}: {done.stderr}")
    return done.stdout


def replace(path, text):
    """Changes a file in one step, so that a node never reads half of it."""
    Path(f"{path}.new").write_text(text)
    os.replace(f"{path}.new", path)


class Identity:
    """The paths `key` and `certificate`, and `store` with both in one PEM file."""

    def __init__(self, directory, kind):
        self.serial = next(_serials)
        self.key, self.certificate, self.store = (
            Path(directory, f"{self.serial}.{suffix}") for suffix in ("key", "crt", "pem"))
        self.authority = None
        openssl("genpkey", *kind, "-out", self.key)

    def properties(self):
        return {"ssl.keystore.type": "PEM", "ssl.keystore.location": self.store, **self.authority.properties()}


class Authority(Identity):
    def __init__(self, directory, subject="/CN=test authority", days=365):
        super().__init__(directory, P256)
        self.directory = directory
        openssl("req", "-x509", "-key", self.key, "-subj", subject, "-days", days, "-out", self.certificate,
                "-addext", "keyUsage=keyCertSign,cRLSign")

    def issue(self, subject, hosts=(), days=365, kind=P256, usage="serverAuth,clientAuth"):
        """With negative `days`, the certificate has expired."""
        new = Identity(self.directory, kind)
        new.authority = self
        names = ",".join(("IP:" if host[0].isdigit() else "DNS:") + host for host in hosts)
        request = openssl("req", "-new", "-key", new.key, "-utf8", "-multivalue-rdn", "-subj", subject,
                          "-addext", "extendedKeyUsage=" + usage,
                          *(["-addext", "subjectAltName=" + names] if names else []))
        openssl("x509", "-req", "-CA", self.certificate, "-CAkey", self.key, "-set_serial", new.serial, "-days", days,
                "-copy_extensions", "copy", "-out", new.certificate, text=request)
        new.store.write_text(new.key.read_text() + new.certificate.read_text())
        return new

    def properties(self):
        return {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.certificate}

    def client(self, identity=None):
        """An ssl.SSLContext that trusts this authority, and shows `identity` if a server asks."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.certificate)
        if identity:
            context.load_cert_chain(identity.store)
        return context
