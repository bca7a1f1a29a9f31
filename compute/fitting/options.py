"""What a user asks of a training. With the same table, the same options give the same plan."""

import re
from dataclasses import dataclass
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.tables.options import DEFAULT_OPTIONS, OptionText, OptionTexts, TableOptions

TRIALS_MAX: Final = 64
SEED_MAX: Final = 2**32 - 1
OptionCount = Annotated[int, Range(0, SEED_MAX)]
_OWN_OPTIONS: Final = {
    "trees": (),
    "linear": (),
    "mlp": ("epochs", "batch", "rate", "text", "hidden"),
    "lora": ("epochs", "batch", "rate", "text", "base", "max_tokens", "lora_layers", "lora_rank"),
}
_RATE: Final = re.compile(r"([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?")


@dataclass(frozen=True, slots=True)
class FitOptions:
    """What is None is chosen by planning, which also checks the ranges.

    Raises Invalid(`wish_malformed`).
    """

    label: OptionText | None = None
    """Chats in a common form need none."""
    text: OptionText | None = None
    """The column that the base reads. Without a base, an MLP gets its words."""
    base: OptionText | None = None
    """A pretrained model: its folder, or its name at Hugging Face."""
    model: OptionText | None = None
    """`trees`, `linear`, `mlp` or `lora`."""
    goal: OptionText | None = None
    """`classification` or `regression`."""
    ignore: OptionTexts = ()
    """Columns from which the model must not learn."""
    search: OptionCount = 1
    """The number of trials. None of them changes a setting that is given here."""
    seed: OptionCount = 0
    epochs: OptionCount | None = None
    batch: OptionCount | None = None
    rate: OptionText | None = None
    """The learning rate as text, such as `0.001`, since stored documents have no floats."""
    hidden: Annotated[tuple[OptionCount, ...], Size(0, 64)] | None = None
    max_tokens: OptionCount | None = None
    lora_layers: OptionCount | None = None
    lora_rank: OptionCount | None = None
    reading: TableOptions = DEFAULT_OPTIONS
    person: Annotated[OptionText | None, Since(5)] = None
    """The column that says whose row it is. No split parts a person's rows, and it is not sent.
    By default, it is an identifier that repeats."""

    def __post_init__(self) -> None:
        for name, least, most in (("search", 1, TRIALS_MAX), ("seed", 0, SEED_MAX)):
            number = getattr(self, name)
            if type(number) is not int or not least <= number <= most:
                raise _wrong(name, f"must be a whole number from {least} to {most:,}")
        if not (self.rate is None or (isinstance(self.rate, str) and _RATE.fullmatch(self.rate))):
            raise _wrong("rate", 'must be a number such as "0.001"')
        if self.model is not None and self.model not in _OWN_OPTIONS:
            raise _wrong("model", f"must be one of {', '.join(_OWN_OPTIONS)}")
        if self.model == "lora" and not self.base:
            raise _wrong("model", "lora adapts a pretrained model, so it needs --base")
        if not (self.label or self.base):
            raise _wrong("label", "must name the column that the model predicts")
        if self.model == "linear" and self.search > 1:
            raise _wrong("search", "is needless for a linear model, which tries all its penalties")
        model = self.implied_model
        for name in (*_OWN_OPTIONS["mlp"], *_OWN_OPTIONS["lora"]):
            if getattr(self, name) is None or (model and name in _OWN_OPTIONS[model]):
                continue
            raise _wrong(name, f"does not fit the model {model}" if model else "needs --base")

    @property
    def implied_model(self) -> str | None:
        """None if the table decides."""
        if self.model or self.base:
            return self.model or "lora"
        is_neural = any(getattr(self, name) is not None for name in _OWN_OPTIONS["mlp"])
        return "mlp" if is_neural else None


def _wrong(name: str, why: str) -> Invalid:
    return Invalid("wish_malformed", f"--{name.replace('_', '-')} {why}")
