"""Replaces the credentials that are written in the code which is sent, unless the job needs their values."""

import ast
import functools
import re
from collections.abc import Iterator
from dataclasses import dataclass

from .._analysis._secrets import formatted_in, is_vocabulary, is_words, looks_secret, name_in_pair, setting_in, text_of
from .._analysis._syntax import Node, Texts, around, comments_in, name_of, rewrite
from .._job._withheld import FACTORY
from ._flow import LOOKUPS, USED, Flow, contained, default_of, flow_of, parameter_of
from ._withholding import printable

_SETTERS = ("setdefault", "putenv", "add_header")  # They take a name and a value.
_LOGINS = ("login", "HTTPBasicAuth", "BasicAuth")  # They take a user and a password.


@dataclass(frozen=True)
class Literal:
    place: str
    text: str
    is_sent: bool


@dataclass(frozen=True)
class Redaction:
    texts: tuple[str, ...]
    literals: tuple[Literal, ...]
    comments: tuple[str, ...]  # the places of the comments that were removed


@functools.lru_cache(maxsize=64)  # The user's code is examined at every submission.
def redact(sources: Texts, named: frozenset[str]) -> Redaction:
    """Replace literals with placeholders. named has the words of the call's own code."""
    flow = flow_of(sources, named, frozenset())
    calls = {}
    literals = []
    for (label, _), nodes in zip(sources, flow.trees, strict=True):
        for node, name in _candidates(label, nodes, flow):
            is_docstring = isinstance(node.parent, ast.Expr)
            place = f"{printable(name)} in {'a docstring of ' * is_docstring}{label}"
            replaced = [] if is_docstring or (name in named and node in flow.running) else _replaceable(node, flow)
            literals.append(Literal(place, text_of(node.value), is_sent=not replaced))
            calls.update({one: f"({FACTORY}({place!a}, {one is node and type(node.value) is bytes}))" for one in replaced})
    texts = []
    places: list[str] = []
    for (label, text), nodes in zip(sources, flow.trees, strict=True):
        is_suspect = any(map(_has_credential, re.findall("#.*", text)))  # The tokenizer is slow.
        comments = [one for one in comments_in(text) if _has_credential(one.string)] if is_suspect else []
        places += (f"the comment in line {one.start[0]} of {label}" for one in comments)
        texts.append(rewrite(text, {node: calls[node] for node in nodes if node in calls}, comments))
    return Redaction(tuple(texts), tuple(literals), tuple(places))


def _replaceable(literal: Node, flow: Flow) -> list[Node]:
    """Return a literal and the f-strings that depend on it, or nothing if the job needs its value."""
    for outer in around(literal):
        if isinstance(outer, ast.pattern) or any(name_of(base).endswith("Enum") for base in getattr(outer, "bases", ())):
            return []
    holders = flow.follow([(literal, ())])
    copies = [node for node, path in holders if not path]
    if holders.issuperset(USED) or any(isinstance(node, ast.Name | ast.Attribute) and name_of(node) in flow.named for node in copies):
        return []
    return [literal, *(outer for node in copies for outer in around(node) if isinstance(outer, ast.JoinedStr))]


def _has_credential(text: str) -> bool:
    data = text.encode(errors="replace")
    return any(formatted_in(data)) or bool(setting_in(data))


def _candidates(label: str, nodes: list[Node], flow: Flow) -> Iterator[tuple[Node, str]]:
    module = label.removesuffix(".py").rpartition("/")[2] if label.endswith(".py") else ""
    tables = (node for node in nodes if isinstance(node, ast.Dict) and is_vocabulary(list(map(name_of, node.keys))))
    in_vocabulary = {node for table in tables for node in ast.walk(table)}
    for node in nodes:
        text = text_of(getattr(node, "value", None))
        if text and isinstance(node.parent, ast.Expr):  # In a docstring, a line "name: text" describes a name.
            assignments = "\n".join(line for line in text.split("\n") if re.search(r"""=|:\s*["']""", line))
            if name := setting_in(assignments.encode(errors="replace")):
                yield node, name
        elif text:
            names = [*filter(None, _labels(node)), ""]
            name, outer, *_ = *filter(None, (_label_beside(node, names[0], flow), *names)), "", ""
            is_part = isinstance(node.parent, ast.JoinedStr | ast.BinOp)  # It may be a mere prefix.
            is_word = node in in_vocabulary and is_words((name, text))
            if not is_word and (looks_secret("" if is_part else name, text, outer or module) or _has_credential(text)):
                yield node, name


def _label_beside(node: Node, container: str, flow: Flow) -> str:
    """Return the name that a neighbour gives to a literal: the first item of a pair, a parameter, or the flag of an option."""
    match parent := node.parent:
        case ast.Tuple(elts=[first, _]) | ast.List(elts=[first, _]) if node.index == 1:
            return name_in_pair(container, name_of(first) if isinstance(first, ast.Constant) else "", node.value)
        case ast.Call(args=[first, _]) if node.index == 1 and name_of(parent) in _SETTERS + _LOGINS:
            return name_of(first) if name_of(parent) in _SETTERS else "password"
        case ast.Call() if name_of(parent):
            return max((parameter_of(one, node.index) for one in flow.definitions.get(name_of(parent), ())), default="")
        case ast.keyword(arg="default"):
            return next((flag[2:] for flag in map(name_of, getattr(node.parent.parent, "args", ())) if flag.startswith("--")), "")
    return ""


def _labels(node: Node) -> Iterator[str]:
    """Yield the names under which an expression is stored or passed, innermost first."""
    position = 0
    while (keys := contained(node)) is not None:
        yield from (key for key in keys if isinstance(key, str))
        if node.field == "args" and name_of(node.parent) in LOOKUPS:
            yield name_of(node.parent.args[0])
        elif isinstance(node.parent, ast.Dict) and keys == (None,):
            yield name_of(node.parent.keys[node.index])
        position = node.index
        node = node.parent
    if isinstance(node.parent, ast.arguments):
        yield default_of(node)
    elif node.field == "keywords" and node.arg != "default":
        yield node.arg
    elif node.field == "value":
        for target in getattr(node.parent, "targets", None) or [getattr(node.parent, "target", None)]:
            yield from map(name_of, target.elts[position : position + 1] if isinstance(target, ast.Tuple) else [target])
