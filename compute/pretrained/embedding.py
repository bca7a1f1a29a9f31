"""Reads how sentence-transformers uses a model. What is not built is refused by name."""

import re
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from compute.exact.transformer.architecture import unsupported
from compute.pretrained import known_settings
from compute.pretrained.config import malformed, read_document, read_settings
from compute.pretrained.heads import CROSS_ENCODER, is_sigmoid, read_length
from compute.pretrained.model import FindFile, Pretrained
from compute.pretrained.text import TextCoder
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.pretrained import EmbeddingRule, Pooling

_FOLDER: Final = re.compile(r"\w[\w.-]{0,100}", re.ASCII)
_MODULES: Final = ["Transformer", "Pooling", "Normalize"]
_SENTENCE_CONFIGS: Final = [
    f"sentence_{name}_config.json"
    for name in ("bert", "roberta", "distilbert", "camembert", "albert", "xlm-roberta", "xlnet")
]
"""sentence-transformers takes the first that has settings."""
_OLD_NORMALIZE: Final = "sentence_transformers.models.Normalize"
"""Under this name, the module has saved no settings."""
_POOLINGS: Final = {
    "mean": Pooling.MEAN,
    "cls": Pooling.CLS,
    "max": Pooling.MAX,
    "lasttoken": Pooling.LAST,
}
_OLD_MODE: Final = re.compile(r"pooling_mode_(\w+?)(?:_tokens?)?")
"""Older versions write a truth value for each mode."""
_NO_ENCODER: Final = (
    "this model is no encoder, and a decoder embeds only if the files of sentence-transformers "
    "beside it ask for the pooling lasttoken"
)
_HARMLESS: Final = ("padding", "pad_to_multiple_of", "return_tensors")
_USUAL: Final[dict[str, tuple[object, ...]]] = {
    "truncation": (True, "longest_first", "only_first"),
    "add_special_tokens": (True,),
    "padding_side": ("right",),
}
"""Arguments of a tokenizer, with the values that change no vector."""


def embedding_rule(
    pretrained: Pretrained,
    renew: bool = False,
    stated: EmbeddingRule | None = None,
    is_lenient: bool = False,
) -> EmbeddingRule:
    """An encoder without modules.json gets what that library gives it: the mean, not normalised.

    stated: the rule of a receipt, job or folder that is being checked. It also counts if an
    earlier release has read it from these files, and has passed over some of their settings.
    is_lenient: read a modules.json as AIOS 0.15 did.

    Raises Invalid(`pretrained_misfit`), and as `open_pretrained`.
    """
    is_decoder = pretrained.architecture.is_decoder
    pretrained.check_headless()
    with pretrained.further_files(renew) as fetch:
        if (listing := fetch("modules.json")) is None:
            if is_decoder:
                raise Invalid("pretrained_misfit", _NO_ENCODER)
            rule = EmbeddingRule(Pooling.MEAN, _read_length(pretrained, fetch, {}), False)
            return rule if rule == stated else _with_length(rule, pretrained, fetch, {})
        pooling, normalizes = read_modules(listing, fetch)
        if is_decoder and pooling is not Pooling.LAST:
            raise Invalid("pretrained_misfit", _NO_ENCODER)
        if not is_decoder and pooling is Pooling.LAST:
            raise unsupported("its pooling is lasttoken, which is only for decoders")
        settings = read_sentence_settings(fetch)
        _check_case(pretrained, settings)
        rule = EmbeddingRule(pooling, _read_length(pretrained, fetch, settings), normalizes)
        if rule != stated and (length := read_processing(settings)):
            rule = replace(rule, tokens=min(length, pretrained.architecture.context))
        if rule == stated or is_lenient:
            return rule
        check_sentence_files(fetch)
        _check_case(pretrained, settings := find_sentence_settings(fetch))
        return _with_length(rule, pretrained, fetch, settings)


def _with_length(
    rule: EmbeddingRule, pretrained: Pretrained, fetch: FindFile, settings: dict[str, Any]
) -> EmbeddingRule:
    tokenizer = read_settings(fetch("tokenizer_config.json"))
    tokenizer.setdefault("model_max_length", tokenizer.get("max_len"))
    length = read_processing(settings) or settings.get("max_seq_length")
    return replace(rule, tokens=read_length(tokenizer, pretrained.architecture.context, length))


def is_embedding_decoder(pretrained: Pretrained) -> bool:
    """Find whether a decoder embeds, as all releases do. For one that only writes, the hub is not
    asked."""
    if pretrained.architecture.is_decoder and not pretrained.architecture.is_gguf:
        with suppress(Invalid, Unavailable):
            if (pretrained.folder / "modules.json").is_file():
                embedding_rule(pretrained, is_lenient=True)
                return True
    return False


def check_cross_encoder(pretrained: Pretrained, is_lenient: bool = False) -> None:
    """Newer versions save settings in files that the model's id does not cover, so that no receipt
    could name them. They must change no score.

    is_lenient: as in `check_use`. Raises as `open_pretrained`.
    """
    head = pretrained.read_head()
    with pretrained.further_files() as fetch:
        if (listing := fetch("modules.json")) is None:
            return
        if (kinds := _list_modules(listing)[0]) != _MODULES[:1]:
            raise unsupported(f"its modules are {', '.join(kinds)[:120]}, not only Transformer")
        whole = read_settings(fetch(CROSS_ENCODER))
        if is_lenient:
            settings = read_settings(fetch(_SENTENCE_CONFIGS[0]))
        else:
            check_sentence_files(fetch)
            settings = find_sentence_settings(fetch)
        _check_prompts(whole)
        _check_case(pretrained, settings)
        activation = whole.get("activation_fn")
        if activation and is_sigmoid(activation) != head.has_sigmoid:
            raise unsupported("its id does not cover its activation; open the model again")
        tokens = read_processing(settings) or _read_length(pretrained, fetch, settings)
        if min(tokens, pretrained.architecture.context) != head.tokens:
            raise unsupported(f"it cuts a pair to {tokens} tokens, but not by model_max_length")


