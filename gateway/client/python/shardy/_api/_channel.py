"""Calls the API with failover and retries."""

import contextlib
import copy
import enum
import logging
import os
import ssl
import time
from collections.abc import Callable, Generator
from dataclasses import dataclass

from .._errors import APIError, ConfigError, UnknownOutcomeError
from ._endpoint import Endpoint, History
from ._retry import Outage
from ._settings import Settings
from ._stop import Stop
from ._waiting import Wait
from ._wire import Message, Request

FAILOVER_TIMEOUT = 5.0  # A frozen process accepts connections, so only a timeout leads to the next address.
RESPONSE_TIMEOUT = 50.0
JOIN_TIMEOUT = 900.0  # The orchestrator copies up to 4 GiB, possibly to another machine, before it answers.
ADMISSION_TIMEOUT = 24 * 3600.0  # The orchestrator limits the CPU time of a trial, which a busy machine grants slowly.

log = logging.getLogger("shardy")


class Kind(enum.Enum):
    """The kind of a unary call determines its timeout and its retries."""

    READ = enum.auto()
    ADMISSION = enum.auto()  # It is idempotent, and may compile a module.
    UPLOAD = enum.auto()  # It is idempotent, and waits for an orchestrator that restarts.
    JOIN = enum.auto()  # It is an upload that stores all blocks of large content.
    SUBMISSION = enum.auto()  # Its request ID makes it idempotent.
    COMMAND = enum.auto()  # It is repeated only if it certainly had no effect.


_ACTIONS = {
    Kind.ADMISSION: "compile and test the module",
    Kind.UPLOAD: "receive the upload",
    Kind.JOIN: "store the upload",
    Kind.SUBMISSION: "accept the pipeline",
}


def _call_wait(procedure: str, kind: Kind) -> Wait:
    return Wait("the orchestrator to " + _ACTIONS.get(kind, "answer " + procedure.partition("/")[2]))


@dataclass
class _Route:
    """The state that a channel shares with its operations. It needs no lock: a stale value costs one attempt."""

    current: int = 0  # the index of the endpoint that a call tries first
    served: bool = False


class Channel:
    """The members of one cluster. It uses one until that fails, and is safe for concurrent use."""

    def __init__(self, settings: Settings, ca: str | os.PathLike[str] | None) -> None:
        tls = None
        if any(address.lower().startswith("https:") for address in settings.addresses):
            try:
                tls = ssl.create_default_context(cafile=ca and os.fspath(ca))
            except OSError as error:
                raise ConfigError(f"cannot load the CA file {ca}: {error}; pass a file with PEM certificates") from None
        elif ca is not None:
            raise ConfigError(f"a CA file is given, but {settings.addresses[0]} does not use TLS: use an https:// address")
        self._endpoints = [Endpoint(address, settings.token, tls) for address in settings.addresses]
        self._route = _Route()
        self._history: History | None = None  # Without one, each call has its own.

    def operation(self) -> "Channel":
        """Return a channel on the same connections, whose calls fail if a restore follows the first of them."""
        channel = copy.copy(self)
        channel._history = History()
        return channel

    @property
    def address(self) -> str:
        return self._endpoints[self._route.current].address

    def close(self) -> None:
        for endpoint in self._endpoints:
            endpoint.close()

    def call(self, procedure: str, request: Request, kind: Kind = Kind.READ, stop: Stop | None = None, *, patient: bool = False) -> Message:
        """Make a unary call. With patient, it waits for an orchestrator that restarts, as an upload does."""
        stop = stop or Stop()
        outage = self._outage(kind is not Kind.COMMAND, patient or kind in (Kind.UPLOAD, Kind.JOIN))
        at = self._route.current
        history = self._history or History()
        with _call_wait(procedure, kind) as wait:
            while True:
                try:
                    timeout = self._timeout(kind, outage)
                    response = self._endpoints[at].unary(procedure, request, timeout, stop, outage.idempotent, history)
                except APIError as error:
                    wait.failure = str(error)
                    try:
                        at = self._fail_over(at, outage, error, stop)
                    except APIError as final:
                        if kind is Kind.SUBMISSION and outage.may_have_executed:
                            raise UnknownOutcomeError(str(final), final.code, final.reason) from None
                        raise final from None
                else:
                    self._route.served = True
                    return response

    def stream(self, procedure: str, request: Callable[[], Request], stop: Stop, wait: Wait | None = None) -> Generator[Message | None, None, None]:
        """Yield the messages of a streaming call. If its connection fails, yield None and call again with a new request."""
        wait = wait or _call_wait(procedure, Kind.READ)
        previous: Message = {}
        outage = self._outage(True, True)
        at = self._route.current
        history = self._history or History()
        with wait:
            while True:
                received = 0
                try:
                    timeout = self._timeout(Kind.READ, outage)
                    messages = self._endpoints[at].stream(procedure, request(), timeout, stop, history)
                    with contextlib.closing(messages):
                        for message in messages:
                            self._route.served = True
                            received += 1
                            # A heartbeat only repeats some fields of the previous message.
                            with wait.delivering(any(previous.get(key) != value for key, value in message.items())):
                                yield message
                            previous = message
                    return
                except APIError as error:
                    wait.failure = str(error)
                    if received > 1 or (received and not outage.patient):  # A stream may confirm every attempt and then fail.
                        outage = self._outage(True, True)
                    try:
                        at = self._fail_over(at, outage, error, stop)
                    except APIError as final:
                        raise final from None
                yield None

    def _outage(self, idempotent: bool, patient: bool) -> Outage:
        return Outage(len(self._endpoints), idempotent, patient and self._route.served, time.monotonic())

    def _timeout(self, kind: Kind, outage: Outage) -> float:
        if kind is Kind.ADMISSION:
            return ADMISSION_TIMEOUT
        if kind is Kind.JOIN:
            return JOIN_TIMEOUT
        others_remain = len(outage.errors) < len(self._endpoints) - 1
        return FAILOVER_TIMEOUT if kind is Kind.READ and others_remain else RESPONSE_TIMEOUT

    def _fail_over(self, at: int, outage: Outage, error: APIError, stop: Stop) -> int:
        pause = outage.after(error, time.monotonic())
        following = (at + 1) % len(self._endpoints)
        if self._route.current == at:
            self._route.current = following
        log.info("retrying at %s: %s", self._endpoints[following].address, error)
        stop.sleep(pause)
        return following
