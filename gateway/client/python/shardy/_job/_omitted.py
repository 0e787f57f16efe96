"""Runs in the job, and fails a call that looks in a module for a variable whose statement was not sent.

A placeholder cannot intercept "is", type or callable, so the module refuses to hand it out. The exception is an import
in the user's own code, because the client has found that this code does not use the variable that the import sets.
"""

import dis
import functools
import itertools
import sys
import types
from typing import Any

from ._missing import Unavailable
from ._withheld import UNREACHED, module_of

OMITTED = "__omitted__"  # In source code, a call of this built-in function replaces a value that was not sent.

_MACHINERY = ("shardy.", "importlib._bootstrap", "_frozen_importlib")
# These use a module's dictionary to look up a name that is in the code and so is sent, or to suggest a name in a message.
_NAME_READERS = ("annotationlib.", "attr.", "dataclasses.", "inspect.", "pydantic.", "traceback.", "typing.", "typing_extensions.", "unittest.mock.")

own_modules = {"__main__"}


def omitted(name: str) -> Unavailable:
    variables = sys._getframe(1).f_globals
    placeholder = Unavailable(f"{variables['__name__']}.{name}", UNREACHED, is_abandoned=True)
    _guard(variables, name, placeholder)
    return placeholder


def _guard(variables: dict[str, Any], name: str, placeholder: Unavailable) -> None:
    """Make a variable a property of its module, which leaves the other variables fast."""
    module: Any = sys.modules.get(variables["__name__"])
    if getattr(module, "__dict__", None) is not variables:  # A library has loaded the file in its own way.
        placeholder._use()
    if type(module) is types.ModuleType:
        module.__class__ = type("module", (types.ModuleType,), {"__dict__": property(lambda _: _read_all(variables))})
    setattr(type(module), name, property(lambda _: _read(variables, name), lambda _, value: variables.update({name: value}), lambda _: variables.pop(name)))


def _read(variables: dict[str, Any], name: str) -> Any:
    if name not in variables:
        raise AttributeError(name)
    value = variables[name]
    caller = sys._getframe(2)
    if _is_omitted(value) and not module_of(caller).startswith(_MACHINERY):
        target = _import_target(caller) or value._use()
        if caller.f_code.co_name == "<module>":
            _guard(caller.f_globals, name if target == "*" else target, value)
    return value


def _read_all(variables: dict[str, Any]) -> dict[str, Any]:
    """Serve vars, dir and __dict__. While the module runs, its class decorators may copy the dictionary, as attrs does."""
    caller = sys._getframe(2)
    if f"{module_of(caller)}.".startswith(_MACHINERY + _NAME_READERS) or getattr(variables["__spec__"], "_initializing", False):
        return variables
    if (placeholder := next(filter(_is_omitted, variables.values()), None)) is not None and not _import_target(caller):
        placeholder._use()
    return variables


def _is_omitted(value: object) -> bool:
    return type(value) is Unavailable and value._reason == UNREACHED


def _import_target(frame: types.FrameType) -> str:
    """Return the variable that a frame of the user's code is importing, "*" for all, or "" for any other operation."""
    return _import_targets(frame.f_code).get(frame.f_lasti, "") if module_of(frame) in own_modules else ""


@functools.cache
def _import_targets(code: types.CodeType) -> dict[int, str]:
    operations = [one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG"]
    stars = {one.offset: "*" for one in operations if one.opname == "IMPORT_STAR" or one.argrepr == "INTRINSIC_IMPORT_STAR"}
    return stars | {one.offset: str(store.argval) for one, store in itertools.pairwise(operations) if one.opname == "IMPORT_FROM"}
