"""Withholds the credentials in a call's values.

A credential is sent only if the code that the call reaches names it or visibly uses it. That is known only when all
values have been encoded, because any of them may bring more code. The encoding therefore has a key in the credential's
place, and the first step of the setup supplies the values of the keys that have turned out to be needed.
"""

import functools
import types
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from .._analysis._modules import is_importable, is_own
from .._analysis._secrets import MAX_NAME, MAX_SETTINGS, Hint, Secrets, formatted_in, hint_of, is_vocabulary, is_words, name_in_pair, text_of
from .._values._codec import Encoder, Hook
from .._values._layout import Parts

ARGUMENTS = "the arguments"
MAX_GROUP = 16  # A larger container is data, even under a name such as "tokens".

_EXAMINED = frozenset({str, bytes, list, tuple, dict})


@dataclass(frozen=True)
class Held:
    """A value that is sent only if the code has one of the names."""

    value: Any
    place: str
    names: tuple[str, ...]
    is_credential: bool = True  # Otherwise it is only private, and code that names it causes no warning.
    is_doubtful: bool = False  # It is in an argument and may be ordinary data, so it is always sent.


class Withholding:
    """The credentials in the values of one function and its arguments. Unless it is enabled, all of them are sent."""

    def __init__(self, secrets: Secrets, enabled: bool) -> None:
        self.secrets = secrets
        self.enabled = enabled
        self.named: set[str] = set()  # the words of the code that the call certainly reaches
        self.functions: dict[types.FunctionType, None] = {}  # that code
        self.imported: set[str] = set()  # the words of _analysis._reach for the definitions and modules that travel by name
        self.variables: list[tuple[str, Any]] = []  # the values that are sent under a name
        self.consumed: set[str | bytes] = set()  # the texts that it uses, with or without their names
        self.keys: dict[Held, int] = {}  # They are negative, so that they differ from the indexes of steps.
        self.sent: set[Held] = set()  # the values that needed no key
        # These containers have a name such as "api_keys". By its id, each is kept with that name and its readers.
        self.groups: dict[int, tuple[str, tuple[str, ...], object]] = {}

    def is_needed(self, held: Held) -> bool:
        is_consumed = bool(held.names) and held.value in self.consumed
        return not self.enabled or held.is_doubtful or is_consumed or not self.named.isdisjoint(held.names)

    def needs_warning(self, held: Held) -> bool:
        return held.is_credential or self.named.isdisjoint(held.names)

    def variable(self, name: str, value: Any, place: str) -> Any:
        self.variables.append((name, value))
        return self.examine(name, value, place)

    def examine(self, name: str, value: Any, place: str, outer: str = "", readers: tuple[str, ...] = ()) -> Any:
        """Return the value, or a Held for it. place describes its container. Code that names a reader may use it."""
        if text := text_of(value):
            is_credential = self.secrets.is_credential(name, text, outer)
            if is_credential or self.secrets.is_private(name, text):
                # Code that reads C["auth"]["user"] does not need the password beside it.
                names = (name, outer if outer and not (hint_of(outer) and hint_of(name)) else name, *readers)
                is_doubtful = place == ARGUMENTS and not self.secrets.is_certain(name, text, outer)
                return Held(value, f"{printable(name)} in {place}", names, is_credential, is_doubtful)
        elif type(value) in (list, tuple, dict) and 0 < len(value) <= MAX_SETTINGS:
            is_group = hint_of(name) >= (Hint.WEAK if len(value) <= MAX_GROUP else Hint.STRONG)
            if is_group or _has_pair(name, value):
                if type(value) is tuple:
                    return tuple(self.examine_items(name, value, place, readers))
                self.groups.setdefault(id(value), (name, readers, value))
        return value

    def examine_items(self, name: str, items: Any, place: str, readers: tuple[str, ...]) -> list[Any]:
        if len(items) == 2 and (second := name_in_pair(name, *items)):
            first = self.examine(name, items[0], place, "", readers)
            return [first, self.examine(second, items[1], place, "", (name or second, *readers))]
        return [self.examine(name, item, place, "", readers) for item in items]

    def reference(self, held: Held) -> tuple[str, bool, int, bool]:
        """Return the place of a value, whether it is bytes, its key, and whether a result may contain it."""
        return held.place, type(held.value) is bytes, self.keys.setdefault(held, -1 - len(self.keys)), bool(held.names)

    def restorable(self) -> dict[int, Any]:
        """Return the values that a result may contain, by key. A variable that was only guessed at has no names."""
        return {key: held.value for held, key in self.keys.items() if held.names}


