"""Finds the names under which a module's code may read a value that is recognised by its identity, such as None.

A placeholder cannot intercept "value is None" in a library, and would give the wrong answer for such a value. Jobs
therefore treat reading one of these names as a use of the placeholder.
"""

import enum
import re
import types
from collections.abc import Iterator
from typing import Any

from ._layout import dict_of

MAX_OBJECTS = 4096  # If a module reaches more, all of its words count.

Names = tuple[str, ...]


def is_singleton(value: object) -> bool:
    return value is None or type(value) in (bool, object) or issubclass(type(value), enum.Enum)


def singleton_names(module: object, source: bytes) -> tuple[Names, Names]:
    """Return such words of the source: those for the variables of modules, and those for the attributes and keys of any object."""
    words = set(re.findall(r"\w+", source.decode(errors="replace")))
    variables = set()
    members = set()
    seen = {id(module)}
    owners = [module]
    for owner in owners:
        if len(owners) > MAX_OBJECTS:
            variables = members = words
            break
        for name, value in _members(owner, words):
            if is_singleton(value) or hasattr(type(value), "__set__"):  # The value of a property or a slot is unknown.
                members.add(name)
                if type(owner) is types.ModuleType:
                    variables.add(name)
            elif id(value) not in seen:
                seen.add(id(value))
                owners.append(value)
    return tuple(sorted(variables)), tuple(sorted(members))


def _members(owner: Any, words: set[str]) -> Iterator[tuple[str, object]]:
    """Yield the attributes and the items that the words name, without running the owner's code."""
    kind = type(owner)
    tables: list[Any] = [dict_of(owner), *map(vars, (owner if issubclass(kind, type) else kind).__mro__)]
    for table in tables:
        yield from ((name, table[name]) for name in table.keys() & words)
    if issubclass(kind, dict):
        yield from ((name, dict.get(owner, name)) for name in dict.keys(owner) & words)
