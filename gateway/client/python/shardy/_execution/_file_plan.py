"""Chooses the files that travel with the calls of one function.

A call gets all that it has requested. Everything else is a guess, which saves a request if it is right and never affects a
result. The guesses follow rules that are derived from earlier requests, and a rule is dropped while it is mostly wrong.
"""

import bisect
import collections
import contextlib
import itertools
import os
import stat
import threading
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from .._errors import TransferError
from .._job._file_protocol import CONTENT, LISTING, STATUS, Entry, Need, absolute, ancestors, root_of
from .._values._codec import decode
from ._declared import Declared, Item, check, located
from ._path_patterns import Pattern, derive, fill, is_constant, whole, words_of

MAX_CALL_BYTES = 1000 << 20  # Every worker accepts 1 GiB of shared data, which includes the code.
# A job holds its files twice. Guesses stop at this total, so that they never need more memory than any deployment allows.
GUESSED_CALL_BYTES = 160 << 20
SMALL_GUESSES_BYTES = 1 << 20  # for a call whose requests exceed that total
MAX_GUESSED_BYTES = 32 << 20  # for one call
MAX_COMMON_BYTES = 32 << 20
CHUNK_BYTES = 8 << 20  # A call's further files are shared data.
SMALL_COMMON_BYTES = 4 << 10  # Repeating so much in every chunk is cheaper than starting another pipeline.
ENTRY_BYTES = 128  # in a chunk, beside the path
MAX_PATHS = 1 << 14  # for one call
MAX_ROUNDS = 64
MAX_RULES = 4096
FIRST_ASKERS = 8  # The requests of so many calls become rules at once.
GUESSED_OUTPUTS = 16


class Rule(NamedTuple):
    pattern: Pattern
    need: int
    suffix: str | None = None  # If it is set, the rule covers such files anywhere below the path.


class Wishes:
    """One call's needs. The planner's lock guards the fields."""

    def __init__(self, arguments: object, argument_bytes: int) -> None:
        self.submitted = time.monotonic()
        self.words = words_of(arguments)
        self.space = max(CHUNK_BYTES - argument_bytes, 0)
        self.needed: dict[Need, None] = {}
        self.guessed: dict[Need, Rule | None] = {}  # for the latest attempt
        self.requests: list[Need] = []  # the first of each attempt


class Plan(NamedTuple):
    own: list[Item]
    shared: frozenset[Item]
    size: int  # of own


def _bytes(items: Iterable[Item]) -> int:
    return sum(item.size for item in items)


def _suffix(path: str) -> str:
    return os.path.splitext(path)[1]


