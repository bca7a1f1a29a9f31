"""Reads what a pretrained head means: classes, or the score of a cross-encoder.

Only files that the model's id covers have a say, because a receipt names nothing else.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from compute.exact.transformer.architecture import Architecture, unsupported
from compute.exact.transformer.heads import HeadLayout
from compute.pretrained.config import malformed
from compute.pretrained.template import is_text

CROSS_ENCODER: Final = "config_sentence_transformers.json"
CLASSES_MAX: Final = 4096
CLASS_CHARS_MAX: Final = 256
_ROBERTA: Final = HeadLayout("classifier.dense", "classifier.out_proj")
_LAYOUTS: Final = {
    "bert": HeadLayout("pooler.dense", "classifier"),
    "distilbert": HeadLayout("pre_classifier", "classifier", has_relu=True),
    "roberta": _ROBERTA,
    "xlm-roberta": _ROBERTA,
    "mpnet": _ROBERTA,
}
_SIGMOID: Final = ("torch.nn.modules.activation.Sigmoid", "torch.nn.Sigmoid")
_IDENTITY: Final = ("torch.nn.modules.linear.Identity", "torch.nn.Identity")
_TYPED_TOKENIZERS: Final = ("Bert", "Electra")
"""In transformers, only these give token types unasked."""

Settings = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class PretrainedHead:
    layout: HeadLayout
    classes: tuple[str, ...]
    """The name of each output. A cross-encoder has one."""
    tokens: int
    """Most of a text, or of a pair."""
    has_sigmoid: bool
    """Whether a cross-encoder's score is the sigmoid of its logit, and not the logit."""
    has_types: bool
    """Whether the tokens of a pair have their types."""

    @property
    def is_reranker(self) -> bool:
        return len(self.classes) == 1


def read_head(
    tensor: str, config: Settings, tokenizer: Settings, sizes: Architecture, saved: Settings
) -> PretrainedHead:
    """tensor: one of the head. config, tokenizer: config.json and tokenizer_config.json.
    saved: the settings in `CROSS_ENCODER`.

    Raises Invalid: `pretrained_unsupported`, `pretrained_malformed`.
    """
    named, layout = class_named_in(config), _LAYOUTS.get(config["model_type"])
    if layout is None or not named.endswith("ForSequenceClassification"):
        raise unsupported(
            f"it has a head ({tensor}) of {named[:60] or 'no named class'}, and only the heads of "
            "an encoder's …ForSequenceClassification run"
        )
    classes, activation = _read_classes(config), _find_activation(config, saved)
    problem = config.get("problem_type") or "single_label_classification"
    is_cross_encoder = len(classes) == 1 and activation is not None
    if problem != "single_label_classification" and not is_cross_encoder:
        raise unsupported(
            f"its problem_type is {str(problem)[:40]}, not single_label_classification"
        )
    has_sigmoid = len(classes) == 1 and scores_by_sigmoid(config, saved)
    has_types = sizes.token_types > 1 and _gives_types(config, tokenizer)
    tokens = read_length(tokenizer, sizes.context)
    return PretrainedHead(layout, classes, tokens, has_sigmoid, has_types)


def has_one_output(config: Settings) -> bool:
    """Whether config.json could be that of a cross-encoder."""
    names = config.get("id2label")
    count = len(names) if isinstance(names, dict) else config.get("num_labels")
    return count == 1 and class_named_in(config).endswith("ForSequenceClassification")


def scores_by_sigmoid(config: Settings, saved: Settings) -> bool:
    """Whether a cross-encoder's score is the sigmoid of its logit. Raises as `is_sigmoid`."""
    activation = _find_activation(config, saved)
    return activation is None or is_sigmoid(activation)


def changes_activation(config: Settings, saved: Settings) -> bool:
    """Whether the settings in `CROSS_ENCODER` give other scores than config.json alone."""
    other = _SIGMOID if _named_activation(config) in _IDENTITY else _IDENTITY
    return saved.get("activation_fn") in other


def class_named_in(config: Settings) -> str:
    """The class of transformers that has saved the model. Empty if it is not named."""
    match config.get("architectures"):
        case [str(name), *_] if name.isidentifier():
            return name
    return ""


def is_sigmoid(activation: object) -> bool:
    """Raises Invalid(`pretrained_unsupported`) unless it is that or the identity."""
    if activation not in (*_SIGMOID, *_IDENTITY):
        raise unsupported(f"its activation_fn is {str(activation)[:60]}, not Sigmoid or Identity")
    return activation in _SIGMOID


def read_length(tokenizer: Settings, context: int, max_seq_length: Any = None) -> int:
    """The tokens to which a long text is cut. Raises as `read_head`."""
    if tokenizer.get("truncation_side", "right") != "right":
        raise unsupported("it cuts off the beginning of a long text (truncation_side)")
    given = max_seq_length or tokenizer.get("model_max_length") or context
    try:
        if (tokens := int(min(given, context))) >= 2:
            return tokens
    except TypeError, ValueError:
        pass
    raise malformed("max_seq_length and model_max_length must be numbers above 1")


def check_old_length(tokenizer: Settings, tokens: int) -> None:
    """Refuse an older `max_len` that cuts texts earlier. Raises as `read_head`."""
    length = tokenizer.get("max_len")
    if "model_max_length" not in tokenizer and type(length) is int and length < tokens:
        raise unsupported(
            "it cuts texts by max_len in tokenizer_config.json; rename that to model_max_length "
            "in a copy of the model's folder"
        )


def _read_classes(config: Settings) -> tuple[str, ...]:
    names = config.get("id2label")
    count = len(names) if isinstance(names, dict) else config.get("num_labels", 2)
    if type(count) is not int or not 0 < count <= CLASSES_MAX:
        raise unsupported(f"a head must have 1 to {CLASSES_MAX:,} labels")
    if names is None:
        return tuple(f"LABEL_{number}" for number in range(count))
    classes = []
    for number in range(count):
        name = names.get(str(number)) if isinstance(names, dict) else None
        name = str(name) if type(name) is int else name
        if not (isinstance(name, str) and is_text(name) and 0 < len(name) <= CLASS_CHARS_MAX):
            raise malformed(
                f"id2label needs a name of 1 to {CLASS_CHARS_MAX} characters for the class {number}"
            )
        classes.append(name)
    if len(set(classes)) < count:
        raise malformed("id2label has the same name for two classes")
    return tuple(classes)


def _find_activation(config: Settings, saved: Settings) -> object:
    return saved.get("activation_fn") or _named_activation(config)


def _named_activation(config: Settings) -> object:
    """Before its version 4, sentence-transformers wrote the second key."""
    match config:
        case {"sentence_transformers": {"activation_fn": name}}:
            return name
    return config.get("sbert_ce_default_activation_function")


def _gives_types(config: Settings, tokenizer: Settings) -> bool:
    if isinstance(inputs := tokenizer.get("model_input_names"), list):
        return "token_type_ids" in inputs
    named = tokenizer.get("tokenizer_class") or config.get("tokenizer_class")
    return str(named).startswith(_TYPED_TOKENIZERS) if named else config["model_type"] == "bert"
