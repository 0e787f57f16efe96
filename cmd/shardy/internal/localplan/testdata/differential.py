"""Writes random tests of single operators, with the results that onnxruntime computes.

Usage: differential.py SEED DIRECTORY. The tests have the layout of the ONNX conformance tests. The
metadata of each model gives the tolerance of its floating-point results.
"""

import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import onnxruntime
from numpy.typing import NDArray
from onnx import helper, numpy_helper
from onnxruntime.capi import onnxruntime_pybind11_state as errors

Array = NDArray[Any]

REALS = ["float32", "float64"]
INTEGERS = ["uint8", "int8", "uint16", "int16", "int32", "uint32", "int64", "uint64"]
EXTREME_REALS = [0.0, -0.0, 1, -1, 0.5, 1.5, 2.5, -2.5, 41, 88.7, -87.3, 104, -104, 1e-20, 1e-38, 65504, 65520, 1e6, 2**24 + 2, 1.7e9, -1.7e9, 1e20]
EXTREME_REALS += [3.4e38, -3.4e38]
NOT_FINITE = [np.inf, -np.inf, np.nan]

rng = np.random.default_rng()


@dataclass
class Case:
    """One operator, or a chain of several, with its inputs and the tolerance of its results."""

    operators: str
    inputs: list[Array]
    attributes: dict[str, Any] = field(default_factory=dict)
    relative: float = 0
    absolute: float = 0
    outputs: int = 1
    opset: int = 18


def extreme(kind: str, *shape: int, finite: bool = False) -> Array:
    """Returns an array in which most elements are at the limits of the type or of other types."""
    if kind == "bool":
        return rng.random(shape) < 0.5
    if kind in INTEGERS:
        info = np.iinfo(kind)
        special = [0, 1, -1, 2, 127, 128, 255, 2**24 + 1, 20250101, 2**31 - 1, 2**53 + 1, info.min, info.min + 1, info.max, info.max - 1]
        edges = np.array([n for n in special if info.min <= n <= info.max], kind)
        return np.where(rng.random(shape) < 0.7, rng.choice(edges, shape), rng.integers(info.min, info.max, shape, kind))
    values = rng.choice(EXTREME_REALS + ([] if finite else NOT_FINITE), shape)
    with np.errstate(over="ignore"):
        return np.where(rng.random(shape) < 0.6, values, rng.normal(size=shape) * 10.0 ** rng.integers(-3, 10, shape)).astype(kind)


def moderate(kind: str, *shape: int) -> Array:
    """Returns an array whose sums and small powers do not overflow 32 bits."""
    if kind in REALS:
        return (rng.normal(size=shape) * 10).astype(kind)
    return rng.integers(-100 if kind.startswith("i") else 0, 100, shape).astype(kind)


def ints(*values: int) -> Array:
    return np.array(values, np.int64)


def unary_cases() -> Iterator[Case]:
    for kind in REALS + INTEGERS:
        for op in ["Abs", "Neg", "Sign", "Relu", "BitwiseNot"]:
            yield Case(op, [extreme(kind, 99, finite=op == "Sign")])
    for kind in [*REALS, "float16"]:
        for op in ["Floor", "Ceil", "Round", "IsNaN", "IsInf"]:
            yield Case(op, [extreme(kind, 99)], opset=20)
        for op in ["Sqrt", "Reciprocal", "Exp", "Log", "Tan", "Atan", "Asin", "Acos", "Sinh", "Cosh", "Asinh", "Acosh", "Atanh"]:
            yield Case(op, [extreme(kind, 99)], relative=1e-3 if kind == "float16" else 2e-6, absolute=2e-38)
        for op in ["Sin", "Cos", "Tanh", "Sigmoid", "Erf", "Softplus", "Softsign", "Elu", "Selu", "LeakyRelu", "HardSigmoid", "HardSwish", "Gelu"]:
            tolerance = 1e-3 if kind == "float16" else 2e-6
            yield Case(op, [extreme(kind, 99, finite=op in ("Softsign", "Gelu"))], relative=tolerance, absolute=tolerance, opset=20)


