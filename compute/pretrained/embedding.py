"""Reads how sentence-transformers embeds with a model. What is not built is refused by name."""

import re
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from compute.exact.transformer.architecture import unsupported
from compute.pretrained.config import malformed, read_document, read_settings
from compute.pretrained.files import FindFile, Pretrained
from p2p_aios.errors import Invalid
from p2p_aios.types.pretrained import EmbeddingRule, Pooling

_FOLDER: Final = re.compile(r"\w[\w.-]{0,100}", re.ASCII)
_MODULES: Final = ["Transformer", "Pooling", "Normalize"]
_POOLINGS: Final = {pooling.name.lower(): pooling for pooling in Pooling}
_OLD_MODE: Final = re.compile(r"pooling_mode_(\w+?)(?:_tokens?)?")
"""Older versions write a truth value for each mode."""
_HARMLESS: Final = ("padding", "pad_to_multiple_of", "return_tensors")
_USUAL: Final[dict[str, tuple[object, ...]]] = {
    "truncation": (True, "longest_first", "only_first"),
    "add_special_tokens": (True,),
    "padding_side": ("right",),
}
"""Arguments of a tokenizer, with the values that change no vector."""


def embedding_rule(
    pretrained: Pretrained, renew: bool = False, stated: EmbeddingRule | None = None
) -> EmbeddingRule:
    """A model without modules.json gets what that library gives it: the mean, not normalised.

    stated: the rule of a receipt, job or folder that is being checked. It also counts if it only
    ignores `processing_kwargs`, as release 0.13.0 did.

    Raises Invalid(`pretrained_misfit`), and as `open_pretrained`.
    """
    if pretrained.architecture.is_decoder:
        raise Invalid("pretrained_misfit", "this model is no encoder")
    pretrained.check_headless()
    with pretrained.further_files(renew) as fetch:
        if (listing := fetch("modules.json")) is None:
            return EmbeddingRule(Pooling.MEAN, _read_length(pretrained, fetch, {}), False)
        folders = _read_modules(listing)
        whole = read_settings(fetch("config_sentence_transformers.json"))
        prompts = whole.get("prompts")
        if isinstance(prompts, dict) and prompts.get(str(whole.get("default_prompt_name"))):
            raise unsupported("it puts a prompt before each text (default_prompt_name)")
        if whole.get("truncate_dim"):
            raise unsupported("it shortens its vectors (truncate_dim)")
        settings = read_settings(fetch("sentence_bert_config.json"))
        if settings.get("do_lower_case") and not _ignores_case(pretrained):
            raise unsupported("it has do_lower_case, but its tokenizer keeps capitals")
        if (pooling := fetch(f"{folders[1]}/config.json")) is None:
            raise malformed(f"{folders[1]}/config.json is missing")
        tokens = _read_length(pretrained, fetch, settings)
        rule = EmbeddingRule(_read_pooling(pooling), tokens, len(folders) == len(_MODULES))
        if rule == stated or (length := _read_processing(settings)) is None:
            return rule
        return replace(rule, tokens=min(length, pretrained.architecture.context))


def _read_processing(settings: dict[str, Any]) -> int | None:
    """The `max_length` among the arguments that newer versions pass to the tokenizer."""
    try:
        groups = {**(settings.get("processing_kwargs") or {})}
        arguments = {**(groups.get("text") or {}), **(groups.get("common") or {})}
    except TypeError:
        raise malformed("processing_kwargs must be an object of objects") from None
    length = arguments.pop("max_length", None)
    for name, value in arguments.items():
        if name not in _HARMLESS and value not in _USUAL.get(name, ()):
            raise unsupported(f"its processing_kwargs set {name[:60]}")
    if length is None or (isinstance(length, int) and length >= 2):
        return length
    raise malformed("max_length in processing_kwargs must be a whole number above 1")


def _read_modules(path: Path) -> list[str]:
    """The folder of each."""
    modules = read_document(path)
    if not isinstance(modules, list) or not all(isinstance(own, dict) for own in modules):
        raise malformed("modules.json must be a list of objects")
    kinds = [re.sub(r"^sentence_transformers\.(\w+\.)*", "", str(m.get("type"))) for m in modules]
    if kinds not in (_MODULES[:2], _MODULES):
        raise unsupported(f"its modules are {', '.join(kinds)[:120]}, not {', '.join(_MODULES)}")
    folders = [str(own.get("path", "")) for own in modules]
    if folders[0] or not _FOLDER.fullmatch(folders[1]):
        raise unsupported("by modules.json, its transformer or its pooling lies elsewhere")
    return folders


def _read_pooling(path: Path) -> Pooling:
    settings = read_settings(path)
    old = [mode[1] for key, on in settings.items() if on and (mode := _OLD_MODE.fullmatch(key))]
    given = settings.get("pooling_mode", old or "mean")
    name = " and ".join(map(str, given)) if isinstance(given, list) else str(given)
    if name not in _POOLINGS:
        raise unsupported(f"its pooling is {name[:60]}, not {' or '.join(_POOLINGS)}")
    return _POOLINGS[name]


def _read_length(pretrained: Pretrained, fetch: FindFile, settings: dict[str, Any]) -> int:
    tokenizer, most = read_settings(fetch("tokenizer_config.json")), pretrained.architecture.context
    if tokenizer.get("truncation_side", "right") != "right":
        raise unsupported("it cuts off the beginning of a long text (truncation_side)")
    given = settings.get("max_seq_length") or tokenizer.get("model_max_length") or most
    try:
        if (tokens := int(min(given, most))) >= 2:
            return tokens
    except (TypeError, ValueError):
        pass
    raise malformed("max_seq_length and model_max_length must be numbers above 1")


def _ignores_case(pretrained: Pretrained) -> bool:
    (upper, lower), _ = pretrained.coder.encode_texts(["The A", "the a"], 16)
    return upper == lower
