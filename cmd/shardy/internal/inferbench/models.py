"""Exports the networks of the benchmark, and times onnxruntime on them.

    python models.py export DIRECTORY   # needs torch, torchvision, transformers and onnxruntime
    python models.py time DIRECTORY     # needs only onnxruntime

The weights are random, because they do not affect the speed.
"""

import argparse
import time
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime

TOKENS = 128
TEXT_INPUTS = ["input_ids", "attention_mask", "token_type_ids"]


def export_classifiers(directory: Path) -> None:
    import torch
    import torchvision

    for name, architecture in {"mobilenetv2": "mobilenet_v2", "resnet18": "resnet18"}.items():
        model = torchvision.models.get_model(architecture)
        for module in model.modules():
            if isinstance(module, torch.nn.BatchNorm2d):
                module.momentum = 1.0
        # One pass in training mode sets the statistics of the normalisations. Without them the
        # values vanish, and subnormal numbers are slow.
        with torch.no_grad():
            model(torch.randn(2, 3, 224, 224))
        torch.onnx.export(
            model.eval(),
            (torch.randn(1, 3, 224, 224),),
            directory / f"{name}.onnx",
            input_names=["image"],
            output_names=["scores"],
            dynamic_axes={"image": {0: "batch"}, "scores": {0: "batch"}},
            opset_version=17,
            dynamo=False,
        )


def export_encoders(directory: Path) -> None:
    import torch
    import transformers
    from onnxruntime.quantization import quantize_dynamic

    class Encoder(torch.nn.Module):
        def __init__(self) -> None:
            super().__init__()
            sizes: dict[str, Any] = {
                "hidden_size": 384,
                "num_hidden_layers": 6,
                "num_attention_heads": 12,
                "intermediate_size": 1536,
                "attn_implementation": "eager",
            }
            self.bert: Any = transformers.BertModel(transformers.BertConfig(**sizes))

        def forward(self, *inputs: torch.Tensor) -> Any:
            return self.bert(**dict(zip(TEXT_INPUTS, inputs, strict=True))).last_hidden_state

    mask = torch.ones(2, TOKENS, dtype=torch.int64)
    mask[1, TOKENS // 2 :] = 0
    torch.onnx.export(
        Encoder().eval(),
        (torch.randint(1000, (2, TOKENS)), mask, torch.zeros_like(mask)),
        directory / "minilm.onnx",
        input_names=TEXT_INPUTS,
        output_names=["last_hidden_state"],
        dynamic_axes={name: {0: "batch", 1: "sequence"} for name in [*TEXT_INPUTS, "last_hidden_state"]},
        opset_version=17,
        dynamo=False,
    )
    quantize_dynamic(directory / "minilm.onnx", directory / "minilm-int8.onnx")


def fastest(file: Path, runs: int) -> float:
    """Returns the least CPU time in seconds that onnxruntime needs for one sample."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    session = onnxruntime.InferenceSession(file, options, providers=["CPUExecutionProvider"])
    random = np.random.default_rng(1)
    sample: dict[str, Any] = {}
    for port in session.get_inputs():
        if port.name == "input_ids":
            sample[port.name] = random.integers(1000, size=(1, TOKENS))
        elif port.name in TEXT_INPUTS:
            sample[port.name] = np.ones((1, TOKENS), np.int64)
        else:
            sample[port.name] = random.standard_normal([1, *port.shape[1:]], np.float32)
    times = []
    for _ in range(runs):
        start = time.process_time()
        session.run(None, sample)
        times.append(time.process_time() - start)
    return min(times)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("action", choices=["export", "time"])
    parser.add_argument("directory", type=Path)
    parser.add_argument("--runs", type=int, default=20, help="number of runs per network")
    arguments = parser.parse_args()
    if arguments.action == "export":
        arguments.directory.mkdir(parents=True, exist_ok=True)
        export_classifiers(arguments.directory)
        export_encoders(arguments.directory)
        return
    for file in sorted(arguments.directory.glob("*.onnx")):
        print(f"{file.stem}\t{1000 * fastest(file, arguments.runs):.1f} ms")


if __name__ == "__main__":
    main()