def read_modules(listing: Path, fetch: FindFile) -> tuple[Pooling, bool]:
    """Find the pooling, and whether vectors are normalised. listing: modules.json.

    Raises Invalid: `pretrained_unsupported`, `pretrained_malformed`.
    """
    kinds, folders = _list_modules(listing)
    if kinds not in (_MODULES[:2], _MODULES):
        raise unsupported(f"its modules are {', '.join(kinds)[:120]}, not {', '.join(_MODULES)}")
    if folders[0] or not _FOLDER.fullmatch(folders[1]):
        raise unsupported("by modules.json, its transformer or its pooling lies elsewhere")
    if (pooling := fetch(f"{folders[1]}/config.json")) is None:
        raise malformed(f"{folders[1]}/config.json is missing")
    return _read_pooling(pooling), kinds == _MODULES


def read_sentence_settings(fetch: FindFile) -> dict[str, Any]:
    """Read sentence_bert_config.json, unless texts or vectors are changed in another way.

    Raises as `read_modules`.
    """
    whole = read_settings(fetch(CROSS_ENCODER))
    if whole.get("truncate_dim"):
        raise unsupported("it shortens its vectors (truncate_dim)")
    _check_prompts(whole)
    return read_settings(fetch(_SENTENCE_CONFIGS[0]))


def find_sentence_settings(fetch: FindFile) -> dict[str, Any]:
    """Read sentence_bert_config.json under any of its names, and refuse what is not followed.

    A length among the arguments of the tokenizer becomes `max_seq_length`, which it overrules.
    Raises as `read_modules`.
    """
    for name in _SENTENCE_CONFIGS:
        if settings := read_settings(fetch(name)):
            break
    known_settings.SENTENCE_CONFIG.check(settings, name)
    arguments = settings.get("tokenizer_args", settings.get("processor_kwargs")) or {}
    length = arguments.get("model_max_length") or settings.get("max_seq_length")
    return settings | {"max_seq_length": length}


def check_sentence_files(fetch: FindFile) -> None:
    """Refuse what is not followed in the modules and in config_sentence_transformers.json.

    Raises as `read_modules`.
    """
    known_settings.SENTENCE_MODEL.check(whole := read_settings(fetch(CROSS_ENCODER)), CROSS_ENCODER)
    _check_prompts(whole)
    if (listing := fetch("modules.json")) is None:
        return
    for kind, folder, module in zip(*_list_modules(listing), read_document(listing), strict=True):
        known_settings.MODULE.check(module, "modules.json")
        if not _FOLDER.fullmatch(folder) or module.get("type") == _OLD_NORMALIZE:
            continue
        name = f"{folder}/config.json"
        if kind == "Normalize":
            known_settings.NORMALIZE.check(read_settings(fetch(name)), name)
        elif kind == "Pooling":
            is_last = _name_pooling(settings := read_settings(fetch(name))) == "lasttoken"
            keys = known_settings.LAST_TOKEN_POOLING if is_last else known_settings.POOLING
            keys.check(settings, name)


def ignores_case(coder: TextCoder) -> bool:
    """Tell whether capital and small letters give the same tokens."""
    (upper, lower), _ = coder.encode_texts(["The A", "the a"], 16)
    return upper == lower


def _check_prompts(whole: dict[str, Any]) -> None:
    prompts = whole.get("prompts")
    if isinstance(prompts, dict) and prompts.get(str(whole.get("default_prompt_name"))):
        raise unsupported("it puts a prompt before each text (default_prompt_name)")


def _check_case(pretrained: Pretrained, settings: dict[str, Any]) -> None:
    if settings.get("do_lower_case") and not ignores_case(pretrained.coder):
        raise unsupported("it has do_lower_case, but its tokenizer keeps capitals")


def read_processing(settings: dict[str, Any]) -> int | None:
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


def _list_modules(path: Path) -> tuple[list[str], list[str]]:
    """The kind of each, and its folder."""
    modules = read_document(path)
    if not isinstance(modules, list) or not all(isinstance(own, dict) for own in modules):
        raise malformed("modules.json must be a list of objects")
    kinds = [re.sub(r"^sentence_transformers\.(\w+\.)*", "", str(m.get("type"))) for m in modules]
    return kinds, [str(own.get("path", "")) for own in modules]


def _name_pooling(settings: dict[str, Any]) -> str:
    old = [mode[1] for key, on in settings.items() if on and (mode := _OLD_MODE.fullmatch(key))]
    given = settings.get("pooling_mode", old or "mean")
    return " and ".join(map(str, given)) if isinstance(given, list) else str(given)


def _read_pooling(path: Path) -> Pooling:
    if (name := _name_pooling(read_settings(path))) not in _POOLINGS:
        raise unsupported(f"its pooling is {name[:60]}, not {' or '.join(_POOLINGS)}")
    return _POOLINGS[name]


def _read_length(pretrained: Pretrained, fetch: FindFile, settings: dict[str, Any]) -> int:
    tokenizer, most = read_settings(fetch("tokenizer_config.json")), pretrained.architecture.context
    return read_length(tokenizer, most, settings.get("max_seq_length"))
