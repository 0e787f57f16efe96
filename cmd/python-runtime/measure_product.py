"""Compares the CPU time of a product of two matrices of 500 by 500 in a job with that of this Python's NumPy.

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
a, b = np.random.default_rng(1).random((2, 500, 500), np.{dtype})
for _ in range({count}):
    a @ b
"""


def run_natively(source: str) -> None:
    threads = {f"{library}_NUM_THREADS": "1" for library in ("OMP", "OPENBLAS", "MKL")}
    subprocess.run([sys.executable, "-c", source], env=os.environ | threads, check=True)


def run_in_job(source: str) -> None:
    result = test_runtime.run_script(source)
    if not result.ok:
        sys.exit(result.stderr)


def cpu_seconds(run: Callable[[str], None], dtype: str, count: int) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    run(SCRIPT.format(dtype=dtype, count=count))
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def product_milliseconds(run: Callable[[str], None], dtype: str, count: int) -> float:
    """A job cannot measure time, so the time of a run without products is subtracted."""
    return (cpu_seconds(run, dtype, count) - cpu_seconds(run, dtype, 0)) * 1000 / count


def main() -> None:
    test_runtime.setUpModule()
    run_in_job("")  # This fills the cache of compiled code.
    for dtype in ("float64", "float32"):
        ratios = []
        for _ in range(ROUNDS):
            job = product_milliseconds(run_in_job, dtype, 60)
            native = product_milliseconds(run_natively, dtype, 200)
            ratios.append(job / native)
            print(f"{dtype}: {job:.1f} ms in a job, {native:.1f} ms natively", flush=True)
        print(f"{dtype}: the median ratio is {statistics.median(ratios):.1f}")
    test_runtime.tearDownModule()


if __name__ == "__main__":
    main()
