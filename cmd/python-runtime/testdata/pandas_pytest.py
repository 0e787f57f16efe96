"""Runs in a job for run_pandas_tests.py. The arguments are the version of the tests and their paths."""

import contextlib
import json
import os
import sys
from typing import Any

import pandas
import pytest

OPTIONS = """
    --assert=plain --capture=sys --tb=line -qq -rN --continue-on-collection-errors --no-strict-data-files --rootdir=.
    --confcutdir=.. --basetemp=/tmp/pytest -p no:cacheprovider -p no:faulthandler -p no:logging -p no:junitxml
    --disable-warnings
""".split()


class Outcomes:
    def __init__(self) -> None:
        self.tests: dict[str, tuple[str, str]] = {}

    def pytest_runtest_logreport(self, report: Any) -> None:
        if report.when == "call" or not report.passed:
            outcome = "expected to fail" if report.skipped and hasattr(report, "wasxfail") else report.outcome
            self.tests[report.nodeid] = outcome, report.longreprtext[-400:] if report.failed else ""

    pytest_collectreport = pytest_runtest_logreport


version, *paths = sys.argv[1:]
if version != pandas.__version__:
    sys.exit(f"the tests are those of pandas {version}; install {pandas.__version__}")
pandas.__path__.append(os.path.abspath("upstream/pandas"))
os.chdir("upstream/pandas/tests")
outcomes = Outcomes()
with contextlib.redirect_stdout(sys.stderr):
    status = pytest.main([*OPTIONS, "-m", "not slow and not network and not single_cpu", *paths], [outcomes])
if status not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED):
    sys.exit(f"pytest has ended with {status!r}")
json.dump(outcomes.tests, sys.stdout)
