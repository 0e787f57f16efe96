"""Runs in the job, and fails every call that uses a value or a file which the client has withheld.

A function may catch any exception and continue with a fallback. Each use is therefore recorded as well as raised, and
the batch reads the record after the call.
"""

import builtins
import os
import sys
import types
from collections.abc import Callable, Collection
from typing import Any, NoReturn

from ._site import SITE

FACTORY = "__withheld__"  # In source code, a call of this built-in function replaces a literal.
UNREACHED = "only what the function visibly reaches is sent: if workers may read the whole module, list its file or package in Executor(packages=[...])"
_SOURCE_READERS = ("_frozen_importlib_external", "importlib._bootstrap_external", "tokenize")
MONITOR = 4  # a tool ID of sys.monitoring that Python has not assigned


class WithheldError(BaseException):
    """It is not an Exception, so that most functions stop at once."""


class Uses:
    """The uses of withheld values in this process. note receives the warnings, and retract takes one back."""

    def __init__(self) -> None:
        self.note: Callable[[str, str], None] = lambda kind, detail: None
        self.retract: Callable[[str, str], None] = self.note
        self._first: WithheldError | None = None
        self._places: dict[str, None] = {}
        self._files: dict[str, bool] = {}  # for each path, whether it is a module that was sent in part

    def fail(self, place: str) -> NoReturn:
        raise self._record(place)

    def check(self) -> None:
        if self._first:
            raise type(self._first)(*self._first.args)

    def cause(self, error: BaseException) -> BaseException:
        """Return the exception to report for a call that has raised error.

        A use that was caught also fails the rest of the batch, because a cache may have kept the fallback.
        """
        if error is self._first:
            self._first = None
        return self._first or error

    def watch_value(self, place: str) -> None:
        monitoring = getattr(sys, "monitoring", None)
        if monitoring and not self._places:
            monitoring.use_tool_id(MONITOR, "shardy")
            monitoring.register_callback(MONITOR, monitoring.events.RAISE, self._raised)
            monitoring.set_events(MONITOR, monitoring.events.RAISE)
        self._places[place] = None

    def watch_files(self, withheld: Collection[str], pruned: Collection[str]) -> None:
        if (withheld or pruned) and not self._files:
            sys.addaudithook(self._audit)
        self._files.update((os.path.join(SITE, name), name in pruned) for name in (*withheld, *pruned))

    def _record(self, place: str) -> WithheldError:
        error = WithheldError(
            f"{place} may be a credential, and was not sent because the function does not name it: "
            "if workers may read it, use it by name in the function, or pass Executor(credentials='send')"
        )
        return self.record(error)

    def record(self, error: WithheldError) -> WithheldError:
        self._first = self._first or error
        return error

    def _candidates(self) -> str:
        places = list(self._places)
        return " or ".join(places[:3]) + (" or another value" if places[3:] else "")

    def _raised(self, code: types.CodeType, _: int, error: BaseException) -> None:
        """C code such as str.join rejects a placeholder without calling it. Most of its messages name the type."""
        message = error.args[0] if type(error.args) is tuple and error.args else None
        if type(message) is not str:
            return
        if WithheldSecret.__name__ in message or "type str is not" in message:  # json reads __class__.
            self._record(self._candidates())
        elif type(error) is TypeError and "str" in message and not (", not " in message or "'str'" in message):
            if code.co_filename.startswith((SITE, "<shardy")):
                self.note("withheld", self._candidates())

    def _audit(self, event: str, args: tuple[Any, ...]) -> None:
        if event in ("open", "sqlite3.connect", "os.rename") and isinstance(args[0], str | bytes | os.PathLike):
            path = os.path.abspath(os.fsdecode(args[0]))
            if self._files.get(path) is False:
                self.fail(f"the file {os.path.relpath(path, SITE)}")
            # The interpreter reads a module for its import and for tracebacks.
            if path in self._files and caller("shardy._job_").f_globals.get("__name__") not in _SOURCE_READERS:
                raise self.record(WithheldError(f"the text of {os.path.relpath(path, SITE)} cannot be read in a job, because {UNREACHED}"))


def caller(*skipped: str) -> types.FrameType:
    """Return the nearest frame whose module's name has none of the prefixes."""
    frame = sys._getframe(1)
    while frame.f_back and str(frame.f_globals.get("__name__")).startswith(skipped):
        frame = frame.f_back
    return frame


uses = Uses()


class WithheldSecret:
    """Stands for a text that is not empty. It allows only the operations whose outcome is the same for all such texts.

    key is the number by which the client restores the value in a result, or 0 if it cannot.
    """

    __slots__ = ("_place", "_kind", "_key")

    def __init__(self, place: str, is_bytes: bool = False, key: int = 0) -> None:
        self._place = place
        self._kind = bytes if is_bytes else str
        self._key = key
        uses.watch_value(place)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        return self._kind

    def __bool__(self) -> bool:
        return True

    def __deepcopy__(self, _: object = None) -> "WithheldSecret":
        return self

    def __add__(self, other: object) -> Any:
        return WithheldSecret(self._place, self._kind is bytes) if isinstance(other, self._kind) else self._use()

    def __getattr__(self, name: str) -> Any:
        getattr(self._kind(), name)  # A real text lacks the same attributes.
        return self._use()

    def __repr__(self) -> str:
        if caller(__name__, "inspect").f_code.co_name == "_process_class":  # A dataclass puts its defaults into its docstring.
            return "..."
        uses.fail(self._place)

    def _use(self, *_: object) -> Any:
        uses.fail(self._place)

    __copy__ = __deepcopy__
    __radd__ = __add__
    __eq__ = __ne__ = __lt__ = __le__ = __gt__ = __ge__ = __hash__ = __mul__ = __rmul__ = __mod__ = _use
    __len__ = __getitem__ = __iter__ = __contains__ = __sizeof__ = __reduce_ex__ = _use
    __format__ = __int__ = __float__ = __fspath__ = __buffer__ = _use


def install(note: Callable[[str, str], None], retract: Callable[[str, str], None]) -> None:
    uses.note = note
    uses.retract = retract
    setattr(builtins, FACTORY, WithheldSecret)
