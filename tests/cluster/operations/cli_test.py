"""The command line: what starts, what is refused, with which exit code and sentence.

0 ok, 1 a finding or refusal, 2 usage or configuration. What asks for protection that does not
exist must end with 2, never run in clear (B7 in broker/README.md).
"""
import glob
import itertools
import os
import shutil
import signal
import socket
import subprocess
import time

import pytest

from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.checks import check
from tests.support.harness.wait import patiently

pytestmark = pytest.mark.light

PATIENCE = 60
STOCK = """process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:%(controller)d
listeners=PLAINTEXT://127.0.0.1:%(port)d,CONTROLLER://127.0.0.1:%(controller)d
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://127.0.0.1:%(port)d
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
num.network.threads=3
num.io.threads=8
log.dirs=%(dir)s/data
num.partitions=1
offsets.topic.replication.factor=1
log.retention.hours=168
metrics.listener=none
"""
BOOTSTRAP = STOCK.replace("controller.quorum.voters=1@", "controller.quorum.bootstrap.servers=")


def run(binary, *args, timeout=PATIENCE):
    p = subprocess.run([binary, *args], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, timeout=timeout)
    return p.returncode, p.stdout, p.stderr


def refused(binary, what, code, text, *args):
    try:
        got, out, err = run(binary, *args)
    except subprocess.TimeoutExpired:
        check(False, what, "still runs after %d s" % PATIENCE)
        return
    check(got == code and text in out + err, what, "exit %d: %s" % (got, out + err))


def configured(work, name, text, extra=""):
    port, controller = free_ports(2)
    path = os.path.join(work, name + ".properties")
    directory = os.path.join(work, name)
    os.makedirs(directory, exist_ok=True)
    with open(path, "w") as f:
        f.write(text % {"port": port, "controller": controller, "dir": directory} + extra)
    return path, port


