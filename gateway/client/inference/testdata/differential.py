"""Writes random tests of operators and small graphs, with the results that onnxruntime computes.

Usage: differential.py SEED DIRECTORY. The tests have the layout of the ONNX conformance tests. The
metadata of each model gives the tolerance of its floating-point results.
"""

import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import product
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
    inputs: Sequence[Array | None]  # None is an omitted input.
    attributes: dict[str, Any] = field(default_factory=dict)
    relative: float = 0
    absolute: float = 0
    outputs: int = 1
    opset: int = 18
    domain: str = ""
    nodes: Sequence[onnx.NodeProto] = ()  # If there are nodes, they are the graph, and operators is only its name.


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


def normal(*shape: int) -> Array:
    return rng.normal(size=shape).astype(np.float32)


def scalar(value: float, kind: str = "float32") -> Array:
    return np.array(value, kind)


def close(op: str, inputs: Sequence[Array | None], outputs: int = 1, opset: int = 23, **attributes: Any) -> Case:
    """Returns a case whose results may differ by the rounding errors of short sums."""
    domain, _, name = op.rpartition(":")
    return Case(name, inputs, attributes, 2e-5, 2e-5, outputs, opset, domain)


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
            values = extreme(kind, 99, finite=op in ("Softsign", "Gelu"))
            if op == "Erf":  # On some CPUs, onnxruntime returns 1 for NaN.
                values[np.isnan(values)] = 0
            yield Case(op, [values], relative=tolerance, absolute=tolerance, opset=20)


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


