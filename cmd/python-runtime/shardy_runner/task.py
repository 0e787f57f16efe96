"""The three entry points that the C driver calls."""

import functools
import gc
import hashlib
import importlib.util
import os
import random
import site
import sys

import _shardy

from . import bytecode, float_errors, memoise, pbkdf2, protocol, script

# Every task pays for the modules that it imports beyond these, and a little for the size of the snapshot.
PRELOADED = """
    argparse array ast atexit base64 binascii bisect cmath collections collections.abc contextlib copy csv dataclasses datetime
    decimal encodings.ascii encodings.latin_1 encodings.utf_8_sig enum fileinput fractions functools hashlib heapq importlib.util
    inspect itertools json linecache math operator pathlib random re statistics string struct tempfile textwrap time tokenize
    traceback types typing unicodedata warnings zlib
""".split()
# These modules are imported if the runtime has the package.
PRELOADED_WITH = {
    "numpy": "numpy numpy.fft numpy.random",
    "pandas": """
        numpy.rec pandas pandas.core.methods.to_dict pandas.core.reshape.reshape pandas.io.formats.csvs
        pandas.io.formats.string
    """,
}


def initialise() -> None:
    """Do all that does not depend on the input. The snapshot is taken afterwards."""
    for name in PRELOADED:
        importlib.import_module(name)
    for package in filter(importlib.util.find_spec, PRELOADED_WITH):
        for name in PRELOADED_WITH[package].split():
            importlib.import_module(name)
    if "numpy" in sys.modules:
        float_errors.install()
    site.setquit()
    site.sethelper()
    vars(functools)["_lru_cache_wrapper"] = memoise.lru_cache_wrapper
    vars(hashlib)["pbkdf2_hmac"] = pbkdf2.pbkdf2_hmac
    vars(hashlib)["__all__"] += ("pbkdf2_hmac",)
    gc.collect()
    gc.freeze()  # Collections in a task then skip the objects of the snapshot.


def reseed() -> None:
    """Seed the random generators of the snapshot from the task's input."""
    random.seed()
    if generator := sys.modules.get("numpy.random"):
        generator.seed(list(os.urandom(32)))
    vars(sys.modules["tempfile"])["_name_sequence"] = None  # tempfile makes a new generator when it needs one.


def run() -> int:
    """Run the job on standard input, and return the exit status."""
    _shardy.reserve_memory()
    try:
        job, chunk_offset = protocol.read_job()
        if isinstance(job, protocol.ScriptJob):
            return script.run(job, chunk_offset)
        bytecode.compile_files(chunk_offset)
        return 0
    except protocol.MalformedInput as error:
        print(f"python: malformed input: {error}. Submit the job with `shardy run SCRIPT.py` or the Python client.", file=sys.stderr, flush=True)
        return 2
    except MemoryError:
        _shardy.release_memory()
        print(f"MemoryError\n{script.MEMORY_HINT}", file=sys.stderr, flush=True)
        return 1
