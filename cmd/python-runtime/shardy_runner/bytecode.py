"""The compile mode. Bytecode depends on the interpreter's version, so the job's own interpreter produces it."""

import importlib.util
import marshal
import sys
import warnings

from . import protocol

# These flags of PEP 552 tell the importer to use the bytecode without reading the source.
UNCHECKED_HASH = (1).to_bytes(4, "little")


def compile_files(offset: int) -> None:
    """Write a record with bytecode for each Python file in the chunk."""
    warnings.simplefilter("ignore")
    # As in unpacking, a later record replaces an earlier one.
    sources = {name: data for name, data in protocol.read_files(offset) if name.endswith(".py")}
    for name, source in sources.items():
        try:
            code = marshal.dumps(compile(source, f"{protocol.SITE}/{name}", "exec", dont_inherit=True))
        except (SyntaxError, ValueError, OverflowError, RecursionError):
            continue  # Packages contain such files without importing them. An import reports the error.
        header = importlib.util.MAGIC_NUMBER + UNCHECKED_HASH + importlib.util.source_hash(source)
        sys.stdout.buffer.write(protocol.encode_file(importlib.util.cache_from_source(name), header + code))
    sys.stdout.buffer.flush()
