"""The settings of tokenizer_config.json that transformers puts over tokenizer.json.

Version 1 follows only some. Where version 2 gives another tokenizer, the model has another id, so
that two programs never read one id differently. Any change here is a new version.

Like transformers, both ignore `add_bos_token` and `add_eos_token` beside a tokenizer.json.
"""

import json
import re
from collections.abc import Iterator, Mapping
from copy import copy
from typing import Any, Final

from tokenizers import AddedToken, Tokenizer, decoders, models, normalizers, pre_tokenizers

from compute.pretrained.template import is_text, read_token_names

_BERT_SETTINGS: Final = {
    "do_lower_case": "lowercase",
    "strip_accents": "strip_accents",
    "tokenize_chinese_chars": "handle_chinese_chars",
}
_BERT_DEFAULTS: Final = {
    "do_lower_case": True,
    "strip_accents": None,
    "tokenize_chinese_chars": True,
}
_CLASSES: Final = {
    "bert": "BertTokenizer",
    "distilbert": "BertTokenizer",
    "mpnet": "MPNetTokenizer",
    "roberta": "RobertaTokenizer",
    "xlm-roberta": "XLMRobertaTokenizer",
    "qwen2": "Qwen2Tokenizer",
    "qwen3": "Qwen2Tokenizer",
}
FIRST_DECODERS: Final = ("llama", "qwen2", "qwen3")
"""Those of AIOS 0.14. They keep the tokens that it gave them."""
_AS_WRITTEN: Final = ("phi3", "granitemoe", "glm4")
"""The types whose tokenizer.json holds as it is written."""
_ROLES: Final = [f"{role}_token" for role in ("bos", "eos", "unk", "sep", "pad", "cls", "mask")]
"""New tokens get their numbers in this order."""
_FLAGS: Final = ("single_word", "lstrip", "rstrip", "normalized", "special")


def apply_settings(
    tokenizer: Tokenizer,
    settings: Mapping[str, Any],
    config: Mapping[str, Any],
    vocabulary: int,
    version: int,
) -> bool:
    """Change the tokenizer, and say whether it now differs from that of version 1."""
    written = _copy_bert_normalizer(tokenizer)
    _apply_first(tokenizer, settings)
    if version == 1:
        return False
    first, named = _describe(tokenizer), _class_of(settings, config)
    if written is not None:
        if named in ("PreTrainedTokenizer", "TokenizersBackend"):
            tokenizer.normalizer = written
        elif named in ("BertTokenizer", "DistilBertTokenizer", "MPNetTokenizer"):
            _apply_first(tokenizer, {**_BERT_DEFAULTS, **settings})
    _set_prefix_space(tokenizer, named, settings)
    _add_tokens(tokenizer, settings, vocabulary)
    return _describe(tokenizer) != first


def is_later_decoder(model_type: object) -> bool:
    """Whether a type of config.json, or an architecture of GGUF, is none that AIOS 0.14 ran."""
    return isinstance(model_type, str) and model_type not in ("", *_CLASSES, *FIRST_DECODERS)


def with_trusted_class(settings: dict[str, Any], model_type: object) -> dict[str, Any]:
    """For some later decoders, transformers ignores the class that their settings name."""
    is_ignored = model_type in _AS_WRITTEN
    return settings | {"tokenizer_class": "TokenizersBackend"} if is_ignored else settings


def without_surplus_tokens(tokenizer: Tokenizer, vocabulary: int) -> Tokenizer:
    """An added token for which the model has no vector stays text, as one of Gemma 3 1B must."""
    if max(tokenizer.get_added_tokens_decoder(), default=0) < vocabulary:
        return tokenizer
    parsed = json.loads(tokenizer.to_str())
    parsed["added_tokens"] = [own for own in parsed["added_tokens"] if own["id"] < vocabulary]
    return Tokenizer.from_str(json.dumps(parsed))


def read_cut_side(tokenizer: Tokenizer, settings: Mapping[str, Any]) -> str:
    """Where tokenizer.json cuts a long text, unless the settings overrule it (`read_length`)."""
    own = None if "truncation_side" in settings else tokenizer.truncation
    return str(own["direction"]) if own else "right"


def with_added_tokens(
    tokenizer: Tokenizer, settings: Mapping[str, Any], numbers: Mapping[str, Any]
) -> dict[str, Any]:
    """The settings, with the new tokens of an older model's added_tokens.json."""
    special = [*read_token_names(settings).values(), *_extra_names(settings)]
    described = {
        str(number): {"content": name, "special": name in special}
        for name, number in numbers.items()
        if is_text(name) and tokenizer.token_to_id(name) is None
    }
    return {"added_tokens_decoder": described, **settings}


