"""Compares the CPU time of a whole `shardy infer`, in all processes, with that of onnxruntime and its tokenizer.

    python sentences.py SHARDY MODEL   # needs onnxruntime and tokenizers; MODEL is an encoder from models.py

It embeds 2,000 sentences of the manual, with a tokenizer that is trained on them. Shardy uses a new deployment with two
workers, one replica and a bound. onnxruntime uses one thread and batches of 32, which are sorted by length as in
sentence-transformers.
"""

import argparse
import os
import re
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import numpy as np
import tokenizers
from models import TEXT_INPUTS, open_session

SENTENCES = 2000
BATCH = 32


def write_inputs(directory: Path) -> list[str]:
    pages = sorted((Path(__file__).resolve().parents[4] / "docs").rglob("*.md"))
    text = " ".join(word for page in pages for word in page.read_text().split())
    sentences = [s for s in re.split(r"(?<=\.) ", text) if 20 < len(s) < 250][:SENTENCES]
    if len(sentences) < SENTENCES:
        sys.exit(f"the manual has only {len(sentences)} sentences")
    (directory / "sentences.txt").write_text("\n".join(sentences) + "\n")
    trained = tokenizers.BertWordPieceTokenizer()
    trained.train_from_iterator(sentences, show_progress=False)
    tokenizers.BertWordPieceTokenizer(trained.get_vocab()).save(str(directory / "tokenizer.json"))
    return sentences


def embed_natively(model: Path, directory: Path, sentences: list[str]) -> Any:
    session = open_session(model)
    tokenizer = tokenizers.Tokenizer.from_file(str(directory / "tokenizer.json"))
    tokenizer.enable_padding()
    order = np.argsort([len(s) for s in sentences])
    batches = []
    for start in range(0, len(order), BATCH):
        encoded = tokenizer.encode_batch([sentences[i] for i in order[start : start + BATCH]])
        ids, mask, types = np.array([(e.ids, e.attention_mask, e.type_ids) for e in encoded]).transpose(1, 0, 2)
        (vectors,) = session.run(None, dict(zip(TEXT_INPUTS, (ids, mask, types), strict=True)))
        batches.append((vectors * mask[..., None]).sum(1) / mask.sum(1, keepdims=True))
    return np.concatenate(batches)[np.argsort(order)]


def embed_with_shardy(shardy: str, model: Path, directory: Path, bound: int) -> Any:
    address = directory / "address"
    serve = [shardy, "dev", "--workers=2", "--cache-dir=none", "--listen=127.0.0.1:0", f"--address-file={address}"]
    with subprocess.Popen(serve, stderr=subprocess.DEVNULL) as dev:
        try:
            while not address.exists() and dev.poll() is None:
                time.sleep(0.05)
            command = [shardy, "infer", str(model), f"--address=http://{address.read_text().strip()}", "--pool=mean"]
            command += ["--tokenizer=tokenizer.json", "--input=sentences.txt", "--output=embeddings.npy"]
            subprocess.run([*command, "--redundancy=1", f"--max-wrong-per-million={bound}"], cwd=directory, check=True)
        finally:
            dev.terminate()
    return np.load(directory / "embeddings.npy")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("shardy", type=os.path.abspath)
    parser.add_argument("model", type=Path)
    parser.add_argument("--bound", type=int, default=50_000, help="wrong chunks per million")
    arguments = parser.parse_args()
    os.environ["TOKENIZERS_PARALLELISM"] = "false"
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch)
        sentences = write_inputs(directory)
        start = time.process_time()
        expected = embed_natively(arguments.model, directory, sentences)
        native = time.process_time() - start
        actual = embed_with_shardy(arguments.shardy, arguments.model.resolve(), directory, arguments.bound)
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)  # Each process waits for its own children.
    total = usage.ru_utime + usage.ru_stime
    print(f"Shardy {total:.1f} s, onnxruntime {native:.1f} s: {total / native:.2f} times")
    print(f"largest difference: {np.abs(actual - expected).max():.1e}")


if __name__ == "__main__":
    main()
