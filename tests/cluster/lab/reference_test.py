"""--reference, --output-command and several input topics, with a real application and with the test in its place."""

import importlib
import json
import shlex
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.cluster.lab.programs import command_of
from tests.cluster.lab.verdict_test import AT_ONCE, MARKUP, lab_up, named, numbered
from tests.support.harness.provision import ROOT
from tests.support.harness.wait import patiently
from tests.support.harness.wire import groups

pytestmark = pytest.mark.light
REPEATS = ["--faults", "kill-app:api=OffsetCommit:nth=1:when=before"]
LOSES = ["--faults", "kill-app:api=OffsetCommit:nth=1:when=after"]
REFERENCE = ["--reference", "--reset-command", "rm -f state.db"]
SELECT = "import sqlite3\nfor row in sqlite3.connect('state.db').execute('select * from orders'): print(*row, sep='|')"
TABLE = ["--output-command", shlex.join([sys.executable, "-c", SELECT])]
TOPIC = ["--output", "out"]


@pytest.fixture
def run(fluxmq, tmp_path):
    def start(options, command, action="run"):
        if isinstance(command, str):
            command = command_of(Path(__file__).with_name("shapes.py")) + command.split()
        done = subprocess.run([Path(fluxmq).resolve(), "lab", action, "--nodes", "1", "--input", "in", "--records",
                               "200", "--id", "json:id", "--json", "--report", "report", *options, "--", *command],
                              cwd=tmp_path, capture_output=True, text=True)
        print(done.stderr)
        result = json.loads(done.stdout or "{}")
        assert done.returncode == {"valid": 0, "invalid": 1, "unknown": 3, None: 2}[result.get("verdict")], result
        return {**result, "stderr": done.stderr}
    return start


def runs(pid):
    return Path(f"/proc/{pid}/exe").exists()


def test_a_filter_that_commits_first_loses_records(run, tmp_path):
    options = [*TOPIC, *REFERENCE, "--ignore-field", "audit.at", "--settle", "3s", *LOSES]
    result = run(options, "filter --commits-first")
    check = result["check"]
    assert result["verdict"] == "invalid" and "run 2 of 3: without faults" in result["stderr"]
    assert (check["compare"], check["ignored_fields"], check["reference_records"]) == ("records", ["audit.at"], 100)
    assert (check["counts"]["lost"], check["counts"]["wrong"]) == (100 - check["output_records"], 0)
    lost = check["anomalies"][0]
    assert (lost["kind"], lost["fault"], lost["input"]["topic"]) == ("lost", 1, "in")
    assert json.loads(lost["value"])["amount"] > 50
    assert f'lost "{lost["id"]}" with {lost["value"]}' in ElementTree.parse(tmp_path / "report/junit.xml").findtext(
        ".//failure")


@pytest.mark.slow
@pytest.mark.parametrize("options, command, anomaly", [
    ([*TOPIC, *REFERENCE, "--ignore-field", "audit"], "filter", None),
    ([*TOPIC, *REFERENCE, "--ignore-field", "audit", "--promise", "exactly-once"], "filter", "repeated"),
    ([*TOPIC, *REFERENCE, "--compare", "last"], "total", "wrong"),
    ([*TOPIC, *REFERENCE, "--compare", "last", "--input", "more"], "total --deduplicates", None),
    ([*TABLE, *REFERENCE, "--promise", "exactly-once"], "insert", "repeated"),
    ([*TABLE, *REFERENCE, "--promise", "exactly-once"], "upsert", None),
    ([*TABLE, "--promise", "exactly-once"], "insert", "repeated"),
    ([*TABLE, "--promise", "exactly-once"], "upsert", None)])
def test_a_replay(run, options, command, anomaly):
    result = run([*options, *REPEATS], command)
    assert result["verdict"] == ("invalid" if anomaly else "valid"), result["reasons"]
    assert {a["kind"] for a in result["check"]["anomalies"]} == {anomaly} - {None}


@pytest.mark.slow
@pytest.mark.parametrize("action, options, command, words", [
    ("run", [*TOPIC, *REFERENCE], "filter", "pass --ignore-field audit.at"),
    ("run", [*TOPIC, *REFERENCE], "offsets", "pass --ignore-field offset"),
    ("up", [*TOPIC, *REFERENCE], "total", "pass --compare last"),
    ("run", [*TABLE, "--reference"], "upsert", "empty it with --reset-command"),
    ("run", [*TOPIC, *REFERENCE], "insert", "in the first run without faults, the output is empty")])
def test_a_useless_reference_is_unknown(run, action, options, command, words):
    result = run(options, command, action)
    assert result["verdict"] == "unknown" and words in "\n".join(result["reasons"]), result["reasons"]
    assert result["fault_count"] == 0 and "run 3 of 3" not in result["stderr"]


