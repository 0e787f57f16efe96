"""Removes the credentials that are written in source code, unless the code that runs in the job needs them.

The top level of each module runs in the job, and so does every function that running code names. A literal is needed
if such code does more with it than to store it under other names, or if the call's own code has one of those names.
Names are compared without their scopes, which errs towards sending a literal with a warning. If a use is missed, the
placeholder fails the call.
"""

import ast
import collections
import functools
import io
import re
import tokenize
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from ._consumption import COPIES, ENUMERATIONS, INSPECTIONS
from ._definitions import parse
from ._job_withheld import FACTORY
from ._secrets import formatted_in, is_vocabulary, is_words, looks_secret, name_in_pair, setting_in, text_of
from ._withholding import printable

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_RECORDS = ("dict", "SimpleNamespace", "Namespace", "OrderedDict")  # They store their keywords.
_LOOKUPS = ("get", "getenv")  # They return their second argument.
_SETTERS = ("setdefault", "putenv", "add_header")  # They take a name and a value.
_LOGINS = ("login", "HTTPBasicAuth", "BasicAuth")  # They take a user and a password.
_CONTAINERS = (ast.List, ast.Tuple, ast.BoolOp, ast.IfExp, ast.FormattedValue, ast.JoinedStr)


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


class _Tree:
    """The syntax of one file or function. label names it in messages."""

    def __init__(self, label: str, text: str) -> None:
        self.label = label
        self.text = text
        self.secret_comments = list(_secret_comments(text))
        try:
            self.root = parse(text)
        except (SyntaxError, ValueError, RecursionError):  # Packages contain such files without importing them.
            self.root = parse("")
        self.parents = {child: node for node in ast.walk(self.root) for child in ast.iter_child_nodes(node)}


@functools.lru_cache(maxsize=4096)  # The user's code is examined at every submission.
def has_credentials(label: str, text: str) -> bool:
    tree = _Tree(label, text)
    return any(tree.secret_comments) or any(_candidates(tree)) or any(_docstring_settings(tree))


@functools.lru_cache(maxsize=16)
def redact(sources: tuple[tuple[str, str], ...], named: frozenset[str]) -> Redaction:
    """Replace literals with placeholders. Each source is a label and a text, and named has the call's own words."""
    trees = [_Tree(label, text) for label, text in sources]
    program = _Program(trees, named)
    replacements: dict[ast.AST, str] = {}
    literals = []
    for tree in trees:
        for node, name, value in _candidates(tree):
            place = f"{printable(name)} in {tree.label}"
            replaced = program.replaceable(node)
            literals.append(Literal(place, text_of(value), is_sent=not replaced))
            for one in replaced:
                replacements[one] = f"{FACTORY}({place!a}, {one is node and type(value) is bytes}"
        literals += _docstring_settings(tree)
    comments = [f"the comment in line {c.start[0]} of {t.label}" for t in trees for c in t.secret_comments]
    return Redaction(tuple(_rewrite(tree, replacements) for tree in trees), tuple(literals), tuple(comments))


@functools.lru_cache(maxsize=16)
def running_words(sources: tuple[tuple[str, str], ...], named: frozenset[str]) -> frozenset[str]:
    """Return the names and the strings in the code that runs in the job."""
    return named.union(_Program([_Tree(label, text) for label, text in sources], named).mentions)


def _candidates(tree: _Tree) -> Iterator[tuple[ast.AST, str, object]]:
    module = tree.label.removesuffix(".py").rpartition("/")[2] if tree.label.endswith(".py") else ""
    tables = (node for node in tree.parents if isinstance(node, ast.Dict) and is_vocabulary(_keys_of(node).values()))
    in_vocabulary = {node for table in tables for node in ast.walk(table)}
    signatures = {n.name: _parameters_of(n) for n in tree.parents if isinstance(n, (*_FUNCTIONS, ast.ClassDef))}
    for node, parent in tree.parents.items():
        if not isinstance(node, ast.Constant) or isinstance(parent, ast.Expr) or not (text := text_of(node.value)):
            continue
        names = [*_labels(node, tree.parents), "", ""]
        if label := _label_beside(node, tree.parents, names[0]):
            names.insert(0, label)
        elif isinstance(parent, ast.Call):
            pairs = zip(signatures.get(_name_of(parent.func), ()), parent.args, strict=False)
            names[:0] = [parameter for parameter, argument in pairs if argument is node]
        if node in in_vocabulary and is_words((names[0], text)):
            continue
        name = "" if isinstance(parent, ast.JoinedStr | ast.BinOp) else names[0]  # A part may be a mere prefix.
        data = text.encode(errors="replace")
        if looks_secret(name, text, names[1] or module) or any(formatted_in(data)) or setting_in(data):
            yield node, names[0], node.value


