"""Finds the source of a function, and the names and modules that source refers to."""

import __future__

import ast
import contextlib
import dis
import functools
import linecache
import re
import sys
import types
import warnings
from collections.abc import Iterator
from dataclasses import dataclass

from .._values._codec import EncodeError
from ._definitions import Definition, definitions_in, equal_definitions, mangled, nested_codes, summary_of
from ._syntax import parse

_GLOBAL_LOADS = ("LOAD_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS")
# In getattr(module, "NAME") and getattr(module, "NAME", 0), one of these operations follows the string.
_AFTER_LITERAL_NAME = ("CALL", "PRECALL", "LOAD_CONST", "LOAD_SMALL_INT")


@dataclass(frozen=True)
class Import:
    module: str  # It begins with dots if it is relative.
    names: tuple[str, ...]  # those that are imported from the module, which may be submodules
    required: bool  # The import is always executed.
    optional: bool  # The code continues in another way if the import fails.


@dataclass(frozen=True)
class Source:
    """The source of one function. text compiles alone, with the function inside nesting other definitions that declare its free variables."""

    name: str
    text: str
    nesting: int
    filename: str
    line_offset: int  # Line n of text is line n + line_offset of the file.
    global_names: tuple[str, ...]
    attribute_names: frozenset[str]
    imports: tuple[Import, ...]


@dataclass(frozen=True)
class Names:
    """The names in a function and in the definitions within it, sorted."""

    loaded: tuple[str, ...]  # globals
    stored: tuple[str, ...]  # globals
    paths: tuple[tuple[str, ...], ...]  # each a global or a free variable, and the attributes that are read from it
    import_paths: tuple[tuple[str, ...], ...]  # the same, beginning with a module that the function imports
    keys: frozenset[str]  # the strings, the fields of templates, and the parameters and free variables that are read
    words: tuple[str, ...]  # globals, attributes, and the strings that getattr may receive
    imports: tuple[str, ...]


def source_of(function: types.FunctionType) -> Source:
    code = function.__code__
    return _source_of(code, code.co_filename)


# Equal code objects may come from different files, so the name is part of the key.
@functools.lru_cache(maxsize=1024)
def _source_of(code: types.CodeType, filename: str) -> Source:
    node, class_name, lines = _locate(code, filename)
    header = f"def _({', '.join(code.co_freevars)}):"
    if isinstance(node, ast.Lambda):
        body, indent = f"  ({ast.get_source_segment(''.join(lines), node)})", "  "
    else:
        body = "".join(lines[node.lineno - 1 : node.end_lineno]).rstrip("\n")
        indent = body[: node.col_offset]
    if class_name and len(indent) > 1:  # The class's name is part of private names such as self.__x.
        headers = [f"class {class_name}:", indent[0] + header]
    else:
        headers = [header] if indent else []
    nesting = len(headers)
    if headers and _uses_own_name_as_global(code, class_name):
        headers.append(f"{indent}global {code.co_name}")
    return Source(
        name=code.co_name,
        text="\n".join([*headers, body, ""]),
        nesting=nesting,
        filename=filename,
        line_offset=node.lineno - 1 - len(headers),
        global_names=names_in(code).loaded,
        attribute_names=frozenset(name for c in nested_codes(code) for name in c.co_names),
        imports=tuple(imports_of([] if isinstance(node, ast.Lambda) else node.body)),
    )


def _locate(code: types.CodeType, filename: str) -> tuple[Definition, str, list[str]]:
    """Return the definition, the name of the class around it, and the lines of its file."""
    for text in _timed_statements() if filename.startswith("<timed ") else ["".join(linecache.getlines(filename))]:
        with contextlib.suppress(EncodeError):
            return *_find(code, text), [line + "\n" for line in text.split("\n")]
    linecache.checkcache(filename)  # The function may come from a newer version of the file.
    lines = linecache.getlines(filename)
    return *_find(code, "".join(lines)), lines


def notebook_cells() -> tuple[str, ...]:
    """Return the cells that IPython has run, in which magic commands have become calls."""
    return tuple(getattr(sys.modules.get("__main__"), "_ih", ()))


def _timed_statements() -> Iterator[str]:
    """Yield the arguments of %time and %%time, newest first. IPython compiles them without keeping their source."""
    for cell in reversed(notebook_cells()):
        with contextlib.suppress(SyntaxError):
            for node in ast.walk(parse(cell)):
                match node:
                    case ast.Call(args=[ast.Constant(value="time"), *_, ast.Constant(value=str(text))]):
                        yield text.lstrip()


