"""The entry point of the executor's jobs.

The file CODE_FILE has the sources and the settings, and each large step is a numbered file beside it. A chunk is the
number of a page and a list of groups, each (steps, initializer, function, ordinals, arguments). An argument is a
number, which stands for itself, or the encoding of (args, kwargs).

The output is one page of (values, errors) and (notes, printed), each followed by its length. A value is a number or an
encoding. errors and printed map the positions of calls to their exceptions and their text.
"""

import builtins
import os
import sys
import traceback
from collections.abc import Callable
from typing import Any

from ._codec import EncodeError, decode, encode
from ._job_random import Seeder
from ._job_text import Piece, Printed
from ._job_watch import Watch
from ._pages import write_page
from ._rebuild import Builder

CODE_FILE = "shardy/code"
MAX_TEXT = 16 << 10
SEPARATE = b"\0"  # It begins (args, kwargs) in which each value is an encoding, or the index of a large step.
SETUP_ORDINAL = 1 << 127  # It separates the random numbers of a group's imports from those of its first call.


def main() -> None:
    output = open(1, "wb", closefd=False)
    settings = decode(_take_file(CODE_FILE))
    page, groups = decode(sys.stdin.buffer.read())
    batch = _Batch(settings)
    for group in groups:
        batch.run(*group)
    output.writelines(write_page(batch.parts(), page, settings["page_bytes"]))
    output.flush()


def _take_file(name: str) -> bytes:
    """Read a file and remove it, because files occupy the job's memory."""
    path = os.path.join(os.path.dirname(os.path.dirname(__file__)), name)
    with open(path, "rb") as file:
        data = file.read()
    os.remove(path)
    return data


class _Batch:
    """Runs groups of calls, and collects their outcomes."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self._large_steps = [_take_file(f"{CODE_FILE}{index}") for index in range(settings["large_steps"])]
        self._builder = Builder(settings["sources"], self._large_steps)
        self._values: list[Any] = []
        self._errors: dict[int, Any] = {}
        self._texts: dict[int, list[Piece]] = {}
        self._seeder = Seeder(settings["traits"], *settings["seeds"])
        self._printed = Printed(settings["log_level"])
        self._watch = Watch(settings["packages"], watch_hash="hash" in settings["traits"])
        sys.setrecursionlimit(max(sys.getrecursionlimit(), settings["recursion_limit"]))

    def run(self, steps: Any, initializer: Any, function: Any, ordinals: list[int], arguments: list[Any]) -> None:
        try:
            self._seeder.begin(SETUP_ORDINAL | ordinals[0])
            self._builder.build(steps)
            self._printed.take()  # The client has imported the same modules, and has shown their text.
            if initializer != b"":
                self._initialize(initializer, first=ordinals[0] == 0)
            target = self._load(function)
        except BaseException as error:
            description = _describe(error)
            for _ in arguments:
                self._errors[len(self._values)] = description
                self._finish(0)
            return
        self._watch.sweep(remove=False)
        for ordinal, argument in zip(ordinals, arguments, strict=True):
            try:
                self._seeder.begin(ordinal)
                value = self._call(target, argument)
                if type(value) is not float and (type(value) is not int or value.bit_length() > 63):
                    value = _encode_result(value, self._builder)
            except BaseException as error:
                value = 0
                self._errors[len(self._values)] = _describe(error)
            self._finish(value)

    def parts(self) -> list[bytes]:
        """Return the parts of the output."""
        if self._printed.truncated:
            self._watch.note("text", "")
        self._large_steps.clear()
        notes = encode((self._watch.notes(), self._texts))
        results = encode((self._values, self._errors))
        return [results, len(results).to_bytes(4, "little"), notes, len(notes).to_bytes(4, "little")]

    def _initialize(self, initializer: bytes | int, first: bool) -> None:
        function = self._load(initializer)
        state = self._seeder.state()
        function()
        if self._seeder.state() != state:
            self._watch.note("seed", "")
        if not first:  # The text would otherwise appear once for each batch.
            self._printed.take()

    def _load(self, data: bytes | int) -> Any:
        return decode(self._large_steps[data] if isinstance(data, int) else data, self._builder.resolve)

    def _call(self, function: Callable[..., Any], argument: Any) -> Any:
        """Watch recognises this method by its name."""
        if type(argument) is not bytes:
            return function(argument)
        if argument.startswith(SEPARATE):
            args, kwargs = decode(argument[1:])
            return function(*map(self._load, args), **{name: self._load(data) for name, data in kwargs.items()})
        args, kwargs = self._load(argument)
        return function(*args, **kwargs)

    def _finish(self, value: Any) -> None:
        self._watch.sweep(remove=True)
        if pieces := self._printed.take():
            self._texts[len(self._values)] = pieces
        self._values.append(value)


def _encode_result(value: object, builder: Builder) -> bytes:
    try:
        return encode(value, builder.describe)
    except EncodeError as error:
        raise TypeError(f"the function's result cannot be sent: {error}") from None


def _describe(error: BaseException) -> tuple[str, list[str], str, bytes, str]:
    """Return the exception's type, its built-in base classes, its message, its encoded arguments and its traceback."""
    frames = error.__traceback__
    while frames and frames.tb_frame.f_globals.get("__package__") == __package__:
        frames = frames.tb_next
    text = "".join(traceback.format_exception(type(error), error, frames))
    traceback.clear_frames(error.__traceback__)
    if len(text) > MAX_TEXT:
        text = text[: MAX_TEXT // 2] + "\n...\n" + text[-MAX_TEXT // 2 :]
    try:
        message = str(error)[:MAX_TEXT]
    except Exception:
        message = "<str() failed>"
    try:
        args = encode(error.args)
    except EncodeError:
        args = b""
    bases = [kind.__name__ for kind in type(error).__mro__ if getattr(builtins, kind.__name__, None) is kind]
    return type(error).__qualname__, bases, message, args if 0 < len(args) <= MAX_TEXT else encode((message,)), text
