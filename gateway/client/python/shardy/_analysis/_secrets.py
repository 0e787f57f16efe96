"""Recognises credentials by their names, their formats, and the values of the environment.

gateway/client/submit/pythonjob has the same rules for files, and both are tested with tests/credentials.txt.
"""

import enum
import functools
import re
from collections.abc import Collection, Iterable, Iterator, Mapping

MIN_PASSWORD = 4
MIN_LENGTH = 8  # A shorter value may equal a variable of the environment by chance.
MAX_LENGTH = 16 << 10  # A longer value is data, even if it contains a credential.
MIN_WORDS = 17  # entries of a table of words
MAX_SETTINGS = 256  # entries of a configuration
MAX_NAME = 80
MAX_DERIVED = 512  # A value up to this length is a credential if it contains one, as a header or a URL does.
MAX_KNOWN = 32  # Each known value costs one pass over all that is sent.
MAX_SETTINGS_BYTES = 64 << 10  # A larger text is data, in which a word such as "password" means nothing.

# Each pattern begins with a literal, which makes a search many times faster than one for their union.
_KEY_FORMATS = (
    r"-----BEGIN [A-Z ]{0,20}PRIVATE KEY[A-Z ]{0,6}-----[\s\\rn]{1,20}[\w+/-]{8}",
    r"sk(?<![\w/-]sk)(?:-(?=[\w-]{0,60}\d)(?=[\w-]{0,60}[^\W_]{10})|_live_|_test_)[\w-]{16,}",
    r"g(?:h[opsur]_[^\W_]{30}|ithub_pat_\w{30}|lpat-[\w-]{20})",
    r"A(?<![\w+/]A)(?:[KS]IA(?![A-Z]{16})(?!\w{9}EXAMPLE)[A-Z0-9]{16}|Iza[\w-]{35})",
    r"xox[abprs]-\d[\w-]{16}",
    r"hf_(?<![\w-]hf_)[^\W_]{34}",
)
# The documentation of many libraries has examples of these: a URL with a password, and a JSON Web Token.
_COMMON_FORMATS = (
    r"://[\w.%+-]{0,64}:(?!(?i:pass|passwd|password|pwd|secret|x+|\*+)@|[$<{]|%[s(])[^\0- /@\"']{3,128}@[\w\[]",
    r"eyJ[\w-]{10,512}\.eyJ[\w-]{10,4096}\.[\w-]{16}",
)
_KEY_SEARCHES = tuple(re.compile(pattern.encode()) for pattern in _KEY_FORMATS)
_SEARCHES = _KEY_SEARCHES + tuple(re.compile(pattern.encode()) for pattern in _COMMON_FORMATS)
_FORMAT = re.compile(rf"\s?(?:Bearer |[\w+:]{{2,30}}(?=://))?(?:{'|'.join(_KEY_FORMATS + _COMMON_FORMATS)})", re.ASCII)

