"""Finds the definitions of functions in a file, and compares them with the code that the client has loaded."""

import ast
import bisect
import contextlib
import dis
import functools
import inspect
import types
import warnings
from collections.abc import Iterator

Definition = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda

# Whether the compiler emits these depends on the layout of the lines, on the names that the module imports, or on
# the patch version of the Python that wrote the .pyc file. The other operations determine the meaning without them.
_INCIDENTAL_OPERATIONS = ("EXTENDED_ARG", "GET_ITER", "NOP", "NOT_TAKEN", "PUSH_NULL")
_SIGNATURE_FLAGS = inspect.CO_VARARGS | inspect.CO_VARKEYWORDS | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


def is_defined_in(function: types.FunctionType, module: bytes) -> bool:
    """Report whether a module's source defines the function with the same operations and literal defaults."""
    code = function.__code__
    if code.co_name == "__annotate__":  # Python 3.14 makes this function from annotations, so it has no definition.
        return True
    defaults = defaults_of(function)
    is_global = function.__globals__.get(code.co_name) is function
    return any(
        all(repr(defaults.get(name, value)) == repr(value) for name, value in _literal_defaults(node))
        for node in equal_definitions(code, module, is_global)
    )


def defaults_of(function: types.FunctionType) -> dict[str, object]:
    """Return the defaults of a function by the names of their parameters."""
    code = function.__code__
    parameters = reversed(code.co_varnames[: code.co_argcount])
    return dict(zip(parameters, reversed(function.__defaults__ or ()), strict=False)) | (function.__kwdefaults__ or {})


def _literal_defaults(node: Definition) -> Iterator[tuple[str, object]]:
    positional = zip(reversed(node.args.posonlyargs + node.args.args), reversed(node.args.defaults), strict=False)
    for parameter, default in (*positional, *zip(node.args.kwonlyargs, node.args.kw_defaults, strict=True)):
        with contextlib.suppress(ValueError, TypeError):
            if default:
                value = ast.literal_eval(default)
                hash(value)  # Calls may have changed a mutable default.
                yield parameter.arg, value


@functools.lru_cache(maxsize=4096)
def equal_definitions(code: types.CodeType, module: str | bytes, is_global: bool) -> list[Definition]:
    """Return the definitions that compile to the same operations as code within their file, on whatever line."""
    namesakes = _compiled_by_name(module).get(code.co_name, [])
    # Python 3.10 has no qualified names, and IPython's autoreload compiles a method in a class of another name.
    namesakes = [c for c in namesakes if getattr(c, "co_qualname", "") == getattr(code, "co_qualname", "")] or namesakes
    pairs = [(c, node) for c in namesakes for node, _ in definitions_in(module).get((c.co_name, c.co_firstlineno), [])]
    if is_global:  # An unconditional definition without a decorator replaces the earlier ones.
        last = max((node.lineno for c, node in pairs if (node.lineno, node.col_offset) == (c.co_firstlineno, 0)), default=0)
        pairs = [(c, node) for c, node in pairs if node.lineno >= last]
    pairs = [(c, node) for c, node in pairs if c.co_firstlineno == code.co_firstlineno] or pairs
    summary = functools.cache(summary_of)  # Each lambda is paired with all those on its line.
    return [node for c, node in pairs if c == code or summary(c) == summary(code)]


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
    try:
        pending: list[tuple[ast.AST, str]] = [(parse(text), "")]
    except (SyntaxError, ValueError):
        return index
    for node, class_name in pending:
        if isinstance(node, ast.Lambda):
            index.setdefault(("<lambda>", node.lineno), []).append((node, class_name))
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            index.setdefault((node.name, min(n.lineno for n in (node, *node.decorator_list))), []).append((node, class_name))
        pending += [(child, node.name if isinstance(node, ast.ClassDef) else class_name) for child in ast.iter_child_nodes(node)]
    return index


def parse(text: str | bytes) -> ast.Module:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # The interpreter has already shown them.
        return ast.parse(text)


def nested_codes(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from nested_codes(constant)
