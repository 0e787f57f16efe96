"""Starts orchestrators for the tests. SHARDY names the binary, and PYTHON_RUNTIME the interpreter's directory."""

import atexit
import contextlib
import functools
import importlib.util
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import shardy

T = TypeVar("T")

ROOT = Path(__file__).resolve().parent.parent
TIMEOUT = 300.0


def directory() -> Path:
    """Return a new directory that lasts until the tests end."""
    path = tempfile.mkdtemp(prefix="shardy-test-")
    atexit.register(shutil.rmtree, path, ignore_errors=True)
    return Path(path)


# The tests never see the settings of the user who runs them, and never use the default address.
for _name in ("SHARDY_TOKEN", "SHARDY_CONTEXT", "SSL_CERT_FILE", *(name for name in os.environ if name.startswith(("PIP_", "UV_")))):
    os.environ.pop(_name, None)
os.environ.update(XDG_CONFIG_HOME=str(directory()), SHARDY_RUNTIMES=str(directory()), SHARDY_ADDRESS="unset://")


def wait_for(condition: Callable[[], T | None], what: str) -> T:
    deadline = time.monotonic() + TIMEOUT
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {what}")
        time.sleep(0.02)
    return value


def _required_path(variable: str, meaning: str) -> str:
    if not os.environ.get(variable):
        raise unittest.SkipTest(f"set {variable} to {meaning}")
    return os.path.abspath(os.environ[variable])


def binary() -> str:
    return _required_path("SHARDY", "the path of the shardy binary")


def _runtime() -> str:
    return _required_path("PYTHON_RUNTIME", "the directory of the built Python runtime")


def require_numpy() -> None:
    if not importlib.util.find_spec("numpy") or "numpy" not in json.loads(Path(_runtime(), "runtime.json").read_text())["provides"]:
        raise unittest.SkipTest("this Python or the runtime lacks NumPy")


class Deployment:
    """A running "shardy dev" or "shardy serve"."""

    def __init__(self, *args: str, env: dict[str, str] | None = None, listen: str = "127.0.0.1:0") -> None:
        self.directory = directory()
        address_file, log = self.directory / "address", self.directory / "log"
        with log.open("wb") as output:
            command = [binary(), *args, "--listen", listen, "--address-file", str(address_file)]
            self.process = subprocess.Popen(command, stdout=output, stderr=output, env={**os.environ, **(env or {})})
        atexit.register(self.stop)

        def address() -> str:
            if self.process.poll() is not None:
                raise AssertionError(f"the orchestrator has exited:\n{log.read_text()}")
            return address_file.read_text().strip() if address_file.exists() else ""

        self.address = wait_for(address, "the orchestrator's address")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(TIMEOUT)

    def client(self) -> shardy.Client:
        client = shardy.Client(self.address)
        atexit.register(client.close)
        return client

    def cli(self, *args: str) -> str:
        done = subprocess.run([binary(), "--address", self.address, *args], capture_output=True, text=True, timeout=TIMEOUT)
        if done.returncode:
            raise AssertionError(f"shardy {' '.join(args)} failed:\n{done.stderr}")
        return done.stdout

    def call(self, procedure: str, **request: object) -> dict[str, Any]:
        with shardy.Client(self.address) as client:
            return client._channel.call(procedure, request)

    @contextlib.contextmanager
    def policy(self, **fields: object) -> Iterator[None]:
        """Change some fields of the policy for the duration of a block."""

        def apply(policy: object) -> None:
            (self.directory / "policy.json").write_text(json.dumps(policy))
            self.cli("policy", "set", str(self.directory / "policy.json"), "--reason", "a test", "--yes")

        shown = json.loads(self.cli("policy", "show"))
        apply(shown | fields)
        try:
            yield
        finally:
            apply(shown)

    def wait_for_workers(self, count: int) -> None:
        wait_for(lambda: sum(t.get("connected", 0) for t in self.call("SystemService/GetStatus").get("workers", ()) if t.get("tier")) >= count, "workers")

    def wait_for_pipeline(self, name: str, state: str) -> str:
        """Return the ID of a pipeline with that name once it has that state."""

        def find() -> str:
            listed = self.call("PipelineService/ListPipelines", state=f"PIPELINE_STATE_{state.upper()}", pageSize=500).get("pipelines", ())
            return next((str(pipeline["id"]) for pipeline in listed if pipeline.get("name") == name), "")

        return wait_for(find, f"the pipeline {json.dumps(name)} to be {state}")

    def interrupt(self, process: "subprocess.Popen[str]", name: str, number: int = signal.SIGINT) -> str:
        """Send a signal once the named pipeline runs, wait until it is cancelled, and return the process's standard error."""
        self.wait_for_pipeline(name, "running")
        process.send_signal(number)
        _, errors = process.communicate(timeout=TIMEOUT)
        self.wait_for_pipeline(name, "cancelled")
        return errors

    @contextlib.contextmanager
    def python(self, *args: str, cwd: Path) -> Iterator["subprocess.Popen[str]"]:
        """Start a Python process that finds the package and this deployment, and kill it at the end of the block."""
        env = {**os.environ, "SHARDY_ADDRESS": self.address, "PYTHONPATH": str(ROOT)}
        with subprocess.Popen([sys.executable, *args], cwd=cwd, env=env, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            try:
                yield process
            finally:
                process.kill()

    def run_python(self, *args: str, cwd: Path) -> str:
        with self.python(*args, cwd=cwd) as process:
            output, errors = process.communicate(timeout=TIMEOUT)
        # A slow machine causes notices of waits, and the files that are sent have their own. Any other line is a fault.
        notices = "waiting for ", "sending these "
        if process.returncode or any(not line.startswith(notices) for line in errors.splitlines()):
            raise AssertionError(f"python {' '.join(args)} exited with {process.returncode}:\n{output}{errors}")
        return output


@functools.cache
def with_liar() -> Deployment:
    """Return the shared deployment that has no runtime, one worker that lies, and the three honest ones that outvote it."""
    deployment = Deployment("dev", "--workers", "3", "--liars", "1")
    deployment.wait_for_workers(4)
    return deployment


@functools.cache
def with_runtime() -> Deployment:
    """Return the shared deployment that has the Python runtime and two workers."""
    return Deployment("dev", "--workers", "2", env={"SHARDY_RUNTIMES": os.path.dirname(_runtime())})
