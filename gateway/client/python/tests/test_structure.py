"""Tests that the imports among the package's modules point one way."""

import ast
import graphlib
import unittest
from collections.abc import Iterator
from pathlib import Path

import shardy


def imported_modules(file: Path) -> Iterator[str]:
    """Imports inside functions and those for the type checker count too."""
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.ImportFrom) and node.level:
            yield from [node.module] if node.module else (alias.name for alias in node.names)


class StructureTest(unittest.TestCase):
    def test_imports_have_no_cycle(self) -> None:
        graph = {file.stem: set(imported_modules(file)) for file in Path(shardy.__file__).parent.glob("*.py")}
        order = list(graphlib.TopologicalSorter(graph).static_order())  # Its exception names the cycle.
        self.assertLess(order.index("_classes"), order.index("_capture"))
