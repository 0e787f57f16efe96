"""Decides from a package's sources whether it can be imported without its native modules."""

import ast
import importlib.util
import re
from collections.abc import Collection, Iterator, Mapping

from ._syntax import parse

NATIVE = re.compile(r"\.(so(\.\d+)*|pyd|dll|dylib)$", re.IGNORECASE)

ON_CLIENT = "do that step on the client, before or after the call"
_REBUILD = "have the operator replace the runtime with one from `cmd/python-runtime/build.sh`"
_NETWORKS = "pass the numbers and strings that the call needs as arguments, or export a model to ONNX and apply it with `shardy infer`"

# These packages are known to need their native code, which saves reading them.
ADVICE = {
    "numpy": f"convert its values with tolist(), or {_REBUILD}",
    "PIL": _REBUILD,
    "pandas": "run `cmd/python-runtime/build.sh --runtime python-pandas` in Shardy's repository; `shardy dev` finds "
    "the runtime by itself, and an operator registers it with `shardy runtime add DIRECTORY`. The Debian package has it in /usr/share/shardy",
    "cv2": f"use Pillow or NumPy in the function, or {ON_CLIENT}",
    "lxml": f"use xml.etree or the parser html.parser in the function, or {ON_CLIENT}",
    "matplotlib": "return the data, and plot it on the client",
    "pillow_heif": "convert the image to PNG or JPEG on the client",
    "scipy": "use NumPy or the modules math and statistics in the function, or call SciPy on the client",
    "sklearn": "train the scikit-learn model on the client, export it to ONNX, and apply it with `shardy infer`",
    "tensorflow": _NETWORKS,
    "torch": _NETWORKS,
}


def refusal(package: str, needed: str) -> str:
    advice = ADVICE.get(needed, f"{ON_CLIENT}, or use a pure-Python package in the function")
    detail = "" if needed == package else f" ({needed})"
    return f"the package {package} needs native code{detail}, which no runtime of the deployment has: {advice}"


class NativeImports:
    """Follows the imports among files, which include the native ones. provided names the runtime's modules."""

    def __init__(self, files: Mapping[str, bytes], provided: Collection[str]) -> None:
        self._files = files
        self._native = {name.partition(".")[0].replace("/", "."): name for name in files if NATIVE.search(name)}
        self._native |= {name: name for name in ADVICE if name not in provided}
        self._imports: dict[str, list[str]] = {}  # by module

    def needed_by(self, module: str) -> Iterator[str]:
        """Yield the native files and packages without which importing the module fails."""
        pending = [module]
        seen = set()
        for name in pending:
            if name in seen:
                continue
            seen.add(name)
            pending.append(name.rpartition(".")[0])
            if self._parse(name):  # Cython and mypyc leave the source beside the native module.
                pending += self._imports[name]
            elif name in self._native:
                yield self._native[name]

    def _parse(self, module: str) -> bool:
        """Note the imports of a module, and report whether it has a source."""
        path = module.replace(".", "/")
        for file, package in ((f"{path}/__init__.py", module), (f"{path}.py", module.rpartition(".")[0])):
            if module not in self._imports and file in self._files:
                self._imports[module] = _imports(self._files[file], package)
        return module in self._imports


def _imports(source: bytes, package: str) -> list[str]:
    try:
        return [importlib.util.resolve_name(name, package) for name in _required(parse(source).body)]
    except (SyntaxError, ValueError, ImportError):  # The job reports this if it imports the file.
        return []


def _required(statements: list[ast.stmt]) -> Iterator[str]:
    """Yield the names of the imports that have no alternative."""
    for node in statements:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            prefix = "." * node.level + (f"{node.module}." if node.module else "")
            yield from (prefix + alias.name for alias in node.names)
        elif isinstance(node, ast.Try) and all(isinstance(handler.body[-1], ast.Raise) for handler in node.handlers):
            yield from _required(node.body)
        elif isinstance(node, ast.If) and _ends_with_raise(node):  # psutil has a branch for each system that it supports.
            yield from _required(node.body + node.orelse)


def _ends_with_raise(node: ast.stmt) -> bool:
    """Report whether the last else of a chain of conditions raises an exception."""
    while isinstance(node, ast.If) and node.orelse:
        node = node.orelse[-1]
    return isinstance(node, ast.Raise)