@pytest.mark.slow
def test_avro_is_compared_by_its_fields(run, tmp_path):
    fields = [{"name": name, "type": kind} for name, kind in (("id", "long"), ("key", "string"), ("amount", "long"))]
    (tmp_path / "in.avsc").write_text(json.dumps({"type": "record", "name": "Order", "fields": fields}))
    result = run([*TOPIC, *REFERENCE, "--input-schema", "in.avsc", "--ignore-field", "amount", *LOSES],
                 "copy --commits-first")
    assert {(a["kind"], *json.loads(a["value"])) for a in result["check"]["anomalies"]} == {("lost", "id", "key")}


@pytest.mark.slow
@pytest.mark.parametrize("options, shape, anomaly", [(TOPIC, "copy", "aborted"), (TABLE, "insert", "aborted"),
                                                     ([*TOPIC, "--compare", "last"], "total", "wrong")])
def test_aborted_input_is_named_as_the_cause(run, options, shape, anomaly):
    result = run([*options, *REFERENCE, "--faults", "aborted-input:api=OffsetCommit:nth=1"], f"{shape} --reads-aborted")
    assert {a["kind"] for a in result["check"]["anomalies"]} == {anomaly}
    assert sum("isolation.level=read_committed" in reason for reason in result["reasons"]) == 1


@pytest.mark.slow
@pytest.mark.parametrize("shape, verdict", [("insert", "invalid"), ("upsert", "valid")])
def test_offsets_in_the_database(run, shape, verdict):
    """The paused instance must wake before its client gives up the session."""
    result = run([*TABLE, "--promise", "exactly-once", "--faults", "pause-app"], f"{shape} --own-offsets")
    assert result["verdict"] == verdict, result["reasons"]


@pytest.mark.slow
def test_an_empty_sink_is_not_a_stalled_application(run):
    result = run(["--output-command", "true", "--deadline", "45s", *REPEATS], "insert")
    assert "check --output-command" in result["reasons"][0], result["reasons"]


def test_a_command_that_fails_without_faults(run):
    result = run([*TOPIC, "--reference"], ["false"])
    assert result["verdict"] == "invalid"
    assert result["reasons"][0].startswith("in the first run without faults, the command exited with 1")


def commit_all(lab, **ends):
    offsets = {(topic, 0): end for topic, end in ends.items()}
    patiently(lambda: not any(lab.ask(groups.commit, "app", offsets).values()), what="a commit")


def check(lab, *options):
    return json.loads(lab.call("check", "--json", "--report", lab.report, *options).stdout)


def test_rows_and_several_inputs(fluxmq, tmp_path):
    path = tmp_path / "rows"
    options = ["--input", "in", "--input", "more", "--id", "json:id", "--promise", "exactly-once", "--output-command",
               f'test -d "$FLUXMQ_LAB" && cat {path}', "--settle", "1s"]
    with lab_up(fluxmq, tmp_path, "--topic", "more:1") as lab:
        lab.write("in", numbered(1, 2))
        lab.write_and_lose_the_response("more", numbered(3, 4, 5))
        commit_all(lab, **{"in": 2, "more": 3})
        path.write_text(f'1|{MARKUP}\n"2",x\r\n\n{{"name": "x", "id": 3.0}}\n4\tx\n5')
        result = check(lab, *options)
        assert result["verdict"] == "valid" and result["check"]["output"] is None, result
        path.write_text("1\n2\n3\n5\n2\n")
        result = check(lab, *options)
        assert [a[:2] for a in sorted(named(result))] == [("lost", "4"), ("repeated", "2")]
        text = ElementTree.parse(lab.report / "junit.xml").findtext(".//failure")
        assert 'lost "4" from more-0 offset 1' in text
        assert 'repeated "2" from in-0 offset 1, at line 5, also at line 2' in text


def test_commands_that_fail_or_print_without_end(fluxmq, tmp_path):
    child = f"sleep 600 & echo $! > {tmp_path}/pid; "
    with lab_up(fluxmq, tmp_path) as lab:
        for command, words in [("seq 1000 >&2; echo no table >&2; exit 4", "exited with 4"),
                               ("echo no table >&2; kill -9 $$", "was ended by signal 9"),
                               ("echo no table >&2; cat /dev/zero", "has printed more than 256 MiB")]:
            result = check(lab, "--input", "in", "--output-command", child + command, *AT_ONCE)
            assert result["verdict"] == "unknown"
            assert result["reasons"][0].startswith(f"--output-command {words}; its standard error ends with: ")
            assert result["reasons"][0].endswith("no table") and not runs((tmp_path / "pid").read_text().strip())


