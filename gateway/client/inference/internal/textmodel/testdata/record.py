"""Records what Hugging Face's tokenizers makes of difficult texts.

Usage: record.py OUTPUT.json.gz [RANDOM_TEXTS [TOKENIZER.json ...]]

The script trains one small tokenizer in the configuration of each model family,
and adds those that are named. It needs the go command, because SentencePiece's
character map comes from the Go library's test data.
"""

import gzip
import json
import random
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import tokenizers
from tokenizers import AddedToken, Tokenizer, trainers

Json = dict[str, Any]

SENTENCES = [
    "The quick brown fox doesn't jump; it's 1,000,000 times too LAZY, I'LL say.",
    "Crème brûlée, naïve façade, Ångström, İstanbul, ıslak, STRAẞE, ǅ, ΟΔΟΣ, ſ 'ſ",
    "Cre\u0300me bru\u0302le\u0301e, Vie\u0323\u0302t Nam, \u1112\u1161\u11ab 한국어",
    "今天天气很好。東京タワーに行きました、ｶﾞｷﾞ ＡＢＣ１２３ 㐀 𠀀 \uf900 ㍿ ㋿",
    "Съешь ещё этих мягких достопримечательностей, достопримечательностей",
    "مَرْحَبًا بالعالم ١٢٣ שָׁלוֹם नमस्ते दुनिया क्षि สวัสดีครับ น้ำ",
    "👩\u200d👩\u200d👧 🇩🇪 ❤\ufe0f 👍🏽 🥹 ½ ² Ⅷ ﬁ ™ … — “quoted” ¿qué? €5 $6 a_b",
    "def f(x):\n\treturn x**2  # 000 0000 00000 aaa aaaa aaaaa ..... !!!\r\n\r\n",
]
FRAGMENTS = [
    *" \t\n\r\0\x01\x0b\x1c\x7f\x85\xa0\xad\u0301\u034f\u1680\u2003\u200b\u2028",
    *"\u2581\u3000\ue000\ufeff\ufffd\u0378\u08e2\u2e43\u1df6\U0010ffff'0a.",
    *"\u166d\u1734\u1885\u1cf2\ua9bd\U000111c9",  # their categories have changed
    *["  ", "     ", "[CLS]", "[MASK]", "[mask]", "<s>", "</s>", "<mask>", "<unk>"],
    *["<|endoftext|>", "##", "</w>", "New York", "new york", "ing", "<0x41>", "'S"],
]
LONG = [
    "a" * 100,
    "a" * 101,
    "é" * 100,
    "0" * 301,
    " " * 200 + "x",
    "e" + "\u0301\u0323" * 40 + " \u1112" + "\u1161" * 40,
    " ".join(SENTENCES),
]

LLAMA3 = (
    r"(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}{1,3}"
    r"| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+"
)
CLIP = (
    r"<\|startoftext\|>|<\|endoftext\|>|'s|'t|'re|'ve|'m|'ll|'d"
    r"|[\p{L}]+|[\p{N}]|[^\s\p{L}\p{N}]+"
)
TRAINERS: Json = {
    "BPE": trainers.BpeTrainer,
    "Unigram": trainers.UnigramTrainer,
    "WordLevel": trainers.WordLevelTrainer,
    "WordPiece": trainers.WordPieceTrainer,
}
CHARACTER_MAP = "CHARACTER MAP"  # stands for the map in the recorded file


def part(kind: str, **options: Any) -> Json:
    return {"type": kind, **options}


def normalizers(*steps: Json) -> Json:
    return part("Sequence", normalizers=steps)


def splitters(*steps: Json) -> Json:
    return part("Sequence", pretokenizers=steps)


def split(regex: str, behavior: str = "Isolated", invert: bool = False) -> Json:
    return part("Split", pattern={"Regex": regex}, behavior=behavior, invert=invert)


def replace(kind: str, pattern: str, content: str) -> Json:
    return part("Replace", pattern={kind: pattern}, content=content)


def byte_level(space: bool = False, regex: bool = True) -> Json:
    return part("ByteLevel", add_prefix_space=space, trim_offsets=True, use_regex=regex)


def metaspace(scheme: str = "always", divide: bool = True) -> Json:
    return part("Metaspace", replacement="▁", prepend_scheme=scheme, split=divide)


def bert(lowercase: bool, accents: bool | None = None, clean: bool = True) -> Json:
    return part(
        "BertNormalizer",
        clean_text=clean,
        handle_chinese_chars=clean,
        strip_accents=accents,
        lowercase=lowercase,
    )


