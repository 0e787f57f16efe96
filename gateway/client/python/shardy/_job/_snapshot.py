"""Runs in the job, and undoes what a call has changed in the objects that the calls of a batch share.

Building the objects again for each call would make large ones slow, and so would comparing them after each call. Only
the nearest objects, up to a fixed cost, are compared that often. The others are compared after some calls, and if one
has changed, the calls since the last comparison are repeated. That misses only a change that a later call has undone
exactly.
"""

import datetime as dt
import decimal
import fractions
import functools
import gc
import os
import pathlib
import random
import re
import sys
import types
from collections import deque
from collections.abc import Callable, Collection, Iterable
from typing import Any

from .._values import _layout
from .._values._codec import SCALARS, type_name
from ._library_state import LIBRARY_SETTINGS
from ._pandas import Structure, has_structure
from ._rebuild import MODULE, Builder
from ._state import Attribute, Instance, Items, Pairs, State, Value, Variables, fingerprint, is_a, native_state

MAX_FREQUENT_COST = 2048  # references
OBJECT_COST = 16
MAX_SURPRISES = 2  # After this many, all objects are compared after each call, which bounds the repeated work.

_IMMUTABLE = (complex, range, slice, dt.date, dt.time, dt.timedelta, dt.tzinfo, decimal.Decimal, fractions.Fraction)
_IGNORED = (*_IMMUTABLE, pathlib.PurePath, re.Pattern, decimal.Context, types.CodeType, types.GenericAlias)
_IGNORED_PACKAGES = frozenset("_abc _struct _thread _weakrefset dataclasses logging shardy typing uuid weakref".split())


class Snapshot:
    """The state of all that a function can reach. modules names the user's own, and note receives the warnings."""

    def __init__(
        self, function: object, builder: Builder, modules: Collection[str], note: Callable[[str, str], None]
    ) -> None:
        self.lost = False  # A change could not be undone, so the objects must be built again.
        self._note = note
        self._surprises = 0
        walk = _Walk({MODULE, *modules}, builder.imported)
        walk.add([function, *builder.definitions, *map(sys.modules.get, modules)], "", quiet=False, near=True)
        for owner, name in builder.settings:
            if not walk.is_own(owner):
                walk.keep(Attribute((owner, name)), name, quiet=True, near=True)
        walk.keep(Pairs(vars(os.environ)["_data"]), "", quiet=True, near=False)
        walk.run()
        self._frequent = walk.frequent
        self._rare = walk.rare
        for name in builder.libraries:
            read = functools.partial(LIBRARY_SETTINGS[name].read, sys.modules[name])
            self._frequent.append(Value(read, functools.partial(LIBRARY_SETTINGS[name].write, sys.modules[name])))

    def restore_frequent(self) -> None:
        for state in self._frequent:
            if state.changed():
                self._restore(state)

    def restore_rare(self) -> bool:
        """Report whether an object had changed. It is compared after each call from now on."""
        changed = dict.fromkeys(state for state in self._rare if state.changed())
        if not changed:
            return False
        for state in changed:
            self._restore(state)
        self._surprises += 1
        promoted = changed if self._surprises <= MAX_SURPRISES else dict.fromkeys(self._rare)
        self._frequent += promoted
        self._rare = [state for state in self._rare if state not in promoted]
        return True

    def _restore(self, state: State) -> None:
        if state.label:
            self._note(state.note, state.label)
        try:
            self.lost |= not state.restore()
        except Exception:  # The __hash__ of a key, or the setter of a property, may raise anything.
            self.lost = True


