"""Exports the networks of the benchmark, and times onnxruntime on them.

    python models.py export DIRECTORY   # needs torch, torchvision, transformers and onnxruntime
    python models.py time FILE          # needs only onnxruntime

The weights are random, because they do not affect the speed.
"""

import argparse
import sys
import time
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime

TOKENS = 128
TEXT_INPUTS = ["input_ids", "attention_mask", "token_type_ids"]


def detector() -> Any:
    """Returns a network with the layers and widths of YOLOv5n, and with its decoding of boxes."""
    import torch
    from torch import nn

    def unit(before: int, after: int, side: int = 1, stride: int = 1) -> Any:
        return nn.Sequential(nn.Conv2d(before, after, side, stride, (side - 1) // 2), nn.BatchNorm2d(after), nn.SiLU())

    class Stage(nn.Module):
        def __init__(self, before: int, after: int, depth: int = 1) -> None:
            super().__init__()
            half = after // 2
            self.residual = before == after
            self.ends = nn.ModuleList([unit(before, half), unit(before, half), unit(after, after)])
            self.blocks = nn.ModuleList(nn.Sequential(unit(half, half), unit(half, half, 3)) for _ in range(depth))

        def forward(self, x: Any) -> Any:
            y = self.ends[0](x)
            for block in self.blocks:
                y = y + block(y) if self.residual else block(y)
            return self.ends[2](torch.cat([y, self.ends[1](x)], 1))

    def halve(width: int, depth: int) -> Any:
        return nn.Sequential(unit(width // 2, width, 3, 2), Stage(width, width, depth))

    def decode(y: Any, side: int) -> Any:
        centre, size, scores = y.view(1, 3, 85, side, side).permute(0, 1, 3, 4, 2).sigmoid().split((2, 2, 81), 4)
        cells = torch.from_numpy(np.indices((side, side), np.float32).T.copy())
        return torch.cat([(centre * 2 + cells) * (640 / side), (size * 2) ** 2 * 30, scores], 4).view(1, -1, 85)

    class Detector(nn.Module):
        def __init__(self) -> None:
            super().__init__()
            self.fine = nn.Sequential(unit(3, 16, 6, 2), halve(32, 1), halve(64, 2))
            self.middle = halve(128, 3)
            self.coarse = nn.Sequential(halve(256, 1), unit(256, 128))
            self.pooled = nn.Sequential(unit(512, 256), unit(256, 128))
            self.up = nn.ModuleList([nn.Sequential(Stage(256, 128), unit(128, 64)), Stage(128, 64)])
            self.shrink = nn.ModuleList([unit(64, 64, 3, 2), unit(128, 128, 3, 2)])
            self.down = nn.ModuleList([Stage(128, 128), Stage(256, 256)])
            self.heads = nn.ModuleList(nn.Conv2d(width, 255, 1) for width in (64, 128, 256))

        def forward(self, x: Any) -> Any:
            fine = self.fine(x)
            middle = self.middle(fine)
            pools = [self.coarse(middle)]
            for _ in range(3):
                pools.append(nn.functional.max_pool2d(pools[-1], 5, 1, 2))
            rising = [self.pooled(torch.cat(pools, 1))]
            for stage, skip in zip(self.up, (middle, fine), strict=True):
                rising.append(stage(torch.cat([nn.functional.interpolate(rising[-1], scale_factor=2), skip], 1)))
            falling = [rising.pop()]
            for shrink, stage in zip(self.shrink, self.down, strict=True):
                falling.append(stage(torch.cat([shrink(falling[-1]), rising.pop()], 1)))
            return torch.cat([decode(self.heads[i](y), 80 >> i) for i, y in enumerate(falling)], 1)

    return Detector()


def export_image_models(directory: Path) -> None:
    import torch
    import torchvision

    for name, model, side in [
        ("mobilenetv2", torchvision.models.mobilenet_v2(), 224),
        ("resnet18", torchvision.models.resnet18(), 224),
        ("yolov5n", detector(), 640),
    ]:
        for module in model.modules():
            if isinstance(module, torch.nn.BatchNorm2d):
                module.momentum = 1.0
        # One pass in training mode sets the statistics of the normalisations. Without them the
        # values vanish, and subnormal numbers are slow.
        with torch.no_grad():
            model(torch.randn(1, 3, side, side))
        torch.onnx.export(
            model.eval(),
            (torch.randn(1, 3, side, side),),
            directory / f"{name}.onnx",
            input_names=["image"],
            output_names=["scores"],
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


def open_session(file: Path) -> Any:
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    return onnxruntime.InferenceSession(file, options, providers=["CPUExecutionProvider"])


def time_samples(file: Path) -> None:
    """Prints the CPU seconds per sample for each line of standard input, which has a number of samples."""
    session = open_session(file)
    random = np.random.default_rng(1)
    sample: dict[str, Any] = {}
    for port in session.get_inputs():
        if port.name == "input_ids":
            sample[port.name] = random.integers(1000, size=(1, TOKENS))
        elif port.name in TEXT_INPUTS:
            sample[port.name] = np.ones((1, TOKENS), np.int64)
        else:
            sample[port.name] = random.standard_normal([1, *port.shape[1:]], np.float32)
    for line in sys.stdin:
        session.run(None, sample)
        start = time.process_time()
        for _ in range(int(line)):
            session.run(None, sample)
        print((time.process_time() - start) / int(line), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("action", choices=["export", "time"])
    parser.add_argument("path", type=Path)
    arguments = parser.parse_args()
    if arguments.action == "export":
        arguments.path.mkdir(parents=True, exist_ok=True)
        export_image_models(arguments.path)
        export_encoders(arguments.path)
    else:
        time_samples(arguments.path)


if __name__ == "__main__":
    main()
