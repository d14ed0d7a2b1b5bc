"""The command line: what starts, what is refused, with which exit code and sentence.

    cli.py --fluxmq build/release/fluxmq

0 ok, 1 a finding or refusal, 2 usage or configuration. What asks for protection that does not
exist must end with 2, never run in clear (B7 in broker/README.md).
"""
import argparse
import glob
import itertools
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

from tests.support.harness import checks
from tests.support.harness.wire import groups
from tests.support.harness.wire import kafka as wire
from tests.support.harness.broker import Broker, free_ports
from tests.support.harness.checks import check
from tests.support.harness.wait import patiently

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


def run(binary, *args, timeout=10):
    p = subprocess.run([binary, *args], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, timeout=timeout)
    return p.returncode, p.stdout, p.stderr


def refused(binary, what, code, text, *args):
    try:
        got, out, err = run(binary, *args)
    except subprocess.TimeoutExpired:
        check(False, what, "still runs after 10 s")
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
    answered, deadline = False, time.monotonic() + 10
    while time.monotonic() < deadline and p.poll() is None and not answered:
        try:
            with wire.Connection("127.0.0.1", port, "checked-client", 1) as conn:
                wire.api_versions(conn)  # the port is open before the node is ready
            answered = True
        except (OSError, wire.WireError):
            time.sleep(0.02)
    time.sleep(0.3)
    p.send_signal(signal.SIGTERM)
    try:
        out, _ = p.communicate(timeout=10)
    except subprocess.TimeoutExpired:
        p.kill()
        out, _ = p.communicate()
    check(answered and p.returncode == 0 and "ready after" in out, what, "exit %s: %s" % (p.returncode, out))
    return out


def usage_and_configuration(binary, work):
    code, out, _ = run(binary, "--help")
    check(code == 0 and "server" in out and "verify" in out, "--help", out)
    code, out, err = run(binary, "status", "--bootstrap", "127.0.0.1:1,[::1]:1")
    check(code == 3 and not out and err.count("refused") == 2, "status of nobody", err)
    refused(binary, "status of no address", 2, "--bootstrap", "status", "--bootstrap", "here:port")
    refused(binary, "one directory is compared with none", 2, "--compare", "verify", "--compare", work)
    refused(binary, "what is compared must be log directories", 2, "is not a log directory", "verify", "--compare", work, work)
    code, out, _ = run(binary, "server", "--help")
    check(code == 0 and "--config" in out and "--print-config" in out, "server --help", out)
    refused(binary, "no such command", 2, "no command", "frobnicate")
    refused(binary, "no such flag", 2, "--frobnicate", "server", "--frobnicate")
    refused(binary, "no such file", 2, "nowhere.properties", "server", "--config", "/nowhere.properties")
    refused(binary, "a bad number names key and value", 2, "num.partitions", "server", "--override", "num.partitions=many")
    refused(binary, "--enable-tls without a certificate is refused", 2, "", "server", "--enable-tls")
    refused(binary, "an ACL file without an authorizer is refused", 2, "--enable-acl", "server", "--acl-config", "a.json")
    path, _ = configured(work, "sasl", STOCK.replace("PLAINTEXT:PLAINTEXT\n", "PLAINTEXT:SASL_PLAINTEXT\n"))
    refused(binary, "a SASL listener with Kerberos is refused", 2, "GSSAPI", "server", "--config", path)
    path, _ = configured(work, "acl", STOCK, "authorizer.class.name=com.example.Authorizer\n")
    refused(binary, "another authorizer is refused", 2, "authorizer.class.name", "server", "--config", path)
    path, _ = configured(work, "two", STOCK.replace("voters=1@", "voters=2@192.0.2.7:9093,1@"))
    refused(binary, "a voter on another host is refused", 2, "", "server", "--config", path)
    code, out, err = run(binary, "server", "--print-config", "--override", "num.partitions=7")
    check(code == 0 and "num.partitions=7" in out and "min.insync.replicas=2" in out, "--print-config", out + err)


def starting(binary, work):
    path, port = configured(work, "voters", STOCK)
    out = starts(binary, "a stock file with voters", path, port)
    check("num.network.threads" in out and "num.io.threads" in out, "keys without effect are told", out)
    path, port = configured(work, "bootstrap", BOOTSTRAP, "frobnication.level=9\n")
    out = starts(binary, "a stock file with bootstrap.servers alone", path, port)
    check(out.count("frobnication.level") == 1, "an unknown key: one warning", out)
    out = starts(binary, "and again on the same directory", path, port)
    with socket.socket() as s:
        s.bind(("127.0.0.1", port))
        s.listen()
        refused(binary, "a port in use", 1, "in use", "server", "--config", path)


