"""Returns SymPy's expressions as trees of tuples. This module runs in the client and in the jobs that have SymPy.

SymPy's constructors evaluate strings as code, and simplify at any cost. The client therefore calls them only for
atoms, with checked parts, and assembles the other nodes from their arguments. It has the same version as the job.
"""

import re
import sys
from collections import Counter
from typing import Any

from . import _layout
from ._compounds import MAX_FACTOR_BITS

MAX_COLLISIONS = 64
MAX_FLOAT_BITS = 1 << 21
MAX_DIMENSION = 1 << 12

_MODULES = re.compile(r"sympy\.(concrete|core|functions|geometry|integrals|logic|polys\.rootoftools|series|sets)\b")
_ATTRIBUTES = ("_args", "_args_set", "_argset", "_expr", "auto", "fun", "index", "is_commutative", "nargs", "poly")
_CONTAINERS: dict[str, type] = {kind.__name__: kind for kind in (tuple, set, frozenset)}
_MATRICES = ("MutableDenseMatrix", "ImmutableDenseMatrix", "MutableSparseMatrix", "ImmutableSparseMatrix")
# lambdify writes these names into code, so a symbol must not contain a call, and a function must not be eval.
_SYMBOL = re.compile(r"[\w\\{}^,+-]{1,64}")
_FUNCTION = re.compile(r"([^\W\d_]|alpha|omega|phi|psi|rho|theta)(_?\d{1,9}|_\w)?")


def split(value: Any) -> Any:
    """Return the tree of a value, or raise ValueError."""
    sympy = sys.modules["sympy"]
    cls = type(value)
    if value is None or cls in (bool, int):
        return value
    if cls in _CONTAINERS.values():
        return cls.__name__, *map(split, value)
    if cls.__name__ in _MATRICES:
        return "matrix", cls.__name__, int(value.rows), int(value.cols), *map(split, value)
    if type(cls) is sympy.core.singleton.Singleton:
        return "constant", cls.__module__, cls.__name__
    if cls in (sympy.Integer, sympy.Rational):
        return "rational", int(value.p), int(value.q)
    if cls is sympy.Float:
        return "float", *map(int, value._mpf_[:3]), value._prec
    if cls in (sympy.Symbol, sympy.Dummy):
        facts = getattr(value, "_assumptions_orig", value.assumptions0)
        return "symbol", value.name, getattr(value, "dummy_index", None), tuple(facts.items())
    if cls in (sympy.Poly, sympy.PurePoly) and value.is_univariate and str(value.domain) in ("ZZ", "QQ"):
        return "polynomial", cls.__name__, str(value.domain), *map(split, (value.gen, *value.all_coeffs()))
    attributes = _layout.attributes_of(value)
    pairs = tuple((name, split(attributes[name])) for name in _ATTRIBUTES if name in attributes)
    if isinstance(value, sympy.core.function.AppliedUndef):
        return "undefined", cls.__name__, tuple(cls._kwargs.items()), *pairs
    others = [name for name in attributes if name not in (*_ATTRIBUTES, "_assumptions", "_mhash")]
    if others or not isinstance(value, sympy.Basic) or not _MODULES.match(cls.__module__):
        raise ValueError(f"it contains SymPy's {cls.__name__}; return an ordinary expression, or its text")
    return "node", cls.__module__, cls.__name__, *pairs


def build(tree: Any) -> Any:
    """Return the value of a hostile tree. The decoder bounds the depth of tuples, and never shares them."""
    sympy = sys.modules["sympy"]
    if tree is None or type(tree) in (bool, int):
        return tree
    match _only(tuple, tree)[0]:
        case "tuple" | "set" | "frozenset" as kind, *items:
            members = _only(sympy.Basic, *map(build, items))
            if kind != "tuple" and max(Counter(map(hash, members)).values(), default=0) > MAX_COLLISIONS:
                raise ValueError("too many members have the same hash")
            return _CONTAINERS[kind](members)
        case "matrix", name, int(rows), int(columns), *items if name in _MATRICES:
            if rows * columns != len(items) or not 0 <= rows + columns <= len(items) + MAX_DIMENSION:
                raise ValueError("the matrix has the wrong size")
            return getattr(sympy, name)(rows, columns, list(_only(sympy.Expr, *map(build, items))))
        case "polynomial", "Poly" | "PurePoly" as name, "ZZ" | "QQ" as domain, variable, *items:
            terms = list(_only(sympy.Rational, *map(build, items)))
            return getattr(sympy, name).from_list(terms, *_only(sympy.Symbol, build(variable)), domain=domain)
        case "undefined", str(name), tuple(facts), *pairs:
            return _assemble(sympy.Function(_name(_FUNCTION, name), **_facts(facts)), pairs)
        case "node", str(module), str(name), *pairs:
            return _assemble(_find(module, name), pairs)
    return _build_atom(sympy, tree)


def _build_atom(sympy: Any, tree: Any) -> Any:
    match tree:
        case "constant", str(module), str(name) if type(_find(module, name)) is sympy.core.singleton.Singleton:
            return getattr(sympy.S, name)
        case "rational", int(p), int(q) if 0 < q and q.bit_length() <= MAX_FACTOR_BITS:
            return sympy.Rational(p, q)
        case "float", 0 | 1 as sign, int(mantissa), int(exponent), int(bits) if bits > 0:
            if max(bits, abs(exponent)) > MAX_FLOAT_BITS:
                raise ValueError("a number is too large or too precise")
            parts = sys.modules["mpmath.libmp"].from_man_exp(-mantissa if sign else mantissa, exponent)
            return sympy.Float._new(parts, bits, zero=False)
        case "symbol", str(name), None, tuple(facts):
            return sympy.Symbol(_name(_SYMBOL, name), **_facts(facts))
        case "symbol", str(name), int(index), tuple(facts):
            return sympy.Dummy(_name(_SYMBOL, name), index, **_facts(facts))
    raise ValueError("a node is malformed or too large")


def _assemble(cls: Any, pairs: list[Any]) -> Any:
    sympy = sys.modules["sympy"]
    if issubclass(cls, sympy.Atom) or type(cls) is sympy.core.singleton.Singleton:
        raise ValueError("an atom has arguments")
    node = sympy.Basic.__new__(cls)
    for name, tree in _only(tuple, *pairs):
        if name not in _ATTRIBUTES:
            raise ValueError("a node has an unknown attribute")
        _layout.set_attribute(node, name, build(tree))
    return node


def _find(module: str, name: str) -> Any:
    cls = vars(sys.modules[module]).get(name) if _MODULES.match(module) and module in sys.modules else None
    if not (isinstance(cls, type) and issubclass(cls, sys.modules["sympy"].Basic) and cls.__module__ == module):
        raise ValueError(f"{module}.{name} is not a class of expressions that the client has imported")
    return cls


def _name(pattern: re.Pattern[str], name: str) -> str:
    if not pattern.fullmatch(name):
        raise ValueError(f"the name {name[:64]} could be taken for code; use a letter and an index")
    return name


def _facts(pairs: tuple[Any, ...]) -> dict[str, bool | None]:
    known = sys.modules["sympy.core.assumptions"]._assume_defined
    if not all(type(name) is str and name in known and type(value) in (bool, type(None)) for name, value in pairs):
        raise ValueError("a symbol has an unknown assumption")
    return dict(pairs)


def _only(kind: type, *values: Any) -> tuple[Any, ...]:
    if not all(isinstance(value, kind) for value in values):
        raise ValueError(f"a part is not a {kind.__name__}")
    return values
