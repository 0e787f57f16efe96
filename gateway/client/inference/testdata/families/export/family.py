"""Records a model with its samples and onnxruntime's outputs."""

import io
import json
import zipfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
import onnx
import onnxruntime
from google.protobuf.message import Message
from numpy.typing import NDArray

Arrays = dict[str, NDArray[Any]]


@dataclass
class Family:
    """An exported model with samples, which lie along the first axis of each input."""

    model: onnx.ModelProto
    inputs: Arrays
    table: str | None = None  # the samples as CSV, if users would supply them so
    tolerance: float = 1e-4  # relative to the largest magnitude in an output
    counted: str | None = None  # an output with one row per detected object


Exports = dict[str, Callable[[], Family]]


def archive(family: Family) -> bytes:
    """Returns a zip file with the model, the input file and expected.json."""
    strip(family.model)
    family.model.graph.name = "model"  # Some exporters choose a random name.
    model = family.model.SerializeToString()
    results = run(model, family.inputs)
    check_variety(family, results)
    name, data = input_file(family)
    expected = {
        "input": name,
        "tolerance": family.tolerance,
        "results": [{k: plain(v) for k, v in r.items()} for r in results],
    }
    files = {"model.onnx": model, name: data, "expected.json": json.dumps(expected).encode()}
    return zipped(files, zipfile.ZIP_DEFLATED)


def strip(message: Message) -> None:
    """Removes the documentation, in which exporters put stack traces and paths."""
    for field, value in message.ListFields():
        if field.name in ("doc_string", "metadata_props"):
            message.ClearField(field.name)
        elif field.message_type is not None:
            for child in [value] if isinstance(value, Message) else value:
                strip(child)


def run(model: bytes, inputs: Arrays) -> list[dict[str, Any]]:
    """Computes each sample alone, because dynamic quantisation depends on the whole batch."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    options.log_severity_level = 3
    options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_DISABLE_ALL
    session = onnxruntime.InferenceSession(model, options)
    names = [output.name for output in session.get_outputs()]
    count = len(next(iter(inputs.values())))
    samples = [{k: v[i : i + 1] for k, v in inputs.items()} for i in range(count)]
    return [dict(zip(names, session.run(None, s), strict=True)) for s in samples]


def check_variety(family: Family, results: list[dict[str, Any]]) -> None:
    """Refuses results that would hide a wrong operator because they hardly depend on the sample."""
    if family.counted:
        counts = [len(r[family.counted]) for r in results]
        if 0 not in counts or len(set(counts)) < 3:
            raise ValueError(f"the samples have {counts} objects; want none and two other counts")
        return
    for name, first in results[0].items():
        if not isinstance(first, np.ndarray) or first.dtype.kind != "f":
            if all(plain(r[name]) == plain(first) for r in results):
                raise ValueError(f"{name} is the same for all samples")
            continue
        values = np.stack([r[name] for r in results])
        if not np.ptp(values, axis=0).max() > 0.1 * np.abs(values).max():
            raise ValueError(f"{name} hardly depends on the sample")


def plain(output: Any) -> dict[str, Any]:
    """Describes an output in JSON's types. Only floating-point numbers have a tolerance."""
    if isinstance(output, list):  # ZipMap returns one map per sample.
        keys = [str(key) for key in output[0]]
        return {"shape": [1, len(keys)], "keys": keys, "floats": list(output[0].values())}
    flat = output.ravel()
    if output.dtype.kind != "f":
        return {"shape": output.shape, "exact": flat.tolist()}
    # NumPy prints the fewest digits that identify the number in its own type.
    return {"shape": output.shape, "floats": [float(str(x)) for x in flat]}


def input_file(family: Family) -> tuple[str, bytes]:
    if family.table is not None:
        return "input.csv", family.table.encode()
    arrays = {}
    for name, array in family.inputs.items():
        data = io.BytesIO()
        np.save(data, array)
        arrays[name + ".npy"] = data.getvalue()
    if len(arrays) == 1:
        return "input.npy", arrays.popitem()[1]
    return "input.npz", zipped(arrays, zipfile.ZIP_STORED)


def zipped(files: Mapping[str, bytes], method: int) -> bytes:
    """Returns a zip file without time stamps, so that equal contents give equal bytes."""
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as z:
        for name, content in files.items():
            z.writestr(zipfile.ZipInfo(name), content, method, 9)
    return data.getvalue()
