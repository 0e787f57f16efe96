"""Reads the files of packages. A native file is represented by its name, until it is known to be optional."""

import functools
import importlib.util
import os
import re
import sys
import zipfile
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path, PurePath
from typing import TYPE_CHECKING

from .._errors import TransferError
from ._choice import RUNTIME_OF
from ._native import ADVICE, NATIVE, NativeImports, refusal
from ._origin import why_private

if TYPE_CHECKING:
    from importlib.metadata import Distribution

# The limits are those of "shardy run --package".
MAX_BYTES = 128 << 20
MAX_FILES = 50_000

Files = dict[str, bytes]


def read_packages(packages: Iterable[str | os.PathLike[str]], provided: Collection[str]) -> Files:
    """Return the files of the packages, each given as an installed name, a directory, a .py file or a wheel."""
    files: Files = {}
    for package in packages:
        entries = _collect(package, _read(package, provided))
        if not entries and not (isinstance(package, str) and set(_modules_of(package)) & set(provided)):
            raise TransferError(f"the package {package} has no files: pass a directory with Python files")
        _check_modules(os.fspath(package), entries, provided)
        files = _collect(package, [*files.items(), *without_native(entries).items()])
    return files


def read_installed(module: str, provided: Collection[str]) -> Files:
    """Return the files of an installed top-level module and its requirements, including the native ones."""
    try:
        return _collect(module, _read_distributions(_distributions_of(module), provided, unasked=True))
    except OSError as error:
        raise TransferError(f"cannot read the package {module}: {error}; install it again") from None


def installed_in(directory: Path) -> set[str]:
    """Return the top-level modules that an installer has put into a directory."""
    return _modules_in(tuple(directory.glob("*.dist-info")))


@functools.lru_cache(maxsize=64)
def _modules_in(records: tuple[Path, ...]) -> set[str]:
    if not records:
        return set()
    from importlib import metadata

    return {module for record in records for module in _top_modules(metadata.Distribution.at(record))}


def top_module(file: str) -> str:
    return file.partition("/")[0].partition(".")[0]


def module_name(file: str) -> str:
    return file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def without_native(files: Files) -> Files:
    return {name: data for name, data in files.items() if not NATIVE.search(name)}


def _collect(package: object, entries: Iterable[tuple[str, bytes]]) -> Files:
    files: Files = {}
    size = 0
    for name, data in entries:
        if name.startswith("shardy/"):
            continue  # Every job has its own version of this package.
        size += 0 if name in files else len(data)
        if files.setdefault(name, data) != data:
            raise TransferError(
                f"the package {package} and an earlier one have different files {name}: pass only one of them"
            )
        if size > MAX_BYTES or len(files) > MAX_FILES:
            raise TransferError(
                f"the packages exceed {MAX_BYTES >> 20} MiB or {MAX_FILES} files at {package}: "
                "use fewer or smaller ones"
            )
    return files


def _check_modules(package: str, files: Files, provided: Collection[str]) -> None:
    """Refuse a listed package that would replace a module of the runtime, or that needs its native files."""
    modules = sorted({top_module(name) for name in files if name.endswith(".py") or NATIVE.search(name)})
    for module in modules:
        if module in provided:
            raise TransferError(
                f"the package {package} has a module {module}, which would replace the runtime's: rename or omit it"
            )
    if not any(map(NATIVE.search, files)):
        return
    imports = NativeImports(files, provided)
    for module in [name for name in _modules_of(package) if name in modules] or modules:
        for needed in imports.needed_by(module):
            if needed not in RUNTIME_OF:
                raise TransferError(refusal(package, needed))


def _read(package: str | os.PathLike[str], provided: Collection[str]) -> Iterator[tuple[str, bytes]]:
    path = Path(package)
    try:
        if isinstance(package, str) and re.fullmatch(r"[\w.-]+", package) and path.suffix not in (".whl", ".py"):
            yield from _read_distributions(_distributions_of(package), provided, unasked=False)
        elif path.suffix == ".whl":
            yield from _read_wheel(path)
        else:
            yield from _read_path(path.resolve())
    except (OSError, zipfile.BadZipFile) as error:
        raise TransferError(
            f"cannot read the package {package}: {error}; pass an installed name, a directory or a wheel"
        ) from None


def _read_path(path: Path) -> Iterator[tuple[str, bytes]]:
    """Read a module, a package's directory, or a directory that pip has installed into."""
    regular = (path / "__init__.py").is_file()
    if not path.is_dir():
        if path.exists() and path.suffix != ".py" and not NATIVE.search(path.name):
            raise TransferError(
                f"{path} is neither a directory, a .py file nor a wheel; "
                "`pip wheel` builds a wheel from a source archive"
            )
        yield path.name, path.read_bytes()
    elif not regular and any(path.glob("*.dist-info")):
        yield from _read_tree(path, "")
    elif not regular and any((path / name).exists() for name in ("pyproject.toml", "setup.py")):
        raise TransferError(f"{path} is a project: name the package's own directory in it, or its wheel")
    elif re.search("[ .-]", path.name):
        raise TransferError(f"a directory named {path.name!r} cannot be imported: rename it, or name the modules in it")
    else:
        yield from _read_tree(path, path.name + "/")


