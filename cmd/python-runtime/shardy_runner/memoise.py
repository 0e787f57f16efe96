"""The implementation of functools.lru_cache and functools.cache in a job.

CPython's is written in C. It enters the interpreter again for each level of a memoised recursion, which exhausts the budget of
nested WebAssembly calls after about 110 levels. A call from one Python function to another uses none of that budget. The version
in Python that functools has as a fallback is much slower than this one, and halves the recursion limit.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Any

from _shardy import add_recursion_allowance

_MISSING = object()
_KEYWORDS = object()  # This separates positional from keyword arguments in a key.


def _general_key(args: tuple[Any, ...], kwargs: dict[str, Any], typed: bool) -> tuple[Any, ...]:
    key = (*args, _KEYWORDS, *kwargs.items()) if kwargs else args
    return (*key, *map(type, args), *map(type, kwargs.values())) if typed else key


def lru_cache_wrapper(function: Callable[..., Any], maxsize: int | None, typed: bool, info_type: Callable[..., Any]) -> Callable[..., Any]:
    """Replace functools._lru_cache_wrapper, with the same keys, evictions and statistics."""
    recent: OrderedDict[Any, Any] = OrderedDict()
    cache = {} if maxsize is None else recent
    hits = misses = 0

    def wrapper(*args: Any, **kwargs: Any) -> Any:
        nonlocal hits, misses
        key: Any = args
        if kwargs or typed:
            key = _general_key(args, kwargs, typed)
        elif len(args) == 1 and (type(args[0]) is int or type(args[0]) is str):
            key = args[0]
        if maxsize != 0 and (result := cache.get(key, _MISSING)) is not _MISSING:
            hits += 1
            if maxsize:
                recent.move_to_end(key)
            return result

        misses += 1
        # As in CPython, the wrapper neither counts towards the recursion limit nor appears in tracebacks.
        add_recursion_allowance(1)
        try:
            result = function(*args, **kwargs)
        except BaseException as error:
            error.__traceback__ = error.__traceback__ and error.__traceback__.tb_next
            raise
        finally:
            add_recursion_allowance(-1)
        if maxsize is None:
            cache[key] = result
        elif maxsize:
            recent.setdefault(key, result)  # A recursive call may have stored the key.
            if len(recent) > maxsize:
                recent.popitem(last=False)
        return result

    def cache_info() -> Any:
        return info_type(hits, misses, maxsize, len(cache))

    def cache_clear() -> None:
        nonlocal hits, misses
        cache.clear()
        hits = misses = 0

    vars(wrapper).update(cache_info=cache_info, cache_clear=cache_clear)
    return wrapper