# Every name with a hint contains one of these. Looking for them first saves most of the time for ordinary data.
_ANY_STEM = re.compile("pass|pw|secret|key|token|auth|cred|dsn|cookie")
_WORD_BREAK = re.compile(r"(?<=[a-z])(?=[A-Z])|[ .-]")
_STRONG_NAME = re.compile(
    r"(password|passwd|passphrase|secret|(db|smtp|mail|admin|user|ftp|sql)_?(pass|pwd|pw)"
    r"|(api|access|secret|private|signing|encryption|license|auth)_?key|(api|access|auth|refresh|bearer|bot)_?token)s?"
    r"(_?(\d+|prod|dev|test|live|old|new))?(_|$)"
)
# With one of these endings, a name describes a credential and does not hold it.
_DESCRIPTION = re.compile(
    r"(^|_)(file|filename|path|dir|name|length|len|size|count|id|url|uri|type|field|column|col|header|label|prompt"
    r"|hint|message|msg|error|pattern|regex|format|policy|prefix|suffix|var|env|char|algorithm|at|date)s?$"
)
_LOGIN = re.compile(r"(^|_)(auth|login|cred|credential)s?$", re.IGNORECASE)
_WEAK_NAME = re.compile(r"(^|_)(token|key|auth|authorization|credential|cred|dsn|pass|pwd|cookie)s?(_|$)")
_DATA_KEY = re.compile(r"(^|(^|_)(cache|sort|primary|foreign|partition|row|group|object|s3|hash|public|join)_)keys?$")
_ANY_WORD = re.compile("auth(?!or)|credential|dsn|key|passphrase|passw|secret|token", re.IGNORECASE)
_RANDOM = re.compile(
    r"(?:(?:Bearer|Basic|Token) )?(?=.*\d)(?=.*[A-Za-z])(?!/|.*\.[a-z]{2,7}$)[\w+/=.:-]{16,}", re.ASCII
)
_TEMPLATE = re.compile(
    r"<.*>|\$?\{.*\}|%\(.*\)s|\$[A-Z_]+|[A-Z]+(_[A-Z]+)+|[x*.]+|(?i:none|null|true|false)"
    r"|.*[:?] |[A-Za-z ]+:|(?i:.*(password|passphrase|secret| key| token)[:?])"  # a prompt
)
_SETTING_NAME = re.compile(rb"""(?<![\w-])([\w-]+)["']?[ \t]*[:=]""")
_GROUP = re.compile(r"""(?<![\w-])([\w-]+[sS])["']?\s*[:=]\s*\{([^{}]*)\}""")
_ENTRY = re.compile(r"""(?<![\w-])([\w-]+)["']?\s*[:=][ \t]*["']([^"'\n]{4,})["']""")
_PUNCTUATION = re.compile(r"[!-@\[-`{-~]")
_SETTING = re.compile(
    r"""(?<![\w-])([\w-]{3,80})["']?[ \t]{0,40}[:=][ \t]{0,40}"""
    r"""(?=["']([^"'\n]{4,512})["']|([^\s"';&]{4,512})(?:[ \t\r]*$|[;&]|["'](?!\w)|[ \t]+(?:[#;]|\w+=)))""",
    re.ASCII | re.MULTILINE,
)


class Hint(enum.IntEnum):
    """How strongly a name suggests a credential."""

    NONE = 0
    DATA = 1  # as "key" and "cache_key", whose values are often hashes
    WEAK = 2  # as "token", whose value may be a word of a text
    STRONG = 3  # as "password" and "api_key"


@functools.lru_cache(maxsize=4096)
def hint_of(name: str) -> Hint:
    if not _ANY_STEM.search(name[-MAX_NAME:].lower()):
        return Hint.NONE
    words = _words(name[-MAX_NAME:])
    if _DESCRIPTION.search(words):
        return Hint.NONE
    if _STRONG_NAME.search(words):
        return Hint.STRONG
    if not _WEAK_NAME.search(words):
        return Hint.NONE
    return Hint.DATA if _DATA_KEY.search(words) and name != "KEY" else Hint.WEAK


def _describes(name: str) -> bool:
    return bool(_DESCRIPTION.search(_words(name)))


def _words(name: str) -> str:
    return _WORD_BREAK.sub("_", name).lower().strip("_")


def text_of(value: object) -> str:
    """Return the text of a value that could be a credential, and "" for any other."""
    if type(value) is bytes and len(value) <= MAX_LENGTH:
        return value.decode("latin-1")
    return value if type(value) is str and len(value) <= MAX_LENGTH else ""


def looks_secret(name: str, text: str, outer: str = "") -> bool:
    """Report whether a text looks like a credential. outer is the name of its container or its module."""
    if len(text) < MIN_PASSWORD:
        return False
    if _FORMAT.match(text):
        return True
    hint = hint_of(name)
    if hint is Hint.STRONG:
        return _words(text) not in _words(name) and not _TEMPLATE.fullmatch(text)
    if hint_of(outer) is Hint.STRONG and outer[-1] in "sS" and not _describes(name):
        return looks_secret(outer, text)  # as in {"passwords": {"ann": ...}}
    return (hint is Hint.WEAK or hint_of(outer) >= Hint.WEAK) and bool(_RANDOM.fullmatch(text))


def name_in_pair(container: str, first: object, second: object) -> str:
    """Return the name of the second item in auth=(user, password) or ("password", value), and "" for other pairs."""
    if type(first) is not str:
        return ""
    if _LOGIN.search(container):
        return "password"
    # A pair such as ("password", "created_at") lists columns or words.
    return first if hint_of(first) >= Hint.WEAK and not is_words(text_of(second).replace("_", "")) else ""


def is_vocabulary(keys: Collection[object]) -> bool:
    """Report whether a dict may be a table of words, in which "password" is a word like any other."""
    return len(keys) > MAX_SETTINGS or (len(keys) >= MIN_WORDS and all(map(is_words, keys)))


