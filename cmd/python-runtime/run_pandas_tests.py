"""run_pandas_tests.py [PATH...] runs pandas' own tests in a job, and prints the counts.

The paths are below pandas/tests, and the default is SELECTION. The script needs SHARDY and PYTHON_RUNTIME, like
test_runtime.py, and takes the tests, pytest and Hypothesis from this Python, whose pandas must be that of the runtime.
It fails unless the failed tests are exactly those in testdata/pandas_failures.txt.
"""

import collections
import importlib.metadata
import importlib.util
import json
import sys
from collections.abc import Iterator
from pathlib import Path

import test_runtime
from test_runtime import TESTDATA, record

# These parts use most of the native code.
SELECTION = """
    libs tslibs test_algos.py test_sorting.py test_take.py internals reshape/merge reshape/test_pivot.py
    reshape/test_cut.py groupby/test_groupby.py groupby/test_libgroupby.py groupby/test_counting.py
    groupby/methods/test_quantile.py groupby/methods/test_rank.py window/test_rolling.py window/test_ewm.py
    resample/test_resample_api.py indexes/multi indexes/ranges indexes/interval/test_interval_tree.py
    indexing/test_iloc.py arrays/categorical arrays/integer scalar/timestamp scalar/period strings/test_strings.py
    frame/methods/test_sort_values.py frame/methods/test_cov_corr.py io/parser/dtypes io/json/test_ujson.py
    util/test_hashing.py
""".split()
PACKAGES = "_hypothesis_globals _pytest attr hypothesis iniconfig packaging pluggy py pytest sortedcontainers"
MEMORY_MIB = 1024


def module_records(name: str, prefix: str = "") -> Iterator[bytes]:
    """Yield the sources of an installed module or package."""
    spec = importlib.util.find_spec(name)
    if spec is None or spec.origin is None:
        sys.exit(f"this Python lacks {name}; install pandas, pytest and hypothesis")
    origin = Path(spec.origin)
    is_package = spec.submodule_search_locations is not None
    root = origin.parents[name.count(".") + is_package]
    for path in sorted(origin.parent.rglob("*.py")) if is_package else [origin]:
        yield record(b"F", (prefix + path.relative_to(root).as_posix()).encode(), path.read_bytes())


def run(paths: list[str]) -> dict[str, list[str]]:
    """Return the outcome and the error of each test."""
    files = [one for name in PACKAGES.split() for one in module_records(name)]
    files += [one for name in ("pandas.conftest", "pandas.tests") for one in module_records(name, "upstream/")]
    files.append(test_runtime.file("upstream/pandas/__init__.py", ""))
    files.append(test_runtime.file("main.py", (TESTDATA / "pandas_pytest.py").read_text()))
    job = test_runtime.job(args=[importlib.metadata.version("pandas"), *paths])
    result = test_runtime.run(b"".join(files) + job, test_runtime.RUNTIME / "python.wasm", MEMORY_MIB, fuel=10**13)
    if not result.ok:
        sys.exit(result.stderr)
    return dict(json.loads(result.stdout))


def main(paths: list[str]) -> int:
    outcomes = run(paths or SELECTION)
    lines = (TESTDATA / "pandas_failures.txt").read_text().splitlines()
    expected = {line for line in lines if line and not line.startswith("#")}
    failed = {test.partition("[")[0]: error for test, (outcome, error) in outcomes.items() if outcome == "failed"}
    surprises = [f"{test} has failed: {error}" for test, error in failed.items() if test not in expected]
    if not paths:
        surprises += [f"{test} no longer fails" for test in sorted(expected - failed.keys())]
    counts = collections.Counter(outcome for outcome, _ in outcomes.values())
    print(*surprises, f"{len(outcomes)} tests: {dict(counts)}", sep="\n")
    return 1 if surprises else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
