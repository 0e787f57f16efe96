"""Classifiers, encoders and segmenters of images and audio."""

from typing import Any

import torch
import transformers
from family import Exports, Family
from pytorch import SAMPLES, coarse, export, export_transformer, halved, images, optimised, randomise
from torch import Tensor, nn
from torchvision.models.mobilenetv3 import InvertedResidualConfig, MobileNetV3
from transformers.models.whisper.modeling_whisper import WhisperEncoder

SIZES: dict[str, Any] = {"hidden_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2}


def resnet() -> Family:
    config = transformers.ResNetConfig(embedding_size=8, hidden_sizes=[16, 24], depths=[2, 1], num_labels=10)
    model = transformers.ResNetForImageClassification(config)
    return export_transformer(model, {"pixel_values": images()}, ["logits"], "torchscript")


def small_mobilenet() -> MobileNetV3:
    blocks = [
        InvertedResidualConfig(8, 3, 16, 8, False, "RE", 1, 1, 1),
        InvertedResidualConfig(8, 5, 24, 16, True, "HS", 2, 1, 1),
        InvertedResidualConfig(16, 3, 24, 8, True, "HS", 2, 1, 1),
    ]
    return MobileNetV3(blocks, last_channel=16, num_classes=10)


def mobilenet() -> Family:
    x = images()
    return export(randomise(small_mobilenet(), x), {"image": x}, ["logits"], "dynamo")


def vit() -> Family:
    config = transformers.ViTConfig(**SIZES, intermediate_size=24, image_size=16, patch_size=4, num_labels=10)
    model = transformers.ViTForImageClassification(config)
    return export_transformer(model, {"pixel_values": images(16)}, ["logits"], "torchscript")


def dinov2() -> Family:
    """The images are smaller than the configured size, so the position embeddings are resized."""
    model = transformers.Dinov2Model(transformers.Dinov2Config(**SIZES, mlp_ratio=2, image_size=24, patch_size=4))
    return export_transformer(model, {"pixel_values": images(16)}, ["last_hidden_state"], "torchscript")


class UNet(nn.Module):
    """Has two levels, one for each common way to normalise and to upsample."""

    def __init__(self) -> None:
        super().__init__()
        self.top = nn.Sequential(nn.Conv2d(3, 4, 3, padding=1), nn.BatchNorm2d(4), nn.ReLU())
        self.middle = nn.Sequential(nn.MaxPool2d(2), nn.Conv2d(4, 8, 3, padding=1), nn.GroupNorm(2, 8), nn.SiLU())
        self.bottom = nn.Sequential(nn.MaxPool2d(2), nn.Conv2d(8, 8, 3, padding=1), nn.ConvTranspose2d(8, 4, 2, 2))
        self.up = nn.Sequential(
            nn.Conv2d(12, 4, 3, padding=1, padding_mode="reflect"),
            nn.Upsample(scale_factor=2, mode="bilinear", align_corners=True),
        )
        self.head = nn.Conv2d(8, 2, 1)

    def forward(self, image: Tensor) -> Tensor:
        top = self.top(image)
        middle = self.middle(top)
        up = self.up(torch.cat([middle, self.bottom(middle)], 1))
        return self.head(torch.cat([top, up], 1)).softmax(1)


def unet() -> Family:
    x = images(16)
    return export(randomise(UNet(), x), {"image": x}, ["mask"], "dynamo")


def whisper_encoder() -> Family:
    config = transformers.WhisperConfig(
        num_mel_bins=8, d_model=16, encoder_layers=1, encoder_attention_heads=2, encoder_ffn_dim=24, max_source_positions=15
    )
    inputs = {"input_features": coarse(torch.randn(SAMPLES, 8, 30))}
    return export_transformer(WhisperEncoder(config), inputs, ["last_hidden_state"], "dynamo")


def wav2vec2() -> Family:
    config = transformers.Wav2Vec2Config(
        **SIZES,
        intermediate_size=24,
        vocab_size=12,
        conv_dim=(8, 8, 8),
        conv_kernel=(10, 3, 2),
        conv_stride=(5, 2, 2),
        num_conv_pos_embeddings=8,
        num_conv_pos_embedding_groups=2,
    )
    inputs = {"input_values": coarse(torch.randn(SAMPLES, 400))}
    return export_transformer(transformers.Wav2Vec2ForCTC(config), inputs, ["logits"], "torchscript", ("batch", "time"))


EXPORTS: Exports = {
    "resnet": resnet,
    "mobilenet": mobilenet,
    "vit-float16": lambda: halved(vit()),
    "vit-optimised": lambda: optimised(vit()),
    "dinov2": dinov2,
    "unet": unet,
    "whisper-encoder": whisper_encoder,
    "wav2vec2": wav2vec2,
}
