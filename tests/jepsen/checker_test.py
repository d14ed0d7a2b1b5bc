"""The checker names each planted anomaly, and accuses none of their clean twins.

    ./dev test jepsen/checker
"""

import random
import unittest

from jepsen.checker import edn
from jepsen.checker.edn import Keyword
from jepsen.checker.history import Malformed, read_history
from jepsen.checker.verdict import judge
from tests.jepsen.histories import POLL, SEND, correct, event, lines

K, L = 100, 101  # keys that the generated history does not use
A, B, C = 9001, 9002, 9003  # processes, likewise


def send(key, offset, value):
    return [SEND, key, [offset, value]]


def poll(key, *records):
    return [POLL, {key: [list(r) for r in records]}]


def op(process, *micros, kind="ok", **more):
    invoked = [[SEND, m[1], m[2][1]] if m[0] == SEND else [POLL] for m in micros]
    return [event("invoke", process, "txn", invoked), event(kind, process, "txn", list(micros), **more)]


def assign(process, keys, f="assign"):
    return [event(kind, process, f, keys) for kind in ("invoke", "ok")]


def together(first, second):
    return [first[0], second[0], first[1], second[1]]


THREE = [*op(A, send(K, 0, 1)), *op(A, send(K, 2, 2)), *op(A, send(K, 3, 3))]
ALL = op(C, poll(K, (0, 1), (2, 2), (3, 3)))
TWO = op(A, send(K, 0, 1), send(L, 0, 2))
MOVED = {"rebalance_log": [edn.keyword_map(keys=[K])]}

# (the anomalies that must be named, the events that show them, their clean twin)
PLANTED = [
    ({"lost-write", "unseen"}, [*THREE, *op(B, poll(K, (0, 1))), *op(C, poll(K, (3, 3)))], [*THREE, *ALL]),
    ({"unseen"}, op(A, send(K, 0, 1)), op(A, send(K, 0, 1), kind="info")),
    ({"G1a"}, [*op(A, send(K, 0, 1), kind="fail"), *op(B, poll(K, (0, 1)))],
     [*op(A, send(K, 0, 1), kind="info"), *op(B, poll(K, (0, 1)))]),
    ({"precommitted-read"}, op(A, send(K, 0, 1), poll(K, (0, 1))),
     [*op(A, send(K, 0, 1)), *op(A, poll(K, (0, 1)))]),
    ({"inconsistent-offsets", "lost-write", "unseen"},
     [*op(A, send(K, 0, 1)), *op(B, send(K, 0, 2)), *op(C, poll(K, (0, 2)))],
     [*op(A, send(K, 0, 1), kind="info"), *op(B, send(K, 0, 2)), *op(C, poll(K, (0, 2)))]),
    ({"duplicate"}, [*op(A, send(K, 0, 1)), *op(B, poll(K, (0, 1), (1, 1)))],
     [*op(A, send(K, 0, 1)), *op(B, poll(K, (0, 1))), *op(C, poll(K, (0, 1)))]),
    ({"poll-skip"}, [*THREE, *ALL, *assign(B, [K]), *op(B, poll(K, (0, 1))), *op(B, poll(K, (3, 3)))],
     [*THREE, *ALL, *assign(B, [K], "subscribe"), *op(B, poll(K, (0, 1))), *op(B, poll(K, (3, 3)))]),
    ({"nonmonotonic-poll"},
     [*THREE, *ALL, *assign(B, [K]), *op(B, poll(K, (2, 2))), *assign(B, [K, L]), *op(B, poll(K, (2, 2)))],
     [*THREE, *ALL, *assign(B, [K]), *op(B, poll(K, (2, 2))), *assign(B, [L]), *assign(B, [K]),
      *op(B, poll(K, (2, 2)))]),
    ({"int-poll-skip"}, [*THREE, *ALL, *op(B, poll(K, (0, 1), (3, 3)))],
     [*THREE, *ALL, *op(B, poll(K, (0, 1), (3, 3)), **MOVED)]),
    ({"int-nonmonotonic-poll"}, [*THREE, *ALL, *op(B, poll(K, (2, 2)), poll(K, (0, 1)))],
     [*THREE, *ALL, *op(B, poll(K, (2, 2)), poll(K, (0, 1)), **MOVED)]),
    ({"nonmonotonic-send"}, [*op(A, send(K, 1, 1)), *op(A, send(K, 0, 2)), *op(C, poll(K, (0, 2), (1, 1)))],
     [*together(op(A, send(K, 1, 1)), op(B, send(K, 0, 2))), *op(C, poll(K, (0, 2), (1, 1)))]),
    ({"int-nonmonotonic-send"}, [*op(A, send(K, 1, 1), send(K, 0, 2)), *op(C, poll(K, (0, 2), (1, 1)))],
     [*op(A, send(K, 0, 2), send(K, 1, 1)), *op(C, poll(K, (0, 2), (1, 1)))]),
    ({"G1c"}, together(op(A, send(K, 0, 1), poll(L, (0, 2))), op(B, send(L, 0, 2), poll(K, (0, 1)))),
     [*together(op(A, send(K, 0, 1), poll(L, (0, 2))), op(B, send(L, 0, 2))), *op(B, poll(K, (0, 1)))]),
    ({"G1c-realtime"}, [*op(B, poll(K, (0, 1))), *op(A, send(K, 0, 1))],
     together(op(B, poll(K, (0, 1))), op(A, send(K, 0, 1)))),
    ({"phantom-read"}, op(B, poll(K, (0, 1))), [*op(A, send(K, None, 1)), *op(B, poll(K, (0, 1)))]),
    ({"torn-transaction", "unseen"}, [*op(A, *TWO[1]["value"], kind="info"), *op(B, poll(K, (0, 1)))],
     [*TWO, *op(B, poll(K, (0, 1)), poll(L, (0, 2)))]),
]

