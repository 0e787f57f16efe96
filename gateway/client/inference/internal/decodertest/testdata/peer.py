"""Prints onnxruntime's CPU time per token for the shape of BenchmarkTokens, with 8-bit weights and one thread.

The graph has the products, norms and attention of a decoder. It leaves out the embeddings, the rotations and the choice
of a token, which favours onnxruntime.
"""

import time
from typing import Any

import numpy as np
import onnxruntime
from onnx import TensorProto, helper, numpy_helper

LAYERS, WIDTH, HIDDEN, HEADS, GROUPS, HEAD, VOCABULARY, TOKENS = 30, 576, 1536, 9, 3, 64, 49152, 64
RANDOM = np.random.default_rng(1)
nodes: list[Any] = []
weights: list[Any] = []


def constant(value: Any) -> str:
    weights.append(numpy_helper.from_array(value, f"weight{len(weights)}"))
    return f"weight{len(weights) - 1}"


def node(operator: str, *inputs: str, **attributes: Any) -> str:
    nodes.append(helper.make_node(operator, inputs, [f"value{len(nodes)}"], **attributes))
    return f"value{len(nodes) - 1}"


def product(x: str, terms: int, columns: int) -> str:
    codes = constant(RANDOM.integers(-63, 64, (terms, columns), dtype=np.int8))
    return node("DynamicQuantizeMatMul", x, codes, constant(np.array(terms**-0.5 / 40, np.float32)), domain="com.microsoft")


def normalize(x: str) -> str:
    return node("SimplifiedLayerNormalization", x, constant(np.ones(WIDTH, np.float32)), epsilon=1e-5)


def by_group(x: str, heads: int) -> str:
    return node("Reshape", product(x, WIDTH, heads * HEAD), constant(np.array([-1, GROUPS, heads // GROUPS, HEAD])))


def build() -> tuple[Any, list[str]]:
    x = "state"
    caches, outputs = [], []
    for layer in range(LAYERS):
        normal = normalize(x)
        caches += [f"keys{layer}", f"values{layer}"]
        keys, values = (node("Concat", cache, by_group(normal, GROUPS), axis=2) for cache in caches[-2:])
        outputs += [keys, values]
        scores = node("FusedMatMul", by_group(normal, HEADS), keys, transB=1, alpha=HEAD**-0.5, domain="com.microsoft")
        mixed = node("Reshape", node("MatMul", node("Softmax", scores), values), constant(np.array([-1, WIDTH])))
        x = node("Add", x, product(mixed, WIDTH, WIDTH))
        normal = normalize(x)
        gate = product(normal, WIDTH, HIDDEN)
        hidden = node("Mul", node("Mul", gate, node("Sigmoid", gate)), product(normal, WIDTH, HIDDEN))
        x = node("Add", x, product(hidden, HIDDEN, WIDTH))
    outputs.append(product(normalize(x), WIDTH, VOCABULARY))
    ports = [[helper.make_tensor_value_info(n, TensorProto.FLOAT, None) for n in names] for names in (["state", *caches], outputs)]
    graph = helper.make_graph(nodes, "decoder", ports[0], ports[1], weights)
    model = helper.make_model(graph, ir_version=8, opset_imports=[helper.make_opsetid("", 17), helper.make_opsetid("com.microsoft", 1)])
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    return onnxruntime.InferenceSession(model.SerializeToString(), options), caches


def main() -> None:
    session, caches = build()
    for texts in (1, 16):
        for _ in range(2):  # The first run is not reported.
            past = [np.zeros((texts, GROUPS, 0, HEAD), np.float32)] * len(caches)
            state = RANDOM.standard_normal((texts, WIDTH), np.float32)
            begin = time.process_time()
            for _ in range(TOKENS):
                past = session.run(None, {"state": state, **dict(zip(caches, past, strict=True))})[:-1]
            took = time.process_time() - begin
        print(f"{texts} texts: {1000 * took / texts / TOKENS:.2f} ms/token")


if __name__ == "__main__":
    main()
