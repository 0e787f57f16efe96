"""Random weights, PyTorch's two exporters, and onnxruntime's tools that rewrite a model."""

import tempfile
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal

import onnx
import onnxruntime
import torch
from family import Family
from onnxruntime.quantization import quantize_dynamic
from onnxruntime.transformers.float16 import convert_float_to_float16
from torch import Tensor, nn

Exporter = Literal["torchscript", "dynamo"]
SAMPLES = 4


class Selected(nn.Module):
    """Calls a model of the transformers library with named inputs, and returns the named outputs."""

    def __init__(self, model: nn.Module, inputs: list[str], outputs: list[str]) -> None:
        super().__init__()
        self.model, self.inputs, self.outputs = model, inputs, outputs

    def forward(self, *values: Tensor) -> tuple[Tensor, ...]:
        result = self.model(**dict(zip(self.inputs, values, strict=True)))
        return tuple(result[name] for name in self.outputs)


def coarse(values: Tensor) -> Tensor:
    """Rounds to 8 significant bits, so that the files compress to half their size."""
    return values.bfloat16().float()


def images(side: int = 32) -> Tensor:
    """Returns noise over blotches, so that the images still differ after pooling."""
    blotches = nn.functional.interpolate(torch.randn(SAMPLES, 3, 3, 3), size=side, mode="bilinear")
    return ((blotches + 0.5 * torch.randn(SAMPLES, 3, side, side)) * 8).round() / 8


def randomise(model: nn.Module, *calibration: Tensor) -> nn.Module:
    """Replaces the initial weights, whose zeros, ones and tiny values would hide wrong operators.

    Batch normalisation takes its statistics from the calibration inputs, which keeps the signal
    from fading in a deep network.
    """
    model.eval().requires_grad_(False)
    for module in model.modules():
        for name, p in module.named_parameters(recurse=False):
            noise = torch.randn_like(p)
            if isinstance(module, nn.Embedding):
                p.copy_(coarse(noise))
            elif p.dim() > 1:
                p.copy_(coarse(noise / p[0].numel() ** 0.5))
            else:
                p.copy_(coarse(0.2 * noise + ("bias" not in name)))
    norms = [m for m in model.modules() if isinstance(m, nn.BatchNorm2d)]
    if norms:
        for norm in norms:
            norm.train().momentum = 1.0
        model(*calibration)
        for norm in norms:
            assert norm.running_var is not None
            norm.running_var += 0.1  # A channel that is almost constant would amplify rounding errors.
    return model.eval()


def export(
    model: nn.Module,
    inputs: dict[str, Tensor],
    outputs: list[str],
    exporter: Exporter,
    axes: tuple[str, ...] = ("batch",),
    opset: int | None = None,
) -> Family:
    """Exports a model whose inputs all begin with the given dynamic axes."""
    # The dynamo exporter takes an axis of size 1 for a fixed one.
    example = tuple(v[-2 if axes else -1 :] for v in inputs.values())
    dynamic: dict[str, Any] = {}
    if axes and exporter == "dynamo":
        shapes = tuple(dict(enumerate(axes)) for _ in inputs)
        dynamic["dynamic_shapes"] = (shapes,) if isinstance(model, Selected) else shapes
    elif axes:
        dynamic["dynamic_axes"] = {name: dict(enumerate(axes)) for name in inputs}
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "model.onnx")
        torch.onnx.export(
            model.eval(),
            example,
            path,
            input_names=list(inputs),
            output_names=outputs,
            opset_version=opset,
            dynamo=exporter == "dynamo",
            external_data=False,
            verbose=False,
            **dynamic,
        )
        return Family(onnx.load(path), {name: v.numpy() for name, v in inputs.items()})


def export_transformer(
    model: nn.Module,
    inputs: dict[str, Tensor],
    outputs: list[str],
    exporter: Exporter,
    axes: tuple[str, ...] = ("batch",),
    opset: int | None = None,
) -> Family:
    """Randomises and exports a model of the transformers library."""
    selected = randomise(Selected(model, list(inputs), outputs), *inputs.values())
    return export(selected, inputs, outputs, exporter, axes, opset)


def quantised(family: Family) -> Family:
    """A last digit can move an activation to the next of its 256 levels, hence the tolerance."""
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "model.onnx")
        # With weights of all 8 bits, onnxruntime's sums saturate on x86 CPUs that lack VNNI.
        quantize_dynamic(family.model, path, reduce_range=True)
        return replace(family, model=onnx.load(path), tolerance=1e-2)


def halved(family: Family) -> Family:
    """Runtimes differ in which intermediate results they round to float16, hence the tolerance."""
    return replace(family, model=convert_float_to_float16(family.model, keep_io_types=True), tolerance=1e-2)


def optimised(family: Family) -> Family:
    """Applies all of onnxruntime's fusions that do not depend on the CPU."""
    with tempfile.TemporaryDirectory() as directory:
        options = onnxruntime.SessionOptions()
        options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_ENABLE_EXTENDED
        options.optimized_model_filepath = str(Path(directory, "model.onnx"))
        onnxruntime.InferenceSession(family.model.SerializeToString(), options)
        return replace(family, model=onnx.load(options.optimized_model_filepath))