def binary_cases() -> Iterator[Case]:
    for kind in REALS + INTEGERS + ["float16"]:
        for op in ["Add", "Sub", "Mul", "Min", "Max", "Equal", "Less", "LessOrEqual", "Greater", "GreaterOrEqual", "BitwiseAnd", "BitwiseXor"]:
            for shape in [(7, 1), (7, 33), ()]:
                yield Case(op, [extreme(kind, 7, 33), extreme(kind, *shape)])
        for shape in [(7, 33), ()]:
            divisor = extreme(kind, *shape)
            if kind in INTEGERS:  # These divisors can stop the process of onnxruntime.
                divisor = np.where((divisor == 0) | (divisor.astype(np.int64) == -1), 3, divisor).astype(kind)
                yield Case("Mod", [extreme(kind, 7, 33), divisor])
            else:
                yield Case("Mod", [extreme(kind, 7, 33), divisor], {"fmod": 1})
            yield Case("Div", [extreme(kind, 7, 33), divisor])
        low, high = np.sort(extreme(kind, 2, finite=True))
        yield Case("Clip", [extreme(kind, 99), np.array(low), np.array(high)])
        yield Case("Where", [extreme("bool", 7, 1), extreme(kind, 7, 9), extreme(kind, 9)])
    for kind in REALS:
        yield Case("Pow", [extreme(kind, 99), extreme(kind, 99)], relative=2e-5, absolute=2e-38)
        for exponent in [2, 3, 0.5, -1, 0]:
            yield Case("Pow", [extreme(kind, 99, finite=True), np.array(exponent, kind)], relative=2e-5, absolute=2e-38)
    for kind in ["int32", "int64"]:
        yield Case("Pow", [moderate(kind, 99), rng.integers(0, 5, 99).astype(kind)])
    for kind in ["uint8", "uint32", "uint64"]:
        for direction in ["LEFT", "RIGHT"]:
            yield Case("BitShift", [extreme(kind, 99), rng.integers(0, 8, 99).astype(kind)], {"direction": direction})
    for op in ["And", "Or", "Xor", "Equal"]:
        yield Case(op, [extreme("bool", 5, 9), extreme("bool", 9)])


def cast_cases() -> Iterator[Case]:
    kinds = [*REALS, *INTEGERS, "float16", "bool"]
    for source in kinds:
        for target in kinds:
            values = extreme(source, 99)
            if source.startswith("float") and target in INTEGERS:  # ONNX does not define the result outside the range.
                info, wide = np.iinfo(target), values.astype(np.float64)
                values = np.where((wide >= info.min) & (wide < info.max), values, 3.75).astype(source)
            yield Case("Cast", [values], {"to": helper.np_dtype_to_tensor_dtype(np.dtype(target))})


def reduction_cases() -> Iterator[Case]:
    for kind in [*REALS, "int32", "int64", "uint8", "int8"]:
        for axis in [0, 1, -1]:
            keep = {"keepdims": int(rng.integers(2))}
            for op in ["ReduceMax", "ReduceMin"]:
                yield Case(op, [extreme(kind, 5, 6, 7, finite=True), ints(axis)], keep)
            for op in ["ArgMax", "ArgMin"]:
                yield Case(op, [extreme(kind, 5, 6, 7, finite=True)], keep | {"axis": axis, "select_last_index": int(rng.integers(2))})
            for op in ["ReduceSum", "ReduceMean", "ReduceL1", "ReduceSumSquare", "ReduceProd", "CumSum"]:
                axes = np.array(axis) if op == "CumSum" else ints(axis)
                yield Case(op, [moderate(kind, 3, 4, 4), axes], {} if op == "CumSum" else keep, 1e-5, 2e-5 if kind == "float32" else 1e-12)
        yield Case("MatMul", [moderate(kind, 2, 5, 6), moderate(kind, 6, 3)], {}, 1e-5, 1e-3 if kind == "float32" else 1e-12)
    for kind in REALS:
        masked = np.where(rng.random((6, 9)) < 0.3, rng.choice([-np.inf, -3.4e38, 1e4], (6, 9)), moderate(kind, 6, 9)).astype(kind)
        masked[:, 0] = 1
        for op in ["Softmax", "LogSoftmax"]:
            yield Case(op, [masked], {}, 1e-5, 2e-6)
        yield Case("ReduceLogSumExp", [masked, ints(1)], {}, 1e-5, 2e-6)
        yield Case("Mean", [moderate(kind, 99) for _ in range(3)], {}, 2e-7)


