"""What users of Kafka's console tools, kcat and rpk type from habit either works, or the command says why not."""

import os
import subprocess

import pytest

CONSOLE_CONSUMER = "broker/packaging/container/kafka/tools/kafka-console-consumer"


def run(fluxmq, target, *words, given="", code=0):
    done = subprocess.run([fluxmq, *words, "--bootstrap", target.bootstrap], input=given, capture_output=True,
                          text=True, timeout=120, check=False)
    assert done.returncode == code, done
    return done


@pytest.fixture
def command(fluxmq, broker):
    """Runs a command against a broker whose topic `t` has one record."""
    run(fluxmq, broker, "topic", "create", "t", "--partitions", "1")
    run(fluxmq, broker, "produce", "t", "--key", "k", given="v\n")
    return lambda *words, **more: run(fluxmq, broker, *words, **more)


@pytest.fixture
def consumer_file(tmp_path):
    path = tmp_path / "consumer.properties"
    path.write_bytes(b"#group.id=old\ngroup.id = app\r\nauto.offset.reset=earliest\nisolation.level:read_uncommitted\n")
    return path


def test_consume_names_the_keys_that_it_ignores(command, consumer_file):
    consume = ["consume", "t", "--consumer.config", consumer_file]
    notes = command(*consume, "--timeout-ms", "1").stderr
    for key in ("group.id", "auto.offset.reset", "isolation.level"):
        assert f"{key} in the properties file has no effect" in notes
    assert "app" not in command("group", "list").stdout
    done = command(*consume, "--until-end", "--group", "mine", "--isolation-level", "read_committed")
    assert (done.stdout, done.stderr) == ("v\n", "")


def test_a_refused_property_names_its_option(command):
    assert "--group" in command("consume", "t", "-X", "group.id=app", code=2).stderr
    assert "--compression" in command("produce", "t", "-X", "compression.type=lz4", code=2).stderr


def test_the_images_consumer_obeys_its_file(fluxmq, broker, command, consumer_file):
    done = subprocess.run(["bash", CONSOLE_CONSUMER, "--bootstrap-server", broker.bootstrap, "--topic", "t",
                           "--consumer.config", consumer_file, "--max-messages", "1", "--timeout-ms", "30000"],
                          env={**os.environ, "PATH": f"{os.path.dirname(fluxmq)}:{os.environ['PATH']}"},
                          capture_output=True, text=True, timeout=120, check=True)
    assert (done.stdout, done.stderr) == ("v\n", "")
    assert "app" in command("group", "list").stdout.split()


def test_a_format_can_print_any_byte(command):
    assert command("consume", "t", "-e", "-f", r"%k\x1F%v\x001\\x41").stdout == "k\x1fv\x001\\x41"
    for wrong in (r"\x", r"\x1", r"\x1g", r"\0"):
        assert r"\xNN" in command("consume", "t", "-e", "-f", wrong, code=2).stderr


def test_an_escape_in_a_separator_gets_a_note(command):
    done = command("consume", "t", "-e", "--print-offset", "-K", r"\x1f")
    assert done.stdout == "0\\x1fk\\x1fv\n"
    assert done.stderr.count(r"$'\037'") == 1
    assert r"$'\037'" in command("produce", "t", "-K", r"\x1f", given="k\x1fv\n", code=1).stderr
    for typed, meant in ((r"\t", "\t"), ("\x1f", "\x1f"), ("\\", "\\")):
        assert command("produce", "t", "-K", typed, given=f"k{meant}v\n").stderr == ""


def test_a_factor_without_a_spare_replica_is_pointed_out(fluxmq, cluster):
    for topic, min_isr in (("tight", 2), ("loose", 1)):
        run(fluxmq, cluster, "topic", "create", topic, "-r", "3", "--config", f"min.insync.replicas={min_isr}")
        plan = run(fluxmq, cluster, "topic", "alter", topic, "--replication-factor", "2", "--dry-run").stdout
        assert ("while any replica is down" in plan) == (topic == "tight")
