"""Prints the paths of the package that sys.argv[1] names, of its requirements and of their metadata, as a JSON list.

The other arguments are the modules that the runtime provides.
"""

import importlib.metadata
import importlib.util
import json
import os
import re
import sys


def module_paths(name: str) -> "list[str]":
    # Looking up a dotted name would import its parent.
    spec = importlib.util.find_spec(name) if name.isidentifier() else None
    if spec is None:
        return []
    if spec.submodule_search_locations:
        return list(spec.submodule_search_locations)
    return [spec.origin] if spec.has_location and spec.origin else []


def distribution_paths(name: str) -> "list[str]":
    try:
        distribution = importlib.metadata.distribution(name)
    except importlib.metadata.PackageNotFoundError:
        return []
    tops = sorted({file.parts[0] for file in distribution.files or []})
    paths = [str(distribution.locate_file(top)) for top in tops if top.endswith(".dist-info")]
    modules = {top.partition(".")[0] for top in tops if top != "__pycache__" and not top.endswith(("-info", ".pth"))}
    modules.update((distribution.read_text("top_level.txt") or "").split())
    return paths + [path for module in sorted(modules) for path in module_paths(module)]


def requirements(name: str) -> "list[str]":
    """Return the names of the requirements that have no environment marker."""
    try:
        return [re.split(r"[^\w.-]", text)[0] for text in importlib.metadata.requires(name) or [] if ";" not in text]
    except importlib.metadata.PackageNotFoundError:
        return []


def main() -> None:
    names, provided = sys.argv[1:2], sys.argv[2:]
    paths: set[str] = set()
    for name in names:
        found = module_paths(name) + distribution_paths(name)
        if not found and name != names[0]:
            sys.exit(f"{names[0]} requires {name}, which is not installed")
        paths.update(map(os.path.abspath, found))
        names += [required for required in dict.fromkeys(requirements(name)) if required not in names + provided]
    print(json.dumps(sorted(paths)))


if __name__ == "__main__":
    main()