def _docstring_settings(tree: _Tree) -> Iterator[Literal]:
    """Find assignments in docstrings, and in code that triple quotes disable. A line "name: text" describes a name."""
    for node, parent in tree.parents.items():
        if isinstance(node, ast.Constant) and isinstance(parent, ast.Expr):
            text = text_of(node.value)
            assignments = "\n".join(line for line in text.split("\n") if re.search(r"""=|:\s*["']""", line))
            if name := setting_in(assignments.encode(errors="replace")):
                yield Literal(f"{printable(name)} in a docstring of {tree.label}", text, is_sent=True)


def _parameters_of(node: ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) -> list[str]:
    """Return the names that a call of a definition gives to its positional arguments."""
    if not isinstance(node, ast.ClassDef):
        return [one.arg for one in (*node.args.posonlyargs, *node.args.args) if one.arg not in ("self", "cls")]
    for one in node.body:
        if isinstance(one, ast.FunctionDef) and one.name == "__init__":
            return [parameter.arg for parameter in (*one.args.posonlyargs, *one.args.args)][1:]
    return [_name_of(field.target) for field in node.body if isinstance(field, ast.AnnAssign)]


def _label_beside(node: ast.Constant, parents: Mapping[ast.AST, ast.AST], container: str) -> str:
    """Return the name that a neighbour gives to a literal: the first item of a pair, or the flag of an option."""
    match parent := parents[node]:
        case ast.Tuple(elts=[first, second]) | ast.List(elts=[first, second]) if second is node:
            label = _name_of(first) if isinstance(first, ast.Constant) else ""
            return name_in_pair(container, label, node.value)
        case ast.Call(func=function, args=[first, second]) if second is node and _name_of(function) in _SETTERS:
            return _name_of(first)
        case ast.Call(func=function, args=[_, second]) if second is node and _name_of(function) in _LOGINS:
            return "password"
        case ast.keyword(arg="default") if isinstance(call := parents[parent], ast.Call):
            return next((flag[2:] for flag in map(_name_of, call.args) if flag.startswith("--")), "")
    return ""


def _name_of(node: ast.AST | None) -> str:
    match node:
        case ast.Name(id=name) | ast.Attribute(attr=name) | ast.Constant(value=str(name)):
            return name
        case ast.Subscript(slice=ast.Constant(value=str(name))):
            return name
    return ""


def _labels(node: ast.AST, parents: Mapping[ast.AST, ast.AST]) -> Iterator[str]:
    """Yield the names under which an expression is stored or passed, innermost first."""
    while parent := parents.get(node):
        yield from filter(None, _names_given(node, parent, parents))
        if _is_fallback(node, parent) and isinstance(parent, ast.Call):
            yield _name_of(parent.args[0])
        elif not _passes_on(node, parent):
            return
        node = parent


def _names_given(node: ast.AST, parent: ast.AST, parents: Mapping[ast.AST, ast.AST]) -> list[str]:
    """Return the names that the parent gives to the value of its child. An unknown name is ""."""
    match parent:
        case ast.Assign(targets=targets) if node is parent.value:
            return [_name_of(target) for target in targets if not _is_unpacked(target, node)]
        case ast.AnnAssign(target=target) if node is parent.value:
            return [_name_of(target)]
        case ast.Dict() if key := _keys_of(parent).get(node):
            return [key]
        case ast.keyword(arg=str(name)) if name != "default":
            return [name]
        case ast.Tuple(elts=items) if isinstance(outer := parents[parent], ast.Assign) and parent is outer.value:
            unpacked = [t.elts for t in outer.targets if isinstance(t, ast.Tuple) and _is_unpacked(t, parent)]
            return [
                _name_of(name) for names in unpacked for name, item in zip(names, items, strict=True) if item is node
            ]
        case ast.arguments():
            parameters = reversed([*parent.posonlyargs, *parent.args, *parent.kwonlyargs])
            defaults = reversed([*parent.defaults, *parent.kw_defaults])
            return [parameter.arg for parameter, default in zip(parameters, defaults, strict=False) if default is node]
    return []


