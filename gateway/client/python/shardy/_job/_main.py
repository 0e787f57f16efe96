"""The entry point of the executor's jobs.

The file CODE_FILE has the sources and the settings, and each large step is a numbered file beside it. A chunk is the
number of a page and a list of groups, each (steps, initializer, function, ordinals, arguments). An argument is a
number, which stands for itself, or the encoding of (args, kwargs).

The output is one page of (values, errors) and (notes, printed), each followed by its length. A value is a number or an
encoding. errors and printed map the positions of calls to their exceptions and their text. With declared files, a third
part has the calls' reports by position. A fourth has their requests and the needs that the batch has used, which the
client reads earlier; see _file_protocol.
"""

import gc
import importlib
import io
import os
import sys
from collections.abc import Callable, Sequence
from typing import Any

from .._values._arrays import mapped
from .._values._codec import Pieces, decode, encode, encode_in_pieces
from .._values._stored import Stored
from ._omitted import own_modules
from ._pages import with_lengths, write_page
from ._pandas import watch_pandas
from ._random import Seeder
from ._rebuild import Builder
from ._results import Describer
from ._site import SITE
from ._snapshot import Snapshot
from ._state import is_generator
from ._text import Piece, Printed
from ._watch import Watch
from ._withheld import WithheldError, install, uses

CODE_FILE = "shardy/code"
CHECK_GROWTH = 4  # Large shared values are compared after 1, 4, 16 and so on calls, and after the last.
SEPARATE = b"\0"  # It begins a list of the pieces of an argument, each bytes or the index of a large step.
MAX_COPIED_BYTES = 12 << 20  # Up to this size, copying the large steps is cheaper than finding them among the records.
SETUP_ORDINAL = 1 << 127  # It separates the random numbers of a group's imports from those of its first call.


def main() -> None:
    output = open(1, "wb", closefd=False)
    settings = decode(_take_file(CODE_FILE))
    page, groups = decode(sys.stdin.buffer.read())
    mapped.in_job = True
    batch = _Batch(settings)
    for group in groups:
        batch.run(*group)
    output.writelines(write_page(batch.parts(), page, settings["page_bytes"]))
    output.flush()


def _take_file(name: str) -> bytes:
    """Read a file and remove it, because files occupy the job's memory."""
    path = SITE + name
    with open(path, "rb") as file:
        data = file.read()
    os.remove(path)
    return data


def _take_steps(names: list[str]) -> list[Stored]:
    """Remove the files of the large steps, and return their content.

    The runtime has copied the files from the job's input, which stays in memory. Much data is therefore read from there.
    """
    if sys.platform != "wasi" or sum(os.path.getsize(SITE + name) for name in names) <= MAX_COPIED_BYTES:
        return [Stored(io.BytesIO(data), 0, len(data)) for data in map(_take_file, names)]
    for name in names:
        os.remove(SITE + name)
    records = _file_records()
    return [records[name.encode()] for name in names]


def _file_records() -> dict[bytes, Stored]:
    """Return the files in the job's input by name. cmd/python-runtime/driver/records.c defines the format."""
    whole = io.FileIO("/dev/./stdin")  # Under its usual name, the runtime substitutes the chunk.
    records = {}
    while whole.read(1) == b"F":
        name = whole.read(int.from_bytes(whole.read(4), "little"))
        size = int.from_bytes(whole.read(4), "little")
        records[name] = Stored(whole, whole.tell(), size)
        whole.seek(size, os.SEEK_CUR)
    return records


