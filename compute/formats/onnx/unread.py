"""Refuses what the files beside a graph ask for, although AIOS does not do it.

A key counts as such unless it is known to be followed, or to leave the result as it is. Only
config.json has a list of the contrary, because the graph itself holds the architecture.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from compute.exact.transformer.architecture import unsupported
from compute.formats.onnx.preprocessor import list_unread
from compute.formats.onnx.tokens import (
    CONFIG,
    MASK,
    MODULES,
    SENTENCE_CONFIG,
    TOKENIZER,
    TOKENIZER_CONFIG,
    TextTokens,
)
from compute.pretrained.api import (
    PREPROCESSOR,
    TOKENIZER_KEYS,
    FindFile,
    check_old_length,
    check_sentence_files,
    find_sentence_settings,
    ignores_case,
    read_settings,
    unfollowed,
)
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed

_AFTER_LOGITS: Final = ("sbert_ce_default_activation_function", "sentence_transformers")
_KEEPING_CASE: Final = ("PreTrainedTokenizer", "TokenizersBackend", "Roberta", "XLMRoberta", "Qwen")
"""How the classes of tokenizers begin that ignore `do_lower_case` in transformers."""


def check_text_files(find: FindFile, tokens: TextTokens, written: Mapping[str, Any]) -> None:
    """Check the files of a model that reads texts. written: the content of tokenizer.json.

    Raises Invalid: `pretrained_unsupported`, `pretrained_malformed`.
    """
    settings = read_settings(find(TOKENIZER_CONFIG))
    TOKENIZER_KEYS.check(settings, TOKENIZER_CONFIG)
    check_old_length(settings, tokens.context)
    keeps_case = str(settings.get("tokenizer_class")).startswith(_KEEPING_CASE)
    if settings.get("do_lower_case") and not (keeps_case or _is_uncased(tokens)):
        raise unfollowed(TOKENIZER_CONFIG, "do_lower_case")
    if steps := _list_unread_steps(written):
        raise unfollowed(TOKENIZER, *steps)
    added = read_settings(find("added_tokens.json"))
    if lacking := sorted(added.keys() - tokens.coder.added_tokens.values()):
        raise unsupported(
            f"{TOKENIZER} lacks {listed(lacking)} of added_tokens.json; "
            "`AutoTokenizer.save_pretrained` writes one that has them"
        )
    is_masked = any(own.name == MASK for own in tokens.inputs)
    names = settings.get("pad_token"), written.get("padding"), tokens.padding.token
    is_named = any(names) or "pad_token_id" in read_settings(find(CONFIG))
    if tokens.padding.length and not (is_masked or is_named):
        raise unsupported(f"no file names its token for padding; set pad_token_id in {CONFIG}")
    if (length := read_sentence_length(find, tokens)) < tokens.context:
        raise unsupported(
            f"it cuts texts at {length:,} tokens; state that as max_seq_length in {SENTENCE_CONFIG}"
        )


def read_sentence_length(find: FindFile, tokens: TextTokens) -> int:
    """Check the files of sentence-transformers, and find at how many tokens they cut a text.

    Raises as `check_text_files`.
    """
    check_sentence_files(find)
    settings = find_sentence_settings(find)
    if settings.get("do_lower_case") and not _is_uncased(tokens):
        raise unsupported(f"it reads small letters; set do_lower_case in {SENTENCE_CONFIG}")
    length = settings["max_seq_length"]
    return length if type(length) is int and 1 < length < tokens.context else tokens.context


def describe_text_outputs(folders: Sequence[Path], outputs: Sequence[str]) -> Iterator[str]:
    """Make the notes for the steps after the graph, which only `embed` and `rerank` take."""
    config = _read(folders, CONFIG)
    if any("Sigmoid" in str(config.get(key)) for key in _AFTER_LOGITS):
        yield f"these are the outputs of the graph; `rerank` also takes the sigmoid of {CONFIG}"
    has_modules = any(os.path.isfile(at / MODULES) for at in folders)
    if has_modules and "sentence_embedding" not in outputs:
        yield "these are the outputs of the graph; `embed` also takes the pooling of modules.json"


def check_image_files(folders: Sequence[Path], settings: Mapping[str, Any]) -> None:
    """Check the settings of preprocessor_config.json, and the files that compete with it.

    Raises Invalid(`pretrained_unsupported`), and as `list_unread`.
    """
    if keys := list_unread(settings):
        raise unfollowed(PREPROCESSOR, *keys)
    for name, key in ("processor_config.json", "image_processor"), (CONFIG, "pretrained_cfg"):
        rival = _read(folders, name).get(key)
        if rival and not (isinstance(rival, dict) and rival.items() <= settings.items()):
            raise unfollowed(name, key)


def _list_unread_steps(written: Mapping[str, Any]) -> list[str]:
    truncation, model = written.get("truncation") or {}, written.get("model") or {}
    is_usual = truncation.get("strategy") in (None, "LongestFirst")
    by_chance = [f"model.{key}" for key in ("dropout", "alpha") if model.get(key)]
    return by_chance if is_usual else ["truncation.strategy", *by_chance]


def _is_uncased(tokens: TextTokens) -> bool:
    return tokens.lowers or ignores_case(tokens.coder)


def _read(folders: Sequence[Path], name: str) -> dict[str, Any]:
    """A damaged file that the model does not need must not refuse it."""
    for folder in reversed(folders):
        with suppress(Invalid):
            return read_settings(folder / name)
    return {}
