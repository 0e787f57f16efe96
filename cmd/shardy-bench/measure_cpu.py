#!/usr/bin/env python3
"""Compares the CPU time that two builds of shardy need for `shardy run`, on Linux.

usage: measure_cpu.py EARLIER LATER PAIRS {text|random|tiny}...

Each build gets an orchestrator with the default policy, and two workers with one sandbox each. The two runs of a pair happen
at the same time, so that other load slows both alike. The program copies its input, which is 200 MB of text, as much
random data in base64, or 10,000 chunks of one line.
"""

import base64
import contextlib
import filecmp
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PROGRAM = b"""
#include <unistd.h>
static char b[1 << 16];
int main(void) { for (long n; (n = read(0, b, sizeof b)) > 0;) write(1, b, n); }
"""
LARGE_LINES = 1_000_000  # of about 200 bytes
TINY_LINES = 10_000
WARM_LINES = 200
QUIET_SECONDS = 5
QUIET_CPU = 0.2  # A fleet that uses fewer CPU seconds in that time runs no benchmark.


def write_input(path: Path, kind: str, lines: int) -> None:
    """Write lines that no earlier input had, so that nothing is reused."""
    texts = [" ".join(f"w{random.randrange(9000)}" for _ in range(33)) for _ in range(5000)]
    with path.open("w") as file:
        for number in range(lines):
            text = base64.b64encode(random.randbytes(144)).decode() if kind == "random" else random.choice(texts)
            file.write(f"{number} {text}\n")


def cpu_seconds(pid: int) -> float:
    """Return the user and system time of a process and its descendants."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        children = [int(child) for path in Path(f"/proc/{pid}/task").glob("*/children") for child in path.read_text().split()]
    except (FileNotFoundError, ProcessLookupError):  # The parent has the time of a process that has ended.
        return 0
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK") + sum(map(cpu_seconds, children))


class Fleet:
    def __init__(self, shardy: str, directory: Path, stack: contextlib.ExitStack) -> None:
        directory.mkdir()
        self._shardy = os.path.abspath(shardy)
        self._directory = directory
        self._stack = stack
        self._env = {"HOME": str(directory)}
        self._server = self._start("serve", "--listen", "127.0.0.1:0", "--address-file", "address", "--data-dir", "data")
        address = directory / "address"
        while not (address.exists() and address.read_text()):
            if self._server.poll() is not None:
                sys.exit((directory / "log").read_text())
            time.sleep(0.1)
        self._env["SHARDY_ADDRESS"] = at = address.read_text().strip()
        # At their default priority, workers would make no progress on a busy machine.
        self._workers = [self._start("worker", "--server", at, "--key-file", key, "--sandboxes", "1", "--nice", "0") for key in "ab"]

    def _start(self, *args: str) -> subprocess.Popen[bytes]:
        with (self._directory / "log").open("a") as log:
            process = subprocess.Popen([self._shardy, *args], cwd=self._directory, env=self._env, stdout=log, stderr=log)
        self._stack.enter_context(process)
        self._stack.callback(process.terminate)
        return process

    def _used(self) -> tuple[float, float]:
        return cpu_seconds(self._server.pid), sum(cpu_seconds(worker.pid) for worker in self._workers)

    def wait_until_quiet(self) -> None:
        while True:
            before = sum(self._used())
            time.sleep(QUIET_SECONDS)
            if sum(self._used()) - before < QUIET_CPU:
                return

    def run(self, program: Path, source: Path, flags: list[str]) -> tuple[float, float, float]:
        """Return the CPU seconds of the client, of the orchestrator with its referee, and of the workers with their sandboxes."""
        before = self._used()
        command = [self._shardy, "run", str(program), "--input", str(source), "--split", "lines", "-o", "output", *flags]
        with (self._directory / "run.log").open("w") as log:
            client = subprocess.Popen(command, cwd=self._directory, env=self._env, stdout=log, stderr=log)
            _, status, usage = os.wait4(client.pid, 0)
        after = self._used()
        if status or not filecmp.cmp(source, self._directory / "output", shallow=False):
            sys.exit((self._directory / "run.log").read_text())
        return usage.ru_utime + usage.ru_stime, after[0] - before[0], after[1] - before[1]


def measure(fleets: list[Fleet], program: Path, kind: str, lines: int) -> list[tuple[float, float, float]]:
    source = program.with_name("input")
    write_input(source, kind, lines)
    flags = ["--chunk-size", "1"] if kind == "tiny" else []
    with ThreadPoolExecutor() as pool:
        list(pool.map(Fleet.wait_until_quiet, fleets))
        return list(pool.map(lambda fleet: fleet.run(program, source, flags), fleets))


def main() -> None:
    earlier, later, pairs, *kinds = sys.argv[1:]
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        program = work / "copy.wasm"
        subprocess.run(["clang-19", "--target=wasm32-wasi", "--sysroot=/usr", "-O2", "-o", program, "-x", "c", "-"], input=PROGRAM, check=True)
        fleets = [Fleet(earlier, work / "earlier", stack), Fleet(later, work / "later", stack)]
        measure(fleets, program, "tiny", WARM_LINES)
        for kind in kinds:
            ratios = []
            for _ in range(int(pairs)):
                times = measure(fleets, program, kind, TINY_LINES if kind == "tiny" else LARGE_LINES)
                ratios.append(sum(times[1]) / sum(times[0]))
                parts = " and ".join("+".join(f"{seconds:.2f}" for seconds in build) for build in times)
                print(f"{kind}: client, orchestrator and workers took {parts} s, a ratio of {ratios[-1]:.2f}", flush=True)
            print(f"{kind}: the median ratio is {statistics.median(ratios):.2f}", flush=True)


if __name__ == "__main__":
    main()
