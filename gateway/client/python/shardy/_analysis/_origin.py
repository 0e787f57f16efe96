"""Decides, without a network request, whether an installed distribution may be private.

Conda records the channel of each package. pip and uv record no index, so their packages count as public only if no
setting on this machine names another index than PyPI. An index that was given only on a command line leaves no trace,
which is why these packages also need an open licence.
"""

import contextlib
import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

_PUBLIC_CHANNEL = re.compile(r"/(conda-forge|bioconda|pkgs/main)/")
_PYPI = re.compile(r"https://pypi\.(python\.)?org(/simple)?/?(?![\w.@:/-])")
_INDEX_SETTING = re.compile(
    r"""^[ \t]* (?: (?:--|pip_|uv_)? (?:extra[-_]|default[-_])? (?:index[-_]url|index|find[-_]links) [ \t]*[ =:] | -[if]\b )
        ( .* (?:\n[ \t]+.*)* )  # Indented lines continue the value.
    | (?: (?:index|source)\]\] [^[]*? url\ *= | \{\ registry\ = )
        [ \t]* (\S+)  # Other keys of the TOML table may follow the URL.""",
    re.VERBOSE | re.MULTILINE | re.IGNORECASE,
)
_TOOL_FILES = ("pip.conf", "pip/pip.conf", ".pip/pip.conf", "pip.ini", "pip/pip.ini", "uv/uv.toml", "pdm/config.toml")
_PROJECT_FILES = ("pyproject.toml", "uv.toml", "uv.lock", "pdm.toml", "Pipfile", "requirements*.txt", "requirements/*.txt")
_OPEN_LICENCE = re.compile(
    r"""License\ ::\ (OSI\ Approved|Public\ Domain|CC0)
    | ((The|New|Modified|Simplified|\d-[Cc]lause)\ )? (Apache|0?BSD|CC0|EPL|GNU|[AL]?GPL(v\d)?|ISC|MIT|MPL|Mozilla|PSFL?|Python\ Software|Unlicense|Zlib|ZPL)\b
    | .*(Permission\ is\ hereby\ granted,\ free | Redistribution\ and\ use\ in\ source\ and\ binary)""",
    re.VERBOSE | re.DOTALL,
)


def why_private(distribution: Any) -> str:
    """Say why an importlib.metadata.Distribution may be private, or return "". No URL is shown, because it may have a password."""
    package_url = _conda_url(distribution)
    if package_url is not None and not _PUBLIC_CHANNEL.search(package_url):
        return "is from a conda channel that is not known to be public"
    is_from_conda = (distribution.read_text("INSTALLER") or "").strip() == "conda"  # pip may have replaced conda's package.
    if is_from_conda and package_url:
        return ""
    if not is_from_conda and distribution.read_text("direct_url.json") is not None:  # Conda names the directory of the build.
        return "was installed from a path or a URL"
    for place, text in _settings():
        values = map("".join, _INDEX_SETTING.findall(re.sub(r"(^|\s)#.*", "", text)))
        if re.search(r"[\w.]", _PYPI.sub("", " ".join(values))):
            return f"may be from the index that {place} names"
    terms = [text for key in ("Classifier", "License", "License-Expression") for text in distribution.metadata.get_all(key) or ()]
    if any(text.lower().startswith("private ::") for text in terms):
        return "has the classifier Private"
    return "" if any(map(_OPEN_LICENCE.match, terms)) else "declares no known open-source licence"


def _conda_url(distribution: Any) -> str | None:
    """Return the URL of the conda package that has a distribution's metadata, or None if there is no such package."""
    metadata = Path(getattr(distribution, "_path", ""))
    for record in (record for prefix in metadata.parents for record in prefix.glob("conda-meta/*.json")):
        if f"site-packages/{metadata.name}".encode() in (data := record.read_bytes()):
            return str(json.loads(data).get("url"))
    return None


def _settings() -> Iterator[tuple[str, str]]:
    """Yield the place and the text of each setting of an installer: in the environment, for this machine, and in the project."""
    yield from ((name, f"{name}={value}") for name, value in os.environ.items() if name.startswith(("PIP_", "UV_")))
    home = os.path.expanduser("~")
    directories = [sys.prefix, home, os.getenv("XDG_CONFIG_HOME") or f"{home}/.config", "/etc", "/etc/xdg"]
    directories += f"{home}/Library/Application Support", "/Library/Application Support", *filter(None, map(os.getenv, ("APPDATA", "PROGRAMDATA")))
    files = [Path(directory, name) for directory in directories for name in _TOOL_FILES]
    files += (Path(name) for name in map(os.getenv, ("PIP_CONFIG_FILE", "UV_CONFIG_FILE")) if name)
    projects = {above for start in (os.getcwd(), sys.prefix, sys.path[0]) for above in Path(start, "_").absolute().parents}
    files += sorted(file for project in projects for pattern in _PROJECT_FILES for file in project.glob(pattern))
    for file in filter(os.path.isfile, files):
        with contextlib.suppress(PermissionError):  # The user's installer cannot read it either.
            yield str(file), file.read_text("utf-8", "replace")
