"""Recognises credentials among the values that a call may be able to reach, but does not name."""

import re
import types
from collections.abc import Callable, Mapping
from typing import Any

from . import _layout

MIN_LENGTH = 8  # A shorter value may equal a variable of the environment by chance.
MAX_ENTRIES = 256  # Settings are small, and data is not searched.
MAX_LEVELS = 3
MAX_OBJECTS = 64

_CREDENTIAL = re.compile("auth(?!or)|credential|dsn|key|passphrase|passw|secret|token", re.IGNORECASE)


class Secrets:
    def __init__(self, environment: Mapping[str, str]) -> None:
        long = {name: value for name, value in environment.items() if len(value) >= MIN_LENGTH}
        self._values = set(long.values())
        self._credentials = [value for name, value in long.items() if _CREDENTIAL.search(name)]

    def is_suspect(self, name: str, value: object, source: str) -> bool:
        """Report whether a variable may be a credential. source is that of its module, which workers read anyway."""
        text = _text(value)
        if text in source:
            return False
        return bool(_CREDENTIAL.search(name)) or text in self._values or self.is_credential(name, value)

    def is_credential(self, name: str, value: object) -> bool:
        """Report whether a value comes from the environment, and has a credential's name here or there."""
        text = _text(value)
        if text in self._values and _CREDENTIAL.search(name):
            return True
        return any(credential in text for credential in self._credentials)

    def replace(self, value: Any, substitute: Callable[[str, Any], Any]) -> Any:
        """Return a dict or a plain instance with substitutes for its credentials. It is a copy only if it differs."""
        budget = iter(range(MAX_OBJECTS))

        def visit(name: object, item: Any, levels: int) -> Any:
            if type(name) is str and self.is_credential(name, item):
                return substitute(name, item)
            old = _entries(item) if levels else {}
            if not 0 < len(old) <= MAX_ENTRIES or next(budget, None) is None:
                return item
            new = {key: visit(key, entry, levels - 1) for key, entry in old.items()}
            return item if all(new[key] is old[key] for key in old) else _with_entries(type(item), new)

        return visit(None, value, MAX_LEVELS)


def _text(value: object) -> str:
    if type(value) is bytes and len(value) < 1 << 16:
        return value.decode(errors="replace")
    return value if type(value) is str else ""


def _entries(value: Any) -> dict[Any, Any]:
    cls: Any = type(value)
    if cls is dict:
        return value  # type: ignore[no-any-return]
    is_plain = _layout.base_of(cls) in (object, types.SimpleNamespace) and not _layout.pickling_hooks(cls)
    return _layout.attributes_of(value) if is_plain else {}


def _with_entries(cls: type, entries: dict[Any, Any]) -> Any:
    if cls is dict:
        return entries
    made = _layout.create(cls, None)
    for name, value in entries.items():
        _layout.set_attribute(made, name, value)
    return made
