"""The module ctypes in a job. It cannot call native code, and only tells packages such as SymPy the sizes of types."""

import struct
from typing import NoReturn

_MESSAGE = "ctypes.{} is not available in a job, which cannot call native code; only ctypes.sizeof works"

# The names that the real module has on Linux, apart from the types that start with c_.
_MISSING = """
    ARRAY ArgumentError Array BigEndianStructure BigEndianUnion CDLL CFUNCTYPE DEFAULT_MODE LibraryLoader
    LittleEndianStructure LittleEndianUnion POINTER PYFUNCTYPE PyDLL RTLD_GLOBAL RTLD_LOCAL Structure Union addressof
    alignment byref cast cdll create_string_buffer create_unicode_buffer get_errno memmove memset pointer py_object
    pydll pythonapi resize set_errno string_at wstring_at
""".split()


class _Type:
    _type_: str  # the format character of the module struct

    def __init__(self, *args: object) -> None:
        raise ImportError(_MESSAGE.format(f"{type(self).__name__}()"), name="ctypes")


class c_long(_Type):
    _type_ = "l"


class c_void_p(_Type):
    _type_ = "P"


def sizeof(kind: type[_Type]) -> int:
    return struct.calcsize(kind._type_)


def __getattr__(name: str) -> NoReturn:
    # Packages for which ctypes is optional catch ImportError, and then use their Python implementation.
    if name in _MISSING or name.startswith("c_"):
        raise ImportError(_MESSAGE.format(name), name="ctypes")
    raise AttributeError(f"module 'ctypes' has no attribute {name!r}")
