"""Finds out whether the client's libraries have an extension that a job has looked for in vain."""

import codecs
import contextlib
import sys
from collections.abc import Iterator
from typing import Any

# Python remembers every name that codecs.lookup is given, even an unknown one.
MAX_ENCODINGS = 4096
MAX_ENCODING_LENGTH = 128
_looked_up: set[str] = set()


def extensions(detail: str) -> Iterator[str]:
    """Yield the client's extensions that answer a note of the kind "plugin". The note comes from a worker."""
    kind, _, name = detail.partition(" ")
    pillow = sys.modules.get("PIL.Image")
    if kind == "attribute":
        yield from _attributes(name)
    elif kind == "encoding":
        yield from _encodings(name[:MAX_ENCODING_LENGTH])
    elif kind == "format" and pillow:
        if _is_plugin(pillow.SAVE.get(pillow.EXTENSION.get(name, name))):
            yield f"the image format {name}"
    elif kind in ("image", "formats") and pillow:
        for label, (reader, accepts) in list(pillow.OPEN.items()):
            with contextlib.suppress(Exception):  # Pillow also ignores the errors of this test.
                if _is_plugin(reader) and (kind == "formats" or not accepts or accepts(bytes.fromhex(name))):
                    yield f"the image format {label}"


def _encodings(name: str) -> Iterator[str]:
    if name not in _looked_up and len(_looked_up) >= MAX_ENCODINGS:
        yield f"more than {MAX_ENCODINGS} unknown encodings, perhaps including a plugin's"
        return
    _looked_up.add(name)
    with contextlib.suppress(LookupError, ValueError):
        yield f"the encoding {codecs.lookup(name).name}"


def _attributes(path: str) -> Iterator[str]:
    owner, _, attribute = path.rpartition(".")
    module, _, name = owner.rpartition(".")
    cls = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    if isinstance(cls, type) and any(attribute in vars(base) for base in cls.__mro__):
        yield f"the attribute {name}.{attribute}"


def _is_plugin(handler: Any) -> bool:
    return handler is not None and not str(getattr(handler, "__module__", "")).startswith("PIL.")
