"""The primitive types of Kafka's protocol guide."""

import struct


class WireError(Exception):
    """The peer broke the protocol, or closed the connection."""


def uvarint(value):
    """Unsigned LEB128, as the lengths and tags of flexible versions are written."""
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def varint(value):
    """Zigzag varint, as used inside records."""
    return uvarint((value << 1) ^ (value >> 63) if value < 0 else value << 1)


class Writer:
    """Writes one message; `flexible` selects compact lengths and tag buffers."""

    def __init__(self, flexible):
        self.flexible = flexible
        self.parts = []

    def raw(self, data):
        self.parts.append(data)
        return self

    def i8(self, v):
        return self.raw(struct.pack(">b", v))

    def i16(self, v):
        return self.raw(struct.pack(">h", v))

    def i32(self, v):
        return self.raw(struct.pack(">i", v))

    def i64(self, v):
        return self.raw(struct.pack(">q", v))

    def boolean(self, v):
        return self.i8(1 if v else 0)

    def string(self, s):
        data = None if s is None else s.encode() if isinstance(s, str) else s
        if self.flexible:
            return self.raw(uvarint(0)) if data is None else self.raw(uvarint(len(data) + 1) + data)
        return self.i16(-1) if data is None else self.i16(len(data)).raw(data)

    def blob(self, data):
        """Bytes and records: like a string, but with a 32 bit length."""
        if self.flexible:
            return self.raw(uvarint(0)) if data is None else self.raw(uvarint(len(data) + 1)).raw(data)
        return self.i32(-1) if data is None else self.i32(len(data)).raw(data)

    def count(self, n):
        """The length of an array; None is the null array."""
        if self.flexible:
            return self.raw(uvarint(0 if n is None else n + 1))
        return self.i32(-1 if n is None else n)

    def i32s(self, values):
        self.count(len(values))
        for v in values:
            self.i32(v)
        return self

    def tags(self):
        """An empty tag buffer, where the version has them."""
        return self.raw(b"\0") if self.flexible else self

    def bytes(self):
        return b"".join(self.parts)


class Reader:
    def __init__(self, data, flexible=False, pos=0):
        self.data, self.pos, self.flexible = data, pos, flexible

    def number(self, fmt, size):
        try:
            (v,) = struct.unpack_from(fmt, self.data, self.pos)
        except struct.error:
            raise WireError("answer ends early at byte %d of %d" % (self.pos, len(self.data))) from None
        self.pos += size
        return v

    def i8(self):
        return self.number(">b", 1)

    def i16(self):
        return self.number(">h", 2)

    def i32(self):
        return self.number(">i", 4)

    def i64(self):
        return self.number(">q", 8)

    def boolean(self):
        return self.i8() != 0

    def raw(self, n):
        if n < 0 or self.pos + n > len(self.data):
            raise WireError("length %d at byte %d of %d" % (n, self.pos, len(self.data)))
        self.pos += n
        return self.data[self.pos - n:self.pos]

    def uvarint(self):
        if self.pos < len(self.data) and (value := self.data[self.pos]) < 0x80:  # Nearly all take one byte.
            self.pos += 1
            return value
        value = shift = 0
        while True:
            b = self.number(">B", 1)
            value |= (b & 0x7F) << shift
            if b < 0x80:
                return value
            shift += 7

    def blob(self):
        n = self.uvarint() - 1 if self.flexible else self.i32()
        return None if n < 0 else self.raw(n)

    def string(self):
        n = self.uvarint() - 1 if self.flexible else self.i16()
        return None if n < 0 else bytes(self.raw(n)).decode()

    def count(self):
        n = self.uvarint() - 1 if self.flexible else self.i32()
        if n > len(self.data):
            raise WireError("array of %d in an answer of %d bytes" % (n, len(self.data)))
        return n

    def array(self, item):
        return [item() for _ in range(max(self.count(), 0))]

    def i32s(self):
        n = self.count()
        return list(struct.unpack(f">{n}i", self.raw(4 * n))) if n > 0 else []

    def tags(self):
        """Reads a tag buffer: {tag: bytes}."""
        out = {}
        if self.flexible:
            for _ in range(self.uvarint()):
                tag = self.uvarint()
                out[tag] = self.raw(self.uvarint())
        return out

    def end(self):
        if self.pos != len(self.data):
            raise WireError("%d bytes left over in an answer" % (len(self.data) - self.pos))
