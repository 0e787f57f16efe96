"""Finds the definitions of functions in a file, and compares them with the code that the client has loaded."""

import ast
import bisect
import contextlib
import dis
import functools
import inspect
import itertools
import types
import warnings
from collections.abc import Iterator
from typing import Any

from ._syntax import FUNCTIONS, around, cached_nodes

Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda

# Whether the compiler emits these depends on the layout of the lines, on the names that the module imports, or on
# the patch version of the Python that wrote the .pyc file. The other operations determine the meaning without them.
_INCIDENTAL_OPERATIONS = ("EXTENDED_ARG", "GET_ITER", "NOP", "NOT_TAKEN", "PUSH_NULL")
_SIGNATURE_FLAGS = inspect.CO_VARARGS | inspect.CO_VARKEYWORDS | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR
_WRAPPERS = (types.FunctionType, classmethod, staticmethod, type(functools.cache(abs)))
# Lists, sets and dictionaries are not among these, because calls may have changed such a default.
_CONSTANT_NODES = (ast.Constant, ast.Tuple, ast.Load, ast.BinOp, ast.operator, ast.UnaryOp, ast.unaryop)


def is_defined_in(function: types.FunctionType, module: bytes) -> bool:
    """Report whether a module's source defines the function with the same operations and constant defaults."""
    code = function.__code__
    if code.co_name == "__annotate__":  # Python 3.14 makes this function from annotations, so it has no definition.
        return True
    defaults = defaults_of(function)
    try:
        nodes = equal_definitions(code, module, _earliest_line(function, module))
        return any(all(p not in defaults or _text_of(defaults[p]) == text for p, text in _constant_defaults(n).items()) for n in nodes)
    except (MemoryError, ValueError):  # A constant that is too large to compute or to print counts as edited.
        return False


def _earliest_line(function: types.FunctionType, module: bytes) -> int:
    """Return the line of the last unconditional definition of the function's name, which replaces the earlier ones.

    It is 0 if that name refers to something else, such as a property, because several definitions may then be in use.
    A later assignment to the name is ignored, because only running the file would show which definition it selects.
    """
    own_name = _name_in_source(function)
    names = own_name.split(".")
    value: Any = function.__globals__.get(names[0])
    for outer, name in itertools.pairwise(names):
        value = vars(value).get(mangled(name, outer)) if issubclass(type(value), type) else None
    seen = set()
    while type(value) in _WRAPPERS and value not in seen:
        if isinstance(value, types.FunctionType) and _is_defined_as(value, own_name):
            break  # A later definition may wrap an earlier one, which is then still in use.
        seen.add(value)
        value = getattr(value, "__wrapped__", None)
    return _last_lines(module).get(own_name, 0) if value is function else 0


def _is_defined_as(function: types.FunctionType, name: str) -> bool:
    """Report whether the function's definition has the qualified name. Python 3.10 records only its last part."""
    if hasattr(function.__code__, "co_qualname"):
        return _name_in_source(function) == name
    return function.__code__.co_name == name.rpartition(".")[2] and "<locals>" not in _name_in_source(function)


def _name_in_source(function: types.FunctionType) -> str:
    """Return the qualified name of the function's definition, even if functools.wraps has given it another."""
    code = function.__code__
    renamed = function.__qualname__.rpartition(".")[2] != code.co_name
    if not renamed and not hasattr(function, "__wrapped__"):
        return function.__qualname__
    if hasattr(code, "co_qualname"):  # Python 3.10 lacks it.
        return str(code.co_qualname)
    if code.co_flags & inspect.CO_NESTED:
        return f"<locals>.{code.co_name}"
    return code.co_name if renamed else function.__qualname__


def mangled(name: str, class_name: str) -> str:
    """Return the name that the compiler uses for an identifier in the body of a class."""
    prefix = class_name.lstrip("_")
    return f"_{prefix}{name}" if prefix and name.startswith("__") and not name.endswith("__") else name


@functools.lru_cache(maxsize=256)
def _last_lines(module: bytes) -> dict[str, int]:
    """Return the last line on which each function or method is defined unconditionally, by its qualified name."""
    paths = (list(around(node))[::-1] for node in cached_nodes(module) if isinstance(node, FUNCTIONS))
    return {".".join(one.name for one in path): path[-1].lineno for path in paths if all(isinstance(one, ast.ClassDef) for one in path[:-1])}


def defaults_of(function: types.FunctionType) -> dict[str, object]:
    """Return the defaults of a function by the names of their parameters."""
    code = function.__code__
    parameters = reversed(code.co_varnames[: code.co_argcount])
    return dict(zip(parameters, reversed(function.__defaults__ or ()), strict=False)) | (function.__kwdefaults__ or {})