@functools.lru_cache(maxsize=16)  # A table may have thousands of entries.
def _keys_of(table: ast.Dict) -> dict[ast.AST, str]:
    return {value: _name_of(key) for key, value in zip(table.keys, table.values, strict=True)}


def _is_unpacked(target: ast.AST, value: ast.AST) -> bool:
    return isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple) and len(target.elts) == len(value.elts)


def _is_fallback(node: ast.AST, parent: ast.AST) -> bool:
    return isinstance(parent, ast.Call) and _name_of(parent.func) in _LOOKUPS and parent.args[1:] == [node]


def _passes_on(node: ast.AST, parent: ast.AST) -> bool:
    """Report whether the parent's value merely contains that of its child."""
    match parent:
        case ast.Dict():
            return node in _keys_of(parent)
        case ast.BinOp(op=ast.Add()) | ast.keyword(arg=str()):
            return True
        case ast.Call(func=function) if isinstance(node, ast.keyword):
            return _name_of(function) in (*_RECORDS, *_LOOKUPS, "field")
    return isinstance(parent, _CONTAINERS) or _is_fallback(node, parent)


class _Program:
    """Finds the code that runs in the job, and follows values through it."""

    def __init__(self, trees: Iterable[_Tree], named: Collection[str]) -> None:
        self.mentions: dict[str, list[ast.AST]] = collections.defaultdict(list)  # in running code, by word
        self._named = named
        self._parents: dict[ast.AST, ast.AST] = {}
        self._running: set[ast.AST] = set()
        self._waiting: dict[str, list[tuple[ast.AST, str]]] = collections.defaultdict(list)  # by function name
        self._parameters: dict[str, list[str]] = {}  # of the program's own functions and classes
        pending: list[tuple[ast.AST, str]] = []  # Each node has the name of the class around it.
        for tree in trees:
            self._parents.update(tree.parents)
            pending.append((tree.root, ""))
        while pending:
            node, owner = pending.pop()
            if node not in self._running:
                self._running.add(node)
                pending += self._run(node, owner)

    def _run(self, node: ast.AST, owner: str) -> list[tuple[ast.AST, str]]:
        """Return the nodes that run because this one does."""
        children = list(ast.iter_child_nodes(node))
        if isinstance(node, ast.ClassDef):
            owner = node.name
            self._parameters[owner] = _parameters_of(node)
        elif isinstance(node, _FUNCTIONS) and not self._define(node, owner):
            children = [node.args, *node.decorator_list]
        elif isinstance(node, ast.If) and ast.unparse(node.test) == "__name__ == '__main__'":
            children = [*node.orelse]
        found = [(child, owner) for child in children]
        word = node.name if isinstance(node, ast.alias) and node.asname else _name_of(node)
        if word and not isinstance(getattr(node, "ctx", None), ast.Store):
            self.mentions[word].append(node)
            found += self._waiting.pop(word, ())
        return found

    def _define(self, node: ast.FunctionDef | ast.AsyncFunctionDef, owner: str) -> bool:
        """Report whether a function is known to run. Otherwise its body waits for its name."""
        is_constructor = node.name in ("__init__", "__new__", "__post_init__")
        self._parameters[node.name] = _parameters_of(node)
        words = (node.name, owner) if is_constructor else (node.name,)
        # Python calls special methods without their names, and "_" wraps the source of a nested function.
        if (node.name.endswith("_") and not is_constructor) or any(
            w in self._named or w in self.mentions for w in words
        ):
            return True
        for word in words:
            self._waiting[word] += [(statement, owner) for statement in node.body]
        return False

    def replaceable(self, literal: ast.AST) -> list[ast.AST]:
        """Return a literal and the f-strings that depend on it, or nothing if the job needs its value."""
        if any(isinstance(outer, ast.pattern) or _is_enum(outer) for outer in self._around(literal)):
            return []
        pending = [literal]
        seen: set[str] = set()
        for node in pending:
            names = self._destinations(node) if node in self._running else []
            if names is None or any(map(self._is_read_whole, names[1:])):
                return []
            for name in set(names[:1]) - seen:
                if name in self._named:
                    return []
                seen.add(name)
                pending += self._reads(name)
        return [literal, *(o for node in pending for o in self._around(node) if isinstance(o, ast.JoinedStr))]

    def _around(self, node: ast.AST) -> Iterator[ast.AST]:
        while node in self._parents:
            node = self._parents[node]
            yield node

    def _reads(self, name: str) -> Iterator[ast.AST]:
        for node in self.mentions.get(name, ()):
            parent = self._parents[node]
            if not isinstance(node, ast.Constant):
                yield node
            elif isinstance(parent, ast.Call) and _name_of(parent.func) in (*_LOOKUPS, "getattr", "pop"):
                yield parent

    def _destinations(self, node: ast.AST) -> list[str] | None:
        """Return the name that receives a value, and then those of its containers. Return None if the value is used."""
        names: list[str] = []
        while True:
            parent = self._parents[node]
            names += _names_given(node, parent, self._parents)
            if isinstance(parent, ast.Assign | ast.AnnAssign | ast.arguments):
                is_exported = isinstance(parent, ast.Assign) and "environ[" in ast.unparse(parent.targets[0])
                return names if names and all(names) and not is_exported else None
            if isinstance(parent, ast.If | ast.Assert) or isinstance(getattr(parent, "op", None), ast.Not):
                return names  # A placeholder is true, as its text is.
            if isinstance(parent, ast.Call) and _name_of(parent.func) in self._parameters and node is not parent.func:
                pairs = zip(self._parameters[_name_of(parent.func)], parent.args, strict=False)
                return names + [parameter for parameter, argument in pairs if argument is node] or None
            if not _passes_on(node, parent):
                return None
            node = parent

    def _is_read_whole(self, container: str) -> bool:
        """Report whether running code may use all entries of a container, as a loop over them does."""
        for node in self._reads(container):
            parent = self._parents[node]
            selects = isinstance(parent, ast.Subscript | ast.Attribute) and _name_of(parent) not in ENUMERATIONS
            if not selects and self._destinations(node) is None:
                if _consumes(parent) or not any(isinstance(outer, _FUNCTIONS) for outer in self._around(node)):
                    return True
        return False


