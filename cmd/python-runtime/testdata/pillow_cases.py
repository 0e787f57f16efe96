"""Prints results of Pillow. A job must print the same as a native Python."""

import io
import random
import tempfile
import zlib
from typing import Any

from PIL import Image, ImageChops, ImageDraw, ImageFilter, ImageOps, ImageStat


def show(image: Image.Image) -> None:
    print(image.mode, image.size, zlib.crc32(image.tobytes()))


original = Image.frombytes("RGB", (16, 12), random.Random(1).randbytes(576)).resize((64, 48))
ImageDraw.Draw(original).rectangle((5, 5, 20, 30), fill="red")
show(original.resize((20, 20), Image.Resampling.LANCZOS))
show(original.rotate(90, expand=True))
show(original.filter(ImageFilter.GaussianBlur(2)))
show(original.quantize(8).convert("RGB"))
show(ImageChops.invert(original.split()[1]))
show(ImageOps.autocontrast(original.convert("L")))
print(original.getextrema(), original.getprojection(), original.getbbox(), ImageStat.Stat(original).sum)

FILES: dict[str, dict[str, Any]] = {
    "a.png": {},
    "a.bmp": {},
    "a.gif": {},
    "a.tiff": {},
    "a.jpg": {},
    "progressive.jpg": {"progressive": True},
    "best.jpg": {"quality": 95, "subsampling": 0, "optimize": True},
}
with tempfile.TemporaryDirectory() as directory:
    for name, options in FILES.items():
        for mode in ("RGB", "L"):
            original.convert(mode).save(f"{directory}/{name}", **options)
            with Image.open(f"{directory}/{name}") as loaded:
                show(loaded.convert(mode))

try:
    Image.new("L", (65_501, 1)).save(io.BytesIO(), "JPEG")
except OSError:
    print("libjpeg refused the width")