def directories(binary):
    with Broker(fluxmq=binary) as b:
        b.start()
        data = b.log_dirs[0]
        refused(binary, "a second process on the same directory", 1, "lock", "server", "--port", "0", "--data-dir", data,
                "--override", "metrics.listener=none")
        b.stop()
        with open(os.path.join(data, "meta.properties")) as f:
            meta = f.read()
        with open(os.path.join(data, "meta.properties"), "w") as f:
            f.write(meta.replace("node.id=1", "node.id=9"))
        refused(binary, "another node's directory", 2, "node", "server", "--port", "0", "--data-dir", data,
                "--override", "metrics.listener=none")
        with open(os.path.join(data, "meta.properties"), "w") as f:
            f.write(meta)
        closed = sorted(glob.glob(os.path.join(data, "fluxmq-raft", "0*-0*")))
        with open(closed[0], "r+b") as f: # in the middle of what the only voter has committed
            f.seek(40)
            byte = f.read(1)
            f.seek(40)
            f.write(bytes([byte[0] ^ 1]))
        refused(binary, "a corrupt raft file names itself and the repair", 1, "fluxmq repair", "server", "--port", "0",
                "--data-dir", data, "--override", "metrics.listener=none")
        shutil.rmtree(os.path.join(data, "fluxmq-raft"))
        refused(binary, "raft files noted and missing", 2, "raft", "server", "--port", "0", "--data-dir", data,
                "--override", "metrics.listener=none")


def full_disk(binary):
    with Broker(fluxmq=binary, properties={"log.dir.reserve.bytes": 1 << 60}) as b:
        b.start()

        def told():
            """status tells of a full disk"""
            code, out, _ = run(binary, "status", "--bootstrap", b.bootstrap)
            return code == 1 and b.log_dirs[0] + ": the disk is nearly full" in out and "all is well" not in out
        check(patiently(told, 10, 0.1), "a full disk is told by status")


def group_offsets(binary):
    """The first state of a group is remembered within a second, and is there when it has moved on."""
    with Broker(fluxmq=binary) as b:
        b.start()
        at = ["--bootstrap", b.bootstrap]
        with b.connect() as conn:
            wire.create_topics(conn, [wire.Topic("t"), wire.Topic("u")])

            def commit(offset):
                return groups.commit(conn, "g", {("t", 0): offset}, metadata="at %d" % offset) == {("t", 0): 0}
            patiently(lambda: commit(10), 10)
            code, out, err = run(binary, "group", "history", "g", *at)
            check(code == 0 and "remember no earlier offsets" in out, "a group that has not moved", out + err)

            offsets = itertools.count(11)

            def remembered():
                """a state that differs"""
                commit(next(offsets))
                lines = run(binary, "group", "history", "g", *at)[1].splitlines()
                return lines[0].startswith("NO") and int(lines[1].split()[4])
            stood = patiently(remembered, 10, 0.3)
            check(stood >= 10, "group history tells where it stood", stood)
            check(groups.commit(conn, "g", {("u", 0): 7}) == {("u", 0): 0}, "a partition joins in")
            code, out, err = run(binary, "group", "rewind", "g", "--to", "1", *at)
            check(code == 0 and "Nothing has been changed" in out and ["u", "0", "7", "none"] in [x.split() for x in out.splitlines()],
                  "group rewind shows first", out + err)
            code, out, err = run(binary, "group", "rewind", "g", "--to", "1", "--yes", *at)
            found = groups.fetch(conn, "g", metadata=True)
            stood = max(stood, found[1][("t", 0)][1]) # a later state of t may be remembered by now
            check(code == 0 and found == (0, {("t", 0): (0, stood, "at %d" % stood)}), "group rewind --yes goes back", (out, err, found))
            patiently(lambda: commit(700), 10)
            for change in (["reset", "g", "--to-earliest"], ["delete", "g", "--topic", "t"], ["delete", "g"]):
                codes = [run(binary, "group", *words, "--yes", *at)[0] for words in (change, ["rewind", "g", "--to", "1"])]
                found = groups.fetch(conn, "g")
                check(codes == [0, 0] and found[1][("t", 0)][1] == 700, "group rewind undoes " + " ".join(change),
                      (codes, found))
        refused(binary, "seconds for milliseconds", 2, "write @1769860800", "group", "reset", "g",
                "--to-datetime", "1769860800", "--yes", *at)
        refused(binary, "a time that nobody remembers", 1, "no state that matches", "group", "rewind", "g",
                "--to", "9d", *at)
    refused(binary, "group rewind to nowhere", 2, "--to", "group", "rewind", "g")


def main():
    p = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    p.add_argument("--fluxmq", default="build/release/fluxmq")
    o = p.parse_args()
    binary = os.path.abspath(o.fluxmq)
    with tempfile.TemporaryDirectory() as work:
        usage_and_configuration(binary, work)
        starting(binary, work)
    directories(binary)
    full_disk(binary)
    group_offsets(binary)
    return checks.finish()


if __name__ == "__main__":
    sys.exit(main())