class _Batch:
    """Runs groups of calls, and collects their outcomes."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self._large_steps = _take_steps([f"{CODE_FILE}{index}" for index in range(settings["large_steps"])])
        self._builder = Builder(settings["sources"], self._large_steps)
        self._load = self._builder.load
        self._describer = Describer(self._builder.steps)
        self._modules: list[str] = settings["modules"]  # the user's own
        self._imported: list[str] = []  # those of them that must be imported before a snapshot
        self._stale = False  # The user's modules have a state that a snapshot could not restore.
        self._values: list[Any] = []
        self._errors: dict[int, Any] = {}
        self._texts: dict[int, list[Piece]] = {}
        self._seeder = Seeder(settings["traits"], *settings["seeds"])
        self._printed = Printed(settings["log_level"])
        self._watch = Watch(settings["packages"], watch_hash="hash" in settings["traits"])
        own_modules.update(self._modules)
        if settings["unseeded"]:
            self._seeder.watch(self._watch.note, own_modules)
        install(self._watch.note, self._watch.retract)
        self._reports: dict[int, Any] = {}
        self._files = None
        if settings["files"]:
            from ._files import View  # Only these jobs receive the two modules.
            from ._os import Redirection

            self._files = View(self._watch.is_by_program, self._watch.note)
            Redirection(self._files)
        numpy = sys.modules.get("numpy")
        if "indexes" in settings["traits"] and numpy and numpy.zeros(1).argsort().itemsize < 8:
            self._watch.note("old runtime", "")
        if "pandas" in settings["traits"]:
            watch_pandas(self._watch.note)
        sys.setrecursionlimit(max(sys.getrecursionlimit(), settings["recursion_limit"]))

    def run(self, steps: Any, initializer: Any, function: Any, ordinals: list[int], arguments: list[Any]) -> None:
        """Run the calls of a group, each from the same state. A group without calls measures the cost of its setup."""
        start = len(self._values)
        while True:
            done = len(self._values) - start
            try:
                target, snapshot = self._set_up(steps, initializer, function, ordinals[done] if ordinals else 1)
                self._run_calls(target, snapshot, list(zip(ordinals[done:], arguments[done:], strict=True)))
            except BaseException as error:
                self._stale = True
                self._discard(start + done)
                description = self._describe_error(error)
                self._report(error, range(start + done, start + len(arguments)))
                for _ in arguments[done:]:
                    self._errors[len(self._values)] = description
                    self._finish(0)
                return
            if len(self._values) == start + len(ordinals):
                return
            del target, snapshot

    def _set_up(self, steps: Any, initializer: Any, function: Any, ordinal: int) -> tuple[Any, Snapshot]:
        self._builder.forget()
        mapped.copies.clear()
        if self._stale:
            for name in self._modules:
                sys.modules.pop(name, None)
        if self._large_steps and self._values:
            gc.collect()  # Functions and their globals form cycles, which would keep two copies of a large value.
        self._seeder.begin(SETUP_ORDINAL | ordinal)
        self._builder.build(steps)
        for name in self._imported:
            importlib.import_module(name)
        self._printed.take()  # The client has imported the same modules, and has shown their text.
        if initializer != b"":
            self._initialize(initializer, first=ordinal == 0)
        target = self._load(function)
        self._watch.sweep(remove=False)
        if self._files:
            self._files.end_setup()
        self._imported = self._loaded_modules()
        # A setup that makes a generator without a seed is repeated, so that each call gets its own numbers.
        is_random = self._seeder.has_drawn()
        repeats_numbers = not is_random or any(map(is_generator, self._builder.known))

        def note(kind: str, detail: str) -> None:
            if kind != "generator" or repeats_numbers:
                self._watch.note(kind, detail)

        snapshot = Snapshot(target, self._builder, self._modules, note)
        snapshot.lost = is_random
        return target, snapshot

    def _loaded_modules(self) -> list[str]:
        return [name for name in self._modules if name in sys.modules]

    def _run_calls(self, target: Any, snapshot: Snapshot, calls: list[tuple[int, Any]]) -> None:
        """Run at least one of the calls, and stop when the state cannot be restored."""
        start = len(self._values)
        done = 0
        checked = 0  # These calls are known to have started from the saved state.
        if not calls:  # Every batch compares the large values, so that counts as a cost of starting it.
            snapshot.restore_rare()
        while done < len(calls):
            self._run_call(target, *calls[done])
            done += 1
            snapshot.restore_frequent()
            if self._files and self._files.substituted:
                snapshot.lost = True
            if len(self._imported) < len(self._modules) and self._loaded_modules() != self._imported:
                self._imported = self._loaded_modules()  # The snapshot lacks a module that the call has imported.
                snapshot.lost = True
            if snapshot.lost or done == len(calls) or done >= CHECK_GROWTH * checked:
                if snapshot.restore_rare():
                    done = checked + 1
                    self._discard(start + done)
                checked = done
            if snapshot.lost:
                break
        self._stale = snapshot.lost

    def _run_call(self, target: Any, ordinal: int, argument: Any) -> None:
        try:
            self._seeder.begin(ordinal)
            of_setup = len(mapped.copies)
            try:
                value = self._call(target, argument)
            finally:
                if mapped.copies:
                    mapped.check(of_setup, self._watch.note)
            if type(value) is not float and (type(value) is not int or value.bit_length() > 63):
                value = self._describer.result(value)
                if type(value) is Pieces:
                    value.copy_shared()
            uses.check()
        except BaseException as error:
            value = 0
            self._errors[len(self._values)] = self._describe_error(error)
            self._report(error, [len(self._values)])
        else:
            self._report(None, [len(self._values)])
        self._seeder.end()
        self._finish(value)

    def _report(self, error: BaseException | None, positions: Sequence[int]) -> None:
        if self._files:
            self._reports.update(self._files.end_call(error, positions))

    def _describe_error(self, error: BaseException) -> Any:
        try:
            return self._describer.error(uses.cause(error))
        except WithheldError as use:  # The exception's message contains a withheld value.
            return self._describer.error(uses.cause(use))

    def _discard(self, start: int) -> None:
        """Forget the outcomes from a position on."""
        for position in range(start, len(self._values)):
            self._errors.pop(position, None)
            self._texts.pop(position, None)
            self._reports.pop(position, None)
        del self._values[start:]

    def parts(self) -> Pieces:
        """Return the output in pieces. Joining them would take the memory of a large result once more."""
        if self._printed.truncated:
            self._watch.note("text", "")
        self._large_steps.clear()
        files = self._files.parts(self._reports) if self._files else []
        printed = [data for pieces in self._texts.values() for _, _, data in pieces]
        messages = [  # The client corrects the number with which an OSError's own message begins.
            message.removeprefix("[Errno" if "errno" in attributes else "").encode(errors="replace")
            for _, _, message, _, _, attributes in self._errors.values()
        ]
        large = [piece for value in self._values if type(value) is Pieces for piece in value]
        of_files = [piece for part in files for piece in part]
        texts = (*self._values, *large, *printed, *messages, *of_files)
        self._watch.check_error_numbers(data for data in texts if isinstance(data, (bytes, bytearray)))
        outcomes = encode_in_pieces((self._values, self._errors))
        notes = self._watch.notes([piece for piece in (*outcomes, *of_files) if not isinstance(piece, memoryview)])
        return with_lengths(outcomes, encode((notes, self._texts)), *files)

    def _initialize(self, initializer: bytes | int, first: bool) -> None:
        function = self._load(initializer)
        state = self._seeder.state()
        function()
        if self._seeder.state() != state:
            self._watch.note("seed", "")
        if not first:  # The text would otherwise appear once for each batch.
            self._printed.take()

    def _call(self, function: Callable[..., Any], argument: Any) -> Any:
        """Watch recognises this method by its name."""
        if type(argument) is not bytes:
            return function(argument)
        args, kwargs = self._load(self._join(argument) if argument.startswith(SEPARATE) else argument)
        return function(*args, **kwargs)

    def _join(self, argument: bytes) -> bytes:
        return b"".join(self._large_steps[piece].read() if type(piece) is int else piece for piece in decode(argument[1:]))

    def _finish(self, value: Any) -> None:
        self._watch.sweep(remove=True)
        if pieces := self._printed.take():
            self._texts[len(self._values)] = pieces
        self._values.append(value)
