"""Decides how each module reaches a job: in a runtime, in a package, or as one of the user's own files."""

import functools
import importlib.machinery
import importlib.util
import linecache
import os
import re
import sys
import types
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from .._job._missing import ImportPlan
from .._values._codec import EncodeError
from ._changes import changes_in, changes_in_file
from ._definitions import is_defined_in
from ._effects import Effects
from ._installed import Installed
from ._native import ADVICE, ON_CLIENT, refusal
from ._packages import Files, installed_in, module_name, top_module
from ._singletons import constants
from ._source import Import, imports_of, notebook_cells
from ._syntax import nodes_of, parse

# A stamp identifies the version of a file or a directory: its path, its time of modification and its size.
Stamp = tuple[str, int, int]

_VARIABLE = re.compile(rb"""[(\[]\s*["'](\w+)["'](?!\] *=[^=])""")  # A function of the user's may read it.
_ENVIRONMENT = re.compile(rb"environ|getenv")
_MODULE_TABLE = re.compile(rb"sys\.modules(?!\[__name__)|from sys import .*modules")
_SITES = frozenset({"site-packages", "dist-packages"})


def is_importable(name: str) -> bool:
    """Report whether the definitions in a loaded module travel by name. Those of scripts travel as source."""
    return name not in ("__main__", "__mp_main__") and _loaded_spec(name) is not None


def locations(files: Collection[str]) -> dict[str, str]:
    """Return the paths of the script and of those of the user's modules that travel as the given files, by name."""
    found = {name: getattr(_find_spec(name), "origin", None) for name in map(module_name, files)}
    found["__main__"] = getattr(sys.modules.get("__main__"), "__file__", None)
    return {name: os.path.abspath(path) for name, path in found.items() if path}


def is_own(name: str) -> bool:
    """Report whether a module is loaded, importable and the user's own."""
    if name.partition(".")[0] == "shardy" or not is_importable(name):
        return False
    spec = sys.modules[name].__spec__
    return spec is not None and any(_is_own_path(name, path) for path in _locations(spec))


@functools.lru_cache(maxsize=4096)
def _is_own_path(name: str, location: str) -> bool:
    path = Path(location)
    return path.suffix in (".py", "") and not path.is_relative_to(os.path.dirname(os.__file__)) and not _is_installed_path(name, location)


@functools.lru_cache(maxsize=4096)
def _is_installed_path(name: str, location: str) -> bool:
    path = Path(location)
    top = name.partition(".")[0]
    root = next((parent.parent for parent in path.parents if parent.name == top), path.parent)
    return bool(_SITES & set(path.parts)) or top in installed_in(root)  # "pip install --target" uses any directory.


class _Planned(NamedTuple):
    plans: dict[str, ImportPlan]
    files: Files
    specs: dict[str, importlib.machinery.ModuleSpec | None]  # A module gets a new one whenever the client imports or reloads it.

    def is_current(self, files: Files) -> bool:
        return files is self.files and all(_loaded_spec(name) is spec for name, spec in self.specs.items())


