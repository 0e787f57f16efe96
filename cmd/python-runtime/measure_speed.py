"""Compares the CPU time of some statements in a job with that in this Python.

It needs SHARDY and PYTHON_RUNTIME, like test_runtime.py. The job runs with fuel metering, in the binary's default
engine, and the native NumPy has one thread.
"""

import os
import resource
import statistics
import subprocess
import sys
from collections.abc import Callable

import test_runtime

ROUNDS = 3
SCRIPT = """
import numpy as np
a, b = np.random.default_rng(1).random((2, 500, 500))
for _ in range({count}):
    {statement}
"""
# Each statement has a number of repetitions, which takes a few seconds in a job.
STATEMENTS = {
    "plain Python": ("sum(len(str(n * n % 97)) for n in range(100_000))", 50),
    "array arithmetic": ("np.sqrt(a * a + b * b).sum()", 1000),
    "sorting": ("np.sort(a)", 150),
    "matrix product": ("a @ b", 60),
    "linear system": ("np.linalg.solve(a, b[0])", 150),
}


def run_natively(source: str) -> None:
    threads = {f"{library}_NUM_THREADS": "1" for library in ("OMP", "OPENBLAS", "MKL")}
    subprocess.run([sys.executable, "-c", source], env=os.environ | threads, check=True)


def run_in_job(source: str) -> None:
    result = test_runtime.run_script(source)
    if not result.ok:
        sys.exit(result.stderr)


def cpu_seconds(run: Callable[[str], None], statement: str, count: int) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    run(SCRIPT.format(statement=statement, count=count))
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def milliseconds(run: Callable[[str], None], statement: str, count: int) -> float:
    """A job cannot measure time, so the time of a run without repetitions is subtracted."""
    return (cpu_seconds(run, statement, count) - cpu_seconds(run, statement, 0)) * 1000 / count


def main() -> None:
    test_runtime.setUpModule()
    run_in_job("")  # This fills the cache of compiled code.
    for name, (statement, count) in STATEMENTS.items():
        ratios = []
        for _ in range(ROUNDS):
            job = milliseconds(run_in_job, statement, count)
            native = milliseconds(run_natively, statement, 2 * count)
            ratios.append(job / native)
            print(f"{name}: {job:.1f} ms in a job, {native:.1f} ms natively", flush=True)
        print(f"{name}: the median ratio is {statistics.median(ratios):.1f}")
    test_runtime.tearDownModule()


if __name__ == "__main__":
    main()
