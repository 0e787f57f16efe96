"""Object detectors, including the steps that select their boxes."""

from dataclasses import replace

import onnx
import torch
import transformers
from family import Exports, Family
from perception import small_mobilenet
from pytorch import export, export_transformer, images, randomise
from torch import Tensor, nn
from torchvision.models.detection.anchor_utils import DefaultBoxGenerator
from torchvision.models.detection.ssd import SSD
from torchvision.models.detection.ssdlite import SSDLiteFeatureExtractorMobileNet, SSDLiteHead
from torchvision.ops import batched_nms

CLASSES, BINS = 3, 4


def scenes() -> Tensor:
    """Returns images of rising contrast, in which a random detector finds more and more."""
    return images() * torch.tensor([0.125, 0.5, 1, 1.5]).view(-1, 1, 1, 1)


def threshold(best_scores: list[Tensor]) -> float:
    """Returns a score that exactly one image does not reach."""
    return float(torch.stack(best_scores).sort().values[:2].mean())


def convolution(inputs: int, outputs: int, stride: int = 1) -> nn.Module:
    return nn.Sequential(nn.Conv2d(inputs, outputs, 3, stride, 1, bias=False), nn.BatchNorm2d(outputs), nn.SiLU())


class Yolo(nn.Module):
    """Predicts a box and class scores for each cell of two grids, as YOLOv8 does."""

    def __init__(self) -> None:
        super().__init__()
        self.stem = nn.Sequential(convolution(3, 8, 2), convolution(8, 8, 2))
        self.branch, self.down = convolution(4, 4), convolution(12, 8, 2)
        self.heads = nn.ModuleList(nn.Conv2d(width, 4 * BINS + CLASSES, 1) for width in (28, 16))

    def forward(self, image: Tensor) -> tuple[Tensor, Tensor]:
        left, right = self.stem(image).chunk(2, 1)
        fine = torch.cat([left, right, right + self.branch(right)], 1)
        low = self.down(fine)
        low = torch.cat([low, nn.functional.max_pool2d(low, 3, 1, 1)], 1)
        fine = torch.cat([fine, nn.functional.interpolate(low, scale_factor=2.0)], 1)
        levels = [self.decode(head(x), stride) for head, x, stride in zip(self.heads, (fine, low), (4, 8), strict=True)]
        boxes, scores = torch.cat(levels, 2).transpose(1, 2).split([4, CLASSES], 2)
        return boxes, scores

    @staticmethod
    def decode(cells: Tensor, stride: int) -> Tensor:
        """Each side's distance from the centre of the cell is the mean of a distribution."""
        batch, _, height, width = cells.shape
        y, x = torch.meshgrid(torch.arange(height) + 0.5, torch.arange(width) + 0.5, indexing="ij")
        centres = torch.stack([x, y]).view(1, 2, -1)
        sides, logits = cells.flatten(2).split([4 * BINS, CLASSES], 1)
        distances = (sides.view(batch, 4, BINS, -1).softmax(2) * torch.arange(BINS).view(-1, 1)).sum(2)
        before, after = distances.chunk(2, 1)
        return torch.cat([(centres - before) * stride, (centres + after) * stride, logits.sigmoid()], 1)


