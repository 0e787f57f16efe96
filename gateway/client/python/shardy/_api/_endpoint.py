"""Makes single attempts of calls at one address, over keep-alive connections."""

import contextlib
import http.client
import json
import os
import socket
import ssl
import struct
import threading
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from urllib.parse import urlsplit

from .._errors import APIError, api_error
from .._process import PerProcess
from .._text import escape
from ._stop import Stop
from ._wire import Message, Request, parse_binary, parse_error, parse_json

CONNECT_TIMEOUT = 5.0
STREAM_IDLE_TIMEOUT = 50.0  # An orchestrator sends a message at least every 15 seconds.
MAX_IDLE_CONNECTIONS = 16
MAX_MESSAGE_BYTES = 64 << 20
SEND_BYTES = 64 << 10  # The timeout applies to each piece of this size, so an upload may take any time.
END_OF_STREAM = 2
HISTORY_HEADER = "Shardy-History"

_ENVELOPE = struct.Struct(">BI")
_NOT_EXECUTED = {"executed": "false"}
_REMEDIES = {
    200: ("failed_precondition", "it is not an API response; check the address, and whether a proxy requires a login"),
    401: ("unauthenticated", "check the token, and that any proxy passes the Authorization header on"),
    403: ("permission_denied", "check the address, and the access rules of any proxy in front of the orchestrator"),
    404: ("unimplemented", "check the address and that any proxy passes all paths on, or upgrade the orchestrator"),
    413: ("resource_exhausted", "a proxy limits the size of requests; raise its limit to 40 MB, or use smaller chunks"),
}

# The client gives these reasons to errors that do not come from an orchestrator.
UNREACHABLE = "UNREACHABLE"
NO_RESPONSE = "NO_RESPONSE"
HTTP_STATUS = "HTTP_STATUS"


@dataclass
class History:
    """Ties together calls that depend on each other. After a restore, they fail with the reason RESTORED."""

    id: str = ""  # the value of HISTORY_HEADER in the first response to any of them


