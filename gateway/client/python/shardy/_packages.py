"""Reads the files of pure-Python packages."""

import importlib.util
import os
import re
import sys
import zipfile
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from ._errors import TransferError

# The limits and the rules are those of "shardy run --package".
MAX_BYTES = 128 << 20
MAX_FILES = 50_000

_NATIVE = re.compile(r"\.(so(\.\d+)*|pyd|dll|dylib)$", re.IGNORECASE)

Files = dict[str, bytes]


def read_packages(packages: Iterable[str | os.PathLike[str]], provided: Collection[str]) -> Files:
    """Return the files of the packages, each given as an installed name, a directory, a .py file or a wheel."""
    files: Files = {}
    size = 0
    for package in packages:
        empty = True
        for name, data in _read(package, provided):
            empty = False
            if _NATIVE.search(name):
                raise TransferError(f"the package {package} has native code ({name}), which a job cannot run: use a pure-Python package")
            if (top := name.partition("/")[0].removesuffix(".py")) in provided:
                raise TransferError(f"the package {package} has a module {top}, which would replace the runtime's: rename or omit it")
            if name.startswith("shardy/"):
                continue  # Every job has its own version of this package.
            size += 0 if name in files else len(data)
            if files.setdefault(name, data) != data:
                raise TransferError(f"the package {package} and an earlier one have different files {name}: pass only one of them")
            if size > MAX_BYTES or len(files) > MAX_FILES:
                raise TransferError(f"the packages exceed {MAX_BYTES >> 20} MiB or {MAX_FILES} files at {package}: pass fewer or smaller ones")
        if empty and package not in provided:
            raise TransferError(f"the package {package} has no files: pass a directory with Python files")
    return files


def _read(package: str | os.PathLike[str], provided: Collection[str]) -> Iterator[tuple[str, bytes]]:
    path = Path(package)
    try:
        if isinstance(package, str) and re.fullmatch(r"[\w.-]+", package) and path.suffix not in (".whl", ".py"):
            yield from _read_name(package, provided)
        elif path.suffix == ".whl":
            yield from _read_wheel(path)
        else:
            yield from _read_path(path.resolve())
    except (OSError, zipfile.BadZipFile) as error:
        raise TransferError(f"cannot read the package {package}: {error}; pass an installed name, a directory or a wheel") from None


def _read_path(path: Path) -> Iterator[tuple[str, bytes]]:
    """Read a module, a package's directory, or a directory that pip has installed into."""
    regular = (path / "__init__.py").is_file()
    if not path.is_dir():
        if path.exists() and path.suffix != ".py" and not _NATIVE.search(path.name):
            raise TransferError(f"{path} is neither a directory, a .py file nor a wheel; `pip wheel` builds a wheel from a source archive")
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
            raise TransferError(f"{entry} is neither a file, a link to one, nor a directory: remove it from the package")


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


def _read_name(name: str, provided: Collection[str]) -> Iterator[tuple[str, bytes]]:
    """Read an installed distribution and its unconditional requirements, or else the importable package of that name."""
    from importlib import metadata  # The import is slow, and most programs do not need it.

    pending = [name]
    for current in pending:
        if current in provided:
            continue
        try:
            distribution = metadata.distribution(current)
        except metadata.PackageNotFoundError:
            yield from _read_importable(current)
            continue
        listed = [file for file in distribution.files or () if file.parts[0] != ".." and file.suffix != ".pyc" and not file.is_absolute()]
        if any(file.suffix == ".pth" for file in listed) or not any(file.suffix == ".py" or _NATIVE.search(file.name) for file in listed):
            yield from _read_importable(current.replace("-", "_"))  # An editable installation lists none of its sources.
        else:
            yield from ((file.as_posix(), file.read_binary()) for file in sorted(listed) if "-info" not in file.parts[0] or file.name == "METADATA")
        required = (re.split(r"[^\w.-]", requirement)[0] for requirement in distribution.requires or () if ";" not in requirement)
        pending += [requirement for requirement in dict.fromkeys(required) if requirement not in pending]


def _read_importable(name: str) -> Iterator[tuple[str, bytes]]:
    if name in sys.stdlib_module_names:
        raise TransferError(f"{name} is a part of the standard library that the job's interpreter lacks, and packages= cannot add it")
    spec = importlib.util.find_spec(name) if name.isidentifier() else None
    if spec is None:
        raise TransferError(f"the package {name} is not installed: install it, or pass its wheel or its directory (./{name})")
    if spec.submodule_search_locations is None:
        yield from _read_path(Path(spec.origin or name))
    for directory in spec.submodule_search_locations or ():
        yield from _read_tree(Path(directory), name + "/")
