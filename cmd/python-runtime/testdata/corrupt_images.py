"""Decodes damaged images, and prints how often libjpeg reported an error. Intact images must still decode afterwards."""

import io
import random

from PIL import Image

Image.MAX_IMAGE_PIXELS = 1 << 20
draw = random.Random(1)
original = Image.frombytes("RGB", (16, 16), draw.randbytes(768))


def encode(kind: str, progressive: bool = False) -> bytes:
    out = io.BytesIO()
    original.save(out, kind, progressive=progressive)
    return out.getvalue()


def decode(data: bytes) -> bytes | str:
    try:
        return bytes(Image.open(io.BytesIO(data)).tobytes())
    except (OSError, SyntaxError, ValueError, Image.DecompressionBombError) as error:
        return str(error)


errors = 0
for intact in (encode("JPEG"), encode("JPEG", progressive=True), encode("PNG")):
    pixels = decode(intact)
    assert isinstance(pixels, bytes), pixels
    assert isinstance(decode(intact[:-100]), str)
    for _ in range(400):
        damaged = bytearray(intact)
        for _ in range(3):
            damaged[draw.randrange(len(damaged))] = draw.randrange(256)
        outcome = decode(bytes(damaged))
        errors += b"JFIF" in intact and isinstance(outcome, str) and "broken data stream" in outcome
    assert decode(intact) == pixels
print(errors)