class _IdleConnections:
    """The connections that one process can use again. It is safe for concurrent use."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._connections: list[http.client.HTTPConnection] = []  # guarded by _lock

    def take(self) -> http.client.HTTPConnection | None:
        with self._lock:
            while self._connections:
                connection = self._connections.pop()
                if _is_open(connection.sock):
                    return connection
                connection.close()
        return None

    def keep(self, connection: http.client.HTTPConnection) -> bool:
        with self._lock:
            if len(self._connections) >= MAX_IDLE_CONNECTIONS:
                return False
            self._connections.append(connection)
            return True

    def close(self) -> None:
        with self._lock:
            while self._connections:
                self._connections.pop().close()


class Endpoint:
    """One orchestrator. It is safe for concurrent use."""

    def __init__(self, address: str, token: str, tls: ssl.SSLContext | None) -> None:
        self.address = address
        self._url = urlsplit(address)
        self._tls = tls
        self._headers = {"Connect-Protocol-Version": "1", "User-Agent": "shardy-python"}
        if token:
            self._headers["Authorization"] = "Bearer " + token
        self._idle = PerProcess(_IdleConnections)

    def close(self) -> None:
        self._idle.get().close()

    def unary(self, procedure: str, request: Request, timeout: float, stop: Stop, idempotent: bool, history: History) -> Message:
        codec, body = _encode(request)
        with self._exchange(procedure, f"application/{codec}", body, timeout, stop, idempotent, history) as (response, _):
            body = response.read(MAX_MESSAGE_BYTES)
            if response.length or response.read(1):
                raise ConnectionError("the response is incomplete or too large")
            return self._parse(codec, body)

    def stream(self, procedure: str, request: Request, timeout: float, stop: Stop, history: History) -> Generator[Message, None, None]:
        """Yield the messages of a streaming call. timeout applies until the response begins."""
        codec, body = _encode(request)
        pid = os.getpid()
        body = _ENVELOPE.pack(0, len(body)) + body
        with self._exchange(procedure, f"application/connect+{codec}", body, timeout, stop, True, history) as (response, sock):
            while True:
                if not response.isclosed():
                    sock.settimeout(stop.limit(STREAM_IDLE_TIMEOUT))
                flags, size = _ENVELOPE.unpack(_read_exactly(response, _ENVELOPE.size))
                message = self._parse("json" if flags & END_OF_STREAM else codec, _read_exactly(response, size))
                if flags & END_OF_STREAM:
                    break
                yield message
                if os.getpid() != pid:  # The caller continues on a new connection, as after any other loss.
                    raise ConnectionError("the stream belongs to the parent process")
            response.read(1)  # This consumes the end of the body, so that the connection can be reused.
        if "error" in message:
            raise parse_error(message["error"]) or self._refusal(200)

    @contextlib.contextmanager
    def _exchange(
        self, procedure: str, content_type: str, body: bytes, timeout: float, stop: Stop, reuse: bool, history: History
    ) -> Iterator[tuple[http.client.HTTPResponse, socket.socket]]:
        stop.check()
        # A lost idle connection would leave the outcome of a call unknown, so calls that cannot be repeated get a new one.
        connection = (self._idle.get().take() if reuse else None) or self._connect(stop)
        sock, response, complete = connection.sock, None, False
        try:
            with stop.watching(sock):
                sock.settimeout(stop.limit(timeout))
                response = self._send(connection, procedure, content_type, body, history)
                history.id = history.id or response.getheader(HISTORY_HEADER, "")
                if response.status != 200 or not response.getheader("Content-Type", "").startswith(content_type):
                    raise parse_error(parse_json(response.read(SEND_BYTES))) or self._refusal(response.status)
                yield response, sock
            complete = response.isclosed() and not response.will_close
        except (OSError, http.client.HTTPException) as error:
            stop.check()
            if isinstance(error, TimeoutError):
                raise api_error(f"{self.address} did not respond in time", "unavailable", NO_RESPONSE) from None
            self.close()  # The idle connections are probably lost too.
            raise api_error(f"lost the connection to {self.address}: {escape(str(error))}", "unavailable", UNREACHABLE) from None
        finally:
            if response is not None:
                response.close()
            if not (complete and self._idle.get().keep(connection)):
                connection.close()

    def _send(self, connection: http.client.HTTPConnection, procedure: str, content_type: str, body: bytes, history: History) -> http.client.HTTPResponse:
        headers = {**self._headers, "Content-Type": content_type, "Content-Length": str(len(body))}
        if history.id:
            headers[HISTORY_HEADER] = history.id
        pieces = (body[at : at + SEND_BYTES] for at in range(0, len(body), SEND_BYTES))
        # A server may refuse a request, and close the connection, before it has read the body.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
            connection.request("POST", f"{self._url.path}/shardy.operator.v1.{procedure}", pieces, headers)
        return connection.getresponse()

    def _connect(self, stop: Stop) -> http.client.HTTPConnection:
        timeout = stop.limit(CONNECT_TIMEOUT)
        if self._url.scheme == "https":
            connection: http.client.HTTPConnection = http.client.HTTPSConnection(self._url.netloc, timeout=timeout, context=self._tls)
        else:
            connection = http.client.HTTPConnection(self._url.netloc, timeout=timeout)
        try:
            connection.connect()
        except OSError as error:
            connection.close()
            stop.check()
            remedy = 'check the address, or start an orchestrator with "shardy dev"'
            if isinstance(error, ssl.SSLCertVerificationError):
                remedy = "check the host name, and name the certificate's CA with ca= or SSL_CERT_FILE"
            message = f"cannot reach an orchestrator at {self.address}: {escape(str(error))}; {remedy}"
            raise api_error(message, "unavailable", UNREACHABLE, _NOT_EXECUTED) from None
        return connection

    def _parse(self, codec: str, body: bytes) -> Message:
        message = parse_json(body) if codec == "json" else parse_binary(body)
        if message is None:
            raise self._refusal(200)
        return message

    def _refusal(self, status: int) -> APIError:
        """Describe a response that does not come from the API. It usually comes from a proxy."""
        answered = f"{self.address} answered HTTP {status}"
        if status in (408, 425, 429) or (status >= 500 and status not in (501, 505, 508, 511)):
            return api_error(f"{answered}: check that the orchestrator behind the proxy is running", "unavailable", UNREACHABLE)
        code, remedy = _REMEDIES.get(status, ("failed_precondition", "check the address, and that any proxy passes POST requests on unchanged"))
        return api_error(f"{answered}: {remedy}", code, HTTP_STATUS, _NOT_EXECUTED)


def _encode(request: Request) -> tuple[str, bytes]:
    """Return the name of a request's codec, and its body."""
    return ("proto", request) if isinstance(request, bytes) else ("json", json.dumps(request).encode())


def _is_open(sock: socket.socket) -> bool:
    """Report whether an idle connection has received neither data nor its end."""
    try:
        sock.settimeout(0)
        sock.recv(1)
    except (BlockingIOError, ssl.SSLWantReadError):
        return True
    except OSError:
        pass
    return False


def _read_exactly(response: http.client.HTTPResponse, size: int) -> bytes:
    if size > MAX_MESSAGE_BYTES:
        raise ConnectionError(f"a message has {size} bytes, and the limit is {MAX_MESSAGE_BYTES}")
    data = response.read(size)
    if len(data) != size:
        raise ConnectionError("the stream is incomplete")
    return data