def _consumes(parent: ast.AST) -> bool:
    """Report whether an expression uses all of the container in it, given that it selects no entry."""
    if isinstance(parent, ast.Call):
        return _name_of(parent.func) not in (*COPIES, *INSPECTIONS)
    return isinstance(parent, ast.Attribute | ast.keyword | ast.FormattedValue)


def _is_enum(node: ast.AST) -> bool:
    return isinstance(node, ast.ClassDef) and any(_name_of(base).endswith("Enum") for base in node.bases)


def _secret_comments(text: str) -> Iterator[tokenize.TokenInfo]:
    def is_secret(comment: str) -> bool:
        data = comment.encode(errors="replace")
        return any(formatted_in(data)) or bool(setting_in(data))

    if not any(map(is_secret, re.findall("#.*", text))):  # The tokenizer is slow.
        return
    try:
        tokens = list(tokenize.generate_tokens(io.StringIO(text).readline))
    except (tokenize.TokenError, SyntaxError):
        return
    yield from (token for token in tokens if token.type == tokenize.COMMENT and is_secret(token.string))


def _rewrite(tree: _Tree, replacements: Mapping[ast.AST, str]) -> str:
    """Replace expressions with calls, which lack their closing parenthesis. All lines keep their numbers."""
    texts = tree.text.split("\n")
    for comment in tree.secret_comments:
        row, column = comment.start
        texts[row - 1] = texts[row - 1][:column]
    lines = [text.encode() for text in texts]  # The columns of nodes count bytes.
    outermost: list[ast.expr] = []
    pending: list[ast.AST] = [tree.root]
    for found in pending:
        if found in replacements and isinstance(found, ast.expr):
            outermost.append(found)
        else:
            pending += ast.iter_child_nodes(found)
    for node in sorted(outermost, key=lambda node: (node.lineno, node.col_offset), reverse=True):
        first = node.lineno - 1
        last = (node.end_lineno or node.lineno) - 1
        call = f"({replacements[node]}".encode() + b"\n" * (last - first) + b"))"
        lines[first : last + 1] = (lines[first][: node.col_offset] + call + lines[last][node.end_col_offset :]).split(
            b"\n"
        )
    return b"\n".join(lines).decode()
