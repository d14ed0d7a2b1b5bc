"""What a lab says to a user who has made a mistake."""

import json

from tests.cluster.lab.by_hand import Lab, batch, command
from tests.support.harness.wire import kafka as wire

PRODUCE = 'echo v | "$0" produce a -b $KAFKA_BOOTSTRAP_SERVERS'
VERDICT = ["--input", "a", "--output", "b"]


def run(fluxmq, script, *words):
    return command(fluxmq, "run", "--nodes", 1, "--topic", "a:1", *words, "--", "sh", "-c", script, fluxmq)


def test_the_usage_has_the_options_before_the_command(fluxmq):
    assert "lab run [OPTION]... -- COMMAND...\n" in command(fluxmq, "--help").stdout


def test_a_misspelt_key_is_refused(fluxmq):
    done = run(fluxmq, "true", "--override", "min.insync.replica=1")
    assert (done.returncode, "did you mean min.insync.replicas?" in done.stderr) == (2, True)


def test_the_suggested_errors_have_whole_names(fluxmq):
    last = command(fluxmq, "fault", "error:error=FOO").stderr.split()[-1]
    assert run(fluxmq, "true", "--faults", f"error:error={last}").returncode == 3


def test_a_report_that_cannot_be_written_is_refused_before_the_run(fluxmq, tmp_path):
    (tmp_path / "file").touch()
    done = run(fluxmq, "echo ran", "--report", tmp_path / "file/report")
    assert (done.returncode, done.stdout, "cannot write" in done.stderr) == (2, "", True)


def test_a_lab_that_fails_leaves_no_earlier_report(fluxmq, tmp_path):
    (tmp_path / "junit.xml").write_text("passed")
    assert command(fluxmq, "run", "--nodes", 1, "--report", tmp_path, "--", "./missing").returncode == 2
    assert not (tmp_path / "junit.xml").exists()


def test_a_command_that_never_connects(fluxmq):
    text = run(fluxmq, "false", *VERDICT).stdout
    assert "no client has reached the lab" in text
    assert "lacks 0 records" not in text


def test_a_run_names_each_fault(fluxmq):
    done = run(fluxmq, PRODUCE, "--faults", "lost-response:topic=a")
    assert (done.returncode, done.stderr.count("fault 1 (lost-response: ")) == (0, 1)


def test_a_fault_that_misses_its_aim_is_no_success(fluxmq):
    report = json.loads(run(fluxmq, PRODUCE, "--json", "--faults", "lost-response:topic=a,error:topic=typo").stdout)
    assert (report["verdict"], report["fault_count"]) == ("unknown", 1)
    assert report["reasons"] == ["no request has set off error; check the keys that aim it"]


def test_heal_withdraws_a_fault_that_has_missed(fluxmq):
    with Lab(fluxmq, "--nodes", 1, *VERDICT) as lab:
        lab.fault("delay:topic=a")
        lab.fault("error:topic=typo")
        for topic in "ab":
            wire.produce(lab.connect(), topic, 0, batch())
        assert lab.report()["verdict"] == "unknown"
        lab.fault("heal")
        done = command(fluxmq, "check", "--dir", lab.dir)
        assert (done.returncode, done.stdout.startswith("Fault 1 at ")) == (0, True)


def test_an_application_that_writes_to_another_topic(fluxmq):
    done = run(fluxmq, PRODUCE + "; false", "--input", "b", "--output", "typo", "--records", 1, "--faults", "none")
    assert "check --output" in done.stdout


def test_an_application_without_commits(fluxmq):
    with Lab(fluxmq, "--nodes", 1, *VERDICT) as lab:
        for topic, key in [("a", b"1"), ("a", b"2"), ("b", b"1")]:
            wire.produce(lab.connect(), topic, 0, batch(key))
        assert "has committed no offset" in lab.ask("check", "--deadline", "1ms").stdout


def test_a_command_that_ends_before_its_input(fluxmq):
    faults = ",".join(["delay"] * 60)  # the input is spread over them
    done = run(fluxmq, PRODUCE, "--input", "b", "--output", "a", "--records", 1000, "--faults", faults)
    assert (done.returncode, "ended before the lab had written all input" in done.stdout) == (3, True)
