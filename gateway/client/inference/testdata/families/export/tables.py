"""Models of tables, trained on generated rows."""

from typing import Any

import lightgbm
import numpy as np
import onnxmltools
import pandas as pd
import skl2onnx
import xgboost
from family import Exports, Family
from numpy.typing import NDArray
from onnxmltools.convert.common.data_types import FloatTensorType
from sklearn.compose import ColumnTransformer
from sklearn.ensemble import GradientBoostingRegressor, RandomForestClassifier
from sklearn.impute import SimpleImputer
from sklearn.linear_model import LogisticRegression, Ridge
from sklearn.neighbors import KNeighborsClassifier
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import OneHotEncoder, StandardScaler
from sklearn.svm import SVC

ROWS, SAMPLES, FEATURES = 160, 24, 5
SPECIES = np.array(["oak", "ash", "silver birch"])


def rows(missing: float = 0) -> tuple[NDArray[np.float32], NDArray[np.int64]]:
    """Returns the features and classes of three overlapping clusters."""
    rng = np.random.default_rng(1)
    classes = rng.integers(0, 3, ROWS)
    x = (rng.normal(size=(3, FEATURES))[classes] + rng.normal(size=(ROWS, FEATURES))).round(3)
    x[rng.random(x.shape) < missing] = np.nan
    return x.astype(np.float32), classes


def with_table(model: Any, x: NDArray[Any], tolerance: float = 1e-5) -> Family:
    table = pd.DataFrame(x[:SAMPLES]).add_prefix("feature_").to_csv(index=False)
    return Family(model, {model.graph.input[0].name: x[:SAMPLES]}, table, tolerance)


def fitted(estimator: Any, x: NDArray[Any], y: NDArray[Any], tolerance: float = 1e-5) -> Family:
    """Trains on other rows than the samples, and exports with skl2onnx's defaults."""
    estimator.fit(x[SAMPLES:], y[SAMPLES:])
    return with_table(skl2onnx.to_onnx(estimator, x[:1]), x, tolerance)


def logistic() -> Family:
    return fitted(make_pipeline(StandardScaler(), LogisticRegression()), *rows())


def forest() -> Family:
    x, y = rows()
    return fitted(RandomForestClassifier(7, max_depth=4, random_state=1), x, SPECIES[y])


def boosting() -> Family:
    x, y = rows()
    return fitted(GradientBoostingRegressor(n_estimators=12, random_state=1), x, y + x[:, 0] * x[:, 1])


def svc() -> Family:
    return fitted(SVC(probability=True, random_state=1), *rows(), tolerance=1e-4)


def neighbours() -> Family:
    return fitted(KNeighborsClassifier(5, weights="distance"), *rows())


def float64() -> Family:
    """The first feature is a time in seconds, whose variation float32 would round away."""
    narrow, y = rows()
    x = narrow.astype(np.float64).round(3)
    x[:, 0] += 1.7e9
    return fitted(make_pipeline(StandardScaler(), Ridge()), x, y + narrow[:, 0], tolerance=1e-9)


def columns() -> Family:
    """The table has its columns in another order than the model, and a city that is new to it."""
    x, y = rows(missing=0.15)
    cities = np.array(["Leeds", "São Paulo", "Washington, D.C."])[(y + (x[:, 2] > 1)) % 3]
    frame = pd.DataFrame({"age": x[:, 0], "fare": x[:, 1], "city": cities, "deck": (x[:, 3] > 0) + y // 2})
    frame.loc[3, "city"] = "Oslo"
    encode = ColumnTransformer(
        [
            ("numbers", make_pipeline(SimpleImputer(), StandardScaler()), ["age", "fare"]),
            ("categories", OneHotEncoder(handle_unknown="ignore"), ["city", "deck"]),
        ]
    )
    frame = frame.astype({"city": object})
    pipeline = make_pipeline(encode, LogisticRegression()).fit(frame[SAMPLES:], SPECIES[y[SAMPLES:]])
    samples = frame[:SAMPLES]
    inputs = {str(name): samples[[name]].to_numpy() for name in samples}
    table = samples[["city", "fare", "deck", "age"]].to_csv(index=False)
    return Family(skl2onnx.to_onnx(pipeline, frame[:1]), inputs, table, 1e-5)


def xgboost_classifier() -> Family:
    x, y = rows(missing=0.15)
    trees = xgboost.XGBClassifier(n_estimators=6, max_depth=3, n_jobs=1).fit(x[SAMPLES:], y[SAMPLES:])
    types = [("input", FloatTensorType([None, FEATURES]))]
    return with_table(onnxmltools.convert_xgboost(trees, initial_types=types), x)


def lightgbm_classifier() -> Family:
    x, y = rows(missing=0.15)
    trees = lightgbm.LGBMClassifier(n_estimators=10, min_child_samples=8, n_jobs=1, verbose=-1)
    trees.fit(x[SAMPLES:], y[SAMPLES:] % 2)
    types = [("input", FloatTensorType([None, FEATURES]))]
    return with_table(onnxmltools.convert_lightgbm(trees, initial_types=types), x)


EXPORTS: Exports = {
    "logistic": logistic,
    "forest": forest,
    "boosting": boosting,
    "svc": svc,
    "knn": neighbours,
    "columns": columns,
    "ridge-float64": float64,
    "xgboost": xgboost_classifier,
    "lightgbm": lightgbm_classifier,
}
