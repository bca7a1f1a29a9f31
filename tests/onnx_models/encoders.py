"""Tiny encoders in ONNX's own syntax, whose vectors a test can calculate by itself."""

import json
from pathlib import Path

import numpy as np
import onnx
from tokenizers import Tokenizer, models, pre_tokenizers, processors

WORDS = ["[PAD]", "[CLS]", "[SEP]", "?", "a", "cat", "dog", "sat", "ran"]
TABLE = np.random.default_rng(0).normal(size=(len(WORDS), 4)).astype(np.float32)
STATES = """(int64[N,T] input_ids, int64[N,T] attention_mask) => (float[N,T,4] last_hidden_state)
    <int64 one = {1}> { x = Gather(table, input_ids)  last_hidden_state = CumSum(x, one) }"""
SCORES = """(int64[N,T] input_ids, int64[N,T] token_type_ids) => (float[N,1] logits)
    <int64[1] tokens = {1}> {
    second = Mul(input_ids, token_type_ids)  sum = ReduceSum(second, tokens)
    x = Cast<to = 1>(sum)  logits = Sin(x) }"""
RERANKER = {"architectures": ["NewForSequenceClassification"], "id2label": {"0": "LABEL_0"}}


def write_encoder(folder, graph=STATES, pooling="mean_tokens", more=(), **documents):
    """pooling, more: the mode and the further modules of sentence-transformers."""
    (folder := Path(folder) / "onnx").mkdir(parents=True, exist_ok=True)
    model = onnx.parser.parse_model(f'<ir_version: 9, opset_import: ["": 20]> encoder {graph}')
    model.graph.initializer.append(onnx.numpy_helper.from_array(TABLE, "table"))
    onnx.save(model, folder / "model.onnx")
    write_tokenizer(folder := folder.parent)
    documents = {"config": {"model_type": "new", "max_position_embeddings": 8}} | documents
    if pooling:
        write_modules(folder, pooling, more)
    for name, content in documents.items():
        (folder / f"{name}.json").write_text(json.dumps(content))
    return str(folder)


def write_modules(folder, pooling, more=()):
    kinds = enumerate(["Transformer", "Pooling", *more])
    modules = [{"type": it, "path": f"{n}_{it}" if n else ""} for n, it in kinds]
    Path(folder, "modules.json").write_text(json.dumps(modules))
    Path(folder, "1_Pooling").mkdir(exist_ok=True)
    Path(folder, "1_Pooling/config.json").write_text(json.dumps({f"pooling_mode_{pooling}": True}))


def write_reranker(folder, **config):
    return write_encoder(folder, SCORES, None, config=RERANKER | {"n_positions": 8} | config)


def write_tokenizer(folder):
    tokenizer = Tokenizer(models.WordLevel({it: n for n, it in enumerate(WORDS)}, unk_token="?"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.post_processor = processors.BertProcessing(("[SEP]", 2), ("[CLS]", 1))
    tokenizer.save(str(Path(folder, "tokenizer.json")))


def tokens_of(text, most=8):
    return [1, *map(WORDS.index, text.split()[: most - 2]), 2]


def states_of(text):
    return TABLE[tokens_of(text)].cumsum(axis=0)


def logit_of(document):
    return np.sin(sum(map(WORDS.index, document.split())) + 2)
