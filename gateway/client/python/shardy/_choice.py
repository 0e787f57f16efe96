"""Chooses among the Python runtimes of a deployment."""

from collections.abc import Collection, Mapping

from ._codec import EncodeError

BASE = "python"
# "shardy dev" may list a runtime only after a client has asked for it by name.
RUNTIME_OF = {"pandas": "python-pandas"}
# That runtime has these small packages only because pandas requires them. Sending them is faster than compiling it.
INCIDENTAL = ("dateutil", "pytz", "six")

Catalog = Mapping[str, frozenset[str]]  # the top-level modules that each runtime provides


def is_python(name: str) -> bool:
    return name == BASE or name.startswith(BASE + "-")


def choose(catalog: Catalog, imports: Collection[str]) -> str:
    """Return the smallest runtime that provides every import that any of them provides."""
    wanted = {module for module in imports if any(module in provides for provides in catalog.values())}
    fitting = [name for name, provides in catalog.items() if wanted <= provides]
    if not fitting:
        raise EncodeError(f"no single runtime provides {', '.join(sorted(wanted))}: use them in separate functions")
    return min(fitting, key=lambda name: (len(catalog[name]), name))
