"""Selects the installed packages that an executor's functions import."""

from collections.abc import Collection

from ._errors import TransferError
from ._native import ADVICE, NativeImports, refusal
from ._packages import Files, read_installed, top_module, without_native
from ._traits import package_traits


class Installed:
    """The packages of one executor. Only one thread at a time may call problem, which never changes earlier entries."""

    def __init__(self, provided: Collection[str], listed: Files) -> None:
        self.listed = frozenset(map(top_module, listed))  # the modules in the argument packages
        self.refusals: dict[str, str] = {}  # by module
        self._provided = self.listed.union(provided)
        # The keys are top-level modules, and "" stands for the listed packages.
        self._files = {"": listed}
        self._traits = {"": _traits(listed)}
        self._imports: dict[str, NativeImports] = {}

    def problem(self, module: str) -> str:
        """Say why an installed module cannot run in a job, or return ""."""
        top = module.partition(".")[0]
        if top not in self._files and top not in self.refusals:
            self._read(top)
        if top in self.refusals:
            return self.refusals[top]
        if top in self._imports and (needed := self._imports[top].needed_by(module)):
            self.refusals[module] = refusal(top, needed)
        return self.refusals.get(module, "")

    def files(self, modules: Collection[str]) -> Files:
        """Return the files of the listed packages, and of top-level modules that have no problem."""
        return {name: data for top in ("", *sorted(modules)) for name, data in self._files[top].items()}

    def traits(self, modules: Collection[str]) -> frozenset[str]:
        return self._traits[""].union(*(self._traits[top] for top in modules))

    def _read(self, top: str) -> None:
        if top in ADVICE:
            self.refusals[top] = refusal(top, top)
            return
        try:
            files = read_installed(top, self._provided)
        except TransferError as error:
            self.refusals[top] = str(error)
            return
        self._traits[top] = _traits(files)
        self._files[top] = without_native(files)
        if len(self._files[top]) < len(files):  # Following the imports of a large package takes seconds.
            self._imports[top] = NativeImports(files, self._provided)


def _traits(files: Files) -> frozenset[str]:
    return frozenset[str]().union(*(package_traits(data) for name, data in files.items() if name.endswith(".py")))
