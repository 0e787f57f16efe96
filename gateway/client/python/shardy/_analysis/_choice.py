"""Describes the Python runtimes of a deployment. The orchestrator chooses among them."""

from collections.abc import Collection, Mapping

from .._values._codec import EncodeError

BASE = "python"
# These native packages come with a runtime that a deployment may lack.
RUNTIME_OF = frozenset({"pandas"})
# That runtime has these small packages only because pandas requires them. Sending them is faster than compiling it.
INCIDENTAL = ("dateutil", "pytz", "six")

Catalog = Mapping[str, frozenset[str]]  # the top-level modules that each runtime provides


def is_python(name: str) -> bool:
    return name == BASE or name.startswith(BASE + "-")


def first_with(catalog: Catalog, modules: Collection[str]) -> str:
    """Return the first runtime that has all the modules, for when the orchestrator has named none."""
    for name, provides in catalog.items():
        if provides.issuperset(modules):
            return name
    raise EncodeError(f"no single runtime provides {', '.join(sorted(modules))}: use them in separate functions")
