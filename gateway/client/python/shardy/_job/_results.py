"""Runs in the job, and describes results and exceptions in the form that _execution._instances and _outcomes accept."""

import copy
import datetime as dt
import enum
import errno
import functools
import os
import sys
import traceback
import types
from collections.abc import Mapping
from typing import Any

from .._values import _layout
from .._values._codec import LARGE_VALUE, EncodeError, Pieces, encode, encode_in_pieces, type_name
from .._values._layout import Parts
from ._rebuild import MODULE
from ._state import is_a
from ._withheld import WithheldSecret, is_support_frame

MAX_TEXT = 16 << 10
MAX_ERROR_VALUE = 1 << 20  # bytes for the arguments of an exception, and for each of its attributes


class Describer:
    """steps maps the ids of the definitions and constants that the client has sent to their steps."""

    def __init__(self, steps: Mapping[int, int]) -> None:
        self._steps = steps

    def result(self, value: object) -> bytes | Pieces:
        try:
            pieces = encode_in_pieces(value, self._describe)
        except EncodeError as error:
            raise TypeError(f"the function's result cannot be sent: {error}") from None
        return bytes(pieces[0]) if len(pieces) == 1 and len(pieces[0]) < LARGE_VALUE else pieces

    def error(self, error: BaseException) -> tuple[str, list[Any], str, bytes, str, dict[str, bytes]]:
        """Return the exception's type, its classes, its message, its arguments, its traceback and its attributes."""
        frames = error.__traceback__
        while frames and is_support_frame(frames.tb_frame):
            frames = frames.tb_next
        text = "".join(traceback.format_exception(type(error), error, frames))
        traceback.clear_frames(error.__traceback__)
        if len(text) > MAX_TEXT:
            text = text[: MAX_TEXT // 2] + "\n...\n" + text[-MAX_TEXT // 2 :]
        try:
            message = str(error)[:MAX_TEXT]
        except Exception:
            message = "<str() failed>"
        classes = [kind.__name__ if kind.__module__ == "builtins" else self._name(kind) for kind in type(error).__mro__]
        attributes = {name: data for name, value in _error_attributes(error).items() if (data := self._try(value))}
        return type(error).__qualname__, classes, message, self._try(error.args) or encode((message,)), text, attributes

    def _try(self, value: object) -> bytes:
        """Return b"" for a value that cannot be sent, because the exception matters more than its details."""
        try:
            data = encode(value, self._describe)
        except Exception:
            return b""
        return data if len(data) <= MAX_ERROR_VALUE else b""

    def _name(self, definition: Any) -> int | tuple[str, str] | None:
        if id(definition) in self._steps:
            return self._steps[id(definition)]
        if definition.__module__ == MODULE or "<" in definition.__qualname__:
            return None
        name = definition.__qualname__
        top = str(definition.__module__).partition(".")[0]
        for module in (definition.__module__, top):  # Only the package exports a class that it makes at run time.
            if getattr(sys.modules.get(module), name, None) is definition:
                return module, name
        return definition.__module__, name

    def _describe(self, value: Any) -> Any:
        if type(value) is WithheldSecret:
            return "name", value._key or value._use(), None
        if is_a(value, "sympy", "Basic") or is_a(value, "sympy", "MatrixBase"):
            return "expression", None, _split_expression(value)
        is_definition = id(value) in self._steps or isinstance(value, type | types.FunctionType)
        name = self._name(value if is_definition else type(value))
        if name is None:
            raise EncodeError(f"it contains a {type_name(value)} whose definition the client lacks; return its data")
        if is_definition:
            return "name", name, None
        if isinstance(value, enum.Enum):
            return "member", name, value._value_ if isinstance(value, enum.Flag) else value._name_
        if type(value) in (dt.datetime, dt.time):
            return "value", None, _with_fixed_offset(value)
        if is_a(value, "bs4", "Tag"):
            raise EncodeError("it contains a tag of Beautiful Soup; return str(tag), or its text and attributes")
        if type(value).__module__ in ("bs4.element", "configparser") and isinstance(value, str | list | dict):
            # These subclasses refer to their whole document or to its parser.
            return "value", None, str.__str__(value) if isinstance(value, str) else value.copy()
        return self._instance(value, name)

    def _instance(self, value: Any, name: object) -> Any:
        kind: Any = type(value)
        if _layout.base_of(kind) is None or kind is object:
            raise EncodeError(f"it contains a value of type {type_name(value)}; return its data instead")
        # The client calls no method of the class. The methods for pickling run here, and it gets what they produce.
        if _layout.pickling_hooks(kind) and not isinstance(value, BaseException):
            reduced = _layout.reduce(value)
            if isinstance(reduced, str):
                raise EncodeError(f"it contains the singleton {reduced}; return an enum's member instead")
            value = vars(copy)["_reconstruct"](value, None, *reduced)
            if type(value) is not kind:
                return "value", None, value
        parts: Parts = _layout.take_apart(value)
        parts.head = name, parts.head
        if isinstance(value, BaseException):
            parts.attributes = _error_attributes(value)
        for key, attribute in list(parts.attributes.items()):
            # A cached view, such as the nodes of a graph, has a class that the client may not accept.
            if type(attribute).__module__.startswith("networkx."):
                if isinstance(getattr(kind, key, None), functools.cached_property):
                    del parts.attributes[key]
        return parts


def _split_expression(value: object) -> Any:
    from .._values import _expressions  # Only jobs with SymPy receive it.

    try:
        return _expressions.split(value)
    except ValueError as error:
        raise EncodeError(str(error)) from None


def _with_fixed_offset(value: Any) -> Any:
    offset = value.tzinfo.utcoffset(None)
    if offset is None:
        raise EncodeError(f"it has a time zone of type {type_name(value.tzinfo)}; use zoneinfo.ZoneInfo")
    name = value.tzname()
    return value.replace(tzinfo=dt.timezone(offset, name) if name else dt.timezone(offset))


def _error_attributes(error: BaseException) -> dict[str, Any]:
    """The numbers of system errors differ between the job and the client, so their names travel."""
    attributes = _layout.attributes_of(error)
    number: Any = attributes.get("errno")
    if isinstance(error, OSError) and number in errno.errorcode:
        if error.strerror == os.strerror(number) or type(error) is type(OSError(number, "")) is not OSError:
            attributes["errno"] = errno.errorcode[number]
    return attributes