def indexing_cases() -> Iterator[Case]:
    for kind, reduction in product(["float32", "int64"], ["add", "mul", "max", "min"]):
        x, how = extreme(kind, 3, 4, finite=True), {"reduction": reduction}
        yield Case("ScatterND", [x, rng.integers(-3, 3, (5, 1)), moderate(kind, 5, 4)], how)
        yield Case("ScatterElements", [x, rng.integers(-4, 4, (2, 6)), moderate(kind, 2, 6)], how | {"axis": -1})
    x = normal(2, 3, 4)
    yield Case("GatherND", [x, rng.integers(-3, 3, (2, 5, 1))], {"batch_dims": 1})
    yield Case("GatherElements", [x, rng.integers(-2, 2, (5, 2, 3)).astype(np.int32)])
    yield Case("Compress", [x, np.array([True, False, True])], {"axis": -1})
    yield Case("Compress", [x, np.arange(20) % 3 == 0])
    yield Case("NonZero", [scalar(3)])
    yield Case("Tile", [normal(2, 3, 2, 3, 2), ints(2, 3, 2, 2, 3)])
    for axis in [0, 1, -1]:
        ties = rng.integers(-2, 3, (9, 30, 8)).astype(np.float32)
        yield Case("OneHot", [rng.integers(-7, 7, (3, 4)), np.array(5), normal(2)], {"axis": axis})
        yield Case("EyeLike", [normal(3, 5)], {"k": 2 * axis, "dtype": onnx.TensorProto.INT64})
        yield from (Case("Hardmax", [ties], {"axis": axis}, opset=opset) for opset in [11, 13])
        yield from (Case("TopK", [ties, ints(k)], {"axis": axis, "largest": k % 2}, outputs=2) for k in [1, 2, 7, 8])
        yield from (Case("CumSum", [x, np.array(axis)], {"exclusive": n % 2, "reverse": n // 2}) for n in range(4))


def detection_cases() -> Iterator[Case]:
    for centred, overlap, most in product([0, 1], [0, 0.25, 0.5], [3, 2**63 - 1]):
        # Whole coordinates and few distinct scores give ties, empty boxes and overlaps that equal the threshold.
        boxes, scores = rng.integers(0, 7, (2, 60, 4)).astype(np.float32), (rng.integers(0, 8, (2, 3, 60)) / 8).astype(np.float32)
        yield Case("NonMaxSuppression", [boxes, scores, ints(most), scalar(overlap), scalar(0.25) if most == 3 else None], {"center_point_box": centred})
    for mode, padding, corners in product(["nearest", "linear", "cubic"], ["zeros", "border", "reflection"], [0, 1]):
        for axes in [2] if mode == "cubic" else [2, 3]:
            grid = (rng.integers(-48, 48, (2, *[5] * axes, axes)) / 16).astype(np.float32)
            yield close("GridSample", [normal(2, 3, *[4, 5, 3][:axes]), grid], mode=mode, padding_mode=padding, align_corners=corners)


def resizing_cases() -> Iterator[Case]:
    x = normal(1, 2, 14, 9)
    for transform in ["half_pixel", "half_pixel_symmetric", "pytorch_half_pixel", "align_corners", "asymmetric"]:
        for mode in ["nearest", "linear", "cubic"]:
            how: dict[str, Any] = {"mode": mode, "coordinate_transformation_mode": transform}
            how["nearest_mode"] = rng.choice(["round_prefer_floor", "round_prefer_ceil", "floor", "ceil"]).item()
            yield close("Resize", [x, None, np.array([1, 1, 0.6, 1.7], np.float32)], **how)
            yield close("Resize", [x, None, None, rng.integers(2, 50, 2)], axes=[3, 2], **how)
    for mode, outside in product(["linear", "cubic"], [0, 1]):
        yield close("Resize", [x, None, None, ints(1, 2, 5, 13)], mode=mode, antialias=1, exclude_outside=outside)
    for policy in ["not_larger", "not_smaller"]:
        yield close("Resize", [x, None, None, ints(5, 6)], mode="linear", axes=[2, 3], keep_aspect_ratio_policy=policy)
    for scales in [[1, 1, 0.6, 0.4], [1, 1, 0.3, 1.5]]:
        yield close("Resize", [x, np.array(scales, np.float32)], opset=10)
    for axes, padded in product([1, 2, 3], [0, 1]):
        image = normal(1, 2, *[8, 7, 10][:axes])
        window: dict[str, Any] = {"kernel_shape": [3] * axes, "strides": [2, 3, 2][:axes], "pads": [1] * 2 * axes, "ceil_mode": 1}
        yield from (close("AveragePool", [image], opset=opset, count_include_pad=padded, **window) for opset in [17, 22])
        yield close("LpPool", [image], opset=18, p=2 + padded, **window)
    yield close("GlobalLpPool", [x], opset=18, p=3)


def einsum_cases() -> Iterator[Case]:
    sizes = {"a": [2], "b": [3], "c": [4], "d": [5], "B": [2], "*": [2, 3]}
    equations = ["ab,bc", "cb,ba", "ca", "bb->b", "abc->ac", "abc->", "c,c", "a,b", "ab,ab->a", "*cd,*dc->*c", "*c,cd", "a*,d*->*da"]
    for equation in [*equations, "abcd,aBcd->acbB", "abb,bc,cd->da", "ab,c,cd->ad", "ab,->ba"]:
        shapes = [[n for label in term for n in sizes[label]] for term in equation.split("->")[0].split(",")]
        yield close("Einsum", [normal(*shape) for shape in shapes], equation=equation.replace("*", "..."))
        yield close("Einsum", [moderate("int64", *shape) for shape in shapes], equation=equation.replace("*", "..."))
    yield close("Einsum", [normal(2, 1, 4, 5), normal(1, 3, 5, 2)], equation="...ij, ...jk->...ki")


def attention_cases() -> Iterator[Case]:
    visible = rng.random((2, 1, 3, 7)) < 0.7
    visible[..., 0] = True
    for causal, mask, softcap in product([0, 1], [None, visible, normal(3, 7)], [0.0, 2.0]):
        inputs = [normal(2, 6, 3, 8), normal(2, 2, 3, 8), normal(2, 2, 3, 5), mask, normal(2, 2, 4, 8), normal(2, 2, 4, 5)]
        yield close("Attention", inputs, 4, is_causal=causal, softcap=softcap, qk_matmul_output_mode=int(rng.integers(4)))
    padded = np.tril(np.ones((4, 4), bool)) & (np.arange(4) >= 2)  # The first two queries see no key.
    yield close("Attention", [normal(1, 4, 24), normal(1, 4, 8), normal(1, 4, 8), padded], q_num_heads=3, kv_num_heads=1, scale=0.3)
    for interleaved, rotated in product([0, 1], [4, 8]):
        tables = [normal(9, rotated // 2), normal(9, rotated // 2), rng.integers(0, 9, (2, 5))]
        yield close("RotaryEmbedding", [normal(2, 3, 5, 8), *tables], interleaved=interleaved, rotary_embedding_dim=rotated)
        yield close("RotaryEmbedding", [normal(2, 5, 24), *tables], interleaved=interleaved, rotary_embedding_dim=rotated, num_heads=3)


def normalisation_cases() -> Iterator[Case]:
    x = normal(2, 6, 3, 4)
    for axis in [2, -1]:
        yield close("RMSNormalization", [x, normal(*x.shape[axis:])], axis=axis, epsilon=0.1)
        yield close("SimplifiedLayerNormalization", [x, normal(*x.shape[axis:])], opset=17, axis=axis)
        yield close("LayerNormalization", [x, normal(*x.shape[axis:]), normal(*x.shape[axis:])], 3, axis=axis)
        yield from (close("LpNormalization", [x * (np.arange(4) > 0)], opset=18, axis=axis, p=p) for p in [1, 2])
    yield close("GroupNormalization", [x, normal(6), normal(6)], num_groups=3)
    yield close("MeanVarianceNormalization", [x], axes=[1, 2, 3])
    yield from (close("Swish", [x], opset=24, alpha=alpha) for alpha in [1.0, 0.5])
    yield from (close("Shrink", [moderate(kind, 99)], bias=1.5, lambd=4.0) for kind in [*REALS, "int8", "int32"])


def fused_cases() -> Iterator[Case]:
    def fused(op: str, inputs: Sequence[Array | None], outputs: int = 1, **attributes: Any) -> Case:
        return close(f"com.microsoft:{op}", inputs, outputs, **attributes)

    x, vector = normal(2, 5, 8), normal(8)
    yield from [fused("Gelu", [x]), fused("BiasGelu", [x, vector]), fused("FastGelu", [x, vector]), fused("QuickGelu", [x])]
    yield fused("SkipLayerNormalization", [x, normal(2, 5, 8), vector, normal(8), normal(8)])
    yield fused("SkipSimplifiedLayerNormalization", [x, normal(2, 5, 8), vector, normal(8)], epsilon=0.1)
    for a, b, batch_a, batch_b in rng.integers(0, 2, (6, 4)).tolist():
        yield fused("FusedMatMul", [normal(3, 3, 3, 3), normal(3, 3, 3, 3)], alpha=0.3, transA=a, transB=b, transBatchA=batch_a, transBatchB=batch_b)
    yield fused("FusedGemm", [normal(3, 5), normal(8, 5), vector], transB=1, activation="LeakyRelu", activation_alpha=0.2)
    convolution = [normal(1, 2, 5, 5), normal(8, 2, 3, 3), vector]
    yield fused("FusedConv", [*convolution, normal(1, 8, 3, 3)], activation="Relu")
    yield from (fused("FusedConv", convolution, activation=f, activation_params=[0.2, 0.7]) for f in ["Clip", "HardSigmoid"])

    weights, scales = moderate("int8", 8, 24) // 2, np.abs(normal(24)) / 100  # onnxruntime may saturate larger weights.
    quantised, zero = moderate("uint8", 2, 5, 8), scalar(40, "uint8")
    yield fused("MatMulIntegerToFloat", [quantised, weights, scalar(0.02), scales, zero, np.zeros(24, np.int8), normal(24)])
    yield fused("DynamicQuantizeMatMul", [x, weights, scalar(0.01), scalar(3, "int8"), normal(24)])
    gates = [moderate("int8", 2, n, 12) // 2 for n in [8, 3]]
    for shape in [(2,), (2, 12)]:
        scale, zeros = np.abs(normal(*shape)) / 100, np.zeros(shape, np.int8)
        inputs: list[Array | None] = [normal(4, 1, 8), *gates, normal(2, 24), None, None, None, None, scale, zeros, scale, zeros]
        yield fused("DynamicQuantizeLSTM", inputs, 3, hidden_size=3, direction="bidirectional")

    flags = (np.arange(5) < [[3], [5]]).astype(np.int32)
    for mask in [None, np.array([3, 5], np.int32), np.array([4, 5, 0, 2], np.int32), flags, np.tril(np.ones((2, 5, 5), np.int32))]:
        yield fused("Attention", [x, normal(8, 24) / 3, normal(24), mask, None, normal(1, 2, 5, 5)], num_heads=2)
    yield fused("Attention", [x, normal(8, 14) / 3, normal(14)], num_heads=2, qkv_hidden_sizes=[4, 4, 6], scale=0.4)
    yield fused("Attention", [x, normal(8, 24) / 3, normal(24), None, normal(2, 2, 2, 3, 4)], 2, num_heads=2, unidirectional=1)
    yield fused("QAttention", [quantised, weights, normal(24), scalar(0.02), scalar(0.01), flags, zero, scalar(0, "int8")], num_heads=2)
    yield fused("MultiHeadAttention", [normal(2, 3, 8), x, normal(2, 5, 6), normal(22), flags], num_heads=2)
    tokens = rng.integers(0, 9, (2, 5)).astype(np.int32)
    yield fused("EmbedLayerNormalization", [tokens, 1 - flags, normal(9, 8), normal(7, 8), normal(2, 8), vector, normal(8), flags], 3)
    tables = [moderate("uint8", *shape) for shape in [(9, 8), (7, 8), (2, 8), (8,), (8,)]]
    yield fused("QEmbedLayerNormalization", [tokens, 1 - flags, *tables, flags, *(scalar(n / 100) for n in range(1, 6)), *[zero] * 5], 2)
    yield Case("QLinearSoftmax", [quantised, scalar(0.05), zero, scalar(1 / 256), scalar(0, "uint8")], {"axis": -1, "opset": 13}, domain="com.microsoft")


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


class RandomGraph:
    """A graph of exact operators on values of mixed types. Every value has the shape 3x3x3."""

    KINDS = ("float32", "float32", "float64", "int32", "int64", "int64")

    def __init__(self) -> None:
        self.nodes: list[onnx.NodeProto] = []
        self.kinds = {f"x{i}": str(rng.choice(self.KINDS)) for i in range(2)}
        self.inputs = [rng.uniform(-9, 9, (3, 3, 3)).astype(kind) for kind in self.kinds.values()]

    def node(self, op: str, *inputs: str | Array, **attributes: Any) -> str:
        names = [x if isinstance(x, str) else self.node("Constant", value=numpy_helper.from_array(x)) for x in inputs]
        name = f"t{len(self.nodes)}"
        self.nodes.append(helper.make_node(op, names, [name], **attributes))
        return name

    def cast(self, x: str, kind: str) -> str:
        return self.node("Cast", x, to=helper.np_dtype_to_tensor_dtype(np.dtype(kind)))

    def operand(self, kind: str) -> str | Array:
        if rng.random() < 0.3:
            return rng.uniform(-9, 9, (3, 3, 3)).astype(kind)
        return self.cast(str(rng.choice(list(self.kinds))), kind)

    def grow(self) -> None:
        x = str(rng.choice(list(self.kinds)[-3:]))
        kind, axis, shape = self.kinds[x], int(rng.integers(3)), ints(3, 3, 3)
        match rng.integers(10):
            case 0:
                y = self.node(str(rng.choice(["Add", "Sub", "Min", "Max"])), x, self.operand(kind))
            case 1:
                y = self.node(str(rng.choice(["Add", "Mul", "Max"])), x, scalar(int(rng.integers(-3, 4)), kind))
            case 2:
                y = self.node(str(rng.choice(["Neg", "Abs", "Identity", "Relu" if kind == "float32" else "Sign"])), x)
            case 3:
                kind = str(rng.choice(self.KINDS))
                y = self.cast(self.cast(x, str(rng.choice(["bool", "int16", kind]))), kind)
            case 4:
                kind, y = "int64", self.node("Expand", self.node("ArgMax", x, axis=axis), shape)
            case 5:
                y = self.node("Transpose", x, perm=rng.permutation(3).tolist())
            case 6:
                parts = [x, self.operand(kind)][:: rng.choice([1, -1])]
                y = self.node("Slice", self.node("Concat", *parts, axis=axis), ints(4), ints(1), ints(axis), ints(-1))
            case 7:
                computed = self.node("ArgMin", self.node("ReduceMax", x, ints(0), keepdims=0), keepdims=0)
                y = self.node("Gather", x, computed if rng.random() < 0.5 else rng.integers(-3, 3, 3), axis=axis)
            case 8:
                y = self.node("Where", self.node("Less", x, self.operand(kind)), self.operand(kind), x)
            case _:
                y = self.node("Expand", self.node("ReduceMin", x, ints(axis)), shape)
        self.kinds[y] = kind


def graph_cases() -> Iterator[Case]:
    """Yields graphs in which views, casts and fused steps share their operands."""
    for _ in range(60):
        graph = RandomGraph()
        for _ in range(8):
            graph.grow()
        results = list(graph.kinds)[:2:-3]
        outputs = [helper.make_node("Identity", [x], [f"y{i}"]) for i, x in enumerate(results)]
        yield Case("Graph", graph.inputs, outputs=len(outputs), nodes=graph.nodes + outputs)


def given_inputs(case: Case) -> dict[str, Array]:
    return {f"x{i}": np.asarray(x) for i, x in enumerate(case.inputs) if x is not None}


def model_of(case: Case) -> onnx.ModelProto:
    """In a chain, each operator reads the previous result and the next input, while there is one."""
    names = ["" if x is None else f"x{i}" for i, x in enumerate(case.inputs)]
    operators, outputs = case.operators.split(), [f"y{i}" for i in range(case.outputs)]
    if case.nodes:
        nodes = list(case.nodes)
    elif len(operators) == 1:
        nodes = [helper.make_node(operators[0], names, outputs, domain=case.domain, **case.attributes)]
    else:
        results = [names[0], *(f"t{i}" for i in range(1, len(operators))), outputs[0]]
        nodes = [helper.make_node(op, [results[i], *names[i + 1 : i + 2]], [results[i + 1]]) for i, op in enumerate(operators)]
    inputs = [helper.make_tensor_value_info(n, helper.np_dtype_to_tensor_dtype(x.dtype), x.shape) for n, x in given_inputs(case).items()]
    graph = helper.make_graph(nodes, "test", inputs, [helper.make_empty_tensor_value_info(n) for n in outputs])
    model = helper.make_model(graph, opset_imports=[helper.make_opsetid("", case.opset), helper.make_opsetid("com.microsoft", 1)], ir_version=9)
    helper.set_model_props(model, {"relative": str(case.relative), "absolute": str(case.absolute)})
    return onnx.shape_inference.infer_shapes(model)


def write(case: Case, directory: Path, options: Any) -> None:
    inputs, model = given_inputs(case), model_of(case).SerializeToString()
    try:
        session = onnxruntime.InferenceSession(model, options)
    except (errors.NotImplemented, errors.InvalidGraph, errors.Fail):
        return  # The operator does not exist for this type.
    results = session.run(None, inputs)
    data = directory / "test_data_set_0"
    data.mkdir(parents=True)
    (directory / "model.onnx").write_bytes(model)
    for kind, arrays in [("input", list(inputs.values())), ("output", results)]:
        for i, array in enumerate(arrays):
            (data / f"{kind}_{i}.pb").write_bytes(numpy_helper.from_array(array).SerializeToString())


def main() -> None:
    global rng
    rng = np.random.default_rng(int(sys.argv[1]))
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads, options.log_severity_level = 1, 4
    options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_DISABLE_ALL
    groups = [unary_cases, binary_cases, cast_cases, reduction_cases, movement_cases, chain_cases]
    groups += [indexing_cases, detection_cases, resizing_cases, einsum_cases, attention_cases, normalisation_cases, fused_cases, graph_cases]
    for i, case in enumerate(case for group in groups for case in group()):
        write(case, Path(sys.argv[2], f"{case.operators.replace(' ', '-')}_{given_inputs(case)['x0'].dtype}_{i}"), options)


if __name__ == "__main__":
    main()
