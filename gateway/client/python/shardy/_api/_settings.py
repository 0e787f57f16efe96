"""Finds the addresses and the token as the CLI does."""

import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from .._errors import ConfigError

DEFAULT_ADDRESS = "http://127.0.0.1:7420"
MAX_ADDRESSES = 64
MAX_CONFIG_BYTES = 1 << 20


@dataclass(frozen=True)
class Settings:
    addresses: tuple[str, ...]
    token: str = field(repr=False)


def resolve(address: str | Sequence[str] | None, token: str | None, context: str | None, env: Mapping[str, str]) -> Settings:
    """Take each setting from the arguments, the environment, the saved context or the defaults, in that order."""
    if address is not None and not address:
        raise ConfigError("the address is empty: pass http://host:port, or None to use SHARDY_ADDRESS or the saved context")
    saved = _saved_context(context or env.get("SHARDY_CONTEXT"), env)
    given = address or env.get("SHARDY_ADDRESS") or saved.get("address") or DEFAULT_ADDRESS
    parts = (given if isinstance(given, str) else ",".join(given)).split(",")
    if any("@" in part for part in parts):
        raise ConfigError("an address contains a user name or a password: remove it, and pass a token instead")
    addresses = tuple(dict.fromkeys(_clean_address(part.strip()) for part in parts))
    if len(addresses) > MAX_ADDRESSES:
        raise ConfigError(f"too many addresses: got {len(addresses)}, the maximum is {MAX_ADDRESSES}")
    token = token or env.get("SHARDY_TOKEN") or saved.get("token") or ""
    if not (token.isascii() and token.isprintable()):
        raise ConfigError("the token contains a line break or another character that is not printable ASCII: remove it")
    return Settings(addresses, token)


def _clean_address(text: str) -> str:
    url = text if "://" in text else "http://" + text
    try:
        parts = urlsplit(url)
        valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0 and not parts.query and not parts.fragment
    except ValueError:
        valid = False
    if not valid or " " in url or not url.isprintable():
        raise ConfigError(f"invalid address {text!r}: want http://host:port or https://host:port")
    return url.rstrip("/")


def _saved_context(name: str | None, env: Mapping[str, str]) -> Mapping[str, str]:
    path = _config_path(env)
    config = _read_config(path) if path else {}
    name = name or config.get("selected")
    if not name:
        return {}
    contexts = config.get("contexts") or {}
    if not isinstance(name, str) or not isinstance(contexts, dict) or name not in contexts:
        raise ConfigError(f'context {name!r} does not exist: see "shardy context list"')
    saved = contexts[name]
    if not isinstance(saved, dict) or not all(isinstance(saved.get(key, ""), str) for key in ("address", "token")):
        raise ConfigError(f'{path}: context {name!r} is malformed: save it again with "shardy context add"')
    return saved


def _config_path(env: Mapping[str, str]) -> str | None:
    directory = env.get("XDG_CONFIG_HOME") or (env.get("APPDATA") if os.name == "nt" else None)
    if not directory and env.get("HOME"):
        directory = os.path.join(env["HOME"], ".config")
    return os.path.join(directory, "shardy", "config.json") if directory else None


def _read_config(path: str) -> dict[str, Any]:
    try:
        with open(path, "rb") as file:
            if os.name != "nt" and os.fstat(file.fileno()).st_mode & 0o077:
                raise ConfigError(f"{path} contains tokens and is accessible by other users: run chmod 600 on it")
            config = json.loads(file.read(MAX_CONFIG_BYTES))
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        raise ConfigError(f"cannot read {path}: {error}; correct or remove the file") from None
    if not isinstance(config, dict):
        raise ConfigError(f"{path} is not a JSON object: correct or remove the file")
    return config
