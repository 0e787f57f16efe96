"""Decodes the output of a batch. Workers may collude, so nothing in it is trusted."""

import builtins
import contextlib
import errno
import functools
import re
from collections.abc import Collection, Sequence
from typing import Any

from .._analysis._source import Source
from .._errors import Error
from .._functions._calls import Setup
from .._text import escape, escape_lines
from .._values import _layout
from .._values._codec import DecodeError, decode, has_types
from ._instances import ResultReader, is_catchable, is_users

MAX_CLASSES = 64  # of one exception

_CATCHABLE = {name: kind for name, kind in vars(builtins).items() if is_catchable(kind) and kind.__name__ == name}


class RemoteError(Error):
    """The function has raised an exception in its job.

    The instance also belongs to the class of that exception, or to its nearest base that the client has loaded, and has
    its args and attributes. These take precedence over the attributes below.
    """

    type_name: str  # the name of the exception's class in the job
    traceback: str
    item: tuple[Any, ...]  # the positional arguments of the call
    keywords: dict[str, Any]
    job: str
    _remote_message = ""

    def __str__(self) -> str:
        return self._remote_message


class RemoteTraceback(Exception):
    """The cause of a RemoteError, through which Python prints the job's traceback."""


@functools.lru_cache(maxsize=1024)
def _error_class(base: Any) -> Any:
    if base is None:
        return RemoteError

    def reduce(error: RemoteError) -> tuple[Any, ...]:
        """Name the base, because pickle cannot import a class that is made on demand."""
        return _new_remote_error, (base, error.args), _layout.attributes_of(error)

    body = {
        "__module__": "shardy.remote" if base.__module__ == "builtins" else base.__module__,
        "__qualname__": base.__qualname__,
        "__str__": RemoteError.__str__,
        "__setattr__": Exception.__setattr__,  # A frozen dataclass would refuse its cause.
        "__reduce__": reduce,
    }
    return type(base)(base.__name__, (RemoteError,) if base is Exception else (base, RemoteError), body)


def _new_remote_error(base: Any, args: tuple[Any, ...] = ()) -> RemoteError:
    """base is a class, the name of a built-in one, or None."""
    error: RemoteError = _layout.create(_error_class(_CATCHABLE.get(base) if type(base) is str else base), args)
    return error


def _nearest_class(names: list[Any], reader: ResultReader) -> Any:
    for name in names[:MAX_CLASSES]:
        cls = _CATCHABLE.get(name) if type(name) is str else reader.find(name)
        if is_catchable(cls) and (cls is not Exception or name is names[0]):
            with contextlib.suppress(TypeError):  # The class may not allow subclasses.
                _error_class(cls)
                return cls
    return None


def split_outcomes(outcomes: bytes, calls: int) -> tuple[list[Any], dict[int, Any]]:
    """Return a batch's values, which are numbers or encodings, and the descriptions of its exceptions by position."""
    batch = decode(outcomes)
    if not has_types(batch, list, dict):
        raise DecodeError("the output is not a list of results")
    values, errors = batch
    if len(values) != calls:
        raise DecodeError(f"the output has {len(values)} results for {calls} calls")
    if not set(map(type, values)) <= {int, float, bytes} or any(type(at) is not int or not 0 <= at < calls for at in errors):
        raise DecodeError("the output has a malformed result")
    return values, errors


def remote_error(description: Any, call: str, job: str, setup: Setup, shipped: Collection[str]) -> RemoteError:
    if not has_types(description, str, list, str, bytes, str, dict):
        raise DecodeError("the output has a malformed exception")
    name, classes, message, encoded_args, text, attributes = description
    reader = ResultReader(setup.classes, setup.code.sources, shipped)
    # The exception matters more than a detail that has a class which the client does not accept.
    try:
        args = decode(encoded_args, reader)
    except DecodeError:
        args = (message,)
    if type(args) is not tuple or any(type(data) is not bytes for data in attributes.values()):
        raise DecodeError("the output has an exception with malformed arguments")
    base = _nearest_class(classes, reader)
    error = _new_remote_error(base, args)
    text = escape_lines(_locate(text, setup.code.sources))
    vars(error).update(job=job, type_name=escape(name), traceback=text)
    for key, data in attributes.items():
        if key not in RemoteError.__annotations__ or (base and is_users(base)):
            with contextlib.suppress(DecodeError, TypeError):
                reader.set_attribute(error, key, decode(data, reader))
    if isinstance(error, OSError) and type(number := vars(OSError)["errno"].__get__(error)) is int and number in errno.errorcode:
        message = re.sub(r"^\[Errno \d+\]", f"[Errno {number}]", message)  # The job has other numbers.
    is_exact = base is not None and (name == base.__qualname__ or base is reader.find(classes[0]))
    error._remote_message = escape_lines(message) if is_exact else f"{escape(name)}: {escape_lines(message)}"
    error.__cause__ = RemoteTraceback(f"{call} failed in job {job}:\n{text.rstrip()}")
    return error


def _locate(text: str, sources: Sequence[Source]) -> str:
    """Restore the file names and line numbers, which jobs do not receive so that moving a function does not prevent reuse."""

    def replace(match: re.Match[str]) -> str:
        if int(match[1]) >= len(sources):
            return match[0]
        source = sources[int(match[1])]
        return f'File "{source.filename}", line {int(match[2]) + source.line_offset}'

    return re.sub(r'File "<shardy source ([0-9]{1,9})>", line ([0-9]{1,9})', replace, text)


def decode_value(data: bytes, setup: Setup, shipped: Collection[str]) -> Any:
    """Decode a result. shipped has the names of the files that the job received."""
    return decode(data, ResultReader(setup.classes, setup.code.sources, shipped))
