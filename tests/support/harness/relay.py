"""A TCP relay on loopback that can make its connections distant and slow, and can close them."""

import contextlib
import queue
import socket
import threading
import time

READ_BYTES = 256 << 10


class Relay:
    """Forwards `port` to the target port. A connection keeps the settings that it was accepted with."""

    def __init__(self, target_port):
        self.target_port = target_port
        self.round_trip_s = 0.0
        self.bytes_per_s = None  # in each direction of each connection; None: no limit
        self.distant_bytes = 0  # forwarded on connections that have a delay
        self._distant = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def close_distant_connections(self):
        sockets, self._distant = self._distant, []
        self._shut(sockets)

    @staticmethod
    def _shut(sockets):
        for s in sockets:
            with contextlib.suppress(OSError):
                s.shutdown(socket.SHUT_RDWR)

    def _accept(self):
        while True:
            near, _ = self._listener.accept()
            try:
                far = socket.create_connection(("127.0.0.1", self.target_port))
            except OSError:
                near.close()
                continue
            if self.round_trip_s:
                self._distant += [near, far]
            for source, sink in ((near, far), (far, near)):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                line = queue.SimpleQueue()
                threading.Thread(target=self._read, args=(source, line), daemon=True).start()
                threading.Thread(target=self._write, args=(line, source, sink, self.round_trip_s / 2, self.bytes_per_s),
                                 daemon=True).start()

    @staticmethod
    def _read(source, line):
        with contextlib.suppress(OSError):
            while data := source.recv(READ_BYTES):
                line.put((time.monotonic(), data))
        line.put(None)

    def _write(self, line, source, sink, delay_s, bytes_per_s):
        free_at = 0.0
        with contextlib.suppress(OSError):
            for read_at, data in iter(line.get, None):
                free_at = max(free_at, read_at) + (len(data) / bytes_per_s if bytes_per_s else 0)
                time.sleep(max(0.0, free_at + delay_s - time.monotonic()))
                sink.sendall(data)
                self.distant_bytes += len(data) if delay_s else 0
        self._shut([source, sink])
