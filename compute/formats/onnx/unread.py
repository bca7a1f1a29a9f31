"""Names what the files beside a graph ask for, although AIOS does not do it.

A key counts as such unless it is known to be followed, or to leave the result as it is. Only
config.json has a list of the contrary, because the graph itself holds the architecture.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from compute.formats.onnx.tokens import (
    CONFIG,
    MASK,
    MODULES,
    SENTENCE_CONFIG,
    TOKENIZER,
    TOKENIZER_CONFIG,
    TextTokens,
)
from compute.pretrained.api import read_settings
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed

_OF_TOKENIZERS: Final = """
    added_tokens_decoder additional_special_tokens extra_special_tokens model_max_length
    model_specific_special_tokens pad_to_multiple_of pad_token_type_id padding_side
    split_special_tokens strip_accents tokenize_chinese_chars tokenizer_class truncation_side
    add_prefix_space legacy

    backend chat_template clean_up_tokenization_spaces do_basic_tokenize errors from_slow
    full_tokenizer_file is_local keep_accents local_files_only max_len max_length
    model_input_names name_or_path never_split processor_class remove_space sp_model_kwargs
    spaces_between_special_tokens special_tokens_map_file stride tokenizer_file trim_offsets
    truncation_strategy use_default_system_prompt use_fast
""".split()  # noqa: SIM905
"""The first are followed. Beside a tokenizer.json, the others change no token in transformers."""
_OF_SENTENCES: Final = ("max_seq_length", "do_lower_case")
_AFTER_LOGITS: Final = ("sbert_ce_default_activation_function", "sentence_transformers")


def describe_unread(name: str, keys: Sequence[str]) -> list[str]:
    """Make the note for the keys of one file, if there are any."""
    why = f"AIOS does not follow {listed(keys)} of {name}, so the results may differ"
    return [f"{why} from those of the original model"] if keys else []


def check_text_files(
    folders: Sequence[Path], tokens: TextTokens, written: Mapping[str, Any]
) -> Iterator[str]:
    """Make the notes for a model that reads texts. written: the content of tokenizer.json."""
    settings = _read(folders, TOKENIZER_CONFIG)
    keys = [
        key
        for key, value in settings.items()
        if value and not (key in _OF_TOKENIZERS or key.endswith("_token"))
    ]
    if "do_lower_case" in keys and _is_uncased(tokens):
        keys.remove("do_lower_case")
    yield from describe_unread(TOKENIZER_CONFIG, keys)
    yield from describe_unread(TOKENIZER, _list_unread_steps(written))
    keys = [key for key, value in _read(folders, SENTENCE_CONFIG).items() if value]
    yield from describe_unread(SENTENCE_CONFIG, [key for key in keys if key not in _OF_SENTENCES])
    config = _read(folders, CONFIG)
    if _read(folders, "added_tokens.json").keys() - tokens.coder.added_tokens.values():
        yield f"AIOS does not add the tokens of added_tokens.json, which {TOKENIZER} lacks"
    if _read(folders, name := "config_sentence_transformers.json").get("default_prompt_name"):
        yield from describe_unread(name, ["default_prompt_name"])
    is_masked = any(own.name == MASK for own in tokens.inputs)
    names = settings.get("pad_token"), written.get("padding"), tokens.padding.token
    if tokens.padding.length and not (is_masked or any(names) or "pad_token_id" in config):
        yield "no file beside the model names a token for padding, so it gets the token 0"


def check_text_outputs(folders: Sequence[Path], outputs: Sequence[str]) -> Iterator[str]:
    """Make the notes for the steps after the graph, which only an encoder follows."""
    config = _read(folders, CONFIG)
    keys = [key for key in _AFTER_LOGITS if "Sigmoid" in str(config.get(key))]
    yield from describe_unread(CONFIG, keys)
    has_modules = any(os.path.isfile(at / MODULES) for at in folders)
    if has_modules and "sentence_embedding" not in outputs:
        yield "AIOS gives the outputs of the graph, without the pooling of modules.json"


def check_image_files(folders: Sequence[Path]) -> Iterator[str]:
    """Make the notes for the files that compete with preprocessor_config.json."""
    for name, key in ("processor_config.json", "image_processor"), (CONFIG, "pretrained_cfg"):
        if _read(folders, name).get(key):
            yield from describe_unread(name, [key])


def _list_unread_steps(written: Mapping[str, Any]) -> list[str]:
    truncation, model = written.get("truncation") or {}, written.get("model") or {}
    is_usual = truncation.get("strategy") in (None, "LongestFirst")
    by_chance = [f"model.{key}" for key in ("dropout", "alpha") if model.get(key)]
    return by_chance if is_usual else ["truncation.strategy", *by_chance]


def _is_uncased(tokens: TextTokens) -> bool:
    (upper, lower), _ = tokens.coder.encode_texts(["A", "a"], tokens.context)
    return upper == lower


def _read(folders: Sequence[Path], name: str) -> dict[str, Any]:
    """A damaged file that the model does not need must not refuse it."""
    for folder in reversed(folders):
        with suppress(Invalid):
            return read_settings(folder / name)
    return {}
