"""Decides what a module loses if one of its statements does not run, because it is not sent or a job cannot run it.

A statement's values all derive from the names in it. It therefore affects only the user's variables if those names, and
the statements that set or change them in turn, lead only to libraries without state.
"""

import ast
import builtins
import collections
import re
import sys
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field

from ._syntax import DEFINITIONS, FUNCTIONS, Node, around, in_main_block, name_of, origin_of, scope_of, statements_of, variables_of

MAX_SETTERS = 256  # The effect of a statement that depends on more is unknown, which bounds the time.

_STATELESS = re.compile(
    r"""(abc|base64|builtins|collections|dataclasses|datetime|decimal|enum|fractions|functools|hashlib|json|math|numpy|pathlib|re|types|typing)\.
    |os\.(path\.|getenv|environ|cpu_count) |pandas\.(DataFrame|Series|read_) |itertools\.(product|chain|combinations) |contextlib\.(suppress|contextmanager)
    |(logging|sys|warnings)\.(getLogger|root|debug|info|warn|error|exception|critical|exit|stderr)""",
    re.VERBOSE,
)
# Their members with these names use files, global settings, or variables that the statement does not name.
_OUTWARD = re.compile(
    r"""__(?!name__|file__|version__)\w+ |set(?!default$)\w+ |(add|remove)[A-Z]\w+ |(write|save|to_(?!list|dict|numpy))\w* |\w*(attr|link_to)
    |chmod|dump|eval|exec|getcontext|global_enum|globals|locals|memmap|mkdir|random|register|rename|rmdir|sample|tofile|touch|unlink|vars""",
    re.VERBOSE,
)
_MUTATORS = "add append appendleft clear copyto discard extend fill fill_diagonal insert pop popitem popleft put remove reverse setdefault sort update".split()
_ITERATORS = "chain combinations enumerate filter finditer glob iter iterdir map open product reversed zip".split()  # Reading one changes it.
_IMMUTABLE = "Path abspath dirname float int str".split()  # Their results cannot be changed.
_CALL = "()"  # It ends the path of a value that is called.
_WRAPPERS = frozenset("cache cached_property classmethod contextmanager dataclass lru_cache property staticmethod".split())


@dataclass
class Effect:
    variables: set[str] = field(default_factory=set)  # those whose objects the statement can reach, apart from constants
    changed: set[str] = field(default_factory=set)  # those that it visibly changes; "x." is a part of x, and "" any object
    has_library: bool = False
    is_unknown: bool = False

    def add_library(self, path: list[str]) -> None:
        self.has_library = True
        self.is_unknown |= not _STATELESS.match(".".join(path)) or any(map(_OUTWARD.fullmatch, path))


