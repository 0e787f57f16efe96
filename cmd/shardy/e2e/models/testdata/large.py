"""Writes a transformer with the shape of a public model and random weights.

    python large.py SHAPE TYPE DIRECTORY

The directory gets model.onnx, samples, and onnxruntime's embeddings of them in want.json.
"""

import json
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import onnxruntime
import tokenizers
from onnx import TensorProto, helper, numpy_helper


@dataclass
class Shape:
    words: int  # 0 for a model of images
    width: int
    layers: int
    heads: int
    external: bool = False  # the weights are in a second file


SHAPES = {
    "e5-small": Shape(words=250_037, width=384, layers=12, heads=12),
    "xlm-roberta-base": Shape(words=250_002, width=768, layers=12, heads=12, external=True),
    "bge-large": Shape(words=30_522, width=1024, layers=24, heads=16),
    "clip-vit-l": Shape(words=0, width=1024, layers=24, heads=16),
}


class Builder:
    def __init__(self, shape: Shape, kind: str) -> None:
        self.shape = shape
        self.kind = kind
        self.model = onnx.ModelProto(ir_version=8, opset_import=[helper.make_opsetid("", 17)])
        self.graph = self.model.graph
        self.random = np.random.default_rng(1)

    def node(self, op: str, *inputs: str, **attributes: Any) -> str:
        name = f"{op}{len(self.graph.node)}"
        self.graph.node.append(helper.make_node(op, inputs, [name], **attributes))
        return name

    def constant(self, value: Any, kind: str = "float32") -> str:
        name = f"weight{len(self.graph.initializer)}"
        self.graph.initializer.append(numpy_helper.from_array(np.asarray(value, kind), name))
        return name

    def weight(self, *dims: int) -> str:
        # With seven bits, onnxruntime's sums of pairs cannot saturate.
        levels = np.linspace(-63, 63, 256) / (1 if self.kind == "int8" else 2000)
        return self.constant(levels.astype(self.kind)[self.random.integers(256, size=dims, dtype=np.uint8)], self.kind)

    def widened(self, x: str) -> str:
        if self.kind == "int8":
            return self.node("DequantizeLinear", x, self.constant(1 / 2000))
        return self.node("Cast", x, to=TensorProto.FLOAT)

    def dense(self, x: str, rows: int, columns: int) -> str:
        w = self.weight(rows, columns)
        if self.kind == "int8":
            q, scale, zero = (f"{w}.{part}" for part in ("input", "scale", "zero"))
            self.graph.node.append(helper.make_node("DynamicQuantizeLinear", [x], [q, scale, zero]))
            sums = self.node("Cast", self.node("MatMulInteger", q, w, zero), to=TensorProto.FLOAT)
            y = self.node("Mul", sums, self.node("Mul", scale, self.constant(1 / 2000)))
        else:
            y = self.node("MatMul", x, self.widened(w))
        return self.node("Add", y, self.constant(self.random.normal(0, 0.02, columns)))

    def normalized_sum(self, x: str, y: str) -> str:
        return self.node("LayerNormalization", self.node("Add", x, y), self.constant(np.ones(self.shape.width)))

    def reshaped(self, x: str, *dims: int) -> str:
        return self.node("Reshape", x, self.constant(dims, "int64"))

    def layer(self, x: str, mask: str) -> str:
        width = self.shape.width
        heads = self.shape.heads
        q, k, v = (
            self.node("Transpose", self.reshaped(self.dense(x, width, width), 0, 0, heads, -1), perm=order)
            for order in ([0, 2, 1, 3], [0, 2, 3, 1], [0, 2, 1, 3])
        )
        scores = self.node("Div", self.node("MatMul", q, k), self.constant((width / heads) ** 0.5))
        y = self.node("MatMul", self.node("Softmax", self.node("Add", scores, mask)), v)
        y = self.reshaped(self.node("Transpose", y, perm=[0, 2, 1, 3]), 0, 0, -1)
        x = self.normalized_sum(x, self.dense(y, width, width))
        y = self.dense(x, width, 4 * width)
        y = self.node("Mul", y, self.node("Sigmoid", self.node("Mul", y, self.constant(1.702))))
        return self.normalized_sum(x, self.dense(y, 4 * width, width))

    def embed_text(self) -> tuple[str, str]:
        for name in "input_ids", "attention_mask":
            self.graph.input.append(helper.make_tensor_value_info(name, TensorProto.INT64, ["batch", "tokens"]))
        words = self.node("Gather", self.weight(self.shape.words, self.shape.width), "input_ids")
        counts = self.node("CumSum", "attention_mask", self.constant(1, "int64"))
        positions = self.node("Gather", self.widened(self.weight(514, self.shape.width)), counts)
        hidden = self.node("Sub", self.constant(1), self.node("Cast", "attention_mask", to=TensorProto.FLOAT))
        mask = self.reshaped(self.node("Mul", hidden, self.constant(-1e4)), 0, 1, 1, -1)
        return self.normalized_sum(self.widened(words), positions), mask

    def embed_image(self) -> tuple[str, str]:
        width = self.shape.width
        self.graph.input.append(helper.make_tensor_value_info("image", TensorProto.FLOAT, [1, 3, 224, 224]))
        x = self.node("Conv", "image", self.widened(self.weight(width, 3, 14, 14)), strides=[14, 14])
        x = self.node("Transpose", self.reshaped(x, 0, 0, -1), perm=[0, 2, 1])
        x = self.node("Concat", self.widened(self.weight(1, 1, width)), x, axis=1)
        return self.normalized_sum(x, self.widened(self.weight(257, width))), self.constant(0)

    def save(self, file: Path) -> None:
        x, mask = self.embed_text() if self.shape.words else self.embed_image()
        for _ in range(self.shape.layers):
            x = self.layer(x, mask)
        first = self.node("Gather", x, self.constant(0, "int64"), axis=1)
        self.graph.output.append(helper.make_tensor_value_info(first, TensorProto.FLOAT, ["batch", self.shape.width]))
        onnx.save(self.model, file, save_as_external_data=self.shape.external, location="model.onnx_data")


