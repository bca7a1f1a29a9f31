"""What a user can say about a task. Whatever is left open, `plan_task` chooses."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from compute.planning.mitigation import parse_mitigation
from compute.planning.protection import parse_protection
from p2p_aios.errors import Invalid
from p2p_aios.types.aggregation import AggregationRule
from p2p_aios.types.model import Optimizer, RateSchedule
from p2p_aios.types.model_records import check_name
from p2p_aios.units import parse_amount

RULES: Final = tuple(
    rule.name.lower()
    for rule in (
        AggregationRule.CENTERED_CLIPPING,
        AggregationRule.WEIGHTED_MEAN,
        AggregationRule.MEAN,
        AggregationRule.MEDIAN,
        AggregationRule.GEOMETRIC_MEDIAN,
    )
)
"""The rules that need no number of hostile seats. A task file can name all."""
FEATURE_KINDS: Final = ("number", "category", "date", "text", "ignore")
_WORDS: Final = {
    "goal": ("classification", "regression"),
    "model": ("mlp", "linear", "logistic"),
    "optimizer": tuple(optimizer.name.lower() for optimizer in Optimizer),
    "schedule": tuple(schedule.name.lower() for schedule in RateSchedule),
    "aggregation": RULES,
}
_FRACTIONS: Final = {"rate": (1e-9, 1000), "momentum": (0, 0.999), "weight_decay": (0, 1)}
_COUNTS: Final = {
    "batch": (1, 1 << 16),
    "epochs": (1, 1000),
    "rounds": (1, 10_000),
    "patience": (0, 10_000),
    "category_rows": (1, 1 << 32),
    "max_tokens": (8, 1 << 13),
    "lora_layers": (0, 256),
    "lora_rank": (1, 256),
    "mask_groups": (1, 85),
    "colluders": (1, 62),
    "dropouts": (0, 61),
}
_NOT_FOR_ITEMS: Final = (
    "goal",
    "kinds",
    "groups",
    "base",
    "module",
    "person",
    "positive",
    "threshold",
)
HIDDEN_LAYERS_MAX: Final = 14
CHATS: Final = "messages"
"""The column of chats, unless the user names another as the label."""


@dataclass(frozen=True, slots=True)
class TaskWishes:
    """Each field is also an option of the commands. Raises Invalid: `wish_malformed`,
    `name_malformed`, `amount_malformed`, `protection_malformed`, `mitigation_malformed`."""

    name: str | None = None
    """Of the task and its model. Default: from the label."""
    goal: str | None = None
    """`classification` or `regression`."""
    model: str | None = None
    """`mlp`, `linear` or `logistic`."""
    hidden: Sequence[int] | None = None
    """Widths of the hidden layers of an mlp."""
    module: str | None = None
    """A PyTorch module in place of `model`, as `package.file:Name`. Planning imports it."""
    function: str | None = None
    """A function that trains the module, as `package.file:name`."""
    optimizer: str | None = None
    """`adam` or `sgd`."""
    rate: float | None = None
    momentum: float | None = None
    """Of sgd."""
    weight_decay: float | None = None
    schedule: str | None = None
    """How the rate falls from round to round: `constant`, `linear` or `cosine`."""
    batch: int | None = None
    epochs: int | None = None
    """Passes of each contributor over its rows in a round."""
    rounds: int | None = None
    patience: int | None = None
    """Stop after so many rounds without a better model. 0: never."""
    protection: str | None = None
    """`none`, `default`, `clip=4,noise=0.5` or `epsilon=8`. Default: `default`, but with `per`
    `none`."""
    aggregation: str | None = None
    """One of RULES."""
    budget: str | None = None
    """AIOS for the contributors, in all rounds together."""
    kinds: Mapping[str, str] = field(default_factory=dict)
    """For some columns one of FEATURE_KINDS."""
    identifiers: Sequence[str] = ()
    """Columns that are known to identify rows. They are left out."""
    missing: Sequence[str] = ()
    """Further values that mean the same as an empty cell."""
    category_rows: int | None = None
    """A category with fewer rows is not listed in the public features."""
    groups: Sequence[str] = ()
    """Sensitive columns: `sex`, `race=White,Black` or `age:30,50`. They are no inputs, unless they
    are in `kinds`."""
    positive: str | None = None
    """The class that is looked for. For a regression with `groups`: from this number on."""
    mitigation: str | None = None
    """`none`, `reweighing`, `penalty`, `penalty=20`, or two of them with a comma."""
    base: str | None = None
    """A pretrained model to fine-tune: a folder, or OWNER/NAME of Hugging Face."""
    text: str | None = None
    """The column that an encoder reads. Default: the only one with text, besides the label."""
    max_tokens: int | None = None
    """Longer texts are cut."""
    lora_layers: int | None = None
    """So many of the last layers are adapted. With 0, an encoder gets only a head."""
    lora_rank: int | None = None
    per: str | None = None
    """The column of the users. With it, the model recommends the items in the label's column."""
    epsilon: float | None = None
    """The guarantee for each row, over all rounds. The task finds the noise for it."""
    delta: float | None = None
    """Default: 1e-6."""
    masked: bool = False
    """Only the sums of groups of updates are seen."""
    mask_groups: int | None = None
    colluders: int | None = None
    """So many members of a group may pool all they know."""
    dropouts: int | None = None
    """So many members of a group may leave during a round."""
    person: str | None = None
    """The column that says whose row it is. It is no input, and no split divides a person."""
    threshold: float | None = None
    """The probability from which the positive class is predicted."""

    @property
    def stated_protection(self) -> str:
        """All that the wishes say about it, as `parse_protection` reads it."""
        numbers = {"epsilon": self.epsilon, "delta": self.delta}
        parts = [f"{name}={value}" for name, value in numbers.items() if value is not None]
        if not parts and self.protection is None:
            return "none" if self.per else "default"
        if self.protection is not None and not (parts and self.protection == "default"):
            parts.insert(0, self.protection)
        return ",".join(parts)

    def layers_for(self, is_chat: bool) -> int | None:
        """With shared noise, an encoder gets only a head: more would learn mostly noise."""
        is_head = self.lora_layers is None and self.shares_noise and not is_chat
        return 0 if is_head else self.lora_layers

    @property
    def has_guarantee(self) -> bool:
        return parse_protection(self.stated_protection).epsilon is not None

    @property
    def is_private(self) -> bool:
        """Then nothing that becomes public may come from the rows of contributors."""
        return self.masked or self.has_guarantee

    @property
    def shares_noise(self) -> bool:
        return self.masked and self.has_guarantee

    def __post_init__(self) -> None:
        self._check_values()
        self._check_together()
        if self.name is not None:
            check_name(self.name)
        if self.budget is not None:
            parse_amount(str(self.budget))
        if self.protection is not None:
            parse_protection(self.protection)
        self._check_private()
        parse_mitigation(self.mitigation or "none")

    def _check_values(self) -> None:
        for name, words in _WORDS.items():
            if getattr(self, name) not in (None, *words):
                raise wrong_wish(name, f"must be one of {', '.join(words)}")
        for name, (least, most) in (_FRACTIONS | _COUNTS).items():
            value, is_count = getattr(self, name), name in _COUNTS
            if value is not None and not _is_within(value, least, most, is_count):
                what = "a whole number" if is_count else "a number"
                raise wrong_wish(name, f"must be {what} from {least:,} to {most:,}")
        threshold = self.threshold
        if threshold is not None and not (isinstance(threshold, float) and 0 < threshold < 1):
            raise wrong_wish("threshold", "takes a probability above 0 and below 1, such as 0.2")
        if self.hidden is not None and not (
            isinstance(self.hidden, Sequence)
            and 0 < len(self.hidden) <= HIDDEN_LAYERS_MAX
            and all(_is_within(width, 1, 1 << 20, True) for width in self.hidden)
        ):
            raise wrong_wish("hidden", f"takes 1 to {HIDDEN_LAYERS_MAX} widths, such as 128,64")
        if not all(kind in FEATURE_KINDS for kind in self.kinds.values()):
            raise wrong_wish("kind", f"takes COLUMN=KIND, with {', '.join(FEATURE_KINDS)}")

    def _check_together(self) -> None:
        for name in ("base", "text", "per", "person"):
            if not isinstance(value := getattr(self, name), str | None) or value == "":
                raise wrong_wish(name, "must be one name, as text")
        for name in () if self.base else ("text", "max_tokens", "lora_layers", "lora_rank"):
            if getattr(self, name) is not None:
                raise wrong_wish(name, "is for a pretrained model, so it needs --base")
        if self.base and (self.model or self.hidden or self.module or self.kinds):
            raise wrong_wish("base", "is the model: leave out --model, --hidden, --module, --kind")
        for name in _NOT_FOR_ITEMS if self.per else ():
            if getattr(self, name):
                raise wrong_wish(name.removesuffix("s"), "does not work for a recommendation")
        if self.module and (self.model or self.hidden):
            raise wrong_wish("module", "is the model, so leave out --model and --hidden")
        if self.function and not self.module:
            raise wrong_wish("function", "trains a PyTorch module, so it needs --module")
        if self.hidden and self.model not in (None, "mlp"):
            raise wrong_wish("hidden", "is only for --model mlp")
        if isinstance(self.groups, str):
            raise wrong_wish("group", 'takes a list of columns, such as ["sex"]')
        if self.momentum and self.optimizer == "adam":
            raise wrong_wish("momentum", "is only for --optimizer sgd")

    def _check_private(self) -> None:
        if not isinstance(self.masked, bool):
            raise wrong_wish("masked", "must be true or false")
        for name in () if self.masked else ("mask_groups", "colluders", "dropouts"):
            if getattr(self, name) is not None:
                raise wrong_wish(name, "is for masked rounds, so it needs --masked")
        said = (self.protection or "").lower()
        if self.epsilon is not None and any(word in said for word in ("none", "noise", "epsilon")):
            raise wrong_wish("epsilon", "chooses the noise, so --protection can name only a clip")
        if self.masked and self.module:
            raise wrong_wish("masked", "needs a model with exact scores, so not a --module")
        if not self.shares_noise:
            return
        is_one_step = self.epochs in (None, 1) and not (self.batch or self.weight_decay)
        if not is_one_step or self.optimizer == "adam" or self.schedule == "cosine":
            raise wrong_wish(
                "masked",
                "with --epsilon makes each round one step of sgd on all rows: leave out --epochs, "
                "--batch, --weight-decay, --optimizer adam and --schedule cosine",
            )


def wrong_wish(name: str, why: str) -> Invalid:
    return Invalid("wish_malformed", f"--{name.replace('_', '-')} {why}")


def _is_within(value: object, least: float, most: float, is_count: bool) -> bool:
    if isinstance(value, bool) or not isinstance(value, int if is_count else int | float):
        return False
    return least <= value <= most
