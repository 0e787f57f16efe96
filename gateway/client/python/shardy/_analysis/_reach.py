"""Removes from the user's modules the top-level statements that a call cannot reach.

A statement is reached if reached code has the name of a variable that it may set or change, or if it may have any other
effect. Names are compared without their modules, which errs towards sending. The variables of a removed statement become
placeholders, with which _job._omitted fails the call if a use was missed.

Besides names, there are the words "*m" for all variables of the module m, and "*" for those of all modules.
"""

import ast
import collections
import functools
import re
from collections.abc import Collection, Iterable, Iterator, Mapping

from .._job._omitted import OMITTED
from ._effects import Effects
from ._packages import module_name
from ._syntax import DEFINITIONS, Node, Texts, comments_in, in_main_block, name_of, nodes_of, origin_of, rewrite, scope_of, statements_of, variables_of

_ANY_MODULE = """* __globals__ __import__ f_globals f_locals getmodule getsource getsourcelines import_module linecache
modules pkgutil pydoc runpy spec_from_file_location""".split()
# With these, code can obtain a definition that it does not name: from data, or from the definition's base.
_FINDERS = ("__subclasses__", "allow_pickle", "cloudpickle", "dill", "joblib", "pickle", "read_pickle", "shelve")
_READS_ITSELF = re.compile(r"open\(__file__|__file__\)\.(read|open)")


def reach(roots: Iterable[Node], words: Iterable[str], conditions: Mapping[Node, Collection[str]]) -> set[Node]:
    """Return the reached nodes and words. A node with a condition needs both its parent and one of those words."""
    reached: set[Node] = set()
    waiting = collections.defaultdict(list)
    pending = [*words, *roots]
    for item in pending:
        if item in reached:
            continue
        if item in conditions and reached.isdisjoint(conditions[item]):
            for word in conditions[item]:
                waiting[word].append(item)
            continue
        reached.add(item)
        pending += waiting.pop(item, ()) if type(item) is str else (*_words(item), *ast.iter_child_nodes(item))
    return reached


def _words(node: Node) -> Iterator[str]:
    yield from getattr(node, "exposes", ())
    match node:
        case ast.Attribute(value=ast.Name(id="sys"), attr="modules") if vars(node)["field"] == "comparators":
            pass  # A test for a name gives no access to a module.
        case ast.Name(id=name) | ast.Attribute(attr=name) | ast.keyword(arg="allow_pickle" as name):
            yield "" if scope_of(node) else name
        case ast.alias():
            yield from origin_of(node)
        case ast.Constant(value=str(text)) if not isinstance(vars(node)["parent"], ast.Expr):
            is_prose = re.search(r"\w \w", text) and "import " not in text
            yield from {text.lstrip("*"), *re.findall(r"[@.](\w+)" if is_prose else r"\w+", text)}.difference(_ANY_MODULE)


@functools.lru_cache(maxsize=64)  # The user's code is examined at every submission.
def prune(sources: Texts, words: frozenset[str], files: frozenset[str], loaded: frozenset[str]) -> Texts:
    """Return the sources without the unreached parts of the given files. loaded has those that the client has imported."""
    texts = dict(sources)
    trees = [(label, nodes_of(text)) for label, text in sources]
    effects = Effects({module_name(label): nodes for label, nodes in trees if label.endswith(".py")})
    conditions: dict[Node, Collection[str]] = {}
    roots = [nodes[0] for _, nodes in trees]
    for label, (root, *nodes) in trees:
        whole = _whole(label)
        aliases = [node for node in nodes if isinstance(node, ast.alias)]
        imports = {name for alias in aliases for name in variables_of(alias)}
        for alias in aliases:
            if label in files or not label.endswith(".py"):  # A listed module counts as using all that it imports.
                conditions[alias] = *variables_of(alias), *whole
            if alias.asname:  # After "import settings as cfg", any module may expose settings as cfg.
                link: Node = ast.Pass()
                link.exposes = [f"*{origin_of(alias)[-1]}"]
                conditions[link] = [f"*{alias.asname}"]
                roots.append(link)
        root.exposes = whole[-1:] if _READS_ITSELF.search(texts[label]) else ()
        for node in nodes:
            node.exposes = _exposed(node, whole[-1], imports)
        for node in statements_of(root) if label in files else ():
            if (names := _condition(node, effects, label in loaded)) is not None:
                conditions[node] = *names, *whole
    reached = reach(roots, words, conditions)
    for label, nodes in trees:
        if label in files and reached.isdisjoint(_whole(label)):
            calls = {node: _placeholders(node) for node in statements_of(nodes[0]) if node not in reached}
            texts[label] = rewrite(texts[label], calls, comments_in(texts[label]))
    return tuple((label, texts[label] if label in files else text) for label, text in sources)