@functools.lru_cache(maxsize=4096)
def names_in(code: types.CodeType) -> Names:
    codes = list(nested_codes(code))
    operations = [i for nested in codes for i in dis.get_instructions(nested) if i.opname != "EXTENDED_ARG"]
    loaded = {i.argval for i in operations if i.opname in _GLOBAL_LOADS}
    imports = {_imported_name(operations, at) for at, i in enumerate(operations) if i.opname == "IMPORT_NAME"}
    aliases = list(_aliases(operations))
    paths = set()
    import_paths = set()
    for at, operation in enumerate(operations):
        for path in _paths(operations, at):
            if operation.opname in _GLOBAL_LOADS or path[0] in code.co_freevars:
                paths.add(path)
            import_paths |= {origin + path[1:] for alias, origin in aliases if alias == path[0]}
    strings = frozenset(text for nested in codes for text in nested.co_consts if type(text) is str)
    words = {name for nested in codes for name in nested.co_names}
    if all(operations[at - 1].argval == "sys" and operations[at + 1].opname == "CONTAINS_OP" for at, i in enumerate(operations) if i.argval == "modules"):
        words.discard("modules")  # A test for a name gives no access to a module.
    if not words.isdisjoint(("getattr", "hasattr", "attrgetter")):
        words |= strings
    if not words.isdisjoint(("query", "eval")):  # pandas looks for @LIMIT among the caller's variables.
        for path in (tuple(found.split(".")) for text in strings for found in re.findall(r"(?<!\w)@([\w.]+)", text)):
            if path[0] not in (*code.co_varnames, *code.co_cellvars, *code.co_freevars):
                loaded.add(path[0])
                paths.add(path)
                words.update(path)
    stored = {i.argval for i in operations if i.opname == "STORE_GLOBAL"}
    import_paths |= {origin for alias, origin in aliases if alias in stored}  # Other functions can read these.
    return Names(
        loaded=tuple(sorted(loaded)),
        stored=tuple(sorted(stored)),
        paths=tuple(sorted(paths)),
        import_paths=tuple(sorted(import_paths)),
        keys=frozenset(_keys(code, operations)),
        words=tuple(sorted(words)),
        imports=tuple(sorted(imports)),
    )


def _keys(code: types.CodeType, operations: list[dis.Instruction]) -> Iterator[str]:
    """Yield the names, other than those of globals and attributes, by which a function may receive a value."""
    received = {*code.co_varnames[: code.co_argcount + code.co_kwonlyargcount], *code.co_freevars}
    for operation in operations:
        if "LOAD_FAST" in operation.opname or operation.opname.endswith("DEREF"):
            yield from received.intersection(_variables(operation))
    for constant in (constant for nested in nested_codes(code) for constant in nested.co_consts):
        for text in constant if type(constant) in (tuple, frozenset) else (constant,):
            if type(text) is str:
                yield text
                yield from re.findall(r"(?:\{ ?(?:\w*[.\[])?|%\(|\$)(\w+)", text)


def _variables(operation: dis.Instruction) -> tuple[str, ...]:
    """From Python 3.13 on, one operation can load or store two variables."""
    return operation.argval if type(operation.argval) is tuple else (operation.argval,)


def _paths(operations: list[dis.Instruction], at: int) -> Iterator[tuple[str, ...]]:
    """Yield each variable that an operation loads, with the attributes that the next operations read from it."""
    name = operations[at].opname
    if not (name in _GLOBAL_LOADS or "LOAD_FAST" in name or (name.startswith("LOAD_") and name.endswith("DEREF"))):
        return
    *others, last = _variables(operations[at])
    yield from ((other,) for other in others)
    end = at + 1
    while operations[end].opname in ("LOAD_ATTR", "LOAD_METHOD") and operations[end].argval != "__dict__":
        end += 1
    if operations[at - 1].argval in ("getattr", "hasattr") and operations[end].opname == "LOAD_CONST":
        end += operations[end + 1].opname.startswith(_AFTER_LITERAL_NAME)
    yield last, *(str(operation.argval) for operation in operations[at + 1 : end])


def _imported_name(operations: list[dis.Instruction], at: int) -> str:
    return str("." * operations[at - 2].argval + operations[at].argval)


