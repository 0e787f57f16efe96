"""Measures the time from the start of a Python program to its first result, each time on a new `shardy dev`.

It needs the binary in SHARDY, and a built runtime. The first round fills the workers' cache, unless it is full already.
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROUNDS = 4
CLIENT = Path(__file__).parents[2] / "gateway/client/python"
PROGRAM = """
import sys
from shardy import Client, Executor

def square(x):
    return x * x

with Executor(Client(sys.argv[1])) as pool:
    print(pool.submit(square, 7).result(), flush=True)
"""


def first_result_seconds(directory: Path, registered: bool) -> float:
    address = directory / "address"
    program = directory / "program.py"
    program.write_text(PROGRAM)
    command = [os.environ["SHARDY"], "dev", "--listen", "127.0.0.1:0", "--address-file", str(address)]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as dev:
        try:
            while not address.exists():
                if dev.poll() is not None:
                    sys.exit(f"shardy dev ended with status {dev.returncode}")
                time.sleep(0.01)
            url = "http://" + address.read_text().strip()
            if registered:
                subprocess.run([command[0], "--address", url, "runtime", "add"], check=True, capture_output=True)
            begin = time.monotonic()
            arguments = [sys.executable, str(program), url]
            environment = os.environ | {"PYTHONPATH": str(CLIENT)}
            with subprocess.Popen(arguments, env=environment, stdout=subprocess.PIPE) as client:
                if client.stdout is None or client.stdout.readline() != b"49\n":
                    sys.exit("the program did not print its result")
                return time.monotonic() - begin
        finally:
            dev.terminate()


if __name__ == "__main__":
    for number in range(ROUNDS):
        with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
            alone = first_result_seconds(Path(first), registered=False)
            added = first_result_seconds(Path(second), registered=True)
        print(f"round {number + 1}: {alone:.1f} s, or {added:.1f} s after `shardy runtime add`", flush=True)