def _read_tree(directory: Path, prefix: str) -> Iterator[tuple[str, bytes]]:
    for entry in sorted(directory.iterdir()):
        if entry.name.startswith(".") or entry.name == "__pycache__" or entry.suffix == ".pyc":
            continue
        if entry.is_dir() and not entry.is_symlink():
            yield from _read_tree(entry, f"{prefix}{entry.name}/")
        elif entry.is_file():
            yield prefix + entry.name, entry.read_bytes()
        else:
            raise TransferError(
                f"{entry} is neither a file, a link to one, nor a directory: remove it from the package"
            )


def _read_wheel(path: Path) -> Iterator[tuple[str, bytes]]:
    with zipfile.ZipFile(path) as wheel:
        if sum(member.file_size for member in wheel.infolist()) > MAX_BYTES:
            raise TransferError(f"the wheel {path} unpacks to more than {MAX_BYTES >> 20} MiB: pass a smaller one")
        for member in wheel.infolist():
            name = re.sub(r"^[^/]+\.data/(purelib|platlib)/", "", member.filename)
            if member.is_dir() or name.endswith(".pyc") or re.match(r"[^/]+\.data/", name):
                continue
            if {"", ".", ".."} & set(name.split("/")):
                raise TransferError(f"the wheel {path} has the invalid file name {name!r}: build it again")
            yield name, wheel.read(member)


def _read_distributions(names: list[str], provided: Collection[str], unasked: bool) -> Iterator[tuple[str, bytes]]:
    """Read installed distributions and their requirements, or else the importable packages of those names.

    With unasked, the user has not listed them, so those that may be private are refused.
    """
    from importlib import metadata  # The import is slow, and most programs do not need it.

    pending = list(names)
    for current in pending:
        modules = _modules_of(current)
        if any(module in provided for module in modules):
            continue
        if known := ADVICE.keys() & modules:
            yield f"{min(known)}.so", b""
            continue
        try:
            distribution = metadata.distribution(current)
        except metadata.PackageNotFoundError:
            if current in names and unasked:
                raise _unlisted(current, "has no record of its origin") from None
            if current in names:  # The package works here without a missing requirement.
                yield from _read_importable(current)
            continue
        if unasked and (reason := why_private(distribution)):
            raise _unlisted(current, reason)
        listed = [
            file
            for file in distribution.files or ()
            if file.parts[0] != ".." and file.suffix != ".pyc" and not file.is_absolute()
        ]
        if any(file.suffix == ".pth" for file in listed) or not any(
            file.suffix == ".py" or NATIVE.search(file.name) for file in listed
        ):
            for module in modules:  # An editable installation, or one by Debian, lists none of its sources.
                yield from _read_importable(module)
        else:
            for file in filter(_is_needed, sorted(listed)):
                yield file.as_posix(), b"" if NATIVE.search(file.name) else file.read_binary()
        required = (
            re.split(r"[^\w.-]", line)[0]
            for line in distribution.requires or ()
            if not re.search(r";.*\bextra\b", line)
        )
        pending += [requirement for requirement in dict.fromkeys(required) if requirement not in pending]


def _unlisted(name: str, reason: str) -> TransferError:
    remedy = f"if workers may read it, pass Executor(packages=[{name!r}])"
    return TransferError(f"the package {name} {reason}, so it may be private: {remedy}")


def _is_needed(file: PurePath) -> bool:
    """Omit the tests of an installed package, which are often half of it, and most of its metadata."""
    if "-info" in file.parts[0]:
        return file.name in ("METADATA", "entry_points.txt")
    return not ("tests" in file.parts and file.name.startswith("test_"))


def _modules_of(name: str) -> list[str]:
    """Return the top-level modules of a distribution, or the name itself if there is no such distribution."""
    from importlib import metadata

    try:
        return _top_modules(metadata.distribution(name)) or [name.replace("-", "_")]
    except metadata.PackageNotFoundError:
        return [name]


def _top_modules(distribution: "Distribution") -> list[str]:
    modules = (distribution.read_text("top_level.txt") or "").split()
    if not modules:
        paths = (line.partition(",")[0] for line in (distribution.read_text("RECORD") or "").splitlines())
        modules = [top_module(path) for path in paths if path.endswith(".py")]
    return sorted(set(filter(str.isidentifier, modules)))


def _distributions_of(name: str) -> list[str]:
    """Return the distributions that provide a module, such as beautifulsoup4 for bs4, or else the name itself."""
    from importlib import metadata

    providers = {found.name for found in metadata.distributions() if name in _top_modules(found)}
    return sorted(filter(None, providers)) or [name]


def _read_importable(name: str) -> Iterator[tuple[str, bytes]]:
    if name in sys.stdlib_module_names:
        raise TransferError(
            f"{name} is a part of the standard library that the job's interpreter lacks, and packages= cannot add it"
        )
    spec = importlib.util.find_spec(name) if name.isidentifier() else None
    if spec is None:
        raise TransferError(
            f"the package {name} is not installed: install it, or pass its wheel or its directory (./{name})"
        )
    if spec.submodule_search_locations is None:
        yield from _read_path(Path(spec.origin or name))
    for directory in spec.submodule_search_locations or ():
        yield from _read_tree(Path(directory), name + "/")