def starts(binary, what, path, port):
    """Starts, answers on its port, stops with 0 on SIGTERM."""
    p = subprocess.Popen([binary, "server", "--config", path], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    answered, deadline = False, time.monotonic() + PATIENCE
    while time.monotonic() < deadline and p.poll() is None and not answered:
        try:
            with wire.Connection("127.0.0.1", port, "checked-client", 1) as conn:
                wire.api_versions(conn)  # the port is open before the node is ready
            answered = True
        except (OSError, wire.WireError):
            time.sleep(0.02)
    early = ""
    while answered and "ready after" not in early and (piece := os.read(p.stdout.fileno(), 65536)):
        early += piece.decode()
    p.send_signal(signal.SIGTERM)
    try:
        out, _ = p.communicate(timeout=PATIENCE)
    except subprocess.TimeoutExpired:
        p.kill()
        out, _ = p.communicate()
    out = early + out
    check(answered and p.returncode == 0 and "ready after" in out, what, "exit %s: %s" % (p.returncode, out))
    return out


@pytest.mark.namespaces("net")  # If a refusal is missing, the command must reach no default port and no other host.
def test_usage_and_configuration(fluxmq, tmp_path):
    code, out, _ = run(fluxmq, "--help")
    check(code == 0 and "server" in out and "verify" in out, "--help", out)
    code, out, err = run(fluxmq, "status", "--bootstrap", "127.0.0.1:1,[::1]:1")
    check(code == 3 and not out and err.count("refused") == 2, "status of nobody", err)
    refused(fluxmq, "status of no address", 2, "--bootstrap", "status", "--bootstrap", "here:port")
    refused(fluxmq, "one directory is compared with none", 2, "--compare", "verify", "--compare", tmp_path)
    refused(fluxmq, "what is compared must be log directories", 2, "is not a log directory", "verify", "--compare", tmp_path, tmp_path)
    code, out, _ = run(fluxmq, "server", "--help")
    check(code == 0 and "--config" in out and "--print-config" in out, "server --help", out)
    refused(fluxmq, "no such command", 2, "no command", "frobnicate")
    refused(fluxmq, "group rewind to nowhere", 2, "--to", "group", "rewind", "g")
    refused(fluxmq, "no such flag", 2, "--frobnicate", "server", "--frobnicate")
    refused(fluxmq, "no such file", 2, "nowhere.properties", "server", "--config", "/nowhere.properties")
    refused(fluxmq, "a bad number names key and value", 2, "num.partitions", "server", "--override", "num.partitions=many")
    refused(fluxmq, "--enable-tls without a certificate is refused", 2, "", "server", "--enable-tls")
    refused(fluxmq, "an ACL file without an authorizer is refused", 2, "--enable-acl", "server", "--acl-config", "a.json")
    path, _ = configured(tmp_path, "sasl", STOCK.replace("PLAINTEXT:PLAINTEXT\n", "PLAINTEXT:SASL_PLAINTEXT\n"))
    refused(fluxmq, "a SASL listener with Kerberos but no keytab is refused", 2, "GSSAPI", "server", "--config", path)
    path, _ = configured(tmp_path, "acl", STOCK, "authorizer.class.name=com.example.Authorizer\n")
    refused(fluxmq, "another authorizer is refused", 2, "authorizer.class.name", "server", "--config", path)
    path, _ = configured(tmp_path, "two", STOCK.replace("voters=1@", "voters=2@192.0.2.7:9093,1@"))
    refused(fluxmq, "a voter on another host is refused", 2, "", "server", "--config", path)
    code, out, err = run(fluxmq, "server", "--print-config", "--override", "num.partitions=7")
    check(code == 0 and "num.partitions=7" in out and "min.insync.replicas=2" in out, "--print-config", out + err)


def test_starting(fluxmq, tmp_path):
    path, port = configured(tmp_path, "voters", STOCK)
    out = starts(fluxmq, "a stock file with voters", path, port)
    check("num.network.threads" in out and "num.io.threads" in out, "keys without effect are told", out)
    path, port = configured(tmp_path, "bootstrap", BOOTSTRAP, "frobnication.level=9\n")
    out = starts(fluxmq, "a stock file with bootstrap.servers alone", path, port)
    check(out.count("frobnication.level") == 1, "an unknown key: one warning", out)
    out = starts(fluxmq, "and again on the same directory", path, port)
    with socket.socket() as s:
        s.bind(("127.0.0.1", port))
        s.listen()
        refused(fluxmq, "a port in use", 1, "in use", "server", "--config", path)


def test_directories(fluxmq):
    with Broker(fluxmq=fluxmq) as b:
        b.start()
        data = b.log_dirs[0]
        refused(fluxmq, "a second process on the same directory", 1, "lock", "server", "--port", "0", "--data-dir", data,
                "--override", "metrics.listener=none")
        b.stop()
        with open(os.path.join(data, "meta.properties")) as f:
            meta = f.read()
        with open(os.path.join(data, "meta.properties"), "w") as f:
            f.write(meta.replace("node.id=1", "node.id=9"))
        refused(fluxmq, "another node's directory", 2, "node", "server", "--port", "0", "--data-dir", data,
                "--override", "metrics.listener=none")
        with open(os.path.join(data, "meta.properties"), "w") as f:
            f.write(meta)
        closed = sorted(glob.glob(os.path.join(data, "fluxmq-raft", "0*-0*")))
        with open(closed[0], "r+b") as f: # in the middle of what the only voter has committed
            f.seek(40)
            byte = f.read(1)
            f.seek(40)
            f.write(bytes([byte[0] ^ 1]))
        refused(fluxmq, "a corrupt raft file names itself and the repair", 1, "fluxmq repair", "server", "--port", "0",
                "--data-dir", data, "--override", "metrics.listener=none")
        shutil.rmtree(os.path.join(data, "fluxmq-raft"))
        refused(fluxmq, "raft files noted and missing", 2, "raft", "server", "--port", "0", "--data-dir", data,
                "--override", "metrics.listener=none")


def test_full_disk(fluxmq):
    with Broker(fluxmq=fluxmq, properties={"log.dir.reserve.bytes": 1 << 60}) as b:
        b.start()

        def told():
            """status tells of a full disk"""
            code, out, _ = run(fluxmq, "status", "--bootstrap", b.bootstrap)
            return code == 1 and b.log_dirs[0] + ": the disk is nearly full" in out and "all is well" not in out
        check(patiently(told, PATIENCE, 0.1), "a full disk is told by status")


def test_group_offsets(fluxmq):
    """The first state of a group is remembered within a second, and is there when it has moved on."""
    with Broker(fluxmq=fluxmq) as b:
        b.start()
        at = ["--bootstrap", b.bootstrap]
        with b.connect() as conn:
            wire.create_topics(conn, [wire.Topic("t"), wire.Topic("u")])

            def commit(offset):
                return groups.commit(conn, "g", {("t", 0): offset}, metadata="at %d" % offset) == {("t", 0): 0}
            patiently(lambda: commit(10), PATIENCE)
            code, out, err = run(fluxmq, "group", "history", "g", *at)
            check(code == 0 and "remember no earlier offsets" in out, "a group that has not moved", out + err)

            offsets = itertools.count(11)

            def remembered():
                """a state that differs"""
                commit(next(offsets))
                lines = run(fluxmq, "group", "history", "g", *at)[1].splitlines()
                return lines[0].startswith("NO") and int(lines[1].split()[4])
            stood = patiently(remembered, PATIENCE, 0.3)
            check(stood >= 10, "group history tells where it stood", stood)
            check(groups.commit(conn, "g", {("u", 0): 7}) == {("u", 0): 0}, "a partition joins in")
            code, out, err = run(fluxmq, "group", "rewind", "g", "--to", "1", *at)
            check(code == 0 and "Nothing has been changed" in out and ["u", "0", "7", "none"] in [x.split() for x in out.splitlines()],
                  "group rewind shows first", out + err)
            code, out, err = run(fluxmq, "group", "rewind", "g", "--to", "1", "--yes", *at)
            found = groups.fetch(conn, "g", metadata=True)
            stood = max(stood, found[1][("t", 0)][1]) # a later state of t may be remembered by now
            check(code == 0 and found == (0, {("t", 0): (0, stood, "at %d" % stood)}), "group rewind --yes goes back", (out, err, found))
            patiently(lambda: commit(700), PATIENCE)
            for change in (["reset", "g", "--to-earliest"], ["delete", "g", "--topic", "t"], ["delete", "g"]):
                codes = [run(fluxmq, "group", *words, "--yes", *at)[0] for words in (change, ["rewind", "g", "--to", "1"])]
                found = groups.fetch(conn, "g")
                check(codes == [0, 0] and found[1][("t", 0)][1] == 700, "group rewind undoes " + " ".join(change),
                      (codes, found))
        refused(fluxmq, "seconds for milliseconds", 2, "write @1769860800", "group", "reset", "g",
                "--to-datetime", "1769860800", "--yes", *at)
        refused(fluxmq, "a time that nobody remembers", 1, "no state that matches", "group", "rewind", "g",
                "--to", "9d", *at)