def template(single: str, pair: str | None = None) -> Json:
    processor = tokenizers.processors.TemplateProcessing(single, pair, special_tokens=[("<s>", 1), ("</s>", 2)])
    result: Json = json.loads(processor.__getstate__())
    return result


def train(model: str, normalizer: Json | None, splitter: Json | None, **o: Any) -> Json:
    """Trains a tokenizer. The options "post" and "truncation" are its own."""
    post, truncation = o.pop("post", None), o.pop("truncation", None)
    untrained = getattr(tokenizers.models, model)()
    config: Json = json.loads(Tokenizer(untrained).to_str())
    config |= {"normalizer": normalizer, "pre_tokenizer": splitter}
    t = load(config)
    special: list[str | AddedToken] = ["<unk>", "<s>", "</s>", "[CLS]", "[MASK]"]
    special += [AddedToken("<mask>", lstrip=True, special=True), "<|endoftext|>"]
    settings: Json = {"vocab_size": 450, "special_tokens": special}
    if model == "Unigram":
        settings["unk_token"] = "<unk>"
    for name in ("end_of_word_suffix", "continuing_subword_prefix"):
        if name in o:
            settings[name] = o[name]
    trainer = TRAINERS[model](show_progress=False, **settings)
    t.train_from_iterator(SENTENCES * 3 + FRAGMENTS[:10], trainer)
    config = json.loads(t.to_str())
    if model in ("WordPiece", "WordLevel"):
        o["unk_token"] = "<unk>"
    config["model"] |= o
    vocab = config["model"]["vocab"]
    for byte in range(0xF0 if o.get("byte_fallback") else 0):  # some are missing
        if model == "Unigram":
            vocab.append([f"<0x{byte:02X}>", 0.0])
        else:
            vocab[f"<0x{byte:02X}>"] = len(vocab)
    t = load(config | {"post_processor": post, "truncation": truncation})
    t.add_tokens(
        [
            AddedToken("New York", normalized=True, rstrip=True),
            AddedToken("ing", single_word=True, normalized=False),
        ]
    )
    if normalizer == part("NFC"):
        t.add_tokens([AddedToken(" " * n, normalized=True) for n in (2, 3, 4)])
    config = json.loads(t.to_str())
    return config | {"normalizer": normalizer, "pre_tokenizer": splitter}


def families() -> Iterator[tuple[str, Json]]:
    both = template("<s> $A </s>", "<s> $A </s> $B:1 </s>:1")
    ends: Json = {"cls": ["<s>", 1], "sep": ["</s>", 2]}
    roberta = part("RobertaProcessing", trim_offsets=True, add_prefix_space=False) | ends
    words, nfc = part("BertPreTokenizer"), part("NFC")
    cut = {"max_length": 16, "strategy": "LongestFirst", "stride": 0}
    mapped = part("Precompiled", precompiled_charsmap=CHARACTER_MAP)
    spaces = replace("Regex", " {2,}", " ")
    fallback: Json = {"unk_token": "<unk>", "byte_fallback": True, "fuse_unk": True}

    yield "bert-uncased", train("WordPiece", bert(True), words, post=both)
    yield (
        "bert-cased",
        train("WordPiece", bert(False), words, post=part("BertProcessing") | ends),
    )
    yield (
        "minilm",
        train(
            "WordPiece",
            bert(True),
            words,
            post=both,
            truncation=cut | {"direction": "Right"},
        ),
    )
    yield "mpnet", train("WordPiece", bert(True, False), words, post=roberta)
    yield "bert-unclean", train("WordPiece", bert(False, True, False), words)
    yield "gpt2", train("BPE", None, byte_level(), post=byte_level())
    yield "roberta", train("BPE", None, byte_level(True), post=roberta)
    yield "modernbert", train("BPE", nfc, byte_level(), post=both)
    yield (
        "clip",
        train(
            "BPE",
            normalizers(nfc, replace("Regex", r"\s+", " "), part("Lowercase")),
            splitters(split(CLIP, "Removed", True), byte_level()),
            post=roberta,
            end_of_word_suffix="</w>",
            unk_token="<|endoftext|>",
        ),
    )
    yield (
        "llama3",
        train(
            "BPE",
            None,
            splitters(split(LLAMA3), byte_level(regex=False)),
            post=part("Sequence", processors=[byte_level(), template("<s> $A")]),
            ignore_merges=True,
        ),
    )
    yield (
        "qwen",
        train(
            "BPE",
            nfc,
            splitters(split(LLAMA3.replace("{1,3}", "")), byte_level(regex=False)),
            truncation=cut | {"direction": "Left"},
        ),
    )
    yield (
        "llama2",
        train(
            "BPE",
            normalizers(part("Prepend", prepend="▁"), replace("String", " ", "▁")),
            None,
            **fallback,
        ),
    )
    yield "mistral", train("BPE", None, metaspace("first", False), **fallback)
    yield (
        "xlm-roberta",
        train(
            "Unigram",
            mapped,
            splitters(part("WhitespaceSplit"), metaspace()),
            post=both,
        ),
    )
    yield "e5", train("Unigram", normalizers(mapped, spaces), metaspace(), post=both)
    yield (
        "t5",
        train(
            "Unigram",
            normalizers(mapped, part("Strip", strip_left=False, strip_right=True), spaces),
            part("Metaspace", replacement="▁", add_prefix_space=True),
            post=template("$A:1 </s>:2", "$B:0 </s>:2 $A:1"),
        ),
    )
    yield (
        "albert",
        train(
            "Unigram",
            normalizers(part("NFKD"), part("StripAccents"), part("Lowercase"), mapped),
            metaspace("never"),
        ),
    )
    yield (
        "unigram-bytes",
        train(
            "Unigram",
            normalizers(part("Nmt"), part("NFKC")),
            metaspace(),
            byte_fallback=True,
        ),
    )
    yield "word-level", train("WordLevel", part("NFD"), part("Whitespace"))
    yield (
        "digits",
        train(
            "BPE",
            part("Strip", strip_left=True, strip_right=False),
            splitters(part("Punctuation"), part("Digits", individual_digits=False)),
            continuing_subword_prefix="##",
        ),
    )
    for behavior in ("Contiguous", "MergedWithPrevious", "MergedWithNext"):
        yield (
            behavior,
            train(
                "WordPiece",
                None,
                splitters(
                    split(r"\s|\d\d", behavior),
                    part("Punctuation", behavior=behavior),
                    part("Digits", individual_digits=True),
                ),
            ),
        )