class _Walk:
    """Finds the mutable objects, nearest first.

    An object has the label of the global that leads to it. It is quiet if it is inside an object of a library, whose
    changes are mostly caches and deserve no warning. It is near unless it is inside a large object.
    """

    def __init__(self, modules: Collection[str], imported: Iterable[tuple[str, object]]) -> None:
        self.frequent: list[State] = []
        self.rare: list[State] = []
        self._modules = modules
        self._left = MAX_FREQUENT_COST
        self._pending: deque[tuple[Iterable[Any], str, bool, bool]] = deque()
        # The job seeds the global generators for each call, and the objects that libraries export are theirs.
        generators = vars(random)["_inst"], getattr(sys.modules.get("numpy.random.mtrand"), "_rand", None)
        self._seen = set(map(id, (*generators, sys.modules, sys.stdout, sys.stderr)))
        self._seen.update(id(value) for module, value in imported if module not in modules)

    def is_own(self, owner: Any) -> bool:
        if isinstance(owner, types.ModuleType):
            return owner.__name__ in self._modules
        return isinstance(owner, type | types.FunctionType) and owner.__module__ in self._modules

    def add(self, values: Collection[Any], label: str, quiet: bool, near: bool) -> None:
        if not SCALARS.issuperset(map(type, values)):
            self._pending.append((values, label, quiet, near))

    def run(self) -> None:
        while self._pending:
            values, label, quiet, near = self._pending.popleft()
            for value in values:
                kind = type(value)
                if kind in SCALARS or (kind is tuple and len(value) < 16 and SCALARS.issuperset(map(type, value))):
                    continue
                if id(value) not in self._seen:
                    self._seen.add(id(value))
                    self._visit(value, label, quiet, near)

    def keep(self, state: State, label: str, quiet: bool, near: bool) -> None:
        state.label = "" if quiet and state.note == "global" else label
        near = near and OBJECT_COST + state.cost() <= self._left
        if near:
            self._left -= OBJECT_COST + state.cost()
        (self.frequent if near else self.rare).append(state)
        self.add(state.references(), label, quiet, near)

    def _visit(self, value: Any, label: str, quiet: bool, near: bool) -> None:
        kind = type(value)
        if kind is dict or kind is list:
            self.keep(Pairs(value) if kind is dict else Items(value), label, quiet, near)
        elif kind is tuple:
            self.add(value, label, quiet, near)
        elif kind is types.FunctionType:
            self._function(value)
        elif kind is types.CellType:
            self.keep(Attribute((value, "cell_contents")), label, quiet, near)
        elif issubclass(kind, type | types.ModuleType):
            if self.is_own(value):
                self._variables(value if isinstance(value, type) else vars(value))
        elif has_structure(value):
            self.keep(Structure(value), label, quiet, near)
        elif not _is_ignored(value):
            self._object(value, label, quiet, near)

    def _variables(self, owner: Any) -> None:
        if isinstance(owner, type):
            self.add(owner.__bases__, "", quiet=False, near=True)
        elif id(owner) in self._seen:
            return
        self._seen.add(id(owner))
        state = Variables(owner)
        self.frequent.append(state)
        for name, value in state.pairs():
            # The interpreter and enum keep their own tables under such names.
            if not name[0] == name[-1] == "_" or type(value) is types.FunctionType:
                self.add((value,), name, quiet=False, near=True)

    def _function(self, function: types.FunctionType) -> None:
        attributes = vars(function)
        if function.__globals__.get("__name__") not in self._modules:  # Thus functools.cache keeps its entries.
            self.add((attributes.get("__wrapped__"),), "", quiet=False, near=True)
            return
        self._variables(function.__globals__)
        name = function.__name__
        self.keep(Pairs(attributes), f"an attribute of {name}", quiet=False, near=bool(attributes))
        self.add((function.__defaults__, function.__kwdefaults__), f"a default of {name}", quiet=False, near=True)
        for variable, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            self.add((cell,), variable, quiet=False, near=True)

    def _object(self, value: Any, label: str, quiet: bool, near: bool) -> None:
        kind: Any = type(value)
        if issubclass(kind, dict | list | set | deque):
            self.keep(Pairs(value) if issubclass(kind, dict) else Items(value), label, quiet, near)
        elif issubclass(kind, tuple | frozenset):
            self.add(gc.get_referents(value), label, quiet, near)
        elif is_a(value, "PIL.Image", "Image"):
            self.keep(Value(lambda: fingerprint(value)), label, quiet, near)
        elif _layout.base_of(kind) is None and _only_refers(value):
            self.add(gc.get_referents(value), label, quiet, near)
            return
        elif _layout.base_of(kind) is None:
            if state := native_state(value):
                self.keep(state, label, quiet, near)
            self.add(gc.get_referents(value), label, quiet=True, near=near)
        if kind.__dictoffset__ or _layout.slots_of(kind):
            is_plain = kind.__module__ in self._modules or kind.__module__ in ("argparse", "collections", "types")
            self.keep(Instance(value), label, quiet or not is_plain, near)


def _is_ignored(value: Any) -> bool:
    kind = type(value)
    if issubclass(kind, _IGNORED) or kind.__module__.partition(".")[0] in _IGNORED_PACKAGES:
        return True
    if is_a(value, "sympy", "Basic") or kind.__module__.startswith("pandas._libs.tslibs."):
        return True
    if is_a(value, "numpy", "generic"):
        return not is_a(value, "numpy", "void")
    return is_a(value, "numpy", "dtype") or type_name(value) in ("numpy.ufunc", "numpy._ArrayFunctionDispatcher")


def _only_refers(value: object) -> bool:
    """Report whether a native object, such as a bound method or a property, has no state besides its references."""
    kind = type(value)
    is_code = callable(value) or hasattr(kind, "__get__")
    return is_code and kind.__module__ in ("builtins", "functools", "operator", "collections", "_collections")