def movement_cases() -> Iterator[Case]:
    for kind in [*REALS, "int32", "int64", "uint64", "uint8", "bool"]:
        x, indices = extreme(kind, 3, 4, 5), rng.integers(-4, 4, (3, 2, 5))
        yield Case("Transpose", [x], {"perm": rng.permutation(3).tolist()})
        yield Case("Slice", [x, ints(-1, 1), ints(-(2**63), 2**63 - 1), ints(2, 1), ints(-2, 2)])
        yield Case("Concat", [x, extreme(kind, 3, 2, 5)], {"axis": 1})
        yield Case("Split", [x, ints(2, 3)], {"axis": -1}, outputs=2)
        yield Case("Expand", [x[:, :1], ints(2, 1, 6, 1)])
        yield Case("Tile", [x, ints(2, 1, 3)])
        yield Case("Gather", [x, indices[0]], {"axis": 1})
        yield Case("GatherElements", [x, indices], {"axis": 1})
        yield Case("GatherND", [x, rng.integers(-3, 3, (4, 2))])
        yield Case("ScatterND", [x, ints(2, 0).reshape(2, 1), extreme(kind, 2, 4, 5)])
        yield Case("Trilu", [x, np.array(rng.integers(-2, 3))], {"upper": int(rng.integers(2))})
        yield Case("NonZero", [x])
        yield Case("TopK", [extreme(kind, 3, 40, finite=True), ints(7)], {"largest": int(rng.integers(2))}, outputs=2)
        for mode in ["constant", "edge", "reflect"]:
            yield Case("Pad", [x, ints(0, 1, 2, 1, 0, 3), extreme(kind)], {"mode": mode})


def chain_cases() -> Iterator[Case]:
    """Yields chains whose results change if their constants are merged or inverted."""
    for divisor in [41, 47, 1000, 3]:
        multiples = (np.arange(99) * divisor).astype(np.float32)
        yield Case("Div Floor", [multiples, np.array(divisor, np.float32)])
    seconds = (1.7e9 + 128 * np.arange(99)).astype(np.float32)
    yield Case("Sub Div", [seconds, np.array(1.7e9, np.float32), np.array(1000, np.float32)])
    for _ in range(24):
        chain = " ".join(rng.choice(["Add", "Sub", "Mul", "Div"], 3))
        yield Case(chain, [extreme("float32", 99), *(extreme("float32", finite=True) for _ in range(3))])


def model_of(case: Case) -> onnx.ModelProto:
    """In a chain, each operator reads the previous result and the next input, while there is one."""
    names = [f"x{i}" for i in range(len(case.inputs))]
    operators, outputs = case.operators.split(), [f"y{i}" for i in range(case.outputs)]
    if len(operators) == 1:
        nodes = [helper.make_node(operators[0], names, outputs, **case.attributes)]
    else:
        results = [names[0], *(f"t{i}" for i in range(1, len(operators))), outputs[0]]
        nodes = [helper.make_node(op, [results[i], *names[i + 1 : i + 2]], [results[i + 1]]) for i, op in enumerate(operators)]
    inputs = [helper.make_tensor_value_info(n, helper.np_dtype_to_tensor_dtype(x.dtype), x.shape) for n, x in zip(names, case.inputs, strict=True)]
    graph = helper.make_graph(nodes, "test", inputs, [helper.make_empty_tensor_value_info(n) for n in outputs])
    model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", case.opset)], ir_version=9)
    helper.set_model_props(model, {"relative": str(case.relative), "absolute": str(case.absolute)})
    return onnx.shape_inference.infer_shapes(model)


def write(case: Case, directory: Path, options: Any) -> None:
    case.inputs = [np.asarray(x) for x in case.inputs]
    model = model_of(case).SerializeToString()
    try:
        session = onnxruntime.InferenceSession(model, options)
    except (errors.NotImplemented, errors.InvalidGraph, errors.Fail):
        return  # The operator does not exist for this type.
    results = session.run(None, {f"x{i}": x for i, x in enumerate(case.inputs)})
    data = directory / "test_data_set_0"
    data.mkdir(parents=True)
    (directory / "model.onnx").write_bytes(model)
    for kind, arrays in [("input", case.inputs), ("output", results)]:
        for i, array in enumerate(arrays):
            (data / f"{kind}_{i}.pb").write_bytes(numpy_helper.from_array(array).SerializeToString())


def main() -> None:
    global rng
    rng = np.random.default_rng(int(sys.argv[1]))
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads, options.log_severity_level = 1, 4
    options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_DISABLE_ALL
    groups = [unary_cases, binary_cases, cast_cases, reduction_cases, movement_cases, chain_cases]
    for i, case in enumerate(case for group in groups for case in group()):
        write(case, Path(sys.argv[2], f"{case.operators.replace(' ', '-')}_{case.inputs[0].dtype}_{i}"), options)


if __name__ == "__main__":
    main()
