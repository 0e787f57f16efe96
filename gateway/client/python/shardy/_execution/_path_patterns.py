"""Describes a path in terms of a call's arguments, so that the corresponding path of another call can be guessed."""

import contextlib
import itertools
import os
import re
from collections.abc import Callable, Iterator
from numbers import Real
from posixpath import basename, dirname, normpath, splitext
from typing import Any

MAX_VALUES = 4096  # that are examined in one call's arguments
MAX_NUMBERS = 32
MAX_DEPTH = 5
MAX_FIELDS = 16  # A longer tuple or dict counts as a list.
MAX_EXAMPLES = 64  # of a list's items
MAX_WORD = 4096

Place = tuple[object, ...]  # of a value in the arguments; all items of a list have the same
Words = dict[Place, list[str]]
Pattern = tuple[str | tuple[Place, int], ...]  # literal text, and words with the index of their form


def _stem(word: str) -> str:
    return splitext(basename(word))[0]


def _padded(width: int) -> Callable[[str], str]:
    return lambda word: word.zfill(width) if word.isdigit() else ""


_FORMS: list[Callable[[str], str]] = [
    normpath,
    lambda word: splitext(normpath(word))[0],
    lambda word: dirname(normpath(word)),
    basename,
    _stem,
    lambda word: re.sub(r"[-_. ][^-_. ]*$", "", _stem(word)),
    lambda word: re.sub(r"^[^-_. ]*[-_. ]", "", _stem(word)),
    lambda word: "".join(re.findall(r"\d+", _stem(word))[-1:]),
    lambda word: basename(dirname(word)),
    lambda word: basename(dirname(dirname(word))),
    *map(_padded, range(2, 13)),
]


def whole(place: Place) -> Pattern:
    return ((place, 0),)


def is_constant(pattern: Pattern) -> bool:
    return all(isinstance(part, str) for part in pattern)


def words_of(arguments: object) -> Words:
    words: Words = {}
    numbers = 0
    with contextlib.suppress(Exception):  # The arguments' own methods may raise anything, and guesses are optional.
        for place, value in itertools.islice(_values(arguments, ()), MAX_VALUES):
            word = ""
            if isinstance(value, str | os.PathLike):
                word = os.fsdecode(value)
            elif numbers < MAX_NUMBERS and isinstance(value, Real):
                numbers += 1
                word = str(value)
            if 0 < len(word) <= MAX_WORD and word.isprintable():
                words.setdefault(place, []).append(word)
    return words


def _values(value: Any, place: Place) -> Iterator[tuple[Place, object]]:
    yield place, value
    if type(value).__module__.startswith(("numpy", "pandas")):
        is_small = getattr(value, "ndim", 0) == 1 and value.size <= (MAX_VALUES if value.dtype.kind in "OU" else MAX_NUMBERS)
        value = value.tolist() if is_small else None
    elif not isinstance(value, dict | list | tuple) and not callable(value):
        value = getattr(value, "__dict__", None)
    if len(place) == MAX_DEPTH or not isinstance(value, dict | list | tuple):
        return
    has_fields = not isinstance(value, list) and len(value) <= MAX_FIELDS
    for at, item in enumerate(list(itertools.islice(value.values() if isinstance(value, dict) else value, MAX_VALUES))):
        yield from _values(item, (*place, at if has_fields else None))


def derive(path: str, fixed: int, words: Words) -> Pattern:
    """Return a pattern that gives the path for these words. A word within its first fixed characters is a coincidence."""
    found: dict[str, tuple[Place, int]] = {}
    for number, form in enumerate(_FORMS):
        for place, examples in words.items():
            for text in map(form, examples[:MAX_EXAMPLES]):
                if text.strip("./") and text in path:
                    found.setdefault(text, (place, number))
    if not found:
        return (path,)
    choices = (f"(?<!{_kind(text[0])}){re.escape(text)}(?!{_kind(text[-1])})" for text in sorted(found, key=len, reverse=True))
    pattern: list[str | tuple[Place, int]] = []
    end = 0
    for match in re.finditer("|".join(choices), path):
        if match.end() > fixed:
            pattern += path[end : match.start()], found[match[0]]
            end = match.end()
    return tuple(filter(None, (*pattern, path[end:])))


def _kind(character: str) -> str:
    """Return the characters that would continue a word at this end."""
    return r"\d" if character.isdigit() else r"[^\W\d_]" if character.isalpha() else r"\x00"


def fill(pattern: Pattern, words: Words) -> list[str]:
    """Return the paths for some words: one for each item if the pattern refers to a list."""
    columns = [[part] if isinstance(part, str) else list(map(_FORMS[part[1]], words.get(part[0], ()))) for part in pattern]
    count = max(map(len, columns)) if all(columns) else 0
    return ["".join(column[at % len(column)] for column in columns) for at in range(count)]
