"""A TLS 1.3 client that can update its keys, which Python's module ssl cannot. It checks no certificate."""

import ctypes
import socket
import struct
from ctypes import c_char_p, c_int, c_size_t, c_void_p

HANDSHAKE, KEY_UPDATE = 22, b"\x18"
ON_MESSAGE = ctypes.CFUNCTYPE(None, c_int, c_int, c_int, c_void_p, c_size_t, c_void_p, c_void_p)

libssl = ctypes.CDLL("libssl.so.3")
libssl.TLS_client_method.restype = libssl.SSL_CTX_new.restype = libssl.SSL_new.restype = c_void_p


class UpdatingClient:
    """Takes the place of an ssl.SSLContext in wire.Connection, and then that of its socket."""

    def wrap_socket(self, sock, server_hostname):
        for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
            sock.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", int(sock.gettimeout()), 0))
        sock.setblocking(True)
        self.sock, self.updates_received, self.callback = sock, 0, ON_MESSAGE(self.on_message)
        context = c_void_p(libssl.SSL_CTX_new(c_void_p(libssl.TLS_client_method())))
        self.ssl = c_void_p(libssl.SSL_new(context))
        libssl.SSL_CTX_free(context)
        libssl.SSL_set_msg_callback(self.ssl, self.callback)
        assert libssl.SSL_set_fd(self.ssl, sock.fileno()) == 1 and libssl.SSL_connect(self.ssl) == 1
        return self

    def on_message(self, is_sent, version, kind, message, size, ssl, argument):
        self.updates_received += not is_sent and kind == HANDSHAKE and ctypes.string_at(message, 1) == KEY_UPDATE

    def update_key(self, asks_peer):
        """The message goes out with the next bytes."""
        assert libssl.SSL_key_update(self.ssl, int(asks_peer)) == 1

    def sendall(self, data):
        assert libssl.SSL_write(self.ssl, c_char_p(bytes(data)), len(data)) == len(data)

    def recv(self, size):
        """Returns nothing after an error or a timeout, too."""
        buffer = ctypes.create_string_buffer(min(size, 16384))
        count = libssl.SSL_read(self.ssl, buffer, len(buffer))
        return buffer.raw[:max(count, 0)]

    def close(self):
        libssl.SSL_free(self.ssl)
        self.sock.close()
