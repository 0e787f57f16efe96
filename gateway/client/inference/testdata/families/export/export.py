"""Exports tiny models of common families for TestFamilies.

Usage: python export.py DIRECTORY [FAMILY...]

It writes FAMILY.zip for the named families, or for all. It needs onnx, onnxruntime, onnxscript,
torch, torchvision, transformers, pandas, scikit-learn, skl2onnx, onnxmltools, xgboost and lightgbm,
and downloads nothing.
"""

import sys
from pathlib import Path

import detectors
import perception
import tables
import text
import torch
from family import archive

EXPORTS = tables.EXPORTS | text.EXPORTS | perception.EXPORTS | detectors.EXPORTS


def main(directory: str, *names: str) -> None:
    for name in names or EXPORTS:
        torch.manual_seed(1)
        size = Path(directory, name + ".zip").write_bytes(archive(EXPORTS[name]()))
        print(f"{name}: {size} bytes", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
