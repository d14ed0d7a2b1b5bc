"""The frames that open a connection on the controller port (raft-meta/transport/peer_handshake.h)."""

import base64
import hmac
import os
import socket
import struct

from tests.support.harness.wire import kafka as wire

MAGIC, HEADER = 0xF10C4D51, 16
HELLO, PROOF, REFUSAL, STATE = 1, 2, 3, 5
# The base point of P-256: a valid key share that is made without any secret.
GENERATOR = bytes.fromhex("046b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296"
                          "4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5")


def parse_uuid(text):
    return base64.urlsafe_b64decode(text + "==")


def frame(kind, payload, length=None):
    head = struct.pack(">IHHI", MAGIC, kind, 0, len(payload) if length is None else length)
    return head + struct.pack(">I", wire.crc32c(head + payload)) + payload


def frames(data):
    """-> [(type, the whole frame)], without a last one that is incomplete"""
    out = []
    while len(data) >= HEADER:
        magic, kind, _, length, _ = struct.unpack_from(">IHHII", data)
        if magic != MAGIC or len(data) < HEADER + length:
            break
        out.append((kind, data[:HEADER + length]))
        data = data[HEADER + length:]
    return out


def read_frame(sock):
    """-> (type, payload)"""
    _, kind, _, length, _ = struct.unpack(">IHHII", sock.recv(HEADER, socket.MSG_WAITALL))
    return kind, sock.recv(length, socket.MSG_WAITALL)


def read_frames(sock):
    """Reads until the other side hangs up. -> [(type, payload)]"""
    data = b""
    try:
        while more := sock.recv(65536):
            data += more
    except ConnectionResetError:
        pass  # the other side had not read everything
    return [(kind, whole[HEADER:]) for kind, whole in frames(data)]


def hello(cluster_id, node_id, directory_id, share=None):
    """A hello of the legacy handshake, or with a share one of the current handshake."""
    w = wire.Writer(True).i16(1).string(cluster_id).i32(node_id).raw(directory_id)
    w.raw(os.urandom(16)).i64(0).blob(os.urandom(32))
    if share is None:
        return w.tags().bytes()
    field = wire.Writer(True).blob(share).bytes()
    return w.raw(b"\2" + b"\0\1\2" + b"\1" + wire.uvarint(len(field)) + field).bytes()


def incarnation(hello_payload):
    at = 2 + hello_payload[2] + 4 + 16  # behind version, cluster id, node id and directory id
    return hello_payload[at:at + 16]


def proof(mac):
    return wire.Writer(True).blob(mac).tags().bytes()


# P-256, and the points M and N of RFC 9382. This arithmetic is for tests: it is slow and leaks timing.
PRIME = 2**256 - 2**224 + 2**192 + 2**96 - 1
ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
B = 0x5AC635D8AA3A93E7B3EBBD55769886BC651D06B0CC53B0F63BCE3C3E27D2604B
M = bytes.fromhex("02886e2f97ace46e55ba9dd7242579f2993b64e16ef3dcab95afd497333d8fa12f")
N = bytes.fromhex("03d8bbd6c639c62937b04d997f38c3770719c629d7014d49a24b4f98baa1292b49")


def read_point(data):
    x = int.from_bytes(data[1:33], "big")
    if data[0] == 4:
        return x, int.from_bytes(data[33:], "big")
    y = pow(x**3 - 3 * x + B, (PRIME + 1) // 4, PRIME)
    return x, y if y % 2 == data[0] % 2 else PRIME - y


def write_point(p):
    return b"\4" + p[0].to_bytes(32, "big") + p[1].to_bytes(32, "big")


def add(p, q):
    """None is the point at infinity. Random points are never each other's negatives."""
    if p is None:
        return q
    rise, run = (3 * p[0] ** 2 - 3, 2 * p[1]) if p == q else (q[1] - p[1], q[0] - p[0])
    slope = rise * pow(run, -1, PRIME)
    x = (slope**2 - p[0] - q[0]) % PRIME
    return x, (slope * (p[0] - x) - p[1]) % PRIME


def times(k, p):
    out = None
    for bit in range(k.bit_length()):
        if k >> bit & 1:
            out = add(out, p)
        p = add(p, p)
    return out


class Dialer:
    """The dialer's side of the current handshake, written independently of the node's."""

    def __init__(self, secret, cluster_id, node_id, directory_id):
        self.secret = secret.encode()
        wide = hmac.digest(b"fluxmq peer, scalar\0", self.secret, "sha512")
        self.w = int.from_bytes(wide, "big") % ORDER
        self.x = int.from_bytes(os.urandom(8), "big") + 1  # short, for speed
        share = add(times(self.x, read_point(GENERATOR)), times(self.w, read_point(M)))
        self.hello = hello(cluster_id, node_id, directory_id, write_point(share))

    def proof(self, their_hello):
        """The share is the last field of their hello. Our incarnation is whatever zero decrypts to."""
        unblinded = add(read_point(their_hello[-65:]), times(ORDER - self.w, read_point(N)))
        key = hmac.digest(self.secret, write_point(times(self.x, unblinded)), "sha256")
        text = b"fluxmq peer, dialer\0" + struct.pack(">I", len(self.hello)) + self.hello + their_hello
        return proof(hmac.digest(key, text + bytes(17), "sha256"))
