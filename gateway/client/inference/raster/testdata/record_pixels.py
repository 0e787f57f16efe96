"""Writes the test images, and what Pillow and torchvision make of them. Run it in this directory."""

import json
from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image, ImageOps
from torchvision import transforms

PHOTOMETRIC, ORIENTATION = 262, 274
rng = np.random.default_rng(1)
cases: list[dict[str, Any]] = []


def noise(width: int, height: int, channels: int = 3) -> Image.Image:
    """Returns blotches, which reveal any shift and still survive lossy compression."""
    coarse = rng.integers(0, 256, (height // 3, width // 3, channels), dtype=np.uint8)
    return Image.fromarray(coarse).resize((width, height), Image.Resampling.BICUBIC)


def exif(orientation: int) -> Image.Exif:
    data = Image.Exif()
    data[ORIENTATION] = orientation
    return data


def fitted(image: Image.Image, fit: str, width: int, height: int) -> Image.Image:
    bilinear = Image.Resampling.BILINEAR
    w, h = image.size
    if fit == "imagenet":
        resized = transforms.Resize(round(width * 256 / 224))(image)
        cropped: Image.Image = transforms.CenterCrop(width)(resized)
        return cropped
    if fit == "stretch":
        return image.resize((width, height), bilinear)
    if fit == "crop":
        cw, ch = min(w, h * width // height), min(h, w * height // width)
        left, top = (w - cw) // 2, (h - ch) // 2
        return image.crop((left, top, left + cw, top + ch)).resize((width, height), bilinear)
    if fit == "pad":
        size, level = (min(width, w * height // h), min(height, h * width // w)), 0
    else:
        scale = min(width / w, height / h)
        size, level = (round(w * scale), round(h * scale)), 114
    canvas = Image.new("RGB", (width, height), (level, level, level))
    canvas.paste(image.resize(size, bilinear), ((width - size[0]) // 2, (height - size[1]) // 2))
    return canvas


def record(file: str, fit: str = "stretch", size: tuple[int, int] = (12, 10), levels: int = 0, mode: str = "RGB") -> None:
    with Image.open(file) as stored:
        upright = ImageOps.exif_transpose(stored).convert("RGBA")
    opaque = Image.alpha_composite(Image.new("RGBA", upright.size, "white"), upright).convert(mode)
    pixels = fitted(opaque, fit, *size).tobytes().hex()
    cases.append({"file": file, "fit": fit, "width": size[0], "height": size[1], "levels": levels, "pixels": pixels})


def main() -> None:
    photo = noise(37, 23)
    photo.save("wide.png")
    noise(21, 40).save("tall.png")
    for file in ("wide.png", "tall.png"):
        for fit in ("crop", "stretch", "pad", "letterbox"):
            record(file, fit, (13, 11))
        record(file, "imagenet", (7, 7))
        record(file, "imagenet", (14, 14))
    record("wide.png", mode="L")
    small = noise(13, 9)
    for orientation in range(2, 9):
        small.save(f"turned{orientation}.png", exif=exif(orientation))
        record(f"turned{orientation}.png", "letterbox", (10, 10), levels=1)
    record("turned6.png", "imagenet", (21, 21), levels=1)
    record("turned7.png", "crop", (6, 5), levels=1)

    transparent = noise(13, 9, 4)
    lossless: list[tuple[str, Image.Image, dict[str, Any]]] = [
        ("alpha.png", transparent, {}),
        ("palette.png", transparent.quantize(16), {}),
        ("grey-alpha.png", transparent.convert("LA"), {}),
        ("lossless.webp", transparent, {"lossless": True, "exif": exif(8)}),
        ("turned.tiff", small, {"compression": "tiff_lzw", "exif": exif(6)}),
        ("alpha.tiff", transparent, {"compression": "tiff_adobe_deflate"}),
        ("fax.tiff", small.convert("1"), {"compression": "group4"}),
        ("fax-white-is-zero.tiff", small.convert("1"), {"compression": "group4", "tiffinfo": {PHOTOMETRIC: 0}}),
    ]
    for file, image, options in lossless:
        image.save(file, **options)
        record(file, levels=int("exif" in options))
    lossy: list[tuple[str, Image.Image, dict[str, Any]]] = [
        ("420.jpg", small, {"subsampling": 2}),
        ("422.jpg", small, {"subsampling": 1, "progressive": True}),
        ("444.jpg", small, {"subsampling": 0}),
        ("cmyk.jpg", small.convert("CMYK"), {}),
        ("lossy.webp", small, {}),
        ("lossy-alpha.webp", transparent, {}),
    ]
    for file, image, options in lossy:
        image.save(file, **options)
        record(file, size=image.size, levels=3 if file.endswith("jpg") else 1)
    photo.save("turned.jpg", exif=exif(6))
    record("turned.jpg", "imagenet", (14, 14), levels=2)

    for file in ("frames.png", "frames.webp", "frames.tiff"):
        small.save(file, save_all=True, append_images=[ImageOps.invert(small)])
    for file in ("deep.png", "deep.tiff"):
        Image.fromarray(np.array([[0, 200, 65535]], dtype=np.uint16)).save(file)
    Path("pillow.json").write_text("[\n" + ",\n".join(json.dumps(c) for c in cases) + "\n]\n")


main()
