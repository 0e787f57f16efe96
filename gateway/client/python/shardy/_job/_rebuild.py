"""Runs in the job, and rebuilds the functions, classes and values that the client has captured.

The client sends a list of steps. Each is a tuple whose first element names a method of Builder. If that method returns an object,
later steps and the arguments of calls refer to it by the step's index.
"""

import abc
import ast
import builtins
import dataclasses
import functools
import importlib
import linecache
import sys
import types
from collections import namedtuple
from typing import Any

from .._values import _layout
from .._values._codec import BYTES_HEAD, SCALARS, Decoder, Reader, decode
from .._values._stored import Stored
from ._library_state import LIBRARY_SETTINGS
from ._missing import ImportPlan, Unavailable
from ._omitted import OMITTED, omitted
from ._withheld import WithheldSecret, uses

# Definitions from the client appear in this module, wherever they were made.
MODULE = "__main__"


class Builder(Reader):
    def __init__(self, sources: list[tuple[str, int]], large_steps: list[Stored]) -> None:
        setattr(builtins, OMITTED, omitted)
        self._sources = sources
        self._large_steps = large_steps
        self._codes: dict[int, types.CodeType] = {}
        self._has_placeholders = False
        self._functions: list[tuple[types.FunctionType, int]] = []  # each with its source
        self._objects: list[Any] = []
        self._released: dict[int, Any] = {}  # the credentials that were sent, by their keys
        self.known: list[Any] = []
        self.steps: dict[int, int] = {}  # of the definitions and constants, by id
        self.definitions: list[Any] = []
        self.imported: list[tuple[str, Any]] = []  # the objects that came by name, each with its module
        self.settings: list[tuple[Any, str]] = []  # the attributes of imported objects that were set
        self.libraries: list[str] = []  # the keys of LIBRARY_SETTINGS that were set

    def build(self, steps: list[bytes | int]) -> None:
        """Run the steps. A number stands for one of the large steps."""
        for step in steps:
            decoder = self._decoder(step)
            name, *arguments = decoder.decode()
            self.known += decoder.numbered
            made = getattr(self, "step_" + name)(*arguments)
            if made is not None and name not in ("value", "namespace", "globals", "cell", "import"):
                self.steps[id(made)] = len(self._objects)
                self.definitions.append(made)
            self._objects.append(made)

    def forget(self) -> None:
        """Drop the objects of all steps, and reset the settings of libraries."""
        for name in self.libraries:
            LIBRARY_SETTINGS[name].write(sys.modules[name], LIBRARY_SETTINGS[name].default)
        for table in (self._objects, self.known, self.definitions, self.imported, self.settings, self.libraries):
            table.clear()
        self.steps.clear()
        self._functions.clear()

    def load(self, data: bytes | int) -> Any:
        return self._decoder(data).decode()

    def _decoder(self, data: bytes | int) -> Decoder:
        return Decoder(self._large_steps[data].read() if isinstance(data, int) else data, self)

    def stored(self, index: int) -> Stored:
        return self._large_steps[-1 - index].skip(BYTES_HEAD)  # The pieces of arguments are counted from the end.

    def resolve(self, reference: Any) -> Any:
        if type(reference) is int:
            return self._objects[reference]
        place, is_bytes, key, is_restorable = reference
        return self._released.get(key) or WithheldSecret(place, is_bytes, key if is_restorable else 0)

    def create(self, head: Any) -> Any:
        if len(head) == 2:
            return _layout.create(*head)
        function, arguments, keywords = head
        return function(*arguments, **dict(keywords))

    def set_attribute(self, target: Any, name: Any, value: Any) -> None:
        _layout.set_attribute(target, name, value)

    def set_state(self, target: Any, state: Any) -> None:
        """Apply the last four elements of a result of __reduce__."""
        content, items, pairs, setter = state
        for item in items:
            target.append(item)
        for key, item in pairs:
            target[key] = item
        if content is None:
            return
        if setter := setter or getattr(type(target), "__setstate__", None):
            setter(target, content)
            return
        for attributes in content if isinstance(content, tuple) else (content,):
            for name, value in (attributes or {}).items():
                _layout.set_attribute(target, name, value)

    def library(self, name: str) -> Any:
        return sys.modules.get(name) or importlib.import_module(name)

    def step_import(self, name: str) -> Any:
        return importlib.import_module(name)

    def step_plans(self, plans: bytes) -> None:
        from ._imports import importer  # Most jobs do not need it.

        importer.plans.update((name, ImportPlan(*plan)) for name, plan in decode(plans).items())
        self._expect_placeholders()

    def step_unavailable(self, namespace: dict[str, Any], name: str, reason: str) -> None:
        namespace[name] = Unavailable(name, reason, is_definition=True)
        self._expect_placeholders()

    def _expect_placeholders(self) -> None:
        """Compile the functions with checks, which would only slow down a job without placeholders."""
        if not self._has_placeholders:
            self._has_placeholders = True
            self._codes.clear()
            for function, source in self._functions:
                function.__code__ = self._code(source)

    def _code(self, source: int) -> types.CodeType:
        if source not in self._codes:
            self._codes[source] = _compile(f"<shardy source {source}>", *self._sources[source], self._has_placeholders)
        return self._codes[source]

    def step_accessor(self, kind: str, name: str, accessor: type) -> None:
        pandas = self.library("pandas")
        if name in vars(getattr(pandas, kind)):  # pandas would warn of a second registration.
            delattr(getattr(pandas, kind), name)
        getattr(pandas.api.extensions, f"register_{kind.lower()}_accessor")(name)(accessor)

    def step_attribute(self, owner: Any, path: str) -> Any:
        value = functools.reduce(getattr, path.split("."), owner)
        self.imported.append((owner.__name__, value))
        return value

    def step_setting(self, root: Any, path: str, in_place: bool, value: Any) -> None:
        if type(root) is Unavailable:
            return
        *parents, name = path.split(".")
        owner = functools.reduce(getattr, parents, root)
        self.settings.append((owner, name))
        current: Any = getattr(owner, name, self)
        if in_place and type(current) is type(value):  # Other modules of the library may have imported the container.
            if current is not value:
                current.clear()
                (current.extend if isinstance(current, list) else current.update)(value)
        elif type(value) not in SCALARS or type(current) is not type(value) or current != value:
            setattr(owner, name, value)  # An equal value is left alone, because a property may round a related one.

    def step_library(self, name: str, value: Any) -> None:
        LIBRARY_SETTINGS[name].write(self.library(name), value)
        self.libraries.append(name)

    def step_constant(self, function: Any, arguments: tuple[Any, ...]) -> Any:
        return function(*arguments)

    def step_register(self, dispatcher: Any, kind: type, implementation: Any) -> None:
        dispatcher.register(kind, implementation)

    def step_globals(self, module: types.ModuleType) -> dict[str, Any]:
        return vars(module)

    def step_field(self, cls: Any, name: str, part: str, value: Any) -> None:
        setattr(cls.__dataclass_fields__[name], part, value)

    def step_annotation_name(self, owner: Any, name: str, value: Any) -> None:
        getattr(owner, "__globals__", vars(sys.modules[MODULE]))[name] = value

    def step_value(self, value: Any) -> Any:
        return value

    def step_credentials(self, released: tuple[tuple[int, Any], ...], withheld_files: tuple[str, ...], pruned_files: tuple[str, ...]) -> None:
        self._released = dict(released)
        uses.withheld_files.update(withheld_files)
        uses.pruned_files.update(pruned_files)

    def step_namespace(self) -> dict[str, Any]:
        return {"__name__": MODULE, "__builtins__": builtins}  # C code imports modules through its caller's __builtins__.

    def step_cell(self) -> types.CellType:
        return types.CellType()

    def step_function(self, source: int, namespace: dict[str, Any], cells: dict[str, types.CellType]) -> Any:
        code = self._code(source)
        function = types.FunctionType(code, namespace, closure=tuple(cells[name] for name in code.co_freevars))
        self._functions.append((function, source))
        return function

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
        # The constructor of the script's own metaclass has already run, and its effects travel as values.
        plain: Any = abc.ABCMeta if issubclass(metaclass, abc.ABCMeta) else type
        return plain.__new__(metaclass, name, bases, {"__module__": MODULE, **body})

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


def _compile(filename: str, text: str, nesting: int, has_placeholders: bool) -> types.CodeType:
    """Return the code of the function that is defined last in text, within nesting other definitions. Nothing is executed."""
    linecache.cache[filename] = (len(text), None, [line + "\n" for line in text.split("\n")], filename)
    source: str | ast.Module = text
    if has_placeholders or "modules" in text:
        from ._checks import add_checks  # Most jobs do not need it.

        source = ast.parse(text, filename)
        add_checks(list(ast.walk(source)))
    code = compile(source, filename, "exec", dont_inherit=True)
    while nesting >= 0:
        code = [constant for constant in code.co_consts if isinstance(constant, types.CodeType)][-1]
        if not code.co_name.startswith("<generic parameters"):
            nesting -= 1
    return code