COMMIT = '{:f :commit, :type :%s, :group "g", :offsets {0 %d}, :time %d}'
COMMITTED = '{:f :committed, :group "g", :offsets {0 %d}, :invoked %d, :time 99}'
OWNS = '{:f :owns, :group "g", :generation %d, :member "%s", :keys [0]}'
WRITE = '{:f :keyed-write, :type :%s, :key "k", :value %s}'
READ = '{:f :keyed-read, :replica "n1", :values {%s}}'
RECOVERY = '{:f :recovery, :value "all partitions took writes", :seconds %s, :bound 10}'
COMMITS = [COMMIT % ("ok", 5, 10), COMMIT % ("ok", 7, 20)]
DELETED = [WRITE % ("ok", 1), WRITE % ("ok", "nil")]

OBSERVED = [
    ("committed-offset-regression", [*COMMITS, COMMITTED % (5, 21)], [*COMMITS, COMMITTED % (5, 19)]),
    ("committed-offset-regression", [COMMIT % ("info", 3, 5), *COMMITS, COMMITTED % (5, 21)],
     [COMMIT % ("info", 5, 5), *COMMITS, COMMITTED % (5, 21)]),
    ("committed-offset-regression", [*COMMITS, COMMIT % ("ok", 6, 30), COMMITTED % (6, 31)],
     [COMMIT % ("info", 5, 5), *COMMITS, COMMIT % ("ok", 6, 30), COMMITTED % (6, 31)]),
    ("committed-offset-invented", [COMMITTED % (5, 1), COMMIT % ("fail", 5, 100)],
     [COMMITTED % (5, 1), COMMIT % ("info", 5, 100)]),
    ("two-owners", [OWNS % (1, "a"), OWNS % (1, "b")], [OWNS % (1, "a"), OWNS % (2, "b")]),
    ("resurrected-key", [*DELETED, READ % '"k" 1'], [*DELETED, WRITE % ("info", 2), READ % '"k" 2']),
    ("lost-last-value", [WRITE % ("ok", 1), READ % ""], [*DELETED, READ % ""]),
    ("slow-recovery", [RECOVERY % "nil"], [RECOVERY % 9.5]),
    ("replicas-differ", ['{:f :replicas-differ, :value "t-0"}'], []),
    ("node-crashed", ['{:f :node-crashed, :value "n1"}'], []),
    ("admin-change-lost", ['{:f :admin-change-lost, :value "On node 1, t was deleted and exists."}'], []),
    ("acl-bypassed", ['{:f :acl-bypassed, :value "t holds 3 records."}'], []),
]


def verdict_of(events, observations=()):
    return judge(read_history(lines(events)), [o.encode() for o in observations])


