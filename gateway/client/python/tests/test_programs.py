"""Runs programs with ProcessPoolExecutor, and again on a deployment with only the import changed.

In the files of the directory programs, a line "-- NAME OUTCOME [WORDS]" begins a program, and "---- FILE" one of its
files. A comment "  #> TEXT" replaces its line on the deployment. A comment "  #>> TEXT" does so in a further run, which
follows the advice of the message and must have the outcome "same". The words must be in the warning or the error.

    same            the same output and exit status, and no warning
    refused         an exception
    differs         another output without a message, which is never expected
    warned          a PlatformWarning, and the same output and exit status
    warned-differs  a PlatformWarning, and another output
    warned-refused  a PlatformWarning, and an exception
"""

import collections
import concurrent.futures
import importlib.util
import re
import sys
import unittest
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from . import deployment

LOCAL_IMPORT = "from concurrent.futures import ProcessPoolExecutor"
REMOTE_IMPORT = "from shardy import Executor as ProcessPoolExecutor"
PACKAGES = "PIL bs4 dask dateutil jinja2 joblib networkx pandas scipy sklearn sympy tqdm yaml".split()
CONCURRENT_PROGRAMS = 2


@dataclass(frozen=True)
class Program:
    name: str
    outcome: str
    words: str
    text: str


def read_programs(pattern: str = "*.txt") -> Iterator[Program]:
    for file in sorted(Path(__file__).with_name("programs").glob(pattern)):
        for section in re.split(r"(?m)^-- ", file.read_text("utf-8"))[1:]:
            header, _, text = section.partition("\n")
            name, outcome, *words = header.split()
            yield Program(name=name, outcome=outcome, words=" ".join(words), text=text)


def run(site: deployment.Deployment, text: str) -> tuple[int, str, str]:
    directory = deployment.directory()
    for section in re.split(r"(?m)^---- ", "main.py\n" + text):
        name, _, source = section.partition("\n")
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(source, "utf-8")
    with site.python("main.py", cwd=directory) as process:
        output, errors = process.communicate(timeout=deployment.TIMEOUT)
    return process.returncode, output, errors


def edit(text: str, *markers: str) -> str:
    """Replace the lines that have a comment with one of the markers, and remove the other such comments."""
    for marker in markers:
        text = re.sub(rf"(?m)^( *).*  {marker} ", r"\1", text)
    text = re.sub(r"  #>>? .*", "", text)
    return text.replace(LOCAL_IMPORT, REMOTE_IMPORT) if markers else text


def compare(expected: str, status: int, output: str, errors: str) -> tuple[str, str]:
    output = re.sub(r".* shardy\.waiting .*\n", "", output)  # A slow machine causes these in a program's log.
    if status:
        outcome, text = "refused", errors.rstrip().rpartition("\n")[2]
    else:
        outcome, text = ("same", "") if output == expected else ("differs", f"want:\n{expected}got:\n{output}")
    if warnings := re.findall("PlatformWarning: .*", errors):
        return f"warned-{outcome}".removesuffix("-same"), "\n".join([*warnings, text])
    return outcome, text


def classify(site: deployment.Deployment, program: Program) -> tuple[str, str]:
    """Return the outcome and the text that explains it."""
    local, remote, advised = edit(program.text), edit(program.text, "#>"), edit(program.text, "#>>", "#>")
    status, expected, errors = run(site, local)
    if status or not expected or local == remote:
        raise AssertionError(f"{program.name} does not run locally, or does not use the deployment:\n{errors}")
    if advised != remote:
        outcome, text = compare(expected, *run(site, advised))
        if outcome != "same":
            raise AssertionError(f"{program.name} has the outcome {outcome} after following the advice:\n{text}")
    return compare(expected, *run(site, remote))


class ProgramsTest(unittest.TestCase):
    def test_only_the_import_changes(self) -> None:
        deployment.require_numpy()
        if missing := [name for name in PACKAGES if not importlib.util.find_spec(name)]:
            self.skipTest(f"this Python lacks {missing}")
        site = deployment.with_runtime()
        counts = collections.Counter[str]()
        with concurrent.futures.ThreadPoolExecutor(CONCURRENT_PROGRAMS) as threads:
            runs = {program: threads.submit(classify, site, program) for program in read_programs()}
        for program, done in runs.items():
            with self.subTest(program.name):
                outcome, text = done.result()
                counts[outcome] += 1
                self.assertEqual(outcome, program.outcome, text)
                self.assertIn(program.words, text)
        print(f"\n{len(runs)} programs: {dict(counts)}", file=sys.stderr)
        self.assertGreaterEqual(len(runs), 60)
