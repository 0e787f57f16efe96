"""Runs the code of a job natively, for tests that need no orchestrator."""

import subprocess
import sys
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from shardy._analysis import _installed, _packages
from shardy._execution import _notices, _outcomes, _runtime, _seeds
from shardy._functions import _calls
from shardy._job import _main, _pages
from shardy._values import _codec

from . import deployment


def prepare(function: Callable[..., Any], packages: Sequence[str] = (), libraries: Sequence[str] = (), **arguments: Any) -> _calls.Function:
    provided = sys.stdlib_module_names.union(libraries)
    installed = _installed.Installed(provided, _packages.read_packages(packages, provided))
    return _calls.Function(_calls.Preparer(provided, installed, **arguments), function)


def run_batch(function: Callable[..., Any], items: Iterable[Any]) -> tuple[list[Any], _notices.Notes]:
    return run_prepared(prepare(function), items, [])


def run_prepared(
    prepared: _calls.Function, items: Iterable[Any], sent: list[bytes]
) -> tuple[list[Any], _notices.Notes]:
    """Run the calls as one batch, and append all that the job receives to sent."""
    arguments = [prepared.argument((item,), {}) for item in items]
    setup = prepared.setup()
    settings = _runtime.job_settings(setup.code, {}, _seeds.choose_seeds(0), 1 << 24)
    files = {**_runtime._support_files(), **dict(setup.code.files), _main.CODE_FILE: settings}
    files.update(_calls.sent_packages(setup.code, prepared._preparer.installed.files(()), ()))
    files.update((f"{_main.CODE_FILE}{at}", step) for at, step in enumerate(setup.code.large_steps))
    root = deployment.directory()
    for name, data in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)
    chunk = _codec.encode((0, [(setup.steps, b"", setup.function, list(range(len(arguments))), arguments)]))
    sent += chunk, *files.values()
    output = subprocess.check_output([sys.executable, "-B", _runtime.MAIN], cwd=root, input=chunk)
    results, notes, _ = _notices.split_notes(_pages.read_page(output)[0], len(arguments))
    values, errors = _outcomes.split_outcomes(_pages.split_last(results)[1], len(arguments))
    for error in errors.values():
        raise _outcomes.remote_error(error, "a call", "", setup, ())
    return [_outcomes.decode_value(value, setup, ()) if type(value) is bytes else value for value in values], notes
