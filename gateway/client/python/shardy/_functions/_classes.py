"""Captures classes that a job cannot import, and the state of instances."""

import abc
import dataclasses
import enum
import inspect
import re
import sys
import types
import typing
from typing import Any

from .._analysis._modules import is_importable
from .._values._codec import EncodeError
from .._values._layout import is_python_class
from ._steps import Steps

# Annotations may name much that the function does not need, so they travel only to code that mentions such a word.
ANNOTATION_WORDS = ("__annotations__", "get_annotations", "get_type_hints", "signature")
_FIELD_WORDS = ("fields", "__dataclass_fields__")

# The interpreter, abc, typing and dataclasses derive these attributes, or the job has no use for them.
_DERIVED = frozenset(
    """__module__ __qualname__ __doc__ __dict__ __weakref__ __slots__ __annotations__ __annotate__ __annotate_func__ __annotations_cache__
    __firstlineno__ __static_attributes__ __classdictcell__ __slotnames__ __abstractmethods__ _abc_impl __orig_bases__ __parameters__
    __type_params__ _is_protocol _is_runtime_protocol __protocol_attrs__ __non_callable_proto_members__ __subclasshook__
    __dataclass_fields__ __dataclass_params__""".split()
)
_GENERATING_MODULES = ("dataclasses", "collections", "typing", "enum")
_GENERATED_METHODS = frozenset("__new__ __init__ __repr__ __eq__ __hash__ __lt__ __le__ __gt__ __ge__ __setattr__ __delattr__".split())


def capture(into: Steps, cls: type) -> int:
    """Add the steps for a class, and return the index of the one that creates it."""
    if typing.is_typeddict(cls):
        return into.step("value", dict)
    if isinstance(cls, enum.EnumMeta):
        return _capture_enum(into, cls)
    attributes = {name: value for name, value in vars(cls).items() if name not in _DERIVED and not _is_generated(cls, name, value)}
    if cls.__bases__ == (tuple,) and hasattr(cls, "_field_defaults"):
        fields: tuple[str, ...] = vars(cls)["_fields"]
        defaults = tuple(into.withholding.examine(k, v, cls.__name__) for k, v in cls._field_defaults.items())
        step = into.step("namedtuple", cls.__name__, fields, defaults, makes=cls)
        attributes = {name: value for name, value in attributes.items() if name not in (*fields, "_fields", "_field_defaults", "__new__")}
    else:
        step = _create(into, cls)
    if "__dataclass_fields__" in vars(cls):
        _capture_dataclass(into, cls, attributes)
    else:
        _set_attributes(into, cls, attributes)
    into.when_mentioned(ANNOTATION_WORDS, lambda: capture_annotations(into, cls))
    into.when_mentioned(("__doc__", "getdoc"), lambda: into.step("set", cls, {"__doc__": cls.__doc__}))
    return step


def capture_annotations(into: Steps, owner: Any) -> None:
    annotations = inspect.get_annotations(owner)
    into.bind_if_possible(f"the annotations of {owner.__qualname__}", "set", owner, {"__annotations__": annotations})
    # typing.get_type_hints looks for the names in a quoted annotation among the globals.
    variables = getattr(sys.modules.get(owner.__module__), "__dict__", {})
    words = re.findall(r"\w+", " ".join(text for text in annotations.values() if isinstance(text, str)))
    for word in words:
        if callable(variables.get(word)) or isinstance(variables.get(word), types.ModuleType):
            into.bind_if_possible(f"the annotation {word}", "annotation_name", owner, word, variables[word])


def _capture_fields(into: Steps, cls: Any, names: list[str]) -> None:
    for name in names:
        for part in ("type", "metadata"):
            value = getattr(cls.__dataclass_fields__[name], part)
            into.bind_if_possible(f"the {part} of {cls.__qualname__}.{name}", "field", cls, name, part, value)