def write_texts(words: int, directory: Path) -> list[dict[str, Any]]:
    """Writes a tokenizer of full size, and two texts whose tokens come from all parts of the vocabulary."""
    pieces = ["<pad>", "<unk>", *(f"▁{i * 2654435761 % 2**28:07x}" for i in range(2, words))]
    tokenizer = tokenizers.Tokenizer(tokenizers.models.Unigram([(piece, -10.123456789) for piece in pieces], 1, False))
    tokenizer.pre_tokenizer = tokenizers.pre_tokenizers.Metaspace()
    tokenizer.save(str(directory / "tokenizer.json"))
    texts = [" ".join(pieces[i][1:] for i in np.linspace(words - 1, 2, n, dtype=int)) for n in (8, 16)]
    (directory / "texts.txt").write_text("\n".join(texts) + "\n")
    encoded = [np.array([tokenizer.encode(text).ids]) for text in texts]
    return [{"input_ids": ids, "attention_mask": np.ones_like(ids)} for ids in encoded]


def main() -> None:
    shape = SHAPES[sys.argv[1]]
    directory = Path(sys.argv[3])
    Builder(shape, sys.argv[2]).save(directory / "model.onnx")
    if shape.words:
        samples = write_texts(shape.words, directory)
    else:
        samples = [{"image": np.random.default_rng(2).standard_normal((1, 3, 224, 224), np.float32)}]
        np.save(directory / "image.npy", samples[0]["image"])
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_DISABLE_ALL
    session = onnxruntime.InferenceSession(directory / "model.onnx", options)
    want = np.concatenate([session.run(None, sample)[0] for sample in samples])
    (directory / "want.json").write_text(json.dumps(want.ravel().tolist()))


if __name__ == "__main__":
    main()