@pytest.mark.slow
def test_a_command_that_hangs(run, tmp_path):
    result = run([*TOPIC, "--reset-command", "echo locked >&2; sleep 600 & echo $! > pid; wait"], ["true"])
    assert "--reset-command has not ended within 60 s; its standard error ends with: locked" in result["stderr"]
    assert not runs((tmp_path / "pid").read_text().strip())


def test_a_killed_lab_leaves_no_command(fluxmq, tmp_path):
    path = tmp_path / "pid"
    with subprocess.Popen([fluxmq, "lab", "run", "--nodes", "1", "--reset-command",
                           f"sleep 600 & echo $! > {path}; wait", "--", "true"]) as lab:
        pid = patiently(lambda: path.exists() and path.read_text().strip(), what="the reset command")
        assert runs(pid)
        lab.kill()
    patiently(lambda: not runs(pid), what="the end of the reset command")


@pytest.fixture
def package(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "broker/packaging/python")
    monkeypatch.chdir(tmp_path)
    return importlib.import_module("fluxmq")


@pytest.mark.slow
def test_dead_letters_with_a_reference(fluxmq, package):
    with package.Lab(binary=fluxmq, nodes=1, input="in", output="out", id="json:id", records=200, reference=True,
                     ignore_fields=["audit"], reset_command="rm -f state.db", dead_letter="dead", settle=3,
                     faults=["error:api=Produce:error=MESSAGE_TOO_LARGE:topic=out:nth=1"],
                     command=[*command_of(Path(__file__).with_name("shapes.py")), "filter", "--dead-letters"]) as lab:
        read = [fluxmq, "consume", "dead", "-b", lab.bootstrap_servers, "--from-beginning", "-e"]
        patiently(lambda: subprocess.check_output(read), what="a dead letter")  # A check would withdraw the fault.
        verdict = lab.check(input="in", output="out", dead_letter="dead", deadline=300)
        check = verdict.report["check"]
        assert verdict and check["dead_letters"] == 100 - check["output_records"] > 0, verdict


@pytest.mark.slow
def test_the_python_class(fluxmq, package):
    options = {"binary": fluxmq, "nodes": 1, "input": ["in", "more"], "output": "out", "id": "json:id",
               "records": 200, "reference": True, "reset_command": "rm -f state.db", "compare": "records",
               "command": [*command_of(Path(__file__).with_name("shapes.py")), "filter"]}
    with pytest.raises(package.LabError, match="--ignore-field audit.at"):
        package.Lab(**options)
    with package.Lab(**options, ignore_fields=["audit.at"]) as lab:
        lab.delay(0.01, seconds=0.1)
        assert lab.check(deadline=300).report["check"]["compare"] == "records"
        verdict = lab.check(input=["in", "more"], output="out", promise="exactly-once", deadline=300)
        assert verdict.report["check"]["reference_records"] == 100
        assert [verdict.counts[kind] for kind in ("lost", "repeated", "wrong")] == [0, 0, 0]


@pytest.mark.slow
def test_the_applications_faults_from_python(fluxmq, package):
    command = [*command_of(Path(__file__).with_name("shapes.py")), "copy"]
    with package.Lab(binary=fluxmq, nodes=1, input="in", output="out", records=50, instances=2, skip_faults=["kill"],
                     settle=3, command=command) as lab:
        for inject in lab.stop_app, lambda: lab.pause_app(seconds=1), lab.bad_input:
            assert lab.check(deadline=300, settle=2).report["check"]["missing"] == 0
            inject()
        verdict = lab.check(deadline=300)
        (reason,) = verdict.reasons
        assert (verdict.verdict, "had finished its input before each fault" in reason) == ("unknown", True)
        assert [fault["name"] for fault in verdict.report["faults"]] == ["stop-app", "pause-app", "bad-input"]


def test_bad_options(fluxmq):
    many = ",".join(f"t{n}" for n in range(17))
    for words, message in [
            ("--output out --reference", "--records or --input-file"),
            ("--output out --compare last", "need --reference"),
            ("--output out --ignore-field at", "need --reference"),
            ("--output out --output-command ls", "exclude each other"),
            ("--output-command ls --id json:id --promise ordered", "cannot be checked with --output-command"),
            ("--output out --reference --records 1 --promise ordered", "cannot be checked with --reference"),
            ("--output out --input in", "only once"), ("--output out --input a,", "needs a name"),
            ("--output out --input out", "different topics"), (f"--output out --input {many}", "at most 16"),
            ("--output out --reset-command false", "--reset-command exited with 1"),
            ("--output-command pwd", "prints 1 row before the application has started")]:
        done = subprocess.run([fluxmq, "lab", "run", "--nodes", "1", "--input", "in", *words.split(), "--", "true"],
                              capture_output=True, text=True)
        assert done.returncode == 2 and message in done.stderr, (words, done.stderr)