def _aliases(operations: list[dis.Instruction]) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each variable that an import statement sets, with a module and possibly one of its attributes."""
    origin: tuple[str, ...] = ()
    for at, operation in enumerate(operations):
        if operation.opname == "IMPORT_NAME":
            module = _imported_name(operations, at)
            has_members = operations[at - 1].argval is not None
            origin = (module.partition(".")[0],)
        elif operation.opname == "IMPORT_FROM":
            origin = (module, operation.argval) if has_members else (module,)
        elif origin and operation.opname.startswith("STORE_"):
            yield _variables(operation)[0], origin
            origin = ()


def _uses_own_name_as_global(code: types.CodeType, class_name: str) -> bool:
    """Report whether a function reads a global of its own name, as a recursive one or a method max that calls max does.

    When its definition is compiled inside a wrapper, that name is the wrapper's variable unless it is declared global.
    """
    name = mangled(code.co_name, class_name)
    return name not in code.co_freevars and name in names_in(code).loaded


def _find(code: types.CodeType, text: str) -> tuple[Definition, str]:
    """Return the definition that code was compiled from, and the name of the class around it."""
    found = definitions_in(text).get((code.co_name, code.co_firstlineno), [])
    if not found:
        raise EncodeError(f"the source of the function {code.co_name} is not in {code.co_filename}: define it in a file or a notebook cell")
    matching = [candidate for candidate in found if _compiles_to(*candidate, code)]
    if len(matching) > 1 and hasattr(code, "co_positions"):
        spans = [(line, column) for line, _, column, end in code.co_positions() if line and column is not None and end]
        matching = [c for c in matching if all(_contains(c[0], span) for span in spans)][-1:] or matching
    if not matching and len(found) == 1:  # The rest of the file can change how the compiler optimises a function.
        lines = [node.lineno for node in equal_definitions(code, text)]
        matching = found if found[0][0].lineno in lines else []
    if not matching:
        raise EncodeError(f"{code.co_filename} has changed since the function {code.co_name} was defined: run or import it again")
    if len({ast.dump(node) for node, _ in matching}) > 1:
        raise EncodeError(f"line {code.co_firstlineno} of {code.co_filename} has several similar lambdas: put each on its own line")
    return matching[0]


def _contains(node: Definition, position: tuple[int, int]) -> bool:
    return (node.lineno, node.col_offset) <= position <= (node.end_lineno or 0, node.end_col_offset or 0)


def _compiles_to(node: Definition, class_name: str, code: types.CodeType) -> bool:
    """Report whether the definition has the same names, constants and operations as code."""
    if "@pytest_ar" in code.co_names:  # pytest has rewritten the function's assertions.
        return True
    module = ast.parse(f"class {class_name or '_'}:\n def _({', '.join(code.co_freevars)}): pass")
    outer = module.body[0].body[0]  # type: ignore[attr-defined]
    outer.body = [ast.copy_location(ast.Expr(node), node) if isinstance(node, ast.Lambda) else node]
    if _uses_own_name_as_global(code, class_name):
        outer.body.insert(0, ast.copy_location(ast.Global([code.co_name]), node))
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        try:
            compiled = compile(module, code.co_filename, "exec", flags=code.co_flags & __future__.annotations.compiler_flag, dont_inherit=True)
        except SyntaxError:
            return False
    own = [c for c in nested_codes(compiled) if (c.co_name, c.co_firstlineno) == (code.co_name, code.co_firstlineno)]
    if isinstance(node, ast.Lambda) and not (node.args.defaults or any(node.args.kw_defaults)):
        own = own[:1]  # The others are lambdas in its body.
    return any(summary_of(candidate) == summary_of(code) for candidate in own)


def imports_of(statements: list[ast.stmt], required: bool = True, optional: bool = False) -> Iterator[Import]:
    """Yield the imports in the statements, except those that only a script's main block or a type checker would execute."""
    for node in statements:
        if isinstance(node, ast.Import):
            yield from (Import(alias.name, (), required, optional) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            names = tuple(alias.name for alias in node.names)
            yield Import("." * node.level + (node.module or ""), names, required, optional)
        elif isinstance(node, ast.If) and ast.unparse(node.test) in ("__name__ == '__main__'", "TYPE_CHECKING", "typing.TYPE_CHECKING"):
            yield from imports_of(node.orelse, required, optional)
        else:
            for child in ast.iter_child_nodes(node):
                inner = child.body if isinstance(child, ast.ExceptHandler | ast.match_case) else [child] if isinstance(child, ast.stmt) else []
                yield from imports_of(inner, False, optional or _has_fallback(node, child))


def _has_fallback(node: ast.stmt, child: ast.AST) -> bool:
    """Report whether a statement lets the program continue after an exception in one of its parts."""
    if isinstance(node, ast.With):
        return any("suppress(" in ast.unparse(item) for item in node.items)
    if not isinstance(node, ast.Try) or child not in node.body:
        return False
    return not all(re.match(r"raise\b|(sys\.)?exit\(", ast.unparse(handler.body[-1])) for handler in node.handlers)
