"""The verdict on a group sees records lost and done twice, and excuses only what a kill explains."""

from tests.cluster.clients import groups

KEY = "6b"
SENT = {("t", 0, offset): KEY for offset in range(10)}


def member(name, *events, killed=False):
    """An event is a range of offsets that were processed, or a number that was committed."""
    m = groups.Member(name, "")
    m.killed = killed
    m.events = [{"committed": [["t", 0, e]]} if isinstance(e, int)
                else {"processed": [["t", 0, offset, KEY] for offset in e]} for e in events]
    return m


class TestVerdict:
    def expect(self, rule, *members):
        difference = groups.verdict(SENT, members)
        assert difference and difference.startswith(rule), difference

    def test_each_record_once_passes(self):
        assert groups.verdict(SENT, [member("a", range(4), 4), member("b", range(4, 10)),
                                     member("c")]) is None

    def test_a_lost_record_is_seen(self):
        self.expect("CM15", member("a", range(4), 5), member("b", range(5, 10)))

    def test_a_record_that_nobody_sent_is_seen(self):
        self.expect("CM15", member("a", range(11)))

    def test_a_changed_key_is_seen(self):
        changed = member("a", range(10))
        changed.events[0]["processed"][3][3] = None
        self.expect("CM15", changed)

    def test_twice_is_seen_though_it_was_not_committed(self):
        self.expect("CM16", member("a", range(5)), member("b", range(4, 10)))

    def test_a_member_that_goes_back_is_seen(self):
        self.expect("CM16", member("a", range(5), range(3, 10)))

    def test_a_killed_member_excuses_what_it_had_not_committed(self):
        killed = member("a", range(4), 4, range(4, 7), killed=True)
        assert groups.verdict(SENT, [killed, member("b", range(4, 10))]) is None

    def test_its_last_commit_may_be_stored_and_not_noted(self):
        killed = member("a", range(4), 4, range(4, 7), killed=True)
        assert groups.verdict(SENT, [killed, member("b", range(7, 10))]) is None

    def test_it_does_not_excuse_what_it_had_committed(self):
        killed = member("a", range(4), 4, range(4, 7), killed=True)
        self.expect("CM16", killed, member("b", range(3, 10)))

    def test_it_does_not_excuse_two_others(self):
        killed = member("a", range(7), killed=True)
        self.expect("CM16", killed, member("b", range(5)), member("c", range(4, 10)))


class TestRest:
    PARTITIONS = [("t", 0), ("t", 1)]

    @staticmethod
    def having(*assigned):
        m = groups.Member("m", "")
        m.events = [{"assigned": [["t", p] for p in assigned]}]
        return m

    def test_each_partition_has_one_member(self):
        assert groups.unrest([self.having(1), self.having(0)], self.PARTITIONS) is None

    def test_none_two_or_an_idle_member_is_no_rest(self):
        for members in ([self.having(0)], [self.having(0, 1), self.having(1)],
                        [self.having(0, 1), self.having()]):
            assert groups.unrest(members, self.PARTITIONS).startswith("CM14")
