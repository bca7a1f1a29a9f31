"""The tokenizer of an older BERT or DistilBERT, which has only a list of its tokens."""

from collections.abc import Mapping
from typing import Any, Final

from tokenizers import Tokenizer, decoders, models, normalizers, pre_tokenizers, processors

from compute.exact.transformer.architecture import unsupported
from compute.pretrained.config import ModelFile, malformed, read_text

VOCABULARY: Final = "vocab.txt"
_SPECIAL: Final = {
    "unk_token": "[UNK]",
    "cls_token": "[CLS]",
    "sep_token": "[SEP]",
    "pad_token": "[PAD]",
    "mask_token": "[MASK]",
}
_CLASSES: Final = ("BertTokenizer", "DistilBertTokenizer")
_UNBUILT: Final = ("never_split", "additional_special_tokens", "extra_special_tokens")


def is_wordpiece(config: Mapping[str, Any], settings: Mapping[str, Any]) -> bool:
    """Whether transformers takes BERT's tokenizer. settings: of tokenizer_config.json."""
    if named := settings.get("tokenizer_class") or config.get("tokenizer_class"):
        return str(named).removesuffix("Fast") in _CLASSES
    return config.get("model_type") in ("bert", "distilbert")


def read_wordpiece(path: ModelFile, settings: Mapping[str, Any]) -> str:
    """The tokenizer.json that transformers would make, before its settings for case and accents.

    Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`.
    """
    if unusual := _find_unusual(settings):
        raise unsupported(
            f"it has no tokenizer.json, and sets {unusual}; `AutoTokenizer.save_pretrained` "
            "writes one"
        )
    # Not `splitlines`: some tokens are characters at which that would split.
    lines = read_text(path).replace("\r\n", "\n").removesuffix("\n").split("\n")
    numbers = {token: number for number, token in enumerate(lines)}
    if absent := [name for name in _SPECIAL.values() if name not in numbers]:
        raise malformed(f"{VOCABULARY} lacks the token {absent[0]}")
    tokenizer = Tokenizer(models.WordPiece(numbers, unk_token="[UNK]"))
    tokenizer.normalizer = normalizers.BertNormalizer()
    tokenizer.pre_tokenizer = pre_tokenizers.BertPreTokenizer()
    tokenizer.decoder = decoders.WordPiece()
    tokenizer.add_special_tokens(list(_SPECIAL.values()))
    tokenizer.post_processor = processors.TemplateProcessing(
        single="[CLS] $A [SEP]",
        pair="[CLS] $A [SEP] $B:1 [SEP]:1",
        special_tokens=[(name, numbers[name]) for name in ("[CLS]", "[SEP]")],
    )
    return str(tokenizer.to_str())


def _find_unusual(settings: Mapping[str, Any]) -> str | None:
    for key, usual in _SPECIAL.items():
        if _content(settings.get(key, usual)) != usual:
            return key
    added = settings.get("added_tokens_decoder")
    for token in added.values() if isinstance(added, dict) else ():
        if _content(token) not in _SPECIAL.values():
            return "added_tokens_decoder"
    return next(filter(settings.get, _UNBUILT), None)


def _content(token: Any) -> Any:
    return token.get("content") if isinstance(token, dict) else token