def character_map() -> str:
    command = ["go", "list", "-m", "-f", "{{.Dir}}", "github.com/sugarme/tokenizer"]
    directory = subprocess.check_output(command, text=True).strip()
    source = Path(directory, "spm", "test-data-string.go").read_text()
    return str(re.findall(r"[A-Za-z0-9+/=]{1000,}", source)[0])


MAP = character_map()


def load(config: Json) -> Tokenizer:
    return Tokenizer.from_str(json.dumps(config).replace(CHARACTER_MAP, MAP))


def random_text(rng: random.Random) -> str:
    parts = []
    for _ in range(rng.randint(1, 8)):
        sentence = rng.choice(SENTENCES)
        start = rng.randrange(len(sentence))
        excerpt = sentence[start : start + rng.randint(1, 12)]
        parts.append(rng.choice([excerpt, rng.choice(FRAGMENTS)]))
    return "".join(parts)


def pairs(config: Json, texts: list[str], rng: random.Random) -> Iterator[Json]:
    """Encodes random pairs with every kind of truncation."""
    tokenizer = load(config | {"padding": None})
    for strategy in ["longest_first"] * 30 + ["only_first", "only_second"] * 5:
        first, second = rng.choices(range(len(texts)), k=2)
        limit, direction = rng.randint(5, 40), rng.choice(["left", "right"])
        tokenizer.enable_truncation(limit, strategy=strategy, direction=direction)
        case: Json = {"texts": [first, second], "limit": limit}
        case |= {"strategy": strategy.title().replace("_", ""), "direction": direction.title()}
        try:
            encoding = tokenizer.encode(texts[first], texts[second])
            case |= {"ids": encoding.ids, "types": encoding.type_ids}
        except Exception as error:
            if "Truncation error" not in str(error):
                raise
        yield case


def main() -> None:
    rng = random.Random(1)
    count = int(sys.argv[2]) if len(sys.argv) > 2 else 150
    texts = ["", *SENTENCES, *FRAGMENTS, *LONG]
    texts += [random_text(rng) for _ in range(count)]
    named = [(name, json.loads(Path(name).read_bytes())) for name in sys.argv[3:]]
    cases = []
    for name, config in [*families(), *named]:
        encodings = load(config | {"padding": None}).encode_batch(texts)
        ids, types = [e.ids for e in encodings], [e.type_ids for e in encodings]
        cases.append({"name": name, "tokenizer": config, "ids": ids, "types": types})
        cases[-1]["pairs"] = list(pairs(config, texts, rng))
    record = {"version": tokenizers.__version__, "texts": texts, "cases": cases}
    data = json.dumps(record, separators=(",", ":")).encode()
    Path(sys.argv[1]).write_bytes(gzip.compress(data, mtime=0))


if __name__ == "__main__":
    main()