class BestBoxes(nn.Module):
    """Returns the ten best pairs of box and class, as YOLOv10 does."""

    def __init__(self, detector: nn.Module) -> None:
        super().__init__()
        self.detector = detector

    def forward(self, image: Tensor) -> Tensor:
        boxes, scores = self.detector(image)
        best, index = scores.flatten(1).topk(10)
        boxes = boxes.gather(1, (index // CLASSES).unsqueeze(2).expand(-1, -1, 4))
        return torch.cat([boxes, best.unsqueeze(2), (index % CLASSES).unsqueeze(2).float()], 2)


class SuppressedBoxes(nn.Module):
    """Returns the boxes of one image that reach a score and overlap no better box of their class."""

    def __init__(self, detector: nn.Module, least: float) -> None:
        super().__init__()
        self.detector, self.least = detector, least

    def forward(self, image: Tensor) -> tuple[Tensor, Tensor, Tensor]:
        boxes, scores = self.detector(image)
        best, labels = scores[0].max(1)
        found = best > self.least
        boxes, best, labels = boxes[0][found], best[found], labels[found]
        keep = batched_nms(boxes, best, labels, 0.4)
        return boxes[keep], best[keep], labels[keep]


def yolo_topk() -> Family:
    x = images()
    return export(randomise(BestBoxes(Yolo()), x), {"images": x}, ["detections"], "dynamo")


def yolo_nms() -> Family:
    x = scenes()
    detector = randomise(Yolo(), x)
    model = SuppressedBoxes(detector, threshold([scores.max() for scores in detector(x)[1]]))
    return replace(export(model, {"images": x}, ["boxes", "scores", "labels"], "torchscript", axes=()), counted="boxes")


def ssdlite() -> Family:
    """Assembles the parts of torchvision's ssdlite320_mobilenet_v3_large at a smaller size."""
    x = scenes()
    backbone = SSDLiteFeatureExtractorMobileNet(small_mobilenet().features, 2, nn.BatchNorm2d, width_mult=0)
    anchors = DefaultBoxGenerator([[2, 3]] * 6, min_ratio=0.2, max_ratio=0.95)
    head = SSDLiteHead([24, 48, 16, 16, 16, 16], anchors.num_anchors_per_location(), CLASSES, nn.BatchNorm2d)
    model = SSD(backbone, anchors, (40, 40), CLASSES, [0.0] * 3, [1.0] * 3, head, topk_candidates=40, detections_per_img=30)
    randomise(model, x)
    model.score_thresh = threshold([found["scores"].max() for found in model(x)])
    return replace(export(model, {"images": x}, ["boxes", "scores", "labels"], "torchscript", axes=()), counted="boxes")


def rt_detr() -> Family:
    backbone = transformers.RTDetrResNetConfig(
        embedding_size=8, hidden_sizes=[8, 8, 12, 12], depths=[1, 1, 1, 1], layer_type="basic", out_indices=[3, 4]
    )
    config = transformers.RTDetrConfig(
        backbone_config=backbone,
        freeze_backbone_batch_norms=False,
        encoder_in_channels=[12, 12],
        feat_strides=[16, 32],
        encode_proj_layers=[1],
        encoder_hidden_dim=8,
        encoder_ffn_dim=16,
        encoder_attention_heads=2,
        d_model=8,
        decoder_in_channels=[8, 8],
        num_feature_levels=2,
        decoder_ffn_dim=16,
        decoder_layers=2,
        decoder_attention_heads=2,
        num_queries=6,
        num_labels=CLASSES,
    )
    model = transformers.RTDetrForObjectDetection(config)
    family = export_transformer(model, {"pixel_values": images(64)}, ["logits", "pred_boxes"], "torchscript")
    narrow_cosines(family.model.graph)
    return family


def narrow_cosines(graph: onnx.GraphProto) -> None:
    """Computes the cosines of RT-DETR's positions in float32, because onnxruntime lacks float64."""
    for i, node in reversed(list(enumerate(graph.node))):
        if node.op_type == "Cos":
            x, y = node.input[0], node.output[0]
            node.input[0], node.output[0] = y + ".angle", y + ".float32"
            graph.node.insert(i + 1, onnx.helper.make_node("Cast", node.output, [y], to=onnx.TensorProto.DOUBLE))
            graph.node.insert(i, onnx.helper.make_node("Cast", [x], node.input, to=onnx.TensorProto.FLOAT))


EXPORTS: Exports = {"yolo-topk": yolo_topk, "yolo-nms": yolo_nms, "ssdlite": ssdlite, "rt-detr": rt_detr}
