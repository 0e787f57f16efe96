"""A TCP proxy on the loopback interface that counts bytes, and breaks its connections."""

import contextlib
import math
import socket
import threading


class Proxy:
    """Forwards to an address. A connection breaks once it has carried limit bytes in one direction, at most breaks times."""

    def __init__(self, target: str, limit: float = math.inf, breaks: float = math.inf) -> None:
        host, _, port = target.removeprefix("http://").rpartition(":")
        self._target = host, int(port)
        self._limit = limit
        self._max_breaks = breaks
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._lock = threading.Lock()  # It guards the counts below.
        self.bytes = {"up": 0, "down": 0}
        self.breaks = {"up": 0, "down": 0}
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        _shut_down(self._listener)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, socket.create_connection(self._target) as server:
            upward = threading.Thread(target=self._copy, args=(client, server, "up"), daemon=True)
            upward.start()
            self._copy(server, client, "down")
            upward.join()

    def _copy(self, source: socket.socket, sink: socket.socket, direction: str) -> None:
        carried = 0
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                carried += len(data)
                with self._lock:
                    self.bytes[direction] += len(data)
                    if carried > self._limit and sum(self.breaks.values()) < self._max_breaks:
                        self.breaks[direction] += 1
                        break
                sink.sendall(data)
        _shut_down(source)
        _shut_down(sink)


def _shut_down(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