class Planner:
    """It is safe for concurrent use. Its methods wait for the file system, so callers MUST NOT hold the scheduler's lock."""

    def __init__(self, declared: Declared, cwd: str) -> None:
        self._declared = declared
        self._cwd = cwd
        self._lock = threading.Lock()  # It guards the fields below.
        self._rules = dict.fromkeys(Rule((path,), STATUS) for path in declared.outputs[:GUESSED_OUTPUTS])
        self._scores = collections.Counter[Rule]()  # right guesses and requests, less wrong guesses
        self._askers = 0
        self._first: Wishes | None = None
        self._common: dict[Need, None] = {}
        # These fields last for one wave, so that it sees each file in one version.
        self._shared = frozenset[Item]()
        self._items: dict[tuple[Need, bool], Item | None] = {}
        self._children: dict[str, list[tuple[str, Entry]]] = {}  # sorted

    def plan_wave(self, calls: Sequence[Wishes], examples: Sequence[Wishes], limit: int) -> dict[Wishes | None, Plan]:
        """Return the plans of the first calls, as long as they have the same shared data and at most about limit bytes.

        The plan under None is for an empty batch, and has the files that imports may need.
        """
        with self._lock:
            self._begin_wave(examples)
            first = self._plan(calls[0])
            plans = {None: self._plan(Wishes((), 0)), calls[0]: first}
            for wishes in calls[1:]:
                plan = self._plan(wishes)
                if limit < 0 or (plan.shared is not first.shared and plan.shared != first.shared):
                    break
                plans[wishes] = plan
                limit -= plan.size
            return plans

    def _begin_wave(self, examples: Sequence[Wishes]) -> None:
        """Make the files that all examples need common to the function."""
        self._items.clear()
        self._children.clear()
        self._first = self._first or examples[0]
        common = {need: item for need in self._common if (item := self._look(need)) and item.size}
        first, *others = (self._gather(wishes)[0] for wishes in dict.fromkeys((*examples, self._first)))
        new = {need: item for need, item in first.items() if self._is_stable(item) and need not in common and all(need in o for o in others)}
        if others and SMALL_COMMON_BYTES < _bytes(new.values()) <= MAX_COMMON_BYTES:
            common |= new
        if _bytes(common.values()) > MAX_COMMON_BYTES:
            common = {}
        self._common = dict.fromkeys(common)
        self._shared = frozenset(common.values())

    def _is_stable(self, item: Item) -> bool:
        """Report whether an item has a body that can be common. The listing of an output changes with every call."""
        return bool(item.real or (item.listing and not root_of(item.path, self._declared.writable)))

    def _plan(self, wishes: Wishes) -> Plan:
        items, wishes.guessed = self._gather(wishes)
        own = sorted(set(items.values()) - self._shared, key=lambda item: (item.size, item.path))
        size = _bytes(own)
        large = []
        while size > wishes.space:
            large.append(own.pop())
            size -= large[-1].size
        size += sum(len(item.path) + ENTRY_BYTES for item in own)
        return Plan(own, self._shared.union(large) if large else self._shared, size)

    def _gather(self, wishes: Wishes) -> tuple[dict[Need, Item], dict[Need, Rule | None]]:
        """Return the items for a call, and the guesses among them."""
        named = self._named(wishes)
        items = {need: item for need in wishes.needed if (item := self._look(need, need[0] in named))}
        guessed: dict[Need, Rule | None] = {}
        space = min(MAX_GUESSED_BYTES, GUESSED_CALL_BYTES - _bytes(items.values()))
        if space < 0:
            space = SMALL_GUESSES_BYTES
        for need, rule in itertools.islice(self._guesses(wishes), MAX_PATHS):
            if need in items or not (item := self._look(need, need[0] in named)):
                continue
            # The first large file is allowed, because otherwise every call would have to request its own.
            if item.size <= space or (space >= 0 and rule and _bytes(items.values()) + item.size <= GUESSED_CALL_BYTES):
                space -= item.size
                items[need] = item
                guessed[need] = rule
        return items, guessed

    def _named(self, wishes: Wishes) -> set[str]:
        return {located(self._cwd, word) for words in wishes.words.values() for word in words}

    def _look(self, need: Need, named: bool = False) -> Item | None:
        if (need, named) not in self._items:
            self._items[need, named] = None
            with contextlib.suppress(TransferError):
                self._items[need, named] = self._declared.look(*need, named)
        return self._items[need, named]

    def _guesses(self, wishes: Wishes) -> Iterator[tuple[Need, Rule | None]]:
        arguments = (Rule(whole(place), CONTENT) for place in wishes.words)
        for rule in (*(rule for rule in arguments if self._scores[rule] >= 0), *self._rules):
            for name in fill(rule.pattern, wishes.words):
                path = absolute(self._cwd, name)
                if root_of(path, self._declared.roots):
                    needs = [(path, rule.need)] if rule.suffix is None else self._below(path, rule.suffix, "")
                    yield from ((need, rule) for need in needs)
        yield from ((need, None) for need in self._neighbours(wishes))

    def _neighbours(self, wishes: Wishes) -> Iterable[Need]:
        """Guess the next files of a loop. Their number grows with each request, so that a long loop needs few."""
        if not wishes.requests:
            return ()
        path, need = wishes.requests[-1]
        root = {root_of(path, self._declared.roots)}
        alike = [other for other, kind in wishes.requests if kind == need and _suffix(other) == _suffix(path) and root_of(other, root)]
        if len(alike) < 3:
            return ()
        below = self._below(os.path.commonpath(alike), _suffix(path) if need == CONTENT else None, path)
        return itertools.islice((other for other in below if other not in wishes.needed), min(4 ** (len(alike) - 1), MAX_PATHS))

    def _below(self, directory: str, suffix: str | None, start: str) -> Iterator[Need]:
        """Yield the listings of a tree and its files with a suffix, in the order of their paths from start on."""
        item = self._look((directory, LISTING))
        if not item or not item.listing:
            return
        yield directory, LISTING
        if directory not in self._children:
            listed = decode(item.listing).items()
            self._children[directory] = sorted((os.path.join(directory, name), Entry(*entry)) for name, entry in listed if entry)
        children = self._children[directory]
        after = bisect.bisect(children, start, key=lambda child: child[0])
        for at in range(len(children)):
            path, entry = children[(max(after - 1, 0) + at) % len(children)]
            if stat.S_ISDIR(entry.mode) and not entry.link:
                yield from self._below(path, suffix, start)
            elif _suffix(path) == suffix:
                yield path, CONTENT

    def refusal(self, wishes: Wishes, requests: Sequence[Need]) -> str:
        """Say why a call cannot be sent again with the paths that it has requested, or return ""."""
        if len(wishes.requests) >= MAX_ROUNDS or len(wishes.needed) + len(requests) > MAX_PATHS:
            return "it needs too many files, or they keep changing: give each call fewer, and pass their paths as arguments"
        named = self._named(wishes)
        try:
            items = {need: self._declared.look(*need, need[0] in named) for need in (*requests, *wishes.needed)}
            for need in requests:
                check(items[need])
        except TransferError as error:
            return str(error)
        if (size := _bytes(items.values())) > MAX_CALL_BYTES:
            return f"its files have {size >> 20} MiB, and the limit is {MAX_CALL_BYTES >> 20}: divide them between more calls"
        return ""

    def learn(self, wishes: Wishes, requests: Sequence[Need], used: Collection[Need]) -> None:
        """Take an attempt into account. used is that of its whole batch."""
        with self._lock:
            self._askers += bool(requests and not wishes.requests)
            wishes.requests += requests[:1]
            for need, rule in wishes.guessed.items():
                if need in used:
                    wishes.needed[need] = None
                    self._score(rule or self._rule_for(need, wishes), 1)
                elif rule and not requests:  # An attempt with requests has not come to its end.
                    self._score(rule, -1)
            for need in requests:
                wishes.needed[need] = None
                self._score(self._rule_for(need, wishes), 1)
            if not requests:
                wishes.guessed = {}
                if wishes is not self._first:
                    wishes.needed = {}

    def _rule_for(self, need: Need, wishes: Wishes) -> Rule:
        path, kind = need
        fixed = len(root_of(path, self._declared.roots))
        pattern = derive(path, fixed, wishes.words)
        if kind != STATUS and isinstance(pattern[-1], str) and "/" in pattern[-1]:  # The name may come from a listing.
            for directory in reversed(list(ancestors(path))):
                if (directory, LISTING) in wishes.needed and not is_constant(tree := derive(directory, fixed, wishes.words)):
                    return Rule(tree, CONTENT, _suffix(path))
        return Rule(pattern, kind)

    def _score(self, rule: Rule, points: int) -> None:
        if len(self._scores) > 4 * MAX_RULES:
            self._scores = collections.Counter({kept: self._scores[kept] for kept in self._rules})
        self._scores[rule] += points
        # Files that only a few calls have in common must not be sent to all.
        threshold = 0 if self._askers <= FIRST_ASKERS else self._askers // 2 if is_constant(rule.pattern) else 2
        if self._scores[rule] < 0:
            self._rules.pop(rule, None)
        elif points > 0 and self._scores[rule] >= threshold and len(self._rules) < MAX_RULES:
            self._rules[rule] = None