def _has_pair(name: str, items: Any) -> bool:
    """Report whether a small sequence is a pair that may have a credential, or contains one."""
    if type(items) not in (list, tuple) or not 0 < len(items) <= MAX_GROUP or type(items[0]) not in _EXAMINED:
        return False
    return any(type(one) in (list, tuple) and len(one) == 2 and name_in_pair(name, *one) for one in (items, *items))


def printable(name: str) -> str:
    """Return a name for a message. The key of a dict may itself be a credential."""
    is_plain = 0 < len(name) <= MAX_NAME and name.isprintable() and not any(formatted_in(name.encode()))
    return name if is_plain else "a value"


class WithholdingEncoder(Encoder):
    """Passes the credentials among entries and attributes to the hook as Held. It changes and copies no container."""

    def __init__(self, hook: Hook, known: Mapping[int, int], withholding: Withholding, place: str) -> None:
        super().__init__(hook, known)
        self._withholding = withholding
        self._place = place

    def _members(self, value: Any) -> Iterable[Any]:
        if self._in_compound:  # Its parts cannot have references.
            return super()._members(value)
        group, readers, _ = self._withholding.groups.get(id(value), ("", (), None))
        if type(value) is dict:
            return self._entries(value.items(), group, is_vocabulary(value))
        if group or _has_pair("", value):
            return map(self._settle, self._withholding.examine_items(group, value, self._place, readers))
        return super()._members(value)

    def _object(self, tag: bytes, value: Any, parts: Parts, depth: int) -> Any:
        kind: Any = type(value)
        readers = _library_methods(kind)
        parts.attributes = {name: self._examine(name, item, "", readers) for name, item in parts.attributes.items()}
        if issubclass(kind, dict):
            items = iter(parts.items)
            parts.items = list(self._entries(zip(items, items, strict=True), "", is_vocabulary(dict.keys(value))))
        elif issubclass(kind, tuple) and hasattr(value, "_field_defaults") and len(parts.head) == 2:
            parts.head = kind, tuple(map(self._examine, value._fields, parts.head[1]))
        elif kind is functools.partial:  # Its keywords are passed on purpose, like those of a call.
            found = (self._withholding.examine(name, item, self._place) for name, item in value.keywords.items())
            self._withholding.sent.update(held for held in found if type(held) is Held)
        return super()._object(tag, value, parts, depth)

    def _entries(self, pairs: Iterable[tuple[Any, Any]], outer: str, has_words: bool) -> Iterator[Any]:
        for key, item in pairs:
            yield key
            if type(item) not in _EXAMINED:
                yield item
            elif has_words and is_words(key) and is_words(item) and not self._is_private(key, item):
                yield item
            else:
                yield self._examine(key, item, outer)

    def _examine(self, name: object, value: Any, outer: str = "", readers: tuple[str, ...] = ()) -> Any:
        # No code can be expected to name these.
        if type(name) is not str or (name[:2] == name[-2:] == "__"):
            return value
        return self._settle(self._withholding.examine(name, value, self._place, outer, readers))

    def _is_private(self, name: object, value: object) -> bool:
        return self._withholding.secrets.is_private(str(name), text_of(value))

    def _settle(self, value: Any) -> Any:
        """Return the text of a Held that is already known to be needed, and any other value as it is."""
        if type(value) is not Held or not self._withholding.is_needed(value):
            return value
        self._withholding.sent.add(value)
        return value.value


@functools.lru_cache(maxsize=256)
def _library_methods(cls: type) -> tuple[str, ...]:
    """Return the public methods that a class has from libraries. Their code is not read, and may use any attribute."""
    modules = {base: str(base.__module__) for base in cls.__mro__}
    bases = [base for base, name in modules.items() if name != "builtins" and is_importable(name) and not is_own(name)]
    return tuple(name for base in bases for name, value in vars(base).items() if name[:1] != "_" and callable(value))
