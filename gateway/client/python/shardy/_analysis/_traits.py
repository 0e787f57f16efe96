"""Finds out from the words in a function's code what its jobs must prepare for.

A trait that is found in error costs only time or reuse, or causes a warning, so the patterns are generous.
"""

import functools
import re

_WORDS = {
    "random": (b"random", b"statistics", b"numpy", b"pandas"),  # Seeding takes longer than a trivial call.
    "numpy.random": (b"numpy", b"pandas"),
    "entropy": (b"uuid", b"secrets", b"urandom", b"SystemRandom"),
    "now": (b".now", b"utcnow", b"'now'", b'"now"', b"\0now", b"today", b"CURRENT_", b"current_time", b"current_date"),
    "indexes": (
        *b"argmax argmin argpartition argsort argwhere bincount digitize lexsort linalg nonzero searchsorted".split(),
        *b".histogram .indices( .unique( .where( _indices( ravel_".split(),
    ),
    "RandomState()": (b"RandomState()", b"RandomState(None"),
    "logging": (b"logging",),
    "pandas": (b"pandas",),
}
# Only the attributes of the module errno are the job's own numbers. A variable has the value that it has on the client.
_ERROR_NUMBER = rb"""
    (?<!strerror\()(?<!errorcode\[)(?<!errorcode\.get\()
    ( (\b\w+|[)\]])\.errno\b | getattr\(\w+,\ *["']errno["'][^()\n]*\) )
    (?! \ *=(?!\ *[=}!:]) | \ +is\b  # It is assigned, unlike in f"{e.errno=}", or compared with None.
      | \ *([=!]=|(not\ )?in) \s*
        ( errno\. | errorcode\b | \d{4}  # Databases have numbers of their own.
        | [(\[{] ( \s | , | \#.*\n | \b(errno|errorcode)\.\w+\b | \b\d{4,}\b )* [)\]}]
        )
    )
    | \b(OS|IO)Error\(\s* (\d+, | errno\.E\w+,(?!\s*(os\.)?strerror))  # The number may not be recognised as the system's.
"""
# Packages have these in code that few programs run, so only the user's code is searched for them.
_OWN_PATTERNS = {
    "hash": re.compile(rb"\bhash\b"),
    "html.parser": re.compile(rb"BeautifulSoup\(.*html\.parser"),
    "other parser": re.compile(rb"BeautifulSoup( as |\((?!.*html\.parser))"),
    "image formats": re.compile(rb"registered_extensions|Image\.(EXTENSION|MIME|OPEN|SAVE)\b"),
    "local time": re.compile(rb"\.fromtimestamp\([^,\n]*\n|\.(astimezone|timestamp)\(\)|\b(localtime|mktime|ctime)\("),
    "strict": re.compile(rb"""(simplefilter\(|filterwarnings\(|action=)["']error["'](\)|.*RuntimeWarning)"""),
    "error number": re.compile(_ERROR_NUMBER, re.VERBOSE),
    "C long": re.compile(rb"""(\barray|pack|pack_from|pack_into|calcsize|Struct)\(["']@?[\w ]*[lLnNP][\w ]*["']"""),
}


def package_traits(source: bytes) -> frozenset[str]:
    return frozenset(trait for trait, words in _WORDS.items() if any(word in source for word in words))


@functools.lru_cache(maxsize=1024)  # The user's code is examined at every submission.
def own_traits(source: bytes) -> frozenset[str]:
    return package_traits(source) | {
        trait for trait, pattern in _OWN_PATTERNS.items() if pattern.search(source + b"\n")
    }
