"""Prints results of pandas that need 64 bits or time zones. A job must print the same as a native pandas 2.2."""

import io

import numpy as np
import pandas as pd

CASES = """
(big % 2).rank().sum(), (big % 2).groupby(big // 150_000).rank().sum()
pd.DataFrame({"a": big % 2, "b": big // 3 % 5 * (big % 2)}).corr("spearman").round(9)
pd.Index(big[:65536] // 2).get_indexer_non_unique(big[:65536] // 2)[0].sum()
pd.Index(big[:65536] // 2, dtype="Int64").get_indexer_for(big[:65536].astype("Int64") // 2).sum()
big.groupby(big % 2).size() ** 2, big.groupby(big % 2).cumcount().pow(2).sum(), big.groupby(big).ngroup().pow(2).sum()
big.groupby([big, -big, big * 7]).sum().index[-1], pd.DataFrame({"a": big, "b": -big, "c": big}).duplicated().sum()
big.groupby(big % 2).quantile(0.3), big.groupby(big % 2).skew().round(6).abs()
big.argsort().dtype, type(big.argmax()).__name__, big.factorize()[0].dtype, big.searchsorted([1]).dtype
(big * 0).expanding().rank().iloc[-1], big.rolling(100_000).sum().iloc[-1]
pd.cut(big, 3, labels=False).dtype, pd.qcut(big, 2).value_counts(sort=False)
big.astype("int32").sum(), big.astype("Int32").sum(), pd.DataFrame({"a": [None]}, dtype="Int8").sum(skipna=False)
len(pd.merge(*[big.astype(np.intc).to_frame("a")] * 2)), len(pd.merge(*[big.astype(np.uintc).to_frame("a")] * 2))
big.reindex([2**32 + 1, 1]), pd.RangeIndex(2**40, 2**40 + 3).get_indexer([2**40 + 1, 1])
big.take([2**32 + 1])
big.iloc[[2**32 + 1]]
pd.Series([2**40, 1], dtype=object).infer_objects(), pd.Series([1, 2]).map(lambda n: n * 2), pd.to_numeric(["1"]).dtype
pd.read_csv(io.StringIO("a,b\\n1,5000000000")).T
pd.read_json(io.StringIO(pd.DataFrame({"a": [2**40, -(2**31) - 1]}).to_json()))
pd.util.hash_pandas_object(pd.Series(["a", "b"]))
pd.Timestamp("3/4/24"), pd.Timestamp("2200-01-01").timestamp(), pd.Timestamp.fromtimestamp(2**33, "UTC")
pd.Period("2100-01-01", "s").strftime("%Y %j"), pd.Timedelta(days=40_000).total_seconds()
pd.Timestamp("2020-01-01") + pd.offsets.Nano(2**40), pd.to_datetime([2**32], unit="s")
pd.date_range("1970-02-01", periods=106752 * 24, freq="h")
pd.date_range("2024-03-30", periods=3, tz="Europe/Berlin").tz_convert("dateutil/America/New_York").astype(str)
"""

big = pd.Series(np.arange(200_000))
for case in CASES.strip().splitlines():
    try:
        print(eval(case, {"big": big, "io": io, "np": np, "pd": pd}))
    except (IndexError, pd.errors.OutOfBoundsDatetime) as error:
        print(type(error).__name__)