class Modules:
    """Finds the user's files that a module needs, without importing anything."""

    def __init__(self, provided: Collection[str], installed: Installed) -> None:
        self._provided = frozenset(provided)
        self._installed = installed
        self._parsed: dict[str, tuple[Stamp, bytes, list[Import]]] = {}  # by path
        self._closures: dict[tuple[str, bool], tuple[list[Stamp], Files]] = {}
        self._plans: dict[str, _Planned] = {}

    def in_base_runtime(self, name: str) -> bool:
        return name.partition(".")[0] in self._provided

    @functools.cached_property
    def own_listed(self) -> Files:
        """The files of those listed packages that are the user's own, as opposed to installed ones."""
        tops = {top for top in self._installed.listed if top.isidentifier()}
        # The user's own code may be installed in a target directory, so only the interpreter's directories are excluded.
        paths = {top: _locations(spec) for top in tops if (spec := _find_spec(top))}
        own = {top for top in tops if not any(_SITES & set(Path(path).parts) for path in paths.get(top, ()))}
        return {name: data for name, data in self._installed.files(()).items() if top_module(name) in own}

    def files_for(self, name: str, required: bool) -> Files:
        """Return the user's files that importing the module needs. If the import is required and would fail, raise EncodeError."""
        cached = self._closures.get((name, required))
        if cached is None or any(_stamp(stamp[0]) != stamp for stamp in cached[0]):
            cached = [], {}
            self._visit(name, required, set(), *cached)
            self._closures[name, required] = cached
        return cached[1]

    def unavailable(self, name: str) -> str:
        """Say why a job cannot import a library that the client has, or return ""."""
        spec = _find_spec(name) or _find_spec(name.partition(".")[0])
        if spec is None or (not _is_installed(spec) and (_is_local(spec) or spec.origin is None)):
            return ""
        try:
            self.files_for(name, True)
        except EncodeError as error:
            return str(error)
        return ""

    def is_edited(self, name: str, function: types.FunctionType) -> bool:
        """Report whether the file that a job imports for one of the user's modules no longer has this function."""
        spec = _loaded_spec(name)
        path = function.__code__.co_filename
        # Other loaders, such as that of pytest, rewrite the code.
        if not spec or type(spec.loader) is not importlib.machinery.SourceFileLoader or spec.origin != path:
            return False
        return not is_defined_in(function, self._read(name, path)[1])

    def plans_for(self, name: str) -> dict[str, ImportPlan]:
        """Return the plans for the user's modules that importing one runs, or none if they need no placeholders or checks."""
        files = self.files_for(name, False)
        if name not in self._plans or not self._plans[name].is_current(files):
            plans = dict(self._make_plans(name, files))
            reads_environment = any(map(_ENVIRONMENT.search, files.values()))
            is_needed = any(plan.missing or (plan.variables and reads_environment) for plan in plans.values())
            is_needed = is_needed or any(map(_MODULE_TABLE.search, files.values()))
            specs = {module: _loaded_spec(module) for module in plans}
            self._plans[name] = _Planned(_completed(plans, files) if is_needed else {}, files, specs)
        return self._plans[name].plans

    def _make_plans(self, first: str, files: Files) -> Iterator[tuple[str, ImportPlan]]:
        """An optional import is not followed. It fails in the job, which runs the fallback with a warning."""
        unvisited = set(map(module_name, files))
        pending = [first]
        for name in filter(None, pending):
            pending.append(name.rpartition(".")[0])
            spec = _find_spec(name) if name in unvisited else None
            if spec is None or spec.origin is None:
                continue
            unvisited.remove(name)
            _, data, imports = self._read(name, spec.origin)
            variables = tuple(key for key in map(bytes.decode, _VARIABLE.findall(data)) if key in os.environ)
            plan = ImportPlan(missing={}, variables=variables, is_loaded=name in sys.modules, constants={}, changes={})
            optional = {(found.module, found.names) for found in imports if found.optional}
            for found in imports:
                if found.required or (found.module, found.names) not in optional:  # The job replaces all equal imports.
                    module = importlib.util.resolve_name(found.module, spec.parent)
                    pending += module, *(f"{module}.{member}" for member in found.names)
                    plan.missing.update((key, (reason, names)) for key, reason, names in self._missing(module, found))
            yield name, plan

    def _missing(self, module: str, found: Import) -> Iterator[tuple[str, str, tuple[str, ...]]]:
        if not found.names and (reason := self.unavailable(module)):
            yield module, reason, ()
        for member in found.names:
            reason = self.unavailable(module) or self.unavailable(f"{module}.{member}")
            if reason and member != "*":
                yield f"{found.module}:{member}", reason, ()
            elif reason and module in sys.modules:
                variables = vars(sys.modules[module])
                names = variables.get("__all__") or [name for name in variables if not name.startswith("_")]
                yield f"{found.module}:*", reason, tuple(sorted(filter(str.isidentifier, names)))

    def _visit(self, name: str, required: bool, seen: set[tuple[str, bool]], stamps: list[Stamp], files: Files) -> None:
        top, parent = name.partition(".")[0], name.rpartition(".")[0]
        if top == "shardy" or (name, required) in seen:
            return
        seen.add((name, required))
        spec = _find_spec(top)
        is_local = spec is not None and _is_local(spec)
        if top in self._provided and not is_local:
            return
        is_foreign = top in self._installed.listed or (spec is not None and _is_installed(spec))
        # An optional import that fails here must not select a runtime in which it succeeds.
        if is_foreign or (not is_local and (spec or required) and self._installed.in_runtime(top)):
            try:
                files.update((one + "/", b"") for one in self._installed.needs(name))  # These stand for packages.
            except EncodeError:
                if required:
                    raise
            return
        if problem := _problem(top, spec) or _problem(name, spec := _find_spec(name)):
            if required:
                raise EncodeError(problem)
            return
        if parent:
            self._visit(parent, required, seen, stamps, files)
        if spec is None or spec.origin is None:  # A namespace package exists through the files in it.
            return
        is_package = spec.submodule_search_locations is not None
        stamp, data, imports = self._read(name, spec.origin)
        stamps.append(stamp)
        files[name.replace(".", "/") + ("/__init__.py" if is_package else ".py")] = data
        for found in imports:
            try:
                module = importlib.util.resolve_name(found.module, name if is_package else parent)
                is_needed = required and found.required and not any(self._missing(module, found))
                self._visit(module, is_needed, seen, stamps, files)
            except (EncodeError, ImportError) as error:
                raise EncodeError(f"the module {name} imports {found.module}: {error}") from None
            for member in found.names:
                submodule = f"{module}.{member}"
                self._visit(submodule, is_needed and _find_spec(submodule) is not None, seen, stamps, files)

    def _read(self, name: str, path: str) -> tuple[Stamp, bytes, list[Import]]:
        stamp = _stamp(path)
        if path not in self._parsed or self._parsed[path][0] != stamp:
            try:
                data = Path(path).read_bytes()
                self._parsed[path] = stamp, data, list(imports_of(parse(data).body))
            except (OSError, SyntaxError, ValueError) as error:
                raise EncodeError(f"cannot read the module {name} from {path}: {error}") from None
        return self._parsed[path]


