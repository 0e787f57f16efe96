"""Tests that the imports among the package's modules point one way, and that jobs receive their modules."""

import ast
import graphlib
import importlib.util
import unittest
from collections.abc import Iterator
from pathlib import Path

import shardy
from shardy._execution import _runtime

ROOT = Path(shardy.__file__).parent.parent
FILES = {".".join(file.relative_to(ROOT).with_suffix("").parts): file for file in ROOT.glob("shardy/**/*.py")}

BASE = {"_errors", "_process", "_text"}
# For each subpackage, the others that it may import.
LAYERS = {
    "_api": BASE,
    "_pipelines": BASE | {"_api"},
    "_values": set(),
    "_job": {"_values"},
    "_analysis": BASE | {"_values", "_job"},
    "_functions": BASE | {"_values", "_job", "_analysis"},
    "_execution": BASE | {"_api", "_pipelines", "_values", "_job", "_analysis", "_functions"},
    "_integrations": BASE | {"_pipelines", "_execution"},
}


def imported_modules(module: str) -> Iterator[str]:
    """Imports inside functions and those for the type checker count too."""
    for node in ast.walk(ast.parse(FILES[module].read_bytes())):
        if isinstance(node, ast.ImportFrom) and node.level:
            source = importlib.util.resolve_name("." * node.level + (node.module or ""), module.rpartition(".")[0])
            yield from [source] if source in FILES else (f"{source}.{alias.name}" for alias in node.names)


def layer(module: str) -> str:
    return module.split(".")[1]


class StructureTest(unittest.TestCase):
    def test_imports_have_no_cycle(self) -> None:
        graph = {module: set(imported_modules(module)) for module in FILES}
        order = list(graphlib.TopologicalSorter(graph).static_order())  # Its exception names the cycle.
        self.assertLess(order.index("shardy._functions._classes"), order.index("shardy._functions._capture"))

    def test_subpackages_import_only_lower_ones(self) -> None:
        for module in FILES.keys() - {"shardy.__init__"}:
            own = layer(module)
            allowed = set() if own in BASE else LAYERS[own]
            self.assertEqual(set(map(layer, imported_modules(module))) - allowed - {own}, set(), module)

    def test_every_module_for_jobs_can_be_sent(self) -> None:
        sent = _runtime._support_files(set(_runtime.LIBRARY_MODULES.values()), has_files=True)
        wanted = {file.relative_to(ROOT).as_posix() for module, file in FILES.items() if layer(module) in ("_job", "_values")}
        self.assertEqual(wanted - sent.keys(), {"shardy/_job/_init.py"})  # It is sent as shardy/__init__.py.
