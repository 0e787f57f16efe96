"""A job that prints, as JSON, the depth that each kind of recursion reaches. It fails unless RecursionError ends each of them."""

import ast
import copy
import functools
import itertools
import json
import marshal
import pickle
import re
import sys
import types
from collections.abc import Callable, Generator, Iterator
from typing import Any
from xml.etree import ElementTree

LIMIT = 4096  # Every case must fail at this depth.


def nest(wrap: Callable[[Any], Any], depth: int, value: Any = None) -> Any:
    for _ in range(depth):
        value = wrap(value)
    return value


def lists(depth: int) -> Any:
    return nest(lambda inner: [inner], depth)


def plain(depth: int) -> int:
    return depth and plain(depth - 1)


def memoised(maxsize: int | None, depth: int) -> int:
    @functools.lru_cache(maxsize)
    def descend(n: int) -> int:
        return n and descend(n - 1)

    return descend(depth)


def generator(depth: int) -> Iterator[int]:
    if depth:
        yield from generator(depth - 1)
    yield depth


def summed(depth: int) -> int:
    return depth and sum(summed(depth - 1) for _ in range(1))


def sorted_by_key(depth: int) -> int:
    return depth and sorted([depth - 1], key=sorted_by_key)[0]


def substituted(depth: int) -> str:
    return re.sub("a", lambda _: substituted(depth - 1), "a") if depth else ""


class Chain:
    def __init__(self, depth: int) -> None:
        self.depth = depth

    def __getattr__(self, name: str) -> Any:
        return self.depth and getattr(Chain(self.depth - 1), name)

    def __repr__(self) -> str:
        return repr(Chain(self.depth - 1)) if self.depth else ""

    @property
    def last(self) -> int:
        return self.depth and Chain(self.depth - 1).last


def delegate(inner: Any) -> Generator[None]:
    yield
    yield from inner


def throw_through_generators(depth: int) -> None:
    outer: Any = itertools.repeat(None)
    for _ in range(depth):
        outer = delegate(outer)
        next(outer)
        next(outer)
    try:
        outer.throw(KeyError())
    except KeyError:
        pass


def parent_element(child: ElementTree.Element) -> ElementTree.Element:
    element = ElementTree.Element("a")
    element.append(child)
    return element


def negated(operand: ast.expr) -> ast.expr:
    return ast.UnaryOp(ast.USub(), operand, lineno=1, col_offset=0)


CASES: dict[str, Callable[[int], object]] = {
    "plain": plain,
    "cache": lambda n: memoised(None, n),
    "lru_cache": lambda n: memoised(128, n),
    "yield from": lambda n: next(generator(n)),
    "generator expression": summed,
    "generator throw": throw_through_generators,
    "sorted key": sorted_by_key,
    "re.sub callback": substituted,
    "__getattr__": lambda n: Chain(n).missing,
    "__repr__": lambda n: repr(Chain(n)),
    "property": lambda n: Chain(n).last,
    "repr": lambda n: repr(lists(n)),
    "compare": lambda n: lists(n) == lists(n),
    "hash": lambda n: hash(nest(lambda inner: (inner,), n)),
    "deepcopy": lambda n: copy.deepcopy(lists(n)),
    "deepcopy XML": lambda n: copy.deepcopy(nest(parent_element, n, ElementTree.Element("a"))),
    "json.dumps": lambda n: json.dumps(lists(n)),
    "json.loads": lambda n: json.loads("[" * n + "]" * n),
    "pickle": lambda n: pickle.loads(pickle.dumps(lists(n))),
    "marshal.dumps": lambda n: marshal.dumps(lists(n)),
    "marshal.loads": lambda n: marshal.loads(b")\x01" * n + b"N"),
    "map": lambda n: list(nest(lambda inner: map(abs, inner), n, [1])),
    "chain": lambda n: list(nest(itertools.chain, n, [1])),
    "bound method": lambda n: nest(lambda inner: types.MethodType(inner, 1), n, lambda *_: 0)(),
    "re.compile": lambda n: re.compile("(" * n + ")" * n),
    "compile brackets": lambda n: compile("[" * min(n, 199) + "]" * min(n, 199), "", "eval"),
    "compile sum": lambda n: compile("x" + "+x" * n, "", "eval"),
    "compile elif": lambda n: compile("if x: pass\n" + "elif x: pass\n" * n, "", "exec"),
    "compile calls": lambda n: compile("x" + ".f()" * n, "", "eval"),
    "compile tree": lambda n: compile(ast.Expression(nest(negated, n, ast.Constant(1, lineno=1, col_offset=0))), "", "eval"),
    "ast.parse": lambda n: ast.parse("x" + "+x" * n),
}


def succeeds(name: str, depth: int) -> bool:
    try:
        CASES[name](depth)
    except RecursionError:
        return False
    except ValueError:
        if name.startswith("marshal"):  # marshal reports its limit as ValueError.
            return False
        raise
    return True


def deepest(name: str) -> int:
    if succeeds(name, LIMIT):
        sys.exit(f"{name} did not reach a limit")
    low, high = 0, LIMIT
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if succeeds(name, middle) else (low, middle)
    return low


if __name__ == "__main__":
    json.dump({name: deepest(name) for name in sys.argv[1:] or CASES}, sys.stdout)