@functools.lru_cache(maxsize=4096)
def _constant_defaults(node: Definition) -> dict[str, str]:
    """Return the text of each default that has only literals and operators, such as 10**6, by its parameter."""
    texts = {}
    positional = zip(reversed(node.args.posonlyargs + node.args.args), reversed(node.args.defaults), strict=False)
    for parameter, default in (*positional, *zip(node.args.kwonlyargs, node.args.kw_defaults, strict=True)):
        if default and all(isinstance(part, _CONSTANT_NODES) for part in ast.walk(default)):
            with contextlib.suppress(ArithmeticError, TypeError, ValueError):
                texts[parameter.arg] = _text_of(eval(compile(ast.Expression(default), "<default>", "eval"), {}))
    return texts


def _text_of(value: object) -> str:
    """Return a text that identifies a constant. repr refuses an integer with thousands of digits."""
    if type(value) is tuple:
        return f"({','.join(map(_text_of, value))})"
    return hex(value) if type(value) is int else repr(value)


@functools.lru_cache(maxsize=4096)
def equal_definitions(code: types.CodeType, module: str | bytes, earliest_line: int = 0) -> list[Definition]:
    """Return the definitions that compile to the same operations as code within their file, from earliest_line on."""
    namesakes = _compiled_by_name(module).get(code.co_name, [])
    # Python 3.10 has no qualified names, and IPython's autoreload compiles a method in a class of another name.
    namesakes = [c for c in namesakes if getattr(c, "co_qualname", "") == getattr(code, "co_qualname", "")] or namesakes
    pairs = [(c, node) for c in namesakes for node, _ in definitions_in(module).get((c.co_name, c.co_firstlineno), [])]
    pairs = [(c, node) for c, node in pairs if node.lineno >= earliest_line]
    pairs = [(c, node) for c, node in pairs if c.co_firstlineno == code.co_firstlineno] or pairs
    column = functools.cache(_first_column)  # Each lambda is paired with all those on its line.
    pairs = [(c, node) for c, node in pairs if c.co_firstlineno == code.co_firstlineno and column(c) == column(code)] or pairs
    summary = functools.cache(summary_of)
    return [node for c, node in pairs if c == code or summary(c) == summary(code)]


def _first_column(code: types.CodeType) -> int:
    """Return the column that tells a lambda from the others on its line. Python 3.10 does not record columns."""
    positions = code.co_positions() if hasattr(code, "co_positions") else ()
    return min((column for _, _, column, _ in positions if column), default=0)


@functools.lru_cache(maxsize=256)
def _compiled_by_name(module: str | bytes) -> dict[str, list[types.CodeType]]:
    index: dict[str, list[types.CodeType]] = {}
    with warnings.catch_warnings(), contextlib.suppress(SyntaxError):
        warnings.simplefilter("ignore")
        for code in nested_codes(compile(module, "<module>", "exec", dont_inherit=True)):
            index.setdefault(code.co_name, []).append(code)
    return index


def summary_of(code: types.CodeType) -> list[object]:
    """Return the signature, operations and exception handlers of a function, without its place in the file."""
    bytecode = dis.Bytecode(code)
    operations = [i for i in bytecode if i.opname not in _INCIDENTAL_OPERATIONS]
    position = functools.partial(bisect.bisect_left, [i.offset for i in operations])
    summary: list[object] = [code.co_varnames, code.co_flags & _SIGNATURE_FLAGS]
    summary += code.co_argcount, code.co_posonlyargcount, code.co_kwonlyargcount
    for operation in operations:
        argument = operation.argval
        if operation.opcode in dis.hasconst:
            argument = _summary_of_constant(code.co_consts[operation.arg or 0])
        elif operation.opcode in dis.hasjrel or operation.opcode in dis.hasjabs:
            argument = position(argument)
        elif (operation.opname, argument) == ("STORE_NAME", "__firstlineno__"):
            summary.pop()  # The previous operation loads the line number of a class.
        summary.append((operation.opname.replace("LOAD_METHOD", "LOAD_ATTR").replace("_BORROW", ""), argument))
    for entry in getattr(bytecode, "exception_entries", ()):  # Python 3.10 has operations instead.
        summary += ((at, position(entry.target)) for at in range(position(entry.start), position(entry.end)))
    return summary


def _summary_of_constant(value: object) -> object:
    if isinstance(value, types.CodeType):
        return summary_of(value)
    if isinstance(value, frozenset):
        return sorted(map(repr, value))
    if isinstance(value, str):
        value = value.rpartition(".<locals>.")[2]  # A qualified name begins with the surrounding definitions.
    return repr(value)


@functools.lru_cache(maxsize=256)
def definitions_in(text: str | bytes) -> dict[tuple[str, int], list[tuple[Definition, str]]]:
    """Index the definitions in a file by their name and the first line of their code."""
    index: dict[tuple[str, int], list[tuple[Definition, str]]] = {}
    for node in cached_nodes(text):
        if isinstance(node, Definition):
            line = min(one.lineno for one in (node, *getattr(node, "decorator_list", ())))
            class_name = next((one.name for one in around(node) if isinstance(one, ast.ClassDef)), "")
            index.setdefault((getattr(node, "name", "<lambda>"), line), []).append((node, class_name))
    return index


def nested_codes(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from nested_codes(constant)