def is_words(value: object) -> bool:
    """Report whether a value is a text, or a list of texts, that has only letters and spaces."""
    texts = value if type(value) is list or type(value) is tuple else (value,)
    return all(type(text) is str and text.replace(" ", "").isalpha() for text in texts)


def has_key(data: bytes) -> bool:
    """Report whether data has a credential in one of the formats that documentation rarely shows."""
    return any(pattern.search(data) for pattern in _KEY_SEARCHES)


def formatted_in(data: bytes) -> Iterator[bytes]:
    """Yield the beginnings of the credentials that have a known format."""
    for pattern in _SEARCHES:
        for match in pattern.finditer(data):
            yield match[0]


def setting_in(data: bytes) -> str:
    """Return the name of a credential in a text such as JSON, YAML or NAME=VALUE, or ""."""
    if len(data) > MAX_SETTINGS_BYTES or not (b"=" in data or b":" in data):
        return ""
    text = data.decode("latin-1")
    lines = [line for line in text.split("\n") if _ANY_STEM.search(line.lower())]
    for name, quoted, bare in _SETTING.findall("\n".join(lines)):
        if looks_secret(name, quoted or bare) and (_PUNCTUATION.search(quoted or bare) or not _has_only_words(data)):
            return str(name)
    for group, entries in _GROUP.findall(text) if lines else ():
        if any(looks_secret("", value, group) for name, value in _ENTRY.findall(entries) if not _describes(name)):
            return str(group)
    return ""


def searchable_groups(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Join small parts, but not beyond the size that setting_in searches."""
    group = bytearray()
    for part in parts:
        if group and len(group) + len(part) >= MAX_SETTINGS_BYTES:
            yield bytes(group)
            group.clear()
        group += b"\n" + part if group else part
    yield bytes(group)


def _has_only_words(data: bytes) -> bool:
    """Report whether a text is a table of words. A configuration of that size has a number or a compound name."""
    names = _SETTING_NAME.findall(data)
    return len(set(names)) >= MIN_WORDS and all(map(bytes.isalpha, names)) and not re.search(rb"\d", data)


class Secrets:
    """Also recognises the credentials of the environment, and those that it is told of, under any name."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self.known: dict[str, str] = {}  # the origins of credentials, by their text
        self._environment = {name: value for name, value in environment.items() if len(value) >= MIN_LENGTH}
        self._values = {value for value in self._environment.values() if not value.startswith("/")}
        self._private = [value for name, value in self._environment.items() if _ANY_WORD.search(name)]
        self._paths = set(self._environment.values()) - self._values
        for name, value in self._environment.items():
            if looks_secret(name, text_of(value)) or (hint_of(name) >= Hint.WEAK and value in self._values):
                self.remember(value, f"the environment variable {name}")

    def remember(self, text: str, origin: str) -> None:
        is_common = len(text) < 2 * MIN_LENGTH and (text.isalpha() or text.isdigit())  # as "postgres" is
        if len(text) >= MIN_LENGTH and not is_common and len(self.known) < MAX_KNOWN:
            self.known.setdefault(text, origin)

    def is_credential(self, name: str, text: str, outer: str = "") -> bool:
        if looks_secret(name, text, outer) or (text in self._values and (hint_of(name) or _RANDOM.fullmatch(text))):
            return True
        if MIN_LENGTH <= len(text) <= MAX_DERIVED:
            if "=" in text and setting_in(text.encode(errors="replace")):  # as in a connection string
                return True
            for known in self.known:
                if known in text:
                    return True
        return False

    def is_certain(self, name: str, text: str, outer: str) -> bool:
        """Report whether a credential has better evidence than an ambiguous name or an ordinary variable."""
        if Hint.STRONG in (hint_of(name), hint_of(outer)) or _FORMAT.match(text) or text.startswith("Bearer "):
            return True
        return any(known in text for known in self.known if known in self._private and _RANDOM.fullmatch(known))

    def is_private(self, name: str, text: str) -> bool:
        """Report whether a text comes from the environment, with the same name or a suspect one here or there."""
        if text in self._values or text in self._paths:
            if self._environment.get(name) == text or _ANY_WORD.search(name):
                return True
        return any(map(text.__contains__, self._private))

    def is_suspect(self, name: str, value: object, source: str) -> bool:
        """Apply a wider rule, for a variable that no code is known to use. source is that of its module."""
        text = text_of(value)
        if text in source:
            return False
        return bool(_ANY_WORD.search(name)) or text in self._environment.values() or self.is_private(name, text)