def _whole(file: str) -> list[str]:
    """Return the words that reach all of a file. Its own is the last."""
    return [*_ANY_MODULE, *(f"*{part}" for part in module_name(file).split("."))]


def _placeholders(statement: Node) -> str:
    names = () if in_main_block(statement) else variables_of(statement)
    return "; ".join(f"{name} = {OMITTED}({name!r})" for name in names) or "()"


def _exposed(node: Node, own: str, imports: Collection[str]) -> Collection[str]:
    """Return the words for the modules whose variables a node makes accessible without their names."""
    name = name_of(node)
    parent = node.parent
    if getattr(node, "id", "") in ("eval", "exec"):
        return ["*"]
    if getattr(node, "id", "") == "__annotations__":
        return [own]
    call = parent if node.field == "func" else node
    if name == "query" and isinstance(call, ast.Call) and call.args and isinstance(call.args[0], ast.Constant):
        return ()  # The variables that pandas reads are among the literal's words.
    if name in ("globals", "locals", "query", "eval") or (name in ("dir", "vars") and getattr(node, "args", None) == []):
        return () if isinstance(node, ast.Constant | ast.Subscript) or scope_of(node) else [own]
    if name == "__name__" and isinstance(parent, ast.Call) and name_of(parent) != "getLogger" and isinstance(node, ast.Name):
        return [own]
    if getattr(node, "name", "") == "*":
        return [f"*{part}" for part in origin_of(node)[-2:-1]] or ["*"]
    is_selected = isinstance(parent, ast.Attribute) and parent.attr not in ("__dict__", "__getattribute__")
    if node.field == "args" and name_of(parent) in ("getattr", "hasattr"):
        is_selected = any(isinstance(key, ast.Constant) for key in parent.args[1:2])
    if is_selected or node.field == "func":
        return ()
    while isinstance(node, ast.Attribute):
        node = node.value
    is_imported = isinstance(node, ast.Name) and (node.id in imports or "*" in imports) and not scope_of(node)
    return [f"*{name}"] if is_imported else ()


def _condition(statement: Node, effects: Effects, is_loaded: bool) -> Collection[str] | None:
    """Return the words that reach a statement, or None if it must run in any case."""
    if in_main_block(statement):
        return ()
    match statement:  # No placeholder can stand for a docstring, an elif, or a value that is recognised by its identity.
        case ast.Expr(value=ast.Constant(), index=0) | ast.If(field="orelse"):  # type: ignore[misc]
            return None
        case ast.Assign(value=ast.Constant(value=None | True | False)) | ast.AnnAssign(value=None | ast.Constant(value=None | True | False)):
            return None
    # Unless the client has imported the module, a computation may also have the effect that the import fails.
    if not (is_loaded or isinstance(statement, ast.FunctionDef) or all(map(_cannot_fail, ast.walk(statement)))):
        return None
    effect = effects.of(statement)
    names = effect.variables.union(variables_of(statement))
    # The changed object may be a library's, as os.environ is. Python itself reads variables such as __all__.
    if effect.is_unknown or (effect.changed and effect.has_library) or any(name[:2] == "__" for name in names):
        return None
    return names.union(_FINDERS if isinstance(statement, DEFINITIONS) else ())


def _cannot_fail(node: Node) -> bool:
    return name_of(node) in ("dict", "get", "getenv") or not isinstance(node, ast.Call | ast.Subscript | ast.BinOp | ast.Raise | ast.Assert)