class Checker(unittest.TestCase):
    def test_planted_anomalies(self):
        for seed, (names, planted, twin) in enumerate(PLANTED * 3):
            around = correct(seed, 150)
            at = random.Random(seed).randrange(len(around))
            with self.subTest(names=names, seed=seed):
                found = verdict_of(around[:at] + planted + around[at:])
                self.assertEqual((found.name, set(found.anomalies)), ("invalid", names))
                self.assertEqual(verdict_of(around[:at] + twin + around[at:]).name, "valid")

    def test_planted_observations(self):
        around = correct(1, 100)
        for name, planted, twin in OBSERVED:
            with self.subTest(name):
                self.assertEqual(verdict_of(around, planted).anomalies, [name])
                self.assertEqual(verdict_of(around, twin).name, "valid")

    def test_interleaved_transactions_are_reported_and_allowed(self):
        found = verdict_of(correct(1, 2000))
        self.assertEqual((found.name, set(found.findings.counts)), ("valid", {"G0", "int-send-skip"}))

    def test_a_second_delivery_is_an_anomaly_only_with_offsets_in_transactions(self):
        def delivered_twice(first_outcome):
            return [*correct(1, 100), *op(A, send(K, 0, 1)), *assign(B, [K], "subscribe"),
                    *op(B, poll(K, (0, 1)), kind=first_outcome), *op(B, poll(K, (0, 1)))]
        exactly_once = ["{:f :run, :exactly-once true}"]
        self.assertEqual(verdict_of(delivered_twice("ok"), exactly_once).anomalies, ["processed-twice"])
        self.assertEqual(verdict_of(delivered_twice("fail"), exactly_once).name, "valid")
        self.assertEqual(verdict_of(delivered_twice("ok")).name, "valid")

    def test_a_run_can_allow_a_loss(self):
        events = correct(1, 100) + op(A, send(K, 0, 1))
        self.assertEqual(verdict_of(events, ["{:f :run, :allowed [:unseen]}"]).name, "valid")

    def test_a_run_that_shows_nothing_is_unknown(self):
        good = correct(1, 100)
        failures = [e for i in range(200) for e in op(A, send(K, None, i), kind="fail")]
        not_proven = [good[0], event("info", "nemesis", "start-kill", "n1", error="no effect")]
        for events in ([], good[2:], good[1:], not_proven + good[2:], good + failures, good[:2]):
            self.assertEqual(verdict_of(events).name, "unknown")

    def test_a_malformed_history_gets_its_line_number(self):
        good = lines(op(A, send(K, 0, 1)))
        invoke = b"{:type :invoke, :process 1, :f :send, :value [[:send 100 1]], :time 5000}"
        for bad in ([invoke], [invoke[:-9]], [b"[1]"], [b"\xff"], [b"{:type :ok}"], [b"[" * 5000],
                    [invoke.replace(b":invoke", b":ok")], [invoke.replace(b"5000", b"1")]):
            with self.subTest(bad[0][:80]), self.assertRaisesRegex(Malformed, "^line 3: "):
                read_history(good + bad)
        with self.assertRaisesRegex(Malformed, "^line 4: the value 1 was sent to key 100 before"):
            read_history([*good, invoke, invoke.replace(b":invoke", b":ok")])

    def test_other_spellings_read_the_same(self):
        usual = lines(correct(2, 300))
        other = [b"#jepsen.history.Op{:index 7 " + line[1:].replace(b",", b"") + b"\r\n" for line in usual]
        other[0] = b"\xef\xbb\xbf" + other[0]
        self.assertEqual(repr(read_history(other)), repr(read_history(usual)))
        reordered = [b"{:index 7, " + b", ".join(line[1:-1].rsplit(b", ", 1)[::-1]) + b"}" for line in usual]
        mixed = [random.Random(i).choice(forms) for i, forms in enumerate(zip(usual, reordered, other, strict=True))]
        self.assertEqual(repr(read_history(mixed)), repr(read_history(usual)))

    def test_fuzzed_histories_are_judged_or_refused(self):
        rng = random.Random(1)
        good = lines(correct(3, 10) + op(B, poll(K), **MOVED))
        observed = [line.encode() for _, planted, _ in OBSERVED for line in planted]
        pieces = [b"", b"nil", b"[]", b"{}", b"[", b"]", b"{", b'"', b'"x"', b":send", b"1.5", b"-1", b"7", b"#{1}"]
        refused = 0
        for _ in range(3000):
            files = [list(good), list(observed)]
            file = rng.choice(files)
            i = rng.randrange(len(file))
            token = rng.choice(list(edn.TOKEN.finditer(file[i].decode())))
            file[i] = file[i][:token.start()] + rng.choice(pieces) + file[i][token.end():]
            try:
                judge(read_history(files[0]), files[1]).summary()
            except Malformed:
                refused += 1
        self.assertTrue(1000 < refused < 3000, refused)

    def test_edn_survives_a_round_trip(self):
        value = {Keyword("a"): [1, -2.5, None, True, 'q"\\\n\u00e9'], "k": {3: []}}
        self.assertEqual(edn.loads(edn.dumps(value)), value)