def _completed(plans: dict[str, ImportPlan], files: Files) -> dict[str, ImportPlan]:
    """Add the changes and the constants."""
    trees = {module_name(file): nodes_of(data) for file, data in files.items() if file.endswith(".py")}
    effects = Effects(trees, {name for plan in plans.values() for key, (_, names) in plan.missing.items() for name in (re.split("[.:]", key)[0], *names)})
    names = ("__main__", *plans, *filter(is_own, list(sys.modules)))
    paths = {name: getattr(sys.modules.get(name), "__file__", None) or "" for name in names}
    for name in plans:
        plans[name].changes.update(effects.changes(trees[name][0]))
        linecache.checkcache(paths[name])  # The job gets the file's present text.
    changes = {name: changes_in_file(path) for name, path in paths.items()}
    program = [changes_in(notebook_cells()), *changes.values()]
    return {name: plan._replace(constants=dict(constants(name, changes[name], program))) for name, plan in plans.items()}


def _stamp(path: str) -> Stamp:
    try:
        status = os.stat(path)
    except OSError:
        return path, 0, -1
    return path, status.st_mtime_ns, status.st_size


def _loaded_spec(name: str) -> importlib.machinery.ModuleSpec | None:
    return getattr(sys.modules.get(name), "__spec__", None)


def _find_spec(name: str) -> importlib.machinery.ModuleSpec | None:
    spec = _loaded_spec(name)
    if spec is not None:
        return spec
    parent = name.rpartition(".")[0]
    try:
        if not parent:
            return importlib.util.find_spec(name)
        outer = _find_spec(parent)  # importlib.util.find_spec would import the parent.
        paths = outer.submodule_search_locations if outer else None
        return importlib.machinery.PathFinder.find_spec(name, list(paths)) if paths else None
    except (ImportError, ValueError, KeyError):
        return None


def _locations(spec: importlib.machinery.ModuleSpec) -> list[str]:
    return [spec.origin] if spec.has_location and spec.origin else list(spec.submodule_search_locations or ())


def _is_installed(spec: importlib.machinery.ModuleSpec) -> bool:
    return any(_is_installed_path(spec.name, path) for path in _locations(spec))


def _is_local(spec: importlib.machinery.ModuleSpec) -> bool:
    """Report whether a module is the user's own, and not installed or part of the standard library."""
    return spec.has_location and _is_own_path(spec.name, str(spec.origin))


def _problem(name: str, spec: importlib.machinery.ModuleSpec | None) -> str:
    """Say why a module that the runtime lacks cannot travel by itself, or return ""."""
    if name in sys.stdlib_module_names and not (spec and _is_local(spec)):
        return f"the module {name} is a part of the standard library that the job's interpreter lacks: {ON_CLIENT}"
    if spec is None and name in ADVICE:
        return refusal(name, name)
    if spec is None:
        return f"the module {name} was not found; install it, or pass its directory or wheel in packages="
    if spec.origin is not None and not spec.origin.endswith(".py"):
        return f"the module {name} has native code or no source ({spec.origin}), so a job cannot run it: {ON_CLIENT}"
    return ""
