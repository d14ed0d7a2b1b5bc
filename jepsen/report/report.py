"""Writes report.html: one file without scripts or links, with the verdict, two plots and the anomalies.

Invariant: every text that comes from a history or a broker passes through escape().
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from html import escape
from pathlib import Path
from statistics import median

from jepsen.checker.availability import Availability
from jepsen.checker.findings import Example, Findings
from jepsen.checker.history import History
from jepsen.checker.monitoring import HEADING
from jepsen.checker.verdict import Verdict
from jepsen.report import plots

LINE_CHARACTERS_MAX = 600
LINES_PER_EXAMPLE_MAX = 12
FAULT_ROWS_MAX = 2000

MEANINGS = {
    "unseen": "No poll returned a committed value.",
    "lost-write": "No poll returned a committed value, although one returned a later value of that key.",
    "torn-transaction": "Polls returned only some of the values of a transaction.",
    "G1a": "A poll returned a value of an operation that failed.",
    "precommitted-read": "An operation polled a value that it sent itself.",
    "phantom-read": "A read returned a value that was never written.",
    "duplicate": "One value has two offsets.",
    "inconsistent-offsets": "One offset has two values.",
    "poll-skip": "An assigned consumer skipped a record between two operations.",
    "nonmonotonic-poll": "An assigned consumer went back between two operations.",
    "nonmonotonic-send": "A producer's later operation got an earlier offset.",
    "int-poll-skip": "A consumer skipped a record within one operation.",
    "int-nonmonotonic-poll": "A consumer went back within one operation.",
    "int-nonmonotonic-send": "A later send of one operation got an earlier offset.",
    "G1c": "Operations polled each other's values in a cycle.",
    "G1c-realtime": "Polls and real time form a cycle, such as a poll that ended before its value was sent.",
    "G0": "The writes of transactions are interleaved, which Kafka permits.",
    "int-send-skip": "Other records lie between two sends of one operation, which Kafka permits.",
    "redelivery": "A group received a record again, which Kafka permits outside transactions.",
    "processed-twice": "Two committed transactions of a group consumed the same record.",
    "committed-offset-regression": "A group's committed offset went back.",
    "committed-offset-invented": "A group had an offset that no consumer has committed.",
    "two-owners": "Two members of a group owned a partition in one generation.",
    "resurrected-key": "A deleted key of a compacted topic has a value again.",
    "lost-last-value": "A key of a compacted topic lacks its last acknowledged value.",
    "slow-recovery": "The cluster took too long to recover after the faults were healed.",
    "replicas-differ": "The replicas of a partition differ below the high watermark.",
    "node-crashed": "A node ended although no fault had stopped it.",
    "admin-change-lost": "A node lacks an acknowledged change of a topic.",
    "schema-id-reused": "One id of the schema registry named two schemas.",
    "schema-changed": "A schema had two ids, or two versions in one subject.",
    "lost-schema": "A node lacks a version that was acknowledged or read.",
    "refused-schema": "A subject has a schema whose registration was refused or never sent.",
    "incompatible-schema": "A version of a subject cannot read the version before it.",
    "stale-schema-read": "A node answered 404 for a schema whose registration had been acknowledged.",
    "schema-unavailable": "A node without a quorum did not serve a schema that it had served before.",
    "lost-acknowledgement": "A share group got a record again after its acceptance or rejection was confirmed.",
    "skipped-record": "A share group passed a committed record that no member had accepted or rejected.",
    "aborted-delivery": "A share group with read_committed got a record of a transaction that did not commit.",
    "stuck-queue": "After the faults were healed, a share group did not reach the end of a partition.",
    "acl-bypassed": "A node accepted a write that an ACL denies.",
    "wrong-log": "A log differs from what was acknowledged or read, or from a replica's files.",
    "client-error": "An application got an error, or no response, that the faults do not excuse.",
    "member-disturbed": "A member joined again, got other partitions or another epoch, or skipped a record.",
    "needless-rebalance": "A group was not stable, or its members, epoch or assignment changed.",
    "long-wait": "A client waited too long for its writes or commits to go on.",
    "stalled": "The cluster did not reach a state that a step of the script waits for.",
    "mostly-failed": "A kind of client failed at least as often as it succeeded.",
    "resource-growth": "A node's memory, descriptors, maps or Raft files kept growing.",
    "lost-below-cut": "A failover lost a record that the standby had copied and whose transaction had ended.",
    "revived-record": "After a failover, a cluster had a record that the old cluster had not committed at that offset.",
    "wrong-surplus": "The file of `link reverse --truncate` differs from the records that the failover lost.",
    "skipped-input": "A group's offset has passed an input whose output the cluster lacks.",
    "offsets-differ": "After a promotion, a group had other offsets than in the old cluster.",
    "hanging-transaction": "A transaction stayed open after its producer had gone.",
    "not-healed": "At the end of an unattended run, a partition lacks a replica that is in sync on a live node.",
    "disk-filled": "A disk refused writes, although the cluster had space for them.",
    "clusters-differ": "A mirror that has caught up has other batches than its source.",
    "cause-not-named": "Clients failed, and `fluxmq status` did not name the node and the cause, or blamed another.",
    "false-all-clear": "`fluxmq status` found no problem while a client kept failing.",
    "no-alert": "Clients failed, and no alert that fits the fault became active.",
    "not-in-timeline": "Clients failed, and `fluxmq events` did not have the fault.",
    "not-cleared": "An alert or a finding of `fluxmq status` remained without a fault.",
    "needless-page": "A critical alert fired during a planned operation.",
    "needless-fence": "A node was fenced although no fault had struck it.",
    "needless-election": "The quorum or a partition had an election without a fault.",
    "needless-isr-change": "An ISR changed without a fault.",
    "long-pause": "A partition acknowledged no write for too long, although no fault was in force.",
    "slow-return": "The service took too long to return after a fault or a planned operation.",
}

STYLE = """
body { font: 15px/1.45 system-ui, sans-serif; color: #1b1f24; background: #fff; max-width: 1000px; margin: 2em auto;
       padding: 0 1em; overflow-wrap: anywhere }
