"""Deals with the values that code recognises by their identity, such as None.

A placeholder cannot intercept "value is None" in a library, and would give the wrong answer for such a value. A job
therefore gets None and Booleans themselves if they cannot have changed since the import. There is a warning if it stores
the placeholder of any other.
"""

import contextlib
import enum
import inspect
import sys
from collections.abc import Collection, Iterator
from typing import Any

from ._changes import Changes

_UNKNOWN = ...


def is_singleton(value: object) -> bool:
    return value is None or type(value) in (bool, object) or issubclass(type(value), enum.Enum)


def constants(module: str, own: Changes, program: Collection[Changes]) -> Iterator[tuple[str, bool | None]]:
    """Yield such variables and class attributes of a module, given the changes by its text and by all of the program."""
    if any(changes.assigns_any for changes in program):
        return
    for name in sorted(own.set_once):
        value = _resolve(module, name.split("."))
        if (value is None or type(value) is bool) and all(changes.assigned_outside.isdisjoint(name.split(".")) for changes in program):
            yield name, value


def stored_singletons(detail: str) -> Iterator[str]:
    """Yield the name in a note of the kind "stored" if its value may be a singleton. The note comes from a worker."""
    module, *keys = detail.split("\t")
    value = _resolve(module, keys)
    if is_singleton(value) or inspect.isdatadescriptor(value):
        yield ".".join((module, *keys))


def _resolve(module: str, keys: list[str]) -> Any:
    """Follow attributes, keys and indexes without running the code of their owners. Stop at a property."""
    value: Any = sys.modules.get(module) or _UNKNOWN
    for key in keys:
        index = int(key) if len(key) < 10 and key.removeprefix("-").isdecimal() else None
        if issubclass(type(value), dict) and (dict.__contains__(value, key) or index is not None):
            value = dict.get(value, key, dict.get(value, index, _UNKNOWN))
        elif type(value) in (list, tuple) and index is not None:
            value = value[index] if -len(value) <= index < len(value) else _UNKNOWN
        elif value is not _UNKNOWN and not inspect.isdatadescriptor(value):
            value = _attribute(value, key)
    return value


def _attribute(owner: object, name: str) -> object:
    value: Any = inspect.getattr_static(owner, name, _UNKNOWN)
    if type(value).__name__ in ("member_descriptor", "_tuplegetter"):  # a slot, or a field of a named tuple
        with contextlib.suppress(AttributeError, TypeError):
            return value.__get__(owner)
    return value
