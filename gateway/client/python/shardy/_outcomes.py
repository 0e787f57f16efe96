"""Decodes the output of a batch. Workers may collude, so nothing in it is trusted."""

import builtins
import dataclasses
import enum
import functools
import inspect
import re
import sys
import types
from collections.abc import Collection, Sequence
from typing import Any

from ._calls import Setup
from ._codec import DecodeError, decode
from ._errors import Error
from ._source import Source
from ._text import escape, escape_lines

# The other built-in exceptions would end the client's program or its iterators, or need attributes in order to be printed.
_CATCHABLE: dict[str, type[Exception]] = {
    name: getattr(builtins, name)
    for name in """ArithmeticError AssertionError AttributeError BufferError EOFError FileExistsError FileNotFoundError FloatingPointError
    ImportError IndexError IsADirectoryError KeyError LookupError MemoryError ModuleNotFoundError NameError NotADirectoryError
    NotImplementedError OSError OverflowError PermissionError RecursionError RuntimeError TimeoutError TypeError UnboundLocalError
    UnicodeDecodeError UnicodeEncodeError UnicodeError ValueError ZeroDivisionError""".split()
}


class RemoteError(Error):
    """The function has raised an exception in its job.

    The instance also belongs to the nearest built-in class of that exception, such as ValueError, and has its args.
    """

    type_name: str  # the name of the exception's class in the job
    traceback: str
    item: tuple[Any, ...]  # the positional arguments of the call
    keywords: dict[str, Any]
    job: str
    _message = ""

    def __str__(self) -> str:
        return self._message


class RemoteTraceback(Exception):
    """The cause of a RemoteError, through which Python prints the job's traceback."""


@functools.cache
def _error_class(base: str) -> type[RemoteError]:
    if not base:
        return RemoteError

    def reduce(error: RemoteError) -> tuple[Any, ...]:
        """Name the base, because pickle cannot import a class that is made on demand."""
        return _new_remote_error, (base,), {**vars(error), "args": error.args}

    body = {"__module__": "shardy.remote", "__str__": RemoteError.__str__, "__reduce__": reduce}
    return type(base, (_CATCHABLE[base], RemoteError), body)


def _new_remote_error(base: str) -> RemoteError:
    kind = _error_class(base)
    return kind.__new__(kind)


def split_output(output: bytes, calls: int) -> tuple[list[Any], dict[int, Any]]:
    """Return a batch's values, which are numbers or encodings, and the descriptions of its exceptions by position."""
    size = int.from_bytes(output[-4:], "little")
    if size + 4 > len(output):
        raise DecodeError("the output ends before the results; the function may have called os._exit")
    batch = decode(output[-4 - size : -4])
    if type(batch) is not tuple or tuple(map(type, batch)) != (list, dict):
        raise DecodeError("the output is not a list of results")
    values, errors = batch
    if len(values) != calls:
        raise DecodeError(f"the output has {len(values)} results for {calls} calls")
    if not set(map(type, values)) <= {int, float, bytes} or any(type(at) is not int or not 0 <= at < calls for at in errors):
        raise DecodeError("the output has a malformed result")
    return values, errors


def remote_error(description: Any, call: str, job: str, sources: Sequence[Source]) -> RemoteError:
    if type(description) is not tuple or tuple(map(type, description)) != (str, list, str, bytes, str):
        raise DecodeError("the output has a malformed exception")
    name, bases, message, encoded_args, text = description
    if type(args := decode(encoded_args)) is not tuple:
        raise DecodeError("the output has an exception with malformed arguments")
    base = next((base for base in bases if type(base) is str and base in _CATCHABLE), "")
    error = _new_remote_error(base)
    error.args, error.job, error.type_name = args, job, escape(name)
    error._message = escape_lines(message) if name == base else f"{error.type_name}: {escape_lines(message)}"
    error.traceback = escape_lines(_locate(text, sources))
    error.__cause__ = RemoteTraceback(f"{call} failed in job {job}:\n{error.traceback.rstrip()}")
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
    return decode(data, lambda described: _instance(described, setup, shipped))


def _instance(described: Any, setup: Setup, shipped: Collection[str]) -> Any:
    """Build an instance of a class that the client has sent, without calling its constructor."""
    if type(described) is not tuple:
        raise DecodeError("the result has a malformed object")
    name, state = described
    cls: Any = setup.classes[name] if type(name) is int else _shipped_class(name, shipped)
    if isinstance(cls, enum.EnumMeta):
        return _member(cls, state)
    if issubclass(cls, tuple) and type(state) is tuple and hasattr(cls, "_fields") and len(state) == len(cls._fields):
        return tuple.__new__(cls, state)
    if not hasattr(cls, "__dataclass_fields__") or type(state) is not dict or hasattr(cls, "__del__"):
        raise DecodeError(f"the result has an object of the class {cls.__qualname__}, which is not a plain dataclass, named tuple or enum")
    fields = {field.name for field in dataclasses.fields(cls)}
    instance: Any = object.__new__(cls)
    for key, value in state.items():
        existing = inspect.getattr_static(cls, key, None)
        if key not in fields and (key.startswith("__") or not (existing is None or isinstance(existing, functools.cached_property))):
            raise DecodeError(f"the result replaces the attribute {escape(key)} of the class {cls.__qualname__}")
        if isinstance(existing, types.MemberDescriptorType):
            existing.__set__(instance, value)
        else:
            vars(instance)[key] = value
    return instance


def _member(cls: Any, state: Any) -> Any:
    if not issubclass(cls, enum.Flag):
        return cls.__members__[state]
    if type(state) is not int or state & ~functools.reduce(int.__or__, (member._value_ for member in cls.__members__.values()), 0):
        raise DecodeError(f"the result has flags that {cls.__qualname__} does not define")
    return cls(state)


def _shipped_class(name: Any, shipped: Collection[str]) -> type:
    """Find a class in a module that was sent to the job, or a named tuple of NumPy. The module must already be loaded here."""
    if type(name) is not tuple or tuple(map(type, name)) != (str, str):
        raise DecodeError("the result has a malformed class name")
    module, path = name
    file = module.replace(".", "/")
    sent = f"{file}.py" in shipped or f"{file}/__init__.py" in shipped
    found: Any = sys.modules.get(module) if sent or module.startswith("numpy.") else None
    for part in path.split("."):
        found = vars(found).get(part) if isinstance(found, type | types.ModuleType) else None
    if not isinstance(found, type) or found.__module__ != module or not (sent or issubclass(found, tuple)):
        raise DecodeError(f"the result has an object of the class {escape(f'{module}.{path}'[:200])}, which is not in a module that was both imported and sent")
    return found
