"""Tells the user what the client is waiting for."""

import contextlib
import logging
import os
import threading
import time
from collections.abc import Callable, Iterator

from .._errors import Error
from .._process import PerProcess

NOTICE_DELAY = 4.0  # seconds for which a wait is silent
NOTICE_INTERVAL = 30.0  # seconds after which a notice is repeated
JOIN_TIMEOUT = 0.1

log = logging.getLogger("shardy.waiting")


class _Notices:
    """Limits the notices of each subject, so that concurrent waits for the same thing are reported as one."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._quiet_until: dict[str, float] = {}  # by subject, of which there is a fixed set; guarded by _lock

    def postpone(self, subject: str, now: float) -> None:
        with self._lock:
            self._quiet_until[subject] = max(self._quiet_until.get(subject, 0.0), now + NOTICE_DELAY)

    def claim(self, subject: str, now: float) -> bool:
        """Report whether a notice is due. If so, the caller logs it."""
        with self._lock:
            if now < self._quiet_until.get(subject, 0.0):
                return False
            self._quiet_until[subject] = now + NOTICE_INTERVAL
            return True


_notices = PerProcess(_Notices)


class Wait:
    """A block that logs "waiting for" and its subject if it takes long. explain returns the cause, or ""."""

    def __init__(self, subject: str, explain: Callable[[], str] = str) -> None:
        self.failure = ""  # the error after which a call is being repeated; it replaces the explanation
        self._subject = subject
        self._explain = explain
        self._since = time.monotonic()
        self._paused = False
        self._pid = os.getpid()
        self._ended = threading.Event()
        # Each wait has its own thread, because one that outlived the calls would make a later fork unsafe.
        self._thread = threading.Thread(target=self._report, name="shardy-waiting", daemon=True)

    def __enter__(self) -> "Wait":
        with contextlib.suppress(RuntimeError):  # An interpreter that is exiting starts no threads.
            self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        if os.getpid() == self._pid:
            self._ended.set()
            with contextlib.suppress(RuntimeError):
                self._thread.join(JOIN_TIMEOUT)

    @contextlib.contextmanager
    def delivering(self, progress: bool) -> Iterator[None]:
        """Pause while the caller handles a message. With progress, the wait then begins again."""
        self.failure = ""
        self._paused = True
        yield
        if progress:
            self._since = time.monotonic()
            _notices.get().postpone(self._subject, self._since)
        self._paused = False

    def _report(self) -> None:
        while not self._ended.wait(NOTICE_DELAY / 4):
            now = time.monotonic()
            waited = now - self._since
            if self._paused or waited < NOTICE_DELAY or not log.isEnabledFor(logging.WARNING):
                continue
            if _notices.get().claim(self._subject, now):
                cause = self._cause()
                if not self._ended.is_set():
                    log.warning("waiting for %s (%d s)%s", self._subject, waited, cause and f": {cause}")

    def _cause(self) -> str:
        try:
            return self.failure or self._explain()
        except (Error, TimeoutError) as error:
            return f"the orchestrator does not say why ({error})"
