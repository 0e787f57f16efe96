"""Records what the image processors of transformers make of an image. Run it in this directory."""

import json
from pathlib import Path
from typing import Any

import transformers
from PIL import Image

CASES: list[tuple[str, dict[str, Any]]] = [
    ("ViT", {"size": {"height": 5, "width": 6}}),
    ("ViT", {"size": 5, "resample": 1, "rescale_factor": 0.5}),
    ("CLIP", {"size": 6, "crop_size": 6}),
    ("Bit", {"size": 30, "crop_size": 5}),
    ("DeiT", {"size": 8, "crop_size": 5}),
    ("ConvNext", {"size": 7}),
    ("PoolFormer", {"size": 10, "crop_size": 5}),
    ("Levit", {"size": 7, "crop_size": 5}),
    ("MobileViT", {"size": 8, "crop_size": 5}),
    ("MobileNetV2", {"size": 8, "crop_size": 5}),
    ("Siglip", {"size": {"height": 5, "width": 5}}),
    ("Segformer", {"size": 5}),
]


def main() -> None:
    image = Image.open("../../raster/testdata/wide.png")
    records = []
    for family, options in CASES:
        processor = getattr(transformers, family + "ImageProcessorPil")(**options)
        values = [round(float(x), 4) for x in processor(image, return_tensors="np")["pixel_values"].flat]
        config = json.loads(processor.to_json_string())
        records.append(json.dumps({"configs": [config, config | options], "values": values}, separators=(",", ":")))
    Path("processors.json").write_text("[\n" + ",\n".join(records) + "\n]\n")


if __name__ == "__main__":
    main()
