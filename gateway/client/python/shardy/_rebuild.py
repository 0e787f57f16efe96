"""Runs in the job, and rebuilds the functions, classes and values that the client has captured.

The client sends a list of steps. Each is a tuple whose first element names a method of Builder. If that method returns an object,
later steps and the arguments of calls refer to it by the step's index.
"""

import builtins
import dataclasses
import enum
import functools
import importlib
import linecache
import types
from collections import namedtuple
from typing import Any

from ._codec import EncodeError, decode, type_name

# Definitions from the client appear in this module, wherever they were made.
MODULE = "__main__"


class Builder:
    def __init__(self, sources: list[tuple[str, int]], large_steps: list[bytes]) -> None:
        self._sources = sources
        self._large_steps = large_steps
        self._codes: dict[int, types.CodeType] = {}
        self._objects: list[Any] = []
        self._class_steps: dict[type, int] = {}

    def build(self, steps: list[bytes | int]) -> None:
        """Run the steps, and forget the objects of earlier ones. A number stands for one of the large steps."""
        self._objects, self._class_steps = [], {}
        for step in steps:
            name, *arguments = decode(self._large_steps[step] if isinstance(step, int) else step, self.resolve)
            made = getattr(self, "step_" + name)(*arguments)
            if isinstance(made, type):
                self._class_steps[made] = len(self._objects)
            self._objects.append(made)

    def resolve(self, reference: Any) -> Any:
        """Decode an object from the client: the index of a step, or a function, its arguments, the state of its result and any keywords."""
        if type(reference) is int:
            return self._objects[reference]
        function, arguments, state, *keywords = reference
        made = function(*arguments, **dict(*keywords))
        for name, value in state.items():
            object.__setattr__(made, name, value)
        return made

    def describe(self, value: Any) -> Any:
        """Encode an object for the client, which accepts only instances of its own dataclasses, named tuples and enums."""
        kind = type(value)
        name = self._class_steps.get(kind, (kind.__module__, kind.__qualname__))
        if type(name) is int or (kind.__module__ != MODULE and "<locals>" not in kind.__qualname__):
            if isinstance(value, enum.Enum):
                return name, value._value_ if isinstance(value, enum.Flag) else value._name_
            if isinstance(value, tuple) and hasattr(kind, "_fields"):
                return name, tuple(value)
            if dataclasses.is_dataclass(kind):
                return name, {f.name: getattr(value, f.name) for f in dataclasses.fields(kind) if hasattr(value, f.name)} | getattr(value, "__dict__", {})
        raise EncodeError(f"it contains a value of type {type_name(value)}; return built-in types, or dataclasses, named tuples or enums of the client")

    def step_import(self, name: str) -> Any:
        return importlib.import_module(name)

    def step_attribute(self, owner: Any, path: str) -> Any:
        return functools.reduce(getattr, path.split("."), owner)

    def step_value(self, value: Any) -> Any:
        return value

    def step_namespace(self) -> dict[str, Any]:
        return {"__name__": MODULE, "__builtins__": builtins}  # C code imports modules through its caller's __builtins__.

    def step_cell(self) -> types.CellType:
        return types.CellType()

    def step_function(self, source: int, namespace: dict[str, Any], cells: dict[str, types.CellType]) -> Any:
        if source not in self._codes:
            self._codes[source] = _compile(f"<shardy source {source}>", *self._sources[source])
        code = self._codes[source]
        return types.FunctionType(code, namespace, closure=tuple(cells[name] for name in code.co_freevars))

    def step_global(self, namespace: dict[str, Any], name: str, value: Any) -> None:
        namespace[name] = value

    def step_set(self, target: Any, attributes: dict[str, Any]) -> None:
        for name, value in attributes.items():
            setattr(target, name, value)
            if isinstance(value, functools.cached_property):
                value.__set_name__(target, name)

    def step_cache(self, function: Any, parameters: dict[str, Any]) -> Any:
        return functools.lru_cache(**parameters)(function)

    def step_class(self, name: str, bases: tuple[type, ...], metaclass: Any, body: dict[str, Any], generic: bool) -> Any:
        if generic:
            body["__class_getitem__"] = classmethod(types.GenericAlias)
        return metaclass(name, bases, {"__module__": MODULE, **body})

    def step_namedtuple(self, name: str, fields: tuple[str, ...], defaults: tuple[Any, ...]) -> Any:
        return namedtuple(name, fields, rename=True, defaults=defaults, module=MODULE)

    def step_enum(self, name: str, bases: tuple[type, ...], members: list[tuple[str, Any]]) -> Any:
        def fill(body: dict[str, Any]) -> None:
            for member, value in [("__module__", MODULE), *members]:
                body[member] = value

        return types.new_class(name, bases, exec_body=fill)

    def step_dataclass(self, cls: type, parameters: dict[str, bool], fields: list[tuple[str, bool, dict[str, Any]]]) -> None:
        cls.__annotations__ = {name: dataclasses.InitVar if init_only else Any for name, init_only, _ in fields}
        for name, _, options in fields:
            setattr(cls, name, dataclasses.field(**options))
        dataclasses.dataclass(**parameters)(cls)


def _compile(filename: str, text: str, nesting: int) -> types.CodeType:
    """Return the code of the function that is defined last in text, within nesting other definitions. Nothing is executed."""
    linecache.cache[filename] = (len(text), None, [line + "\n" for line in text.split("\n")], filename)
    code = compile(text, filename, "exec", dont_inherit=True)
    while nesting >= 0:
        code = [constant for constant in code.co_consts if isinstance(constant, types.CodeType)][-1]
        if not code.co_name.startswith("<generic parameters"):
            nesting -= 1
    return code
