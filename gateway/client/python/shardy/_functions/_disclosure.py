"""Decides what a call discloses to workers. It is the last step before the upload, and sees the final bytes."""

import dataclasses
import functools
import importlib.util
import io
import sys
import tokenize
from collections.abc import Iterable, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any, Literal

from .._analysis._packages import Files, module_name
from .._analysis._reach import prune
from .._analysis._secrets import MAX_SETTINGS_BYTES, formatted_in, setting_in, text_of
from .._analysis._source import Source
from . import _literals
from ._flow import flow_of
from ._holders import Arguments, consumed
from ._withholding import Withholding

Mode = Literal["warn", "refuse", "send"]

MAX_SEARCHED = 1 << 16

_KEY_SUFFIXES = (".p12", ".pfx", ".jks", ".keystore")
_LISTINGS = ("glob", "rglob", "iglob", "iterdir", "listdir", "scandir", "walk")

# The data in which a search has found nothing, by its hash and that of the known credentials. A loop of submit sends
# the same large values and files again and again.
_clean: set[tuple[int, int, bool]] = set()


class Disclosure:
    """The credentials of one function and its arguments, each described by its place and never by its value."""

    def __init__(self, withholding: Withholding) -> None:
        self.sent: dict[str, None] = {}
        self.withheld: dict[str, None] = {}
        self.withheld_files: list[str] = []
        self.pruned_files: list[str] = []
        self.removed_comments: Sequence[str] = ()
        self.released: dict[int, Any] = {}  # the values that the job receives, by their keys
        self._withholding = withholding
        self._secrets = withholding.secrets
        self._reported: set[bytes] = set()  # the texts that self.sent accounts for

    def _release(self, withholding: Withholding) -> None:
        self.released.update((key, held.value) for held, key in withholding.keys.items() if withholding.is_needed(held))
        for held in (*sorted(withholding.sent, key=lambda held: held.place), *withholding.keys):
            is_sent = held in withholding.sent or withholding.is_needed(held)
            if held.is_credential:
                self._add(held.place, text_of(held.value), is_sent)
            elif withholding.needs_warning(held):
                (self.sent if is_sent else self.withheld)[held.place] = None

    def redact(self, sources: Sequence[Source], own: Files, listed: Files, calls: Iterable[tuple[object, Arguments]]) -> tuple[tuple[Source, ...], Files]:
        """Return the user's functions and files without what the job does not need. Listed packages lose only credentials."""
        files = listed | own
        modules = {name: _decode(data) for name, data in files.items() if name.endswith(".py")}
        texts = (*modules.items(), *((f"the source of {source.name}", source.text) for source in sources))
        named = frozenset(self._withholding.named)
        enabled = self._withholding.enabled
        if enabled and own:
            loaded = frozenset(name for name in own if module_name(name) in sys.modules)
            texts = prune(texts, frozenset(self._withholding.imported), frozenset(own), loaded)
            self.pruned_files = [name for name, text in texts if name in own and text != modules[name]]
        self._withholding.consumed.update(consumed(self._withholding, texts, calls))
        self._release(self._withholding)
        for name, data in files.items():
            if name in modules or not is_credential_file(name, data):
                continue
            if enabled and not _may_be_read(name, flow_of(texts, named, frozenset()).words):
                self.withheld[f"the file {name}"] = None
                self.withheld_files.append(name)
                files[name] = bytes(len(data))
            else:
                self.sent[f"the file {name}"] = None
        redaction = _literals.redact(texts, named)
        for literal in redaction.literals:
            self._add(literal.place, literal.text, literal.is_sent or not enabled)
        if not enabled:
            return tuple(sources), files
        self.removed_comments = redaction.comments
        for (name, old), new in zip(modules.items(), redaction.texts, strict=False):
            if new != old:
                files[name] = new.encode(tokenize.detect_encoding(io.BytesIO(new.encode()).readline)[0])
        functions = zip(sources, redaction.texts[len(modules) :], strict=True)
        return tuple(dataclasses.replace(source, text=text) for source, text in functions), files

    def search_code(self, sources: Iterable[Source], files: Files, files_with_keys: Iterable[str]) -> None:
        """Search the results of redact. files_with_keys names the files of packages that had a key before that."""
        parts = [(f"the source of {source.name}", source.text.encode(errors="replace")) for source in sources]
        self.search(parts + [(f"the file {name}", data) for name, data in files.items()], settings=False)
        self.sent.update((f"a key in the file {name}", None) for name in files_with_keys if name not in files)

    def search(self, parts: Iterable[tuple[str, bytes]], *, settings: bool) -> None:
        """Report the credentials that remain in the final bytes, each part of which has its place.

        With settings, the parts may contain the text of a configuration.
        """
        known = {text.encode(errors="replace"): origin for text, origin in self._secrets.known.items()}
        reported = sorted(self._reported, key=len, reverse=True)
        known_hash = hash(tuple(known))
        for place, data in parts:
            key = hash(data), known_hash, settings
            if key in _clean or place in self.sent:
                continue
            rest = data
            for text in reported:
                rest = rest.replace(text, b"\n")
            found = [f"the value of {origin}" for text, origin in known.items() if text in rest]
            if not found and any(formatted_in(rest)):
                found.append("a key or a password")
            if settings and not found and (name := setting_in(rest)):
                found.append(name)
            self.sent.update((f"{what} in {place}", None) for what in found)
            if len(_clean) >= MAX_SEARCHED:
                _clean.clear()
            if not found and rest == data:
                _clean.add(key)

    def _add(self, place: str, text: str, is_sent: bool) -> None:
        if place not in self.sent and place not in self.withheld:
            self._secrets.remember(text, place)  # A copy may be where it has no name.
        (self.sent if is_sent else self.withheld)[place] = None
        if is_sent and text:
            self._reported.add(text.encode(errors="replace"))


