"""package_runtime.py NAME OBJECTS OUT [PACKAGE...] writes lib.zip, runtime.json and NOTICES.txt to the directory OUT.

OBJECTS is the directory of compile.sh, and each PACKAGE that of a package's compile.sh. This script must run on the
same version of Python as the jobs, since it compiles bytecode.
"""

import importlib.util
import json
import marshal
import multiprocessing
import platform
import re
import runpy
import sys
import zipfile
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

# These modules of CPython cannot be imported in a job, are of no use there, or come from a package or a stub. The tests
# import all the others.
OMITTED = frozenset(
    """
    __hello__ __phello__ _aix_support _android_support _apple_support _ios_support _osx_support antigravity ctypes curses
    ensurepip idlelib pty pydoc_data site-packages sqlite3 ssl test tkinter tty turtle turtledemo venv webbrowser
    """.split()
)
FROZEN = {"_frozen_importlib", "_frozen_importlib_external"}  # These have neither a file nor an entry in config.c.
# A job may not send a module that the manifest lists, but it may send a newer time zone database.
REPLACEABLE = {"tzdata"}
RUNNER = "shardy_runner"
UNCHECKED_HASH = (1).to_bytes(4, "little")  # the flags of PEP 552

# The licence files below OBJECTS. LLVM's libraries need none, because their licence exempts compiled programs.
LICENCES = {
    "CPython, modified for Shardy by call-depth.patch and integers.patch": "source/LICENSE",
    "Software that CPython incorporates": "source/Doc/license.rst",
    "Expat": "source/Modules/expat/COPYING",
    "zlib": "zlib/LICENSE",
    "bzip2": "bzip2/LICENSE",
    "liblzma": "xz/COPYING.0BSD",
    "wasi-libc": "sysroot/usr/share/doc/wasi-libc/copyright",
}
HACL_SOURCE = "source/Modules/_hacl/Hacl_Hash_SHA2.c"  # This library has its licence only in each file's first comment.


def top_level_name(path: str) -> str:
    return path.partition("/")[0].partition(".")[0]


def compile_file(name: str, content: bytes) -> dict[str, bytes]:
    """Return the library's entry for a file: the bytecode of a module, or data as it is."""
    if not name.endswith(".py"):
        return {name: content}
    code = marshal.dumps(compile(content, f"/data/lib.zip/{name}", "exec", dont_inherit=True, optimize=0))
    return {name + "c": importlib.util.MAGIC_NUMBER + UNCHECKED_HASH + importlib.util.source_hash(content) + code}


def compile_tree(root: Path, pattern: str, omitted: frozenset[str] = frozenset()) -> dict[str, bytes]:
    entries: dict[str, bytes] = {}
    for file in sorted(root.glob(pattern)):
        name = file.relative_to(root).as_posix()
        if file.is_file() and top_level_name(name) not in omitted and "__pycache__" not in name:
            entries |= compile_file(name, file.read_bytes())
    return entries


def write_bytecode(package: Path, out: Path) -> None:
    partial = out.with_suffix(".partial")
    write_library(compile_tree(package / "site", "**/*"), partial, zipfile.ZIP_STORED)
    partial.replace(out)


def read_bytecode(package: Path) -> dict[str, bytes]:
    """Return a package's part of the library. It is compiled once for each version of this script."""
    path = package / f"bytecode-{importlib.util.source_hash(Path(__file__).read_bytes()).hex()}.zip"
    if not path.exists():
        # marshal records which strings are interned, so compiling in this process would affect later modules.
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            process.submit(write_bytecode, package, path).result()
    with zipfile.ZipFile(path) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def read_configuration(objects: Path) -> dict[str, bytes]:
    """Return the data of sysconfig, without the values that depend on the build machine."""
    (file,) = objects.glob("python/build/*/_sysconfigdata_*.py")
    variables = runpy.run_path(str(file))["build_time_vars"]
    portable = {name: value for name, value in variables.items() if "/" not in str(value) and name != "BUILD_GNU_TYPE"}
    return compile_file(file.name, f"build_time_vars = {portable!r}".encode())


def builtin_modules(objects: Path, packages: tuple[Path, ...]) -> set[str]:
    table = (objects / "python/Modules/config.c").read_text()
    added = {top_level_name(name) for package in packages for name in (package / "modules.txt").read_text().split()}
    return added | set(re.findall(r'^\s*\{"(\w+)", \w+\},', table, re.MULTILINE))


def write_library(entries: dict[str, bytes], out: Path, compression: int) -> None:
    with zipfile.ZipFile(out, "w") as archive:
        for name, content in sorted(entries.items()):
            archive.writestr(zipfile.ZipInfo(name), content, compression, 9)


def write_manifest(name: str, modules: set[str], out: Path) -> None:
    manifest = {
        "name": name,
        "version": platform.python_version(),
        "protocol": 1,
        "program": "python.wasm",
        "data": ["lib.zip"],
        "memory_mib": 256 if "pandas" in modules else 128,
        "fuel": 10**12,
        "provides": sorted(modules),
    }
    out.write_text(json.dumps(manifest, indent=1) + "\n")


def write_notices(objects: Path, packages: tuple[Path, ...], out: Path) -> None:
    """Collect the licences of everything in the runtime."""
    texts = {"Shardy": (Path(__file__).resolve().parents[2] / "LICENSE").read_bytes()}
    texts |= {name: (objects / path).read_bytes() for name, path in LICENCES.items()}
    texts["HACL*"] = (objects / HACL_SOURCE).read_bytes().partition(b"*/")[0]
    base = b"\n".join(f"==== {name}\n\n".encode() + text for name, text in texts.items())
    out.write_bytes(base + b"".join((package / "notices.txt").read_bytes() for package in packages))


def main(name: str, objects: Path, out: Path, *packages: Path) -> None:
    here = Path(__file__).parent
    private = compile_tree(here, f"{RUNNER}/*.py") | read_configuration(objects)
    library = compile_tree(objects / "source/Lib", "**/*.py", OMITTED)
    library["ctypes.pyc"] = private.pop(f"{RUNNER}/ctypes_stub.pyc")
    for package in packages:
        library |= read_bytecode(package)
    write_library(library | private, out / "lib.zip", zipfile.ZIP_DEFLATED)
    modules = set(map(top_level_name, library)) | builtin_modules(objects, packages) | FROZEN
    write_manifest(name, modules - REPLACEABLE, out / "runtime.json")
    write_notices(objects, packages, out / "NOTICES.txt")


if __name__ == "__main__":
    main(sys.argv[1], *map(Path, sys.argv[2:]))
