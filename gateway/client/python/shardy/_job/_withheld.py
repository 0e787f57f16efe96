"""Runs in the job, and fails every call that uses a value or a file which the client has withheld.

A function may catch any exception and continue with a fallback. Each use is therefore recorded as well as raised, and
the batch reads the record after the call.
"""

import builtins
import os
import sys
import types
from collections.abc import Callable
from typing import Any, NoReturn

from ._site import SITE

FACTORY = "__withheld__"  # In source code, a call of this built-in function replaces a literal.
UNREACHED = "only what the function visibly reaches is sent: if workers may read the whole module, list its file or package in Executor(packages=[...])"
_SOURCE_READERS = ("_frozen_importlib_external", "importlib._bootstrap_external", "tokenize")


class WithheldError(BaseException):
    """It is not an Exception, so that most functions stop at once."""


class Uses:
    """The uses of withheld values in this process. note receives the warnings, and retract takes one back."""

    def __init__(self) -> None:
        self.note: Callable[[str, str], None] = lambda kind, detail: None
        self.retract: Callable[[str, str], None] = self.note
        self._first: WithheldError | None = None
        self.places: dict[str, None] = {}
        self.withheld_files: set[str] = set()
        self.pruned_files: set[str] = set()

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
        places = list(self.places)
        return " or ".join(places[:3]) + (" or another value" if places[3:] else "")

    def raised(self, code: types.CodeType, error: BaseException) -> None:
        """C code such as str.join rejects a placeholder without calling it. Most of its messages name the type."""
        message = error.args[0] if type(error.args) is tuple and error.args else None
        if type(message) is not str or not self.places:
            return
        if WithheldSecret.__name__ in message or "type str is not" in message:  # json reads __class__.
            self._record(self._candidates())
        elif type(error) is TypeError and "str" in message and not (", not " in message or "'str'" in message):
            if code.co_filename.startswith((SITE, "<shardy")):
                self.note("withheld", self._candidates())

    def opened(self, path: str) -> None:
        name = os.path.normpath(path).removeprefix(SITE)
        if name in self.withheld_files:
            self.fail(f"the file {name}")
        # The interpreter reads a module for its import and for tracebacks.
        if name in self.pruned_files and module_of(nearest_frame("shardy._job.")) not in _SOURCE_READERS:
            raise self.record(WithheldError(f"the text of {name} cannot be read in a job, because {UNREACHED}"))


def module_of(frame: types.FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def is_support_frame(frame: types.FrameType) -> bool:
    """Report whether the frame runs the code that the client sends with every function."""
    return str(frame.f_globals.get("__package__")).partition(".")[0] == "shardy"


def nearest_frame(*skipped: str) -> types.FrameType:
    """Return the nearest frame whose module's name has none of the prefixes."""
    frame = sys._getframe(1)
    while frame.f_back and module_of(frame).startswith(skipped):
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
        uses.places[place] = None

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
        if nearest_frame(__name__, "inspect").f_code.co_name == "_process_class":  # A dataclass puts its defaults into its docstring.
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