@functools.lru_cache(maxsize=4096)
def _decode(source: bytes) -> str:
    try:
        return importlib.util.decode_source(source)
    except (SyntaxError, ValueError, LookupError):  # Packages contain such files without importing them.
        return ""


def is_credential_file(name: str, data: bytes) -> bool:
    return len(data) <= MAX_SETTINGS_BYTES and (name.endswith(_KEY_SUFFIXES) or _has_credential(name, data))


@functools.lru_cache(maxsize=1024)
def _has_credential(name: str, data: bytes) -> bool:
    as_setting = PurePosixPath(name).stem.encode(errors="replace") + b"=" + data.strip()  # as in api_key.txt
    return any(formatted_in(data)) or bool(setting_in(data) or (b"\n" not in as_setting and setting_in(as_setting)))


def _may_be_read(file: str, words: frozenset[str]) -> bool:
    path = PurePosixPath(file)
    is_composed = path.suffix in words and bool(path.suffix)  # as in f"{name}.json"
    return is_composed or not words.isdisjoint(_LISTINGS) or any(word.endswith(path.name) for word in words)


@dataclasses.dataclass(frozen=True, repr=False)
class Preview:
    """All that a call would send, apart from the client's own code. Its text has names and sizes, but no content."""

    runtime: str
    files: Mapping[str, bytes]  # the modules and the files of packages, as workers would receive them
    sources: Sequence[tuple[str, str]]  # the name and the text of each function that travels as source
    values: Mapping[str, int]  # the encoded sizes in bytes, by place
    withheld: Sequence[str]  # the places of the values, files and comments that stay on the client
    credentials: Sequence[str]  # the places of the credentials that would be sent

    def __repr__(self) -> str:
        lines = [f"runtime: {self.runtime}"]
        lines += (f"file: {name} ({len(data):,} bytes)" for name, data in self.files.items())
        lines += (f"source: {name} ({len(text):,} characters)" for name, text in self.sources)
        lines += (f"value: {place} ({size:,} bytes)" for place, size in self.values.items())
        lines += (f"withheld: {place}" for place in self.withheld)
        lines += (f"credential that is sent: {place}" for place in self.credentials)
        return "\n".join(lines)