class Effects:
    """modules has the nodes of the user's modules by name. missing names the packages that are placeholders, and their exports."""

    def __init__(self, modules: Mapping[str, list[Node]], missing: Collection[str] = ()) -> None:
        self._missing = missing
        self._modules = {part for name in modules for part in name.split(".")}
        self._module_paths = {tuple(name.split(".")[at:]) for name in modules for at in range(name.count(".") + 1)}  # also relative ones
        self._parts: dict[Node, list[Node]] = {}  # by setter, those that can matter; a table has few
        self._tops = {name.partition(".")[0] for name in modules}
        self._setters = collections.defaultdict(list)  # by variable, in all modules
        for root, *nodes in modules.values():
            for node in statements_of(root):
                for name in () if isinstance(node, ast.If | ast.Import | ast.ImportFrom) or in_main_block(node) else variables_of(node):
                    self._setters[name].append(node)
            for node in nodes:
                for name in variables_of(node) if isinstance(node, ast.alias) else node.names if isinstance(node, ast.Global) else ():
                    self._setters[name].append(node)
                if (target := _changed(node)) and not scope_of(_root(target)) and not any(map(in_main_block, around(node))):
                    # A function may store anything that it receives, as it may in a variable that it declares global.
                    setter = ast.Global([]) if _function_of(node) else list(around(node))[-1]
                    if (isinstance(node, ast.Subscript) or name_of(node) in _MUTATORS) and sum(isinstance(part, ast.Name) for part in ast.walk(setter)) == 1:
                        continue  # It only adds constants, as thousands of lines of a table may.
                    for name in {name_of(target), name_of(_root(target)), getattr(node, "attr", "")} - {""}:
                        self._setters[name].append(setter)

    def of(self, statement: Node) -> Effect:
        effect = Effect()
        seen: set[Node] = set()  # paths and setters
        pending = list(self._evaluated(statement, calls=False))
        for node in pending:
            if isinstance(node, ast.Name) and (type(node.ctx) is ast.Load or type(vars(node)["parent"]) is ast.AugAssign) and not scope_of(node):
                path = tuple(_path(node))
                setters = set() if path in seen else set(self._resolve(list(path), effect, ())) - seen
                seen.update(setters, [path])
                if len(seen) > MAX_SETTERS:
                    return Effect(is_unknown=True)
                for setter in setters:
                    if setter not in self._parts:
                        parts = self._evaluated(setter, calls=True)
                        self._parts[setter] = [one for one in parts if type(one) is ast.Name or _is_outward(one) or _changed(one)]
                    pending += self._parts[setter]
            elif not self._is_missing(node):
                effect.is_unknown |= _is_outward(node)
            if effect.is_unknown:
                break
            if (target := _changed(node)) and not self._is_missing(target):
                if function := _function_of(node):
                    effect.changed.update(() if name_of(target) == "self" and function in ("__init__", "__post_init__") else [""])
                elif statement in around(node):
                    effect.changed.add(name_of(_root(target)) + ("" if isinstance(target, ast.Name) else "."))
        bases = map(name_of, getattr(statement, "bases", ()))
        effect.changed.update(effect.variables.intersection(bases))  # A base knows its subclasses.
        return effect

    def changes(self, root: Node) -> dict[tuple[int, bool], tuple[str, ...]]:
        """Return the objects that the statements of a module and of its classes change, as ImportPlan has them."""
        found: dict[tuple[int, bool], set[str]] = collections.defaultdict(set)
        for node in (*root.body, *(inner for one in root.body if isinstance(one, ast.ClassDef) for inner in one.body)):
            effect = self.of(node)
            found[node.lineno, isinstance(node, ast.ClassDef)].update([""] if effect.is_unknown else effect.changed)
        return {line: tuple(sorted(names)) for line, names in found.items() if names}

    def _resolve(self, path: list[str], effect: Effect, followed: tuple[Node, ...]) -> Iterator[Node]:
        """Yield the statements that determine a value such as a.b.c. followed has the imports that have led to it."""
        if self._is_missing(ast.Name(path[0])):
            return
        setters = [one for one in self._setters[path[0]] if one not in followed]
        if followed and path[0] in self._modules and path[1:] not in ([], [_CALL]):
            yield from self._resolve(path[1:], effect, followed)
        elif not setters or hasattr(builtins, path[0]):  # The setters may be in other modules, where they hide nothing.
            effect.is_unknown |= bool((followed and not setters) or _OUTWARD.fullmatch(path[0]))
        for star in (one for one in self._setters["*"] if isinstance(one, ast.alias)):
            library = origin_of(star)[:-1]
            if not self._is_own(star) and library[0] not in self._missing and _may_export(".".join(library), path[0]):
                effect.add_library(library + path)
        for setter in {(*origin_of(one), self._is_own(one)) if isinstance(one, ast.alias) else one: one for one in setters}.values():
            value = getattr(setter, "value", None)
            if not isinstance(setter, ast.alias):
                effect.variables.update(() if self._is_constant(setter, path) and path[0] in variables_of(setter) else path[:1])
                effect.is_unknown |= isinstance(value, ast.GeneratorExp) or name_of(value) in _ITERATORS
                yield setter
            elif self._is_own(setter):
                effect.is_unknown |= (*origin_of(setter), *path[1:]) in self._module_paths
                aliases = (one for one in setters if isinstance(one, ast.alias))
                yield from self._resolve(origin_of(setter) + path[1:], effect, (*followed, *aliases))
            else:
                effect.add_library(origin_of(setter) + path[1:])

    def _is_constant(self, node: Node, path: list[str]) -> bool:
        """Report whether the use of a path cannot change the value of a setter or an expression."""
        match node:
            case ast.FunctionDef(decorator_list=[], args=args):  # The variables in its body are followed separately.
                return path[1:] == [_CALL] and all(isinstance(one, ast.Constant | None) for one in (*args.defaults, *args.kw_defaults))
            case ast.Assign() | ast.AnnAssign() | ast.AugAssign() | ast.Attribute(attr="parent" | "resolve"):
                return self._is_constant(node.value, path)
            case ast.Call():
                return self._is_standard(node, _IMMUTABLE) or self._is_constant(node.func, path)
            case ast.BinOp(op=ast.Div(), right=ast.Constant(value=str())):
                return True
        return isinstance(node, ast.Constant)

    def _is_standard(self, node: Node, names: Collection[str]) -> bool:
        """Report whether a node has one of the names, and the user has given that name no other meaning."""
        name = name_of(node)
        return name in names and all(isinstance(one, ast.alias) and one.name == name for one in self._setters[name])

    def _is_own(self, alias: Node) -> bool:
        return bool(getattr(alias.parent, "level", 0)) or origin_of(alias)[0] in self._tops

    def _is_missing(self, node: Node) -> bool:
        name = getattr(_root(node), "id", "")
        setters = self._setters[name]
        origins = {origin_of(one)[0] for one in setters if isinstance(one, ast.alias) and not self._is_own(one)} if setters else {name}
        return bool(name and origins) and origins.issubset(self._missing)

    def _evaluated(self, statement: Node, calls: bool) -> Iterator[Node]:
        """Yield the parts of a statement that run with it. With calls, so do the bodies of its functions."""
        pending = [statement]
        is_foreign = any(map(self._is_missing, getattr(statement, "bases", ())))  # A job can make no instance of this class.
        for node in pending:
            if isinstance(node, ast.Constant):
                continue
            yield node
            if isinstance(node, DEFINITIONS):  # A decorator, a base or the class's own body may call a function at once.
                calls |= not all(self._is_standard(one, _WRAPPERS) or self._is_missing(one) for one in node.decorator_list)
            if isinstance(node, ast.ClassDef) and not is_foreign:
                calls |= bool(node.bases or node.keywords) or any(type(p) is ast.Call for one in node.body for p in self._evaluated(one, calls))
            is_deferred = isinstance(node, FUNCTIONS) and (not calls or (is_foreign and node.name != "__init__"))
            skipped = "", "annotation", "returns", "body" if is_deferred else ""
            pending += (child for child in ast.iter_child_nodes(node) if getattr(child, "field", "") not in skipped)


