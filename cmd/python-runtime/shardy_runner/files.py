"""The files of a task in the script's working directory."""

import os

from .protocol import SITE, MalformedInput

OUT = "/out"  # It exists with --output-files.


def give(files: dict[str, bytes]) -> None:
    for name, data in files.items():
        try:
            os.makedirs(os.path.dirname(f"{SITE}/{name}"), exist_ok=True)
            with open(f"{SITE}/{name}", "xb") as file:
                file.write(data)
        except OSError as error:
            raise MalformedInput(f"the task's file {name!r} conflicts with the script or a package: {error}") from None


def listing() -> set[str]:
    """Return the relative paths of the files in the working directory, except for bytecode."""
    return {
        f"{directory}/{name}".removeprefix(f"{SITE}/")
        for directory, _, names in os.walk(SITE)
        if not directory.endswith("/__pycache__")
        for name in names
    }


def collect(code: set[str], given: dict[str, bytes]) -> None:
    """Move the files that the script has created, and those of the task that it has changed, to OUT."""
    for name in sorted(listing() - code):
        source, target = f"{SITE}/{name}", f"{OUT}/{name}"
        if name in given and _read(source) == given[name]:
            continue
        if os.path.exists(target) and _read(target) != _read(source):
            raise FileExistsError(f"{target} exists")
        os.makedirs(os.path.dirname(target), exist_ok=True)
        os.rename(source, target)


def _read(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()
