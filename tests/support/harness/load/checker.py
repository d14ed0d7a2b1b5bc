"""Compares what a load wrote with what a reader got. Every load of this package uses it.

    lost        An item was acknowledged or read earlier, and is not there.
    repeated    An item is there twice.
    moved       An item is not at the offset at which it was acknowledged or read earlier.
    changed     An item has other content than was sent.
    reordered   An item does not directly follow the previous one of its stream.
    unknown     An item was never sent.

An item is a record or a batch. Its key is a tuple that names a stream, such as a producer, and ends with a sequence
number. An item that was sent, but neither acknowledged nor read, may be missing.
"""


class Item:
    """What is known of an item. It takes `count` sequence numbers, and `digest` stands for its content."""

    __slots__ = ("count", "digest", "offset", "acked", "reading")

    def __init__(self, count=1, digest=None, offset=None):
        self.count, self.digest = count, digest
        self.offset = offset  # None until an acknowledgement or a reader tells it.
        self.acked = False
        self.reading = None  # The number of the last reading that met it.

    def promise(self):
        """Says why the item must be in the log."""
        return ("acknowledged" if self.acked else "read") + _at(self.offset)


def _at(offset):
    return "" if offset is None else f" at offset {offset}"


class Checker:
    """Checks one log, and calls report(text) for each anomaly.

    The load puts what it sends into `sent`. A reading is begin(), then read() for each item in the log's order, and
    then end(). Each stream must begin with `first_sequence`, unless that is None.
    """

    def __init__(self, name, report, ordered=True, first_sequence=None):
        self.name, self.report, self.ordered, self.first_sequence = name, report, ordered, first_sequence
        self.sent = {}  # key -> Item
        self.reading = 0
        self.next_sequences = {}  # by stream

    def acknowledge(self, key, offset=None):
        item = self.sent[key]
        self._place(key, item, offset)
        item.acked = True

    def begin(self):
        self.reading += 1
        self.skip()

    def skip(self):
        """The reader goes on at a later offset, because the records before it were deleted."""
        self.next_sequences.clear()

    def read(self, key, offset=None, count=1, digest=None):
        item = self.sent.get(key)
        if item is None:
            self._found("unknown", key, f"is there{_at(offset)}, but was never sent or has been deleted")
            return
        if item.reading == self.reading:
            self._found("repeated", key, f"is there{_at(item.offset)}, and again{_at(offset)}")
            return
        item.reading = self.reading
        if count != item.count or digest != item.digest:
            self._found("changed", key, f"has other content{_at(offset)}")
        self._place(key, item, offset)
        if self.ordered:
            self._follow(key, offset, count)

    def end(self, start=0):
        """The reading has covered the log from the offset `start` to its end."""
        for key, item in self.sent.items():
            required = item.acked if item.offset is None else item.offset >= start
            if required and item.reading != self.reading:
                self._found("lost", key, f"was {item.promise()}")

    def _place(self, key, item, offset):
        if offset is None:
            return
        if offset < 0:
            self._found("moved", key, f"has the impossible offset {offset}")
        elif item.offset is None:
            item.offset = offset
        elif item.offset != offset:
            self._found("moved", key, f"is at offset {offset}, but was {item.promise()}")

    def _follow(self, key, offset, count):
        stream, sequence = key[:-1], key[-1]
        expected = self.next_sequences.get(stream, self.first_sequence)
        if expected is not None and sequence != expected:
            self._found("reordered", key, f"is there{_at(offset)}, where sequence number {expected} was due")
        self.next_sequences[stream] = sequence + count

    def _found(self, anomaly, key, text):
        self.report(f"{anomaly}: {self.name}: {'/'.join(map(str, key))} {text}")
