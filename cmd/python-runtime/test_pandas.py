"""Tests of the runtime python-pandas. They need the variables of test_runtime.py, and the same pandas natively."""

import unittest

import test_runtime
from test_runtime import run_script

setUpModule = test_runtime.setUpModule
tearDownModule = test_runtime.tearDownModule


class PandasTest(test_runtime.RuntimeTest):
    def test_results_equal_those_of_native_pandas(self) -> None:
        self.assert_native_output("pandas_cases.py")

    def test_snapshot_has_pandas(self) -> None:
        self.output(run_script("import sys; sys.modules['pandas']"))

    def test_size_of_a_join_does_not_overflow(self) -> None:
        source = "import pandas as pd; frame = pd.DataFrame({'a': [1, 0] * 65536}); frame.merge(frame)"
        self.assert_exit(run_script(source), 1, "Maximum allowed dimension exceeded")


if __name__ == "__main__":
    unittest.main()