h1 { font-size: 1.6em; padding: .4em .7em; color: #fff; border-radius: 4px }
h1.valid { background: #1a7f37 } h1.invalid { background: #b3261e } h1.unknown { background: #8a6100 }
h2 { font-size: 1.2em; margin: 1.6em 0 .4em } summary { cursor: pointer; margin: .5em 0 }
table { border-collapse: collapse } th, td { text-align: left; vertical-align: top; padding: .15em 1.2em .15em 0 }
th { overflow-wrap: normal } li { margin: .6em 0 } svg { width: 100%; font-size: 12px }
pre { white-space: pre-wrap; background: #f3f4f6; padding: .5em; margin: .3em 0; font-size: 12px }
.legend span { margin-right: 1.2em; white-space: nowrap }
"""


def table(rows: Iterable[Sequence[object]], heading: Sequence[str] = ()) -> str:
    lines = ["<tr>" + "".join(f"<th>{name}</th>" for name in heading)] if heading else []
    lines += ["<tr>" + "".join(f"<td>{escape(str(cell))}</td>" for cell in row) for row in rows]
    return "<table>" + "\n".join(lines) + "</table>"


def overview(history: History, verdict: Verdict) -> str:
    outcomes = Counter(op.type for op in history.operations)
    rows: list[tuple[str, object]] = [
        (str(name).replace("-", " ").capitalize(), ", ".join(map(str, value)) if isinstance(value, list) else value)
        for name, value in verdict.observed.run.items() if name not in ("f", "time") and value != []]
    rows += [("Operations", f"{verdict.operation_count:,}: {outcomes['ok']:,} succeeded, {outcomes['fail']:,} failed, "
                            f"{outcomes['info']:,} with an unknown outcome"),
             ("Faults in force", verdict.fault_count)]
    if recovery_s := verdict.observed.recovery_s:
        rows.append(("Recovery", f"median {median(recovery_s):.1f} s, at most {max(recovery_s):.1f} s"))
    rows += [("Measured", text) for text in verdict.measurements()]
    return "".join(f"<p><b>{escape(text)}</b></p>" for text in (*verdict.notes, *verdict.doubts)) + table(rows)


def read_lines(path: Path, wanted: set[int]) -> dict[int, str]:
    if not wanted:
        return {}
    with path.open("rb") as f:
        texts = {number: raw.decode("utf-8", "replace").strip() for number, raw in enumerate(f, 1) if number in wanted}
    return {number: text[:LINE_CHARACTERS_MAX] + " …" * (len(text) > LINE_CHARACTERS_MAX)
            for number, text in texts.items()}


def example_item(example: Example, lines: dict[int, str]) -> str:
    shown = "".join(f"<pre><b>line {number}</b> {escape(lines.get(number, ''))}</pre>"
                    for number in example.lines[:LINES_PER_EXAMPLE_MAX])
    return f"<li>{escape(example.text)}{shown}</li>"


def findings(names: Sequence[str], found: Findings, lines: dict[int, str], is_open: bool) -> str:
    parts = []
    for name in names:
        count, examples = found.counts[name], found.examples[name]
        parts.append(f"<details{' open' * is_open}><summary><b>{escape(name)}</b> ({count:,}) {MEANINGS.get(name, '')}"
                     f"</summary><ol>{''.join(example_item(example, lines) for example in examples)}</ol>"
                     + f"<p>These are the first {len(examples)}.</p>" * (count > len(examples)) + "</details>")
    return "\n".join(parts)


def availability(checked: Availability) -> str:
    if not checked.name:
        return ""
    phases = sorted(checked.longest)
    partitions = sorted({partition for phase in phases for partition in checked.longest[phase]})
    rows = [(partition, *(f"{checked.longest[phase][partition]:.2f}" if partition in checked.longest[phase] else ""
                          for phase in phases)) for partition in partitions]
    return "\n".join([
        f"<h2>Availability: {checked.name}</h2>", *(f"<p>{escape(text)}</p>" for text in checked.measurements),
        findings(sorted(checked.findings.counts), checked.findings, {}, True),
        "<details><summary>The longest pause of each partition, in seconds</summary>",
        table(rows, ("Partition", *map(escape, phases))), "</details>"])


def write_report(folder: Path, history: History, verdict: Verdict, history_name: str = "history.edn") -> Path:
    lines = read_lines(folder / history_name, {
        number for examples in verdict.findings.examples.values() for example in examples for number in example.lines})
    allowed = sorted(set(verdict.findings.counts) & verdict.allowed)
    faults = [(f"{event.asked_ns / 1e9:.1f}", event.f, "" if event.value is None else event.value,
               "no" if event.in_force_ns is None else "yes") for event in history.nemesis[:FAULT_ROWS_MAX]]
    title = verdict.name.capitalize() + (": " + ", ".join(verdict.anomalies) if verdict.anomalies else "")
    unavailable = verdict.observed.availability.name == "unavailable"
    title += "; unavailable" * unavailable
    incidents = verdict.observed.monitoring.rows
    page = [
        '<!doctype html><html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">',
        """<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">""",
        f"<title>{escape(title)}</title><style>{STYLE}</style>",
        f'<h1 class="{"invalid" if unavailable else verdict.name}">{escape(title)}</h1>',
        overview(history, verdict), plots.draw(history),
        "<h2>Anomalies</h2>", findings(verdict.anomalies, verdict.findings, lines, True) or "<p>None was found.</p>",
        availability(verdict.observed.availability),
        "<h2>Monitoring</h2>" + table(incidents, HEADING) if incidents else "",
        "<h2>Allowed findings</h2>" + findings(allowed, verdict.findings, lines, False) if allowed else "",
        "<h2>Faults</h2>", table(faults, ("Second", "Event", "Details", "Proven")) if faults else "<p>None.</p>"]
    path = folder / "report.html"
    path.write_text("\n".join(page) + "\n", encoding="utf-8", errors="replace")
    return path
