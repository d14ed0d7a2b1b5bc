"""The checks of a failover and a promotion accept a correct run, and find each planted fault."""

import pytest

from jepsen.check import Unreadable, check_file
from jepsen.runner.recorder import Recorder
from jepsen.workloads.processes import POLL, SEND

INPUT, OUTPUT = 0, 1
INPUTS = [[offset, 100 + offset] for offset in range(6)]
OUTPUTS = [[offset, 200 + offset] for offset in range(6)]
# The output's mirror ends at offset 4, and the marker of the record at offset 3 has not arrived.
KEPT = {INPUT: INPUTS[:5], OUTPUT: OUTPUTS[:3]}
FAILOVER = {"records": KEPT, "offsets": {INPUT: 3}, "cuts": {INPUT: 5, OUTPUT: 4}, "copied": {INPUT: 5, OUTPUT: 4}}
SURPLUS = {"saved": {INPUT: INPUTS[5:], OUTPUT: OUTPUTS[3:]}, "undecided": {OUTPUT: OUTPUTS[3:4]}}
AGAIN = [[5, 300], [6, 301]]  # the new cluster's output for the last two inputs
LATER = {INPUT: KEPT[INPUT], OUTPUT: KEPT[OUTPUT] + AGAIN}
PROMOTION = {"records": LATER, "offsets": {INPUT: 5}, "old_offsets": {INPUT: 5}}


def perform(recorder, process, f, value):
    recorder.invoke(process, f, value)
    recorder.complete(process, "ok", value)


def process_inputs(recorder, process, inputs, outputs):
    perform(recorder, process, "subscribe", [INPUT])
    for polled, sent in zip(inputs, outputs, strict=True):
        perform(recorder, process, "txn", [[POLL, {INPUT: [polled]}], [SEND, OUTPUT, sent]])


def judge(folder, failover=(), surplus=(), promotion=(), last_read=LATER, repeated=()):
    recorder = Recorder(folder)
    for _ in range(2):
        recorder.nemesis("start-kill", "node 1")
    recorder.observe("run", exactly_once=True)
    for record in INPUTS:
        perform(recorder, 0, "send", [[SEND, INPUT, record]])
    process_inputs(recorder, 1, INPUTS, OUTPUTS)
    recorder.observe("handover", type="failover", process=10, **{**FAILOVER, **dict(failover)})
    process_inputs(recorder, 10, INPUTS[3:5], AGAIN)
    perform(recorder, 2, "poll", [[POLL, {INPUT: INPUTS, OUTPUT: OUTPUTS}]])
    recorder.observe("surplus", **{**SURPLUS, **dict(surplus)})
    recorder.observe("handover", type="promotion", process=20, **{**PROMOTION, **dict(promotion)})
    perform(recorder, 20, "subscribe", [INPUT])
    perform(recorder, 20, "txn", [[POLL, {INPUT: list(repeated)}]])
    perform(recorder, 21, "poll", [[POLL, last_read]])
    recorder.close()
    verdict = check_file(folder)[1]
    return verdict.anomalies or [verdict.name]


def test_a_correct_run(tmp_path):
    assert judge(tmp_path) == ["valid"]


def test_each_planted_fault(tmp_path):
    for expected, planted in [
            ("skipped-input", {"failover": {"offsets": {INPUT: 4}}}),
            ("skipped-input", {"failover": {"offsets": {INPUT: 3, OUTPUT: 5}}}),
            ("lost-below-cut", {"surplus": {"undecided": {}}}),
            ("lost-below-cut", {"failover": {"copied": {INPUT: 6}}}),
            ("revived-record", {"failover": {"records": {**KEPT, OUTPUT: [*KEPT[OUTPUT], [4, 999]]}}}),
            ("wrong-surplus", {"surplus": {"saved": {OUTPUT: OUTPUTS[3:]}}}),
            ("wrong-surplus", {"surplus": {"saved": {INPUT: INPUTS[4:], OUTPUT: OUTPUTS[3:]}}}),
            ("offsets-differ", {"promotion": {"old_offsets": {INPUT: 4}}}),
            ("processed-twice", {"repeated": INPUTS[4:5]}),
            ("unseen", {"last_read": {**LATER, OUTPUT: LATER[OUTPUT][:-1]}}),
            ("lost-write", {"last_read": {**LATER, INPUT: INPUTS[1:5]}})]:
        assert expected in judge(tmp_path, **planted), planted


def test_a_surplus_without_a_failover_is_malformed(tmp_path):
    recorder = Recorder(tmp_path)
    recorder.observe("surplus", **SURPLUS)
    recorder.close()
    with pytest.raises(Unreadable, match="must follow a failover"):
        check_file(tmp_path)