def _apply_first(tokenizer: Tokenizer, settings: Mapping[str, Any]) -> None:
    """Take away chance, and apply the settings of version 1."""
    tokenizer.no_padding()
    tokenizer.no_truncation()
    if isinstance(tokenizer.model, models.BPE):
        tokenizer.model.dropout = None
    elif isinstance(tokenizer.model, models.Unigram):
        tokenizer.model.alpha = None
    if isinstance(tokenizer.normalizer, normalizers.BertNormalizer):
        for key, name in _BERT_SETTINGS.items():
            if key in settings:
                setattr(tokenizer.normalizer, name, settings[key])
    is_llama = settings.get("tokenizer_class") in ("LlamaTokenizer", "LlamaTokenizerFast")
    if is_llama and getattr(tokenizer.model, "byte_fallback", False):
        where = "always" if settings.get("legacy") else "first"
        scheme = "never" if settings.get("add_prefix_space") is False else where
        tokenizer.normalizer = None
        tokenizer.pre_tokenizer = pre_tokenizers.Metaspace(prepend_scheme=scheme, split=False)


def _class_of(settings: Mapping[str, Any], config: Mapping[str, Any]) -> str:
    """The class that `AutoTokenizer` takes. It distrusts the one that a Qwen2 names."""
    named = settings.get("tokenizer_class") or config.get("tokenizer_class")
    if named and config.get("model_type") != "qwen2":
        return str(named).removesuffix("Fast")
    return _CLASSES.get(str(config.get("model_type")), "")


def _set_prefix_space(tokenizer: Tokenizer, named: str, settings: Mapping[str, Any]) -> None:
    is_added = settings.get("add_prefix_space", named == "XLMRobertaTokenizer")
    if named in ("RobertaTokenizer", "GPT2Tokenizer", "Qwen2Tokenizer"):
        _set_in_splitting(tokenizer, b"add_prefix_space", b"true" if is_added else b"false")
    elif named == "XLMRobertaTokenizer":
        _set_in_splitting(tokenizer, b"prepend_scheme", b'"always"' if is_added else b'"never"')
    elif (
        named == "LlamaTokenizer"
        and settings.get("add_prefix_space") is False
        and getattr(tokenizer.model, "byte_fallback", False)
    ):
        steps = [decoders.Replace("▁", " "), decoders.ByteFallback(), decoders.Fuse()]
        tokenizer.decoder = decoders.Sequence(steps)


def _set_in_splitting(tokenizer: Tokenizer, key: bytes, value: bytes) -> None:
    """Set a field in each step of the pre-tokenizer that has it. Only its JSON shows all steps."""
    if (steps := tokenizer.pre_tokenizer) is not None:
        steps.__setstate__(re.sub(rb'(?<="%b":)[^,}]+' % key, value, steps.__getstate__()))
        tokenizer.pre_tokenizer = steps


def _add_tokens(tokenizer: Tokenizer, settings: Mapping[str, Any], vocabulary: int) -> None:
    """Add those that only the settings have. One for which the model has no vector stays text."""
    roles = read_token_names(settings)
    named = [roles[role] for role in (*_ROLES, *roles) if role in roles]
    tokens = {token.content: token for token in _described_tokens(settings)}
    for name in tokens.keys() & named:
        tokens[name].special = True
    known = {token.content for token in tokenizer.get_added_tokens_decoder().values()}
    for text in (*named, *_extra_names(settings)):
        if is_text(text) and text not in known:
            tokens.setdefault(text, AddedToken(text, special=True, normalized=False))
    new = [name for name in tokens if tokenizer.token_to_id(name) is None]
    if new:
        for name in new[vocabulary - 1 - max(tokenizer.get_vocab().values(), default=0) :]:
            del tokens[name]
    tokenizer.add_tokens(list(tokens.values()))


def _extra_names(settings: Mapping[str, Any]) -> Iterator[Any]:
    extra = settings.get("extra_special_tokens") or settings.get("additional_special_tokens")
    for given in extra if isinstance(extra, list) else ():
        yield given.get("content") if isinstance(given, dict) else given


def _described_tokens(settings: Mapping[str, Any]) -> Iterator[AddedToken]:
    """Those of `added_tokens_decoder`, in the order of their numbers."""
    if not isinstance(described := settings.get("added_tokens_decoder"), dict):
        return
    for number in sorted(described, key=lambda digits: (len(digits), digits)):
        if isinstance(token := described[number], dict) and is_text(token.get("content")):
            flags = {flag: bool(token[flag]) for flag in _FLAGS if flag in token}
            yield AddedToken(token["content"], **flags)


def _copy_bert_normalizer(tokenizer: Tokenizer) -> normalizers.BertNormalizer | None:
    own = tokenizer.normalizer
    return copy(own) if isinstance(own, normalizers.BertNormalizer) else None


def _describe(tokenizer: Tokenizer) -> list[object]:
    """All that settings can change."""
    parts = _copy_bert_normalizer(tokenizer), tokenizer.pre_tokenizer, tokenizer.decoder
    added = sorted(tokenizer.get_added_tokens_decoder().items())
    every = (*parts, *(token for _, token in added))
    return [None if part is None else part.__getstate__() for part in every]
