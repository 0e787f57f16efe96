"""Reads and rewrites the text of the user's modules and functions."""

import ast
import contextlib
import functools
import io
import tokenize
import warnings
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
DEFINITIONS = (*FUNCTIONS, ast.ClassDef)
CONSTRUCTORS = ("__init__", "__new__", "__post_init__")

Node = Any  # an ast.AST that also has its parent, the parent's field, and its index in that field
Texts = tuple[tuple[str, str], ...]  # each a file's name or a function's description, and its source


def parse(text: str | bytes) -> ast.Module:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # The interpreter has already shown them.
        return ast.parse(text)


def nodes_of(text: str | bytes) -> list[Node]:
    """Return the nodes of a text, beginning with its root."""
    try:
        nodes: list[Node] = [parse(text)]
    except (SyntaxError, ValueError, RecursionError):  # Packages contain such files, and notebooks such cells.
        nodes = [parse("")]
    for node in nodes:
        for field, value in ast.iter_fields(node):
            for index, child in enumerate(value if type(value) is list else [value]):
                if isinstance(child, ast.AST) and field not in ("ctx", "op", "ops"):  # All trees share those nodes.
                    vars(child).update(parent=node, field=field, index=index)
                    nodes.append(child)
    return nodes


cached_nodes = functools.lru_cache(maxsize=256)(nodes_of)


def around(node: Node) -> Iterator[Node]:
    """Yield a node and its ancestors below the root."""
    while hasattr(node, "parent"):
        yield node
        node = node.parent


def name_of(node: Node) -> str:
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name) | ast.Constant(value=str(name)):
            return name
        case ast.Subscript(slice=inner) | ast.Call(func=inner):
            return name_of(inner)
    return ""


def origin_of(alias: Node) -> list[str]:
    """Return the parts of the dotted name to which an import binds its variable."""
    if isinstance(alias.parent, ast.Import) and not alias.asname:
        return list(variables_of(alias))
    return f"{getattr(alias.parent, 'module', '') or ''}.{alias.name}".lstrip(".").split(".")


def in_main_block(node: Node) -> bool:
    return node.field == "body" and isinstance(node.parent, ast.If) and ast.unparse(node.parent.test) == "__name__ == '__main__'"


def statements_of(root: Node) -> list[Node]:
    """Return the statements at the top level, and in its if statements."""
    found = list(root.body)
    for node in found:
        found += node.body + node.orelse if isinstance(node, ast.If) and not in_main_block(node) else ()
    return found


def variables_of(statement: Node) -> Iterator[str]:
    """Yield the variables that a statement sets or deletes."""
    pending = [statement]
    for node in pending:
        if isinstance(node, ast.alias):
            yield node.asname or node.name.partition(".")[0]
        elif isinstance(node, ast.Name):
            if not isinstance(node.ctx, ast.Load) and not any(one.field == "target" and type(one.parent) is ast.comprehension for one in around(node)):
                yield node.id
        elif type(name := getattr(node, "name", None) or getattr(node, "rest", None)) is str:  # a definition, a handler or a pattern
            yield name
        if isinstance(node, FUNCTIONS):
            pending.append(node.args)  # A default may have an assignment expression.
        elif not isinstance(node, ast.ClassDef):
            pending += ast.iter_child_nodes(node)


def scope_of(node: Node) -> Node:
    """Return the function of which a node is a local variable, or None. The parameters of "_" are the free variables of a Source."""
    functions = (one.parent for one in around(node) if one.field == "body" and isinstance(one.parent, (*FUNCTIONS, ast.Lambda)))
    return next((one for one in functions if getattr(node, "id", "") in _locals(one) and getattr(one, "name", "") != "_"), None)


@functools.lru_cache(maxsize=256)
def _locals(function: Node) -> set[str]:
    names = {name for node in ast.iter_child_nodes(function) for name in variables_of(node)}
    names.difference_update(*(variables_of(node) for node in ast.walk(function) if isinstance(node, ast.alias)))  # They are followed like globals.
    names.difference_update(*(node.names for node in ast.walk(function) if isinstance(node, ast.Global | ast.Nonlocal)))
    return names.union(node.arg for node in ast.walk(function.args) if isinstance(node, ast.arg))


def comments_in(text: str) -> Iterator[tokenize.TokenInfo]:
    with contextlib.suppress(tokenize.TokenError, SyntaxError):
        yield from (token for token in tokenize.generate_tokens(io.StringIO(text).readline) if token.type == tokenize.COMMENT)


def rewrite(text: str, calls: Mapping[Node, str], comments: Iterable[tokenize.TokenInfo]) -> str:
    """Remove comments, and replace nodes with texts that end in a parenthesis. All lines keep their numbers."""
    texts = text.split("\n")
    for comment in comments:
        row, column = comment.start
        texts[row - 1] = texts[row - 1][:column].rstrip()
    lines = [line.encode() for line in texts]  # The columns of nodes count bytes.
    outermost = [node for node in calls if calls.keys().isdisjoint(around(node.parent))]
    for node in sorted(outermost, key=lambda node: (node.lineno, node.col_offset), reverse=True):
        first = node.lineno - 1
        for decorator in getattr(node, "decorator_list", ())[:1]:
            first = next(row for row in reversed(range(decorator.lineno)) if lines[row].lstrip().startswith(b"@"))
        last = node.end_lineno - 1
        call = calls[node][:-1].encode() + b"\n" * (last - first) + b")"
        lines[first : last + 1] = (lines[first][: node.col_offset] + call + lines[last][node.end_col_offset :]).split(b"\n")
    return b"\n".join(lines).decode()
