"""The client's side of SASL/GSSAPI (RFC 4752), with MIT's library and the default ticket cache."""

import ctypes
import struct
from ctypes import byref

from tests.support.harness.wire import kafka as wire
from tests.support.harness.wire import sasl

MUTUAL, INTEGRITY = 2, 32
NO_LAYER = b"\1\0\0\0"


class Buffer(ctypes.Structure):
    _fields_ = [("length", ctypes.c_size_t), ("value", ctypes.POINTER(ctypes.c_char))]

    @classmethod
    def of(cls, data: bytes) -> "Buffer":
        return cls(len(data), ctypes.create_string_buffer(data))

    def read(self) -> bytes:
        return ctypes.string_at(self.value, self.length)


class Client:
    """One exchange. `token` is its first message."""

    def __init__(self, service: str, mutual: bool = True) -> None:
        self.library = ctypes.CDLL("libgssapi_krb5.so.2")
        self.mutual, self.name, self.context = mutual, ctypes.c_void_p(), ctypes.c_void_p()
        self._call("gss_import_name", byref(Buffer.of(service.encode())), None, byref(self.name))
        self.token = self._advance(b"")

    def _call(self, function: str, *arguments: object) -> None:
        minor = ctypes.c_int32()
        if getattr(self.library, function)(byref(minor), *arguments) >> 16:
            raise RuntimeError(f"{function} failed with the Kerberos error {minor.value}")

    def _advance(self, data: bytes) -> bytes:
        out = Buffer()
        self._call("gss_init_sec_context", None, byref(self.context), self.name, None, INTEGRITY | MUTUAL * self.mutual,
                   0, None, byref(Buffer.of(data)), None, byref(out), None, None)
        return out.read()

    def login(self, conn: wire.Connection, bare: bool = False, choice: bytes = NO_LAYER, signs: bool = True,
              handshake: bool = True) -> int:
        """`choice` has the security layer and the authorization id. Returns the session's lifetime in milliseconds."""
        def send(data: bytes) -> sasl.Answer:
            answer = sasl.exchange_bare(conn, data) if bare else sasl.authenticate(conn, data)
            if answer.error:
                raise sasl.Refused(answer.error, answer.message)
            return answer

        if handshake:
            assert sasl.handshake(conn, "GSSAPI", 0 if bare else 1)[0] == 0
        answer, offer, signed = send(self.token), Buffer(), Buffer()
        if self.mutual:
            answer = send(self._advance(answer.data))
        self._call("gss_unwrap", self.context, byref(Buffer.of(answer.data)), byref(offer), None, None)
        assert offer.read()[0] == NO_LAYER[0]
        self._call("gss_wrap", self.context, 0, 0, byref(Buffer.of(choice)), None, byref(signed))
        last = signed.read() if signs else choice
        if not bare:
            return send(last).session_ms
        conn.sock.sendall(struct.pack(">i", len(last)) + last)
        return 0
