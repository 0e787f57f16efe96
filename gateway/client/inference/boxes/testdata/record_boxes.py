"""Records what torchvision and transformers make of random detector outputs. Run it in this directory."""

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import torch
from torchvision.ops import batched_nms, box_convert
from transformers import DetrImageProcessor, RTDetrImageProcessor

WIDTH, HEIGHT, MIN_SCORE, IOU = 64, 32, 0.25, 0.45
SCALE = torch.tensor([WIDTH, HEIGHT, WIDTH, HEIGHT])
cases: list[dict[str, Any]] = []


def uniform(*shape: int, low: float = 0, high: float = 1) -> torch.Tensor:
    return (low + (high - low) * torch.rand(*shape)).round(decimals=3)


def centres(count: int) -> torch.Tensor:
    """Returns boxes that often overlap, as fractions of the image's size."""
    return torch.cat([uniform(count, 2, low=0.3, high=0.7), uniform(count, 2, low=0.2, high=0.6)], dim=1)


def numbers(tensor: torch.Tensor) -> Any:
    return tensor.double().round(decimals=5).tolist()


def record(name: str, outputs: dict[str, torch.Tensor], boxes: torch.Tensor, scores: torch.Tensor, classes: torch.Tensor) -> None:
    rows = torch.cat([boxes, scores[:, None], classes[:, None]], dim=1)[scores.argsort(descending=True, stable=True)]
    tensors = [{"name": key, "dims": [1, *value.shape], "values": numbers(value.flatten())} for key, value in outputs.items()]
    cases.append({"format": name, "outputs": tensors, "boxes": numbers(rows)})


def record_suppressed(name: str, outputs: dict[str, torch.Tensor], boxes: torch.Tensor, per_class: torch.Tensor, first: int = 0) -> None:
    scores, classes = per_class.max(dim=1)
    likely = scores >= MIN_SCORE
    boxes, scores, classes = boxes[likely], scores[likely], classes[likely] + first
    kept = batched_nms(boxes, scores, classes, IOU)
    assert 0 < len(kept) < len(scores)
    record(name, outputs, boxes[kept], scores[kept], classes[kept])


def main() -> None:
    torch.manual_seed(1)
    boxes, scores = centres(42) * SCALE, uniform(42, 3) ** 3
    corners = box_convert(boxes, "cxcywh", "xyxy")
    record_suppressed("yolov8", {"output0": torch.cat([boxes, scores], dim=1).T}, corners, scores)
    record_suppressed("yolo-nas", {"boxes": corners, "scores": scores}, corners, scores)
    objectness = uniform(42, 1, low=0.4)
    record_suppressed("yolov5", {"output0": torch.cat([boxes, objectness, scores], dim=1)}, corners, scores * objectness)
    face = uniform(42, 1)
    record_suppressed("ultraface", {"scores": torch.cat([1 - face, face], dim=1), "boxes": corners / SCALE}, corners, face, 1)
    for name, processor in (("detr", DetrImageProcessor()), ("rtdetr", RTDetrImageProcessor())):
        logits, queries = uniform(12, 5, low=-5, high=1.5), centres(12)
        outputs = SimpleNamespace(logits=logits[None], pred_boxes=queries[None])
        found = processor.post_process_object_detection(outputs, MIN_SCORE, [(HEIGHT, WIDTH)])[0]
        record(name, {"logits": logits, "pred_boxes": queries}, found["boxes"], found["scores"], found["labels"])
    Path("reference.json").write_text("[\n" + ",\n".join(json.dumps(c) for c in cases) + "\n]\n")


main()
