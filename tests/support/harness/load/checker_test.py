"""The checker names each anomaly, and accepts what a correct broker may do."""

import pytest

from tests.support.harness.load.checker import Checker, Item

A, B, C = ("producer", 0), ("producer", 1), ("producer", 2)


def checker_of(acknowledged, **settings):
    """A, B and C were sent. Returns the checker, and the list that gets the names of the anomalies."""
    found = []
    checker = Checker("t-0", lambda text: found.append(text.partition(":")[0]), **settings)
    checker.sent.update({key: Item() for key in (A, B, C)})
    for key, offset in acknowledged.items():
        checker.acknowledge(key, offset)
    return checker, found


def read(checker, log, start=0):
    checker.begin()
    for arguments in log:
        checker.read(*arguments)
    checker.end(start)


def anomalies(acknowledged, log, start=0, **settings):
    checker, found = checker_of(acknowledged, **settings)
    read(checker, log, start)
    return found


def test_each_anomaly_is_named():
    assert anomalies({A: 0, B: 1}, [(A, 0)]) == ["lost"]
    assert anomalies({A: 0, B: None}, [(A, 0)]) == ["lost"]
    assert anomalies({A: 0, B: 1}, [], start=1) == ["lost"]
    assert anomalies({A: 0}, [(A, 0), (A, 1)]) == ["repeated"]
    assert anomalies({A: 0}, [(A, 1)]) == ["moved"]
    assert anomalies({A: -1}, [(A, 0)]) == ["moved"]
    assert anomalies({A: 0}, [(A, 0, 1, "another digest")]) == ["changed"]
    assert anomalies({A: 0}, [(A, 0, 2)]) == ["changed"]
    assert anomalies({A: 1, B: 0}, [(B, 0), (A, 1)]) == ["reordered"]
    assert anomalies({}, [(A, 0), (C, 1)]) == ["reordered"]
    assert anomalies({}, [(B, 0)], first_sequence=0) == ["reordered"]
    assert anomalies({}, [(("stranger", 0), 0)]) == ["unknown"]


def test_a_correct_log_has_no_anomaly():
    assert not anomalies({A: 0, B: None}, [(A, 0), (B, 1), (C, 2)])
    assert not anomalies({A: 0}, [(A, 0)])
    assert not anomalies({A: 0, B: 1}, [(B, 1)], start=1)
    assert not anomalies({}, [(C, 0), (A, 1)], ordered=False)


@pytest.mark.parametrize("log, expected", [([(A, 0)], []), ([], ["lost"]), ([(A, 1)], ["moved"])],
                         ids=["kept", "lost", "moved"])
def test_what_was_read_must_stay(log, expected):
    checker, found = checker_of({})
    read(checker, [(A, 0)])
    read(checker, log)
    assert found == expected


def test_a_late_acknowledgement_must_agree_with_the_reader():
    checker, found = checker_of({})
    read(checker, [(A, 0)])
    checker.acknowledge(A, 1)
    assert found == ["moved"]
