"""Decides for the packages that an executor's functions import whether they are sent or come with a runtime."""

import logging
import re
from collections.abc import Callable, Collection

from .._errors import TransferError
from .._text import listing
from .._values._codec import EncodeError
from ._choice import BASE, INCIDENTAL, RUNTIME_OF, Catalog, first_with
from ._native import ADVICE, NativeImports, refusal
from ._packages import Files, read_installed, top_module, without_native
from ._secrets import has_key
from ._traits import package_traits

_RUNTIME_IMPORT = re.compile(rf"\n(?:import|from) (?:[\w. ]+, *)*(?:{'|'.join(RUNTIME_OF)})\b".encode())

log = logging.getLogger("shardy.packages")
_announced: set[str] = set()


class Installed:
    """The packages of one executor. Any thread may call files, and only one at a time the other methods.

    provided names the modules of the base runtime. runtimes returns the others, and choose asks the orchestrator.
    """

    def __init__(
        self,
        provided: Collection[str],
        listed: Files,
        runtimes: Callable[[], Catalog] = dict,
        choose: Callable[[frozenset[str]], str | None] = lambda _: None,
    ) -> None:
        self.listed = frozenset(map(top_module, listed))  # the modules in the argument packages
        self.refusals: dict[str, str] = {}  # by module
        self._provided = self.listed.union(provided)
        self._runtimes = runtimes
        self._choose = choose
        self._catalog = {BASE: frozenset(provided)}
        self._requested: set[str] = set()  # the modules that the runtime of every function must provide
        # The keys are top-level modules, and "" stands for the listed packages. An entry never changes.
        self._files: dict[str, Files] = {}
        self._modules: dict[str, set[str]] = {}  # the top-level modules in the files
        self._traits: dict[str, frozenset[str]] = {}
        self._imports: dict[str, NativeImports] = {}
        self._keys: dict[str, list[str]] = {}  # the files that contain a key
        self._add("", listed)

    def in_runtime(self, top: str) -> bool:
        self._catalog.update(self._runtimes())
        return any(top in provides for provides in self._catalog.values())

    def request(self, top: str) -> None:
        """Give every function a runtime that has the module."""
        if not self.in_runtime(top):
            raise TransferError(refusal(top, top))
        self._requested.add(top)

    def needs(self, module: str) -> set[str]:
        """Return the top-level modules that must be sent or provided for importing a module, or raise EncodeError."""
        top = module.partition(".")[0]
        key = "" if top in self.listed else top
        if key not in self._files and top not in self.refusals and (top in INCIDENTAL or not self.in_runtime(top)):
            self._read(top)
        if key not in self._files and self.in_runtime(top):
            return {top}
        if key not in self._files:
            raise EncodeError(self.refusals[top])
        found = {top} - self.listed
        for native in self._imports[key].needed_by(module) if key in self._imports else ():
            if not self.in_runtime(native):
                self.refusals[module] = refusal(top, native)
                raise EncodeError(self.refusals[module])
            found.add(native)
        return found

    def runtime(self, modules: Collection[str]) -> str:
        """Return the runtime for the results of needs. The base runtime serves all code that needs no other."""
        wanted = self._requested.union(modules).difference(self._files)
        available = frozenset(filter(self.in_runtime, wanted))
        if not available:
            return BASE
        chosen = self._choose(available)
        self._catalog.update(self._runtimes())  # The chosen runtime may be new.
        return chosen or first_with(self._catalog, available)

    def files(self, modules: Collection[str]) -> Files:
        """Return the files of the listed packages and of the top-level modules."""
        return {name: data for top in ("", *sorted(modules)) for name, data in self._files.get(top, {}).items()}

    def traits(self, modules: Collection[str]) -> frozenset[str]:
        tops = self._requested.union(modules)
        return self._traits[""].union(*(self._traits.get(top, package_traits(top.encode())) for top in tops))

    def files_with_keys(self, modules: Collection[str]) -> list[str]:
        return [name for top in ("", *sorted(modules)) for name in self._keys.get(top, ())]

    def provided_by(self, runtime: str) -> frozenset[str]:
        return self._catalog[runtime]

    def announce(self, modules: Collection[str], runtime: str, own_files: Collection[str]) -> None:
        """Tell the user of own files, and of each package that is sent without being listed, once in a process."""
        sent = set[str]().union(*(self._modules.get(top, ()) for top in modules)) - self._catalog[runtime]
        for kind, names in (("installed packages", sent), ("files of yours", set(own_files))):
            if new := names - _announced:
                _announced.update(new)
                log.warning(f"sending these {kind}, which workers can read: %s", listing(sorted(new)))

    def _read(self, top: str) -> None:
        if top in ADVICE:
            self.refusals[top] = refusal(top, top)
            return
        try:
            files = read_installed(top, self._provided)
            owners = ADVICE.keys() & map(top_module, files)
            if owners and top not in map(top_module, files):  # mpl_toolkits and pylab are parts of matplotlib.
                raise TransferError(refusal(top, min(owners)))
            self._add(top, files)
        except TransferError as error:
            self.refusals[top] = str(error)

    def _add(self, key: str, files: Files) -> None:
        sources = {name: data for name, data in files.items() if name.endswith(".py")}
        self._modules[key] = set(map(top_module, sources))
        text = b"\n".join([b"", *sources.values()])  # _RUNTIME_IMPORT needs a line break before the first line too.
        self._traits[key] = package_traits(text)
        self._files[key] = without_native(files)
        self._keys[key] = [name for name, data in files.items() if has_key(data)]
        # Following the imports of a large package takes seconds.
        if len(self._files[key]) < len(files) or _RUNTIME_IMPORT.search(text):
            self._imports[key] = NativeImports(files, self._provided)
