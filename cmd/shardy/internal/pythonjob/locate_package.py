"""Prints the paths of the package that sys.argv[1] names, and of its metadata, as a JSON list."""

import importlib.metadata
import importlib.util
import json
import os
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


def main() -> None:
    name = sys.argv[1]
    print(json.dumps(sorted({os.path.abspath(path) for path in module_paths(name) + distribution_paths(name)})))


if __name__ == "__main__":
    main()