def _create(into: Steps, cls: type) -> int:
    if not is_python_class(cls):
        raise EncodeError("it has native code and cannot be imported by its name")
    metaclass: Any = abc.ABCMeta if type(cls) is type(typing.Protocol) else type(cls)  # type: ignore[comparison-overlap]
    # A library's metaclass may keep state outside of the class, which its attributes would not bring along.
    if any(is_importable(base.__module__) for base in metaclass.__mro__ if base not in (type, abc.ABCMeta, object)):
        raise EncodeError(f"it has the metaclass {type(cls).__qualname__}; define it at the top level of a module that the job can import")
    generic: tuple[object, ...] = (typing.Generic, typing.Protocol)
    bases = tuple(base for base in cls.__bases__ if base not in generic)
    body: dict[str, object] = {"__qualname__": cls.__qualname__}
    if "__slots__" in vars(cls) and "__dataclass_fields__" not in vars(cls):
        body["__slots__"] = vars(cls)["__slots__"]
    return into.step("class", cls.__name__, bases, metaclass, body, bases != cls.__bases__, makes=cls)


def _is_generated(cls: type, name: str, value: Any) -> bool:
    """Report whether an attribute was made for the class by the interpreter or by one of the generating modules."""
    if isinstance(value, types.MemberDescriptorType | types.GetSetDescriptorType):
        return True
    function = value.__func__ if isinstance(value, classmethod | staticmethod) else value
    if not isinstance(function, types.FunctionType):
        return False
    filename = getattr(getattr(function, "__wrapped__", function), "__code__", function.__code__).co_filename
    if filename == "<string>":
        return name in _GENERATED_METHODS and ("__dataclass_fields__" in vars(cls) or "_fields" in vars(cls))
    return any(filename == getattr(sys.modules.get(module), "__file__", None) for module in _GENERATING_MODULES)


def _set_attributes(into: Steps, cls: type, attributes: dict[str, Any]) -> None:
    def assign(name: str) -> None:
        with into.within(f"the attribute {cls.__qualname__}.{name}"):
            into.step("set", cls, {name: attributes[name]})

    for name, value in attributes.items():
        if name == "__init_subclass__":  # It has already run for the subclasses, and its effects travel as values.
            into.later(lambda: assign("__init_subclass__"), last=True)
        elif value is None or isinstance(value, types.FunctionType | classmethod | staticmethod | property):
            assign(name)
        else:  # The value may be an instance, which needs the complete class.
            into.withholding.variables.append((name, value))
            into.bind(f"the attribute {cls.__qualname__}.{name}", "set", cls, {name: value})


def _capture_dataclass(into: Steps, cls: Any, attributes: dict[str, Any]) -> None:
    inherited = {id(field) for base in cls.__mro__[1:] for field in vars(base).get("__dataclass_fields__", {}).values()}
    fields = []
    for name, field in cls.__dataclass_fields__.items():
        if id(field) not in inherited and field._field_type.name != "_FIELD_CLASSVAR":
            options = {key: getattr(field, key) for key in ("default", "default_factory", "init", "repr", "hash", "compare", "kw_only")}
            options["default"] = into.withholding.examine(name, field.default, cls.__name__)
            fields.append((name, field._field_type.name == "_FIELD_INITVAR", {k: v for k, v in options.items() if v is not dataclasses.MISSING}))
            attributes.pop(name, None)
    _set_attributes(into, cls, attributes)
    parameters = {name: getattr(cls.__dataclass_params__, name) for name in ("init", "repr", "eq", "order", "unsafe_hash", "frozen")}
    into.step("dataclass", cls, parameters, fields)
    into.when_mentioned(_FIELD_WORDS, lambda: _capture_fields(into, cls, [field[0] for field in fields]))


def _capture_enum(into: Steps, cls: Any) -> int:
    if "__new_member__" in vars(cls):
        raise EncodeError("it is an enum with its own __new__; define it at the top level of a module that the job can import")
    step = into.step("enum", cls.__name__, cls.__bases__, [(name, member._value_) for name, member in cls.__members__.items()], makes=cls)
    kinds = (types.FunctionType, classmethod, staticmethod, property)
    methods = {
        name: value for name, value in vars(cls).items() if isinstance(value, kinds) and not _is_generated(cls, name, value) and name not in cls.__members__
    }
    _set_attributes(into, cls, {name: value for name, value in methods.items() if name not in ("__init__", "_generate_next_value_")})
    for member in cls:
        if state := {name: value for name, value in vars(member).items() if not name.endswith("_")}:
            into.step("set", member, state)
    return step
