"""package_runtime.py OBJECTS OUT [SITE] writes lib.zip, runtime.json and NOTICES.txt to the directory OUT.

OBJECTS is the directory of compile.sh, and SITE is site/ of compile-numpy.sh. This script must run on the same version of
Python as the jobs, since it compiles bytecode.
"""

import importlib.util
import json
import marshal
import platform
import re
import runpy
import sys
import zipfile
from pathlib import Path

# These modules cannot be imported in a job, or are of no use there. The tests import all the others.
OMITTED = frozenset(
    """
    __hello__ __phello__ _aix_support _android_support _apple_support _ios_support _osx_support antigravity ctypes curses
    ensurepip idlelib pty pydoc_data site-packages sqlite3 ssl test tkinter tty turtle turtledemo venv webbrowser
    """.split()
)
FROZEN = {"_frozen_importlib", "_frozen_importlib_external"}  # These have neither a file nor an entry in config.c.
RUNNER = "shardy_runner"
UNCHECKED_HASH = (1).to_bytes(4, "little")  # the flags of PEP 552

# The licence files below OBJECTS. LLVM's libraries need none, because their licence exempts compiled programs.
LICENCES = {
    "CPython, modified for Shardy by call-depth.patch": "source/LICENSE",
    "Software that CPython incorporates": "source/Doc/license.rst",
    "Expat": "source/Modules/expat/COPYING",
    "zlib": "zlib/LICENSE",
    "bzip2": "bzip2/LICENSE",
    "liblzma": "xz/COPYING.0BSD",
    "wasi-libc": "sysroot/usr/share/doc/wasi-libc/copyright",
}
HACL_SOURCE = "source/Modules/_hacl/Hacl_Hash_SHA2.c"  # This library has its licence only in each file's first comment.


def top_level_name(path: str) -> str:
    return path.partition("/")[0].removesuffix(".py")


def read_sources(root: Path, pattern: str) -> dict[str, bytes]:
    files = {file.relative_to(root).as_posix(): file for file in root.glob(pattern)}
    return {name: file.read_bytes() for name, file in files.items() if top_level_name(name) not in OMITTED}


def read_configuration(objects: Path) -> dict[str, bytes]:
    """Return the data of sysconfig, without the values that depend on the build machine."""
    (file,) = objects.glob("python/build/*/_sysconfigdata_*.py")
    variables = runpy.run_path(str(file))["build_time_vars"]
    portable = {name: value for name, value in variables.items() if "/" not in str(value) and name != "BUILD_GNU_TYPE"}
    return {file.name: f"build_time_vars = {portable!r}".encode()}


def builtin_modules(objects: Path) -> set[str]:
    table = (objects / "python/Modules/config.c").read_text()
    return set(re.findall(r'^\s*\{"(\w+)", \w+\},', table, re.MULTILINE))


def write_library(sources: dict[str, bytes], out: Path) -> None:
    with zipfile.ZipFile(out, "w") as archive:
        for name, source in sorted(sources.items()):
            code = marshal.dumps(compile(source, f"/data/lib.zip/{name}", "exec", dont_inherit=True, optimize=0))
            header = importlib.util.MAGIC_NUMBER + UNCHECKED_HASH + importlib.util.source_hash(source)
            archive.writestr(zipfile.ZipInfo(name + "c"), header + code, zipfile.ZIP_DEFLATED, 9)


def write_manifest(modules: set[str], out: Path) -> None:
    manifest = {
        "name": "python",
        "version": platform.python_version(),
        "protocol": 1,
        "program": "python.wasm",
        "data": ["lib.zip"],
        "memory_mib": 128,
        "fuel": 10**12,
        "provides": sorted(modules),
    }
    out.write_text(json.dumps(manifest, indent=1) + "\n")


def write_notices(objects: Path, numpy: Path | None, out: Path) -> None:
    """Collect the licences of everything in the runtime. numpy is the directory with the source of NumPy."""
    texts = {"Shardy": (Path(__file__).resolve().parents[2] / "LICENSE").read_bytes()}
    texts |= {name: (objects / path).read_bytes() for name, path in LICENCES.items()}
    texts["HACL*"] = (objects / HACL_SOURCE).read_bytes().partition(b"*/")[0]
    if numpy:
        bundled = sorted([*numpy.glob("LICENSES*"), *numpy.glob("numpy/**/*LICENSE*")])
        for file in [numpy / "LICENSE.txt", *filter(Path.is_file, bundled)]:
            texts[f"NumPy: {file.relative_to(numpy)}"] = file.read_bytes()
    out.write_bytes(b"\n".join(f"==== {name}\n\n".encode() + text for name, text in texts.items()))


def main(objects: Path, out: Path, site: Path | None = None) -> None:
    library = read_sources(objects / "source/Lib", "**/*.py")
    if site:
        library |= read_sources(site, "**/*.py")
    runner = read_sources(Path(__file__).parent, f"{RUNNER}/*.py")
    write_library(library | runner | read_configuration(objects), out / "lib.zip")
    write_manifest(set(map(top_level_name, library)) | builtin_modules(objects) | FROZEN, out / "runtime.json")
    write_notices(objects, site.parent / "source" if site else None, out / "NOTICES.txt")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
