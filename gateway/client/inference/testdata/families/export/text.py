"""Text encoders and language models, with dynamic batch and sequence axes."""

from typing import Any

import torch
import transformers
from family import Exports, Family
from pytorch import SAMPLES, Exporter, export_transformer, quantised
from torch import Tensor, nn

WORDS, LENGTH = 40, 12
AXES = ("batch", "sequence")
SIZES: dict[str, Any] = {
    "vocab_size": WORDS,
    "hidden_size": 16,
    "intermediate_size": 24,
    "num_hidden_layers": 1,
    "num_attention_heads": 2,
    "max_position_embeddings": 32,
}


def tokens(padding: int = 0) -> dict[str, Tensor]:
    """Returns texts of different lengths, padded at the end."""
    mask = torch.arange(LENGTH) < torch.tensor([[LENGTH], [3], [9], [6]])
    ids = torch.randint(3, WORDS, (SAMPLES, LENGTH))
    return {"input_ids": ids.where(mask, padding), "attention_mask": mask.long()}


def encoder(model: nn.Module, exporter: Exporter, padding: int = 0) -> Family:
    return export_transformer(model, tokens(padding), ["last_hidden_state"], exporter, AXES)


def bert(exporter: Exporter) -> Family:
    model = transformers.BertModel(transformers.BertConfig(**SIZES | {"num_hidden_layers": 2}))
    inputs = tokens() | {"token_type_ids": torch.randint(0, 2, (SAMPLES, LENGTH))}
    return export_transformer(model, inputs, ["last_hidden_state", "pooler_output"], exporter, AXES)


def xlm_roberta() -> Family:
    return encoder(transformers.XLMRobertaModel(transformers.XLMRobertaConfig(**SIZES)), "dynamo", padding=1)


def mpnet() -> Family:
    return encoder(transformers.MPNetModel(transformers.MPNetConfig(**SIZES)), "torchscript", padding=1)


def deberta() -> Family:
    config = transformers.DebertaV2Config(
        **SIZES,
        relative_attention=True,
        position_buckets=8,
        pos_att_type=["p2c", "c2p"],
        position_biased_input=False,
        norm_rel_ebd="layer_norm",
        share_att_key=True,
    )
    return encoder(transformers.DebertaV2Model(config), "torchscript")


def modernbert() -> Family:
    """The first layer attends to all tokens, and the second to a window."""
    special: dict[str, Any] = {f"{name}_token_id": 0 for name in ("pad", "bos", "eos", "cls", "sep")}
    config = transformers.ModernBertConfig(**SIZES | special | {"num_hidden_layers": 2, "local_attention": 6})
    return encoder(transformers.ModernBertModel(config), "dynamo")


def t5_encoder() -> Family:
    config = transformers.T5Config(
        vocab_size=WORDS,
        d_model=16,
        d_kv=8,
        d_ff=24,
        num_layers=1,
        num_heads=2,
        relative_attention_num_buckets=8,
        relative_attention_max_distance=10,
        feed_forward_proj="gated-gelu",
    )
    return encoder(transformers.T5EncoderModel(config), "torchscript")


def gpt2() -> Family:
    config = transformers.GPT2Config(
        vocab_size=WORDS, n_embd=16, n_layer=1, n_head=2, n_positions=32, bos_token_id=1, eos_token_id=2, use_cache=False
    )
    return export_transformer(transformers.GPT2LMHeadModel(config), tokens(), ["logits"], "dynamo", AXES)


def llama(opset: int | None = None) -> Family:
    config = transformers.LlamaConfig(**SIZES | {"num_attention_heads": 4, "num_key_value_heads": 2, "use_cache": False})
    return export_transformer(transformers.LlamaForCausalLM(config), tokens(), ["logits"], "dynamo", AXES, opset)


EXPORTS: Exports = {
    "bert": lambda: bert("torchscript"),
    "bert-dynamo": lambda: bert("dynamo"),
    "bert-int8": lambda: quantised(bert("torchscript")),
    "xlm-roberta": xlm_roberta,
    "mpnet": mpnet,
    "deberta": deberta,
    "modernbert": modernbert,
    "t5-encoder": t5_encoder,
    "gpt2": gpt2,
    "llama": llama,
    "llama-opset23": lambda: llama(opset=23),
}