def _may_export(library: str, name: str) -> bool:
    return library not in sys.modules or name in getattr(sys.modules[library], "__all__", vars(sys.modules[library]))


def _is_outward(node: Node) -> bool:
    if isinstance(node, ast.Attribute):
        return bool(_OUTWARD.fullmatch(node.attr)) and name_of(node.value) not in ("self", "super")
    if isinstance(node, ast.Call) and name_of(node) == "open":
        return any(isinstance(part, ast.Constant) and re.fullmatch(r"[rbt]*[wax+][bt+]*", name_of(part)) for part in ast.walk(node))
    return isinstance(node, ast.Global | ast.Nonlocal | ast.Delete | ast.Yield | ast.YieldFrom | ast.alias)


def _changed(node: Node) -> Node:
    match node:
        case ast.Attribute(ctx=ast.Store()) | ast.Subscript(ctx=ast.Store()) | ast.keyword(arg="out" | "inplace"):
            return node.value
        case ast.Attribute() if node.attr in _MUTATORS:
            return node.value
    return node.target if isinstance(node, ast.AugAssign) else None


def _function_of(node: Node) -> str:
    return next((getattr(one, "name", "<lambda>") for one in around(node) if isinstance(one, (*FUNCTIONS, ast.Lambda))), "")


def _root(node: Node) -> Node:
    """Return the beginning of an expression such as a.b[0]()."""
    while isinstance(node, ast.Attribute | ast.Subscript | ast.Call):
        node = node.func if isinstance(node, ast.Call) else node.value
    return node


def _path(node: Node) -> list[str]:
    """Return a name and the attributes that are read from it."""
    if node.field == "func":
        return [name_of(node), _CALL]
    return [name_of(node), *(_path(node.parent) if isinstance(node.parent, ast.Attribute) else ())]
