"""The options of a task, for Python and for the commands. The planner chooses what is left open."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from functools import cached_property
from typing import Annotated, Final, NamedTuple, get_args

from compute.models.registry import further_names
from compute.planning.mitigation import MitigationWish, parse_mitigation
from compute.planning.protection import ProtectionWish, parse_protection
from p2p_aios.errors import Invalid
from p2p_aios.types.model_records import check_name
from p2p_aios.units import parse_amount

RULES: Final = ("centered_clipping", "weighted_mean", "mean", "median", "geometric_median")
"""The rules that need no number of hostile seats. A task file can name all."""
GOALS: Final = ("classification", "regression")
MODELS: Final = ("mlp", "linear", "logistic")
SCHEDULES: Final = ("constant", "linear", "cosine")
FEATURE_KINDS: Final = ("number", "category", "date", "text", "ignore")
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


class WishFlag(NamedTuple):
    """How the commands show a wish, and which values it takes."""

    metavar: str
    help: str
    bounds: tuple[float, float] | None = None
    """Of a number. It must be whole if the metavar is N."""
    words: tuple[str, ...] = ()


def _count(least: int, most: int, help: str) -> WishFlag:
    return WishFlag("N", help, (least, most))


def _word(metavar: str, words: tuple[str, ...], before: str = "") -> WishFlag:
    return WishFlag(metavar, f"{before}{', '.join(words[:-1])} or {words[-1]}.", words=words)


@dataclass(frozen=True)
class TaskWishes:
    """Each field with a `WishFlag` is also an option of the commands.

    Raises Invalid: `wish_malformed`, `name_malformed`, `amount_malformed`, `protection_malformed`,
    `mitigation_malformed`.
    """

    name: Annotated[str | None, WishFlag("NAME", "Of the task and its model.")] = None
    goal: Annotated[str | None, _word("GOAL", GOALS)] = None
    model: Annotated[str | None, _word("KIND", MODELS)] = None
    hidden: Annotated[Sequence[int] | None, WishFlag("N,N,…", "Hidden layers of an mlp.")] = None
    module: Annotated[str | None, WishFlag("PATH", "A PyTorch module, such as nets:Net.")] = None
    """Planning imports it."""
    function: Annotated[str | None, WishFlag("PATH", "Your function that trains a module.")] = None
    optimizer: Annotated[str | None, _word("NAME", ("sgd", "adam"))] = None
    rate: Annotated[float | None, WishFlag("X", "Learning rate.", (1e-9, 1000))] = None
    momentum: Annotated[float | None, WishFlag("X", "Of sgd, such as 0.9.", (0, 0.999))] = None
    weight_decay: Annotated[float | None, WishFlag("X", "Such as 0.01.", (0, 1))] = None
    schedule: Annotated[str | None, _word("NAME", SCHEDULES, "Of the rate: ")] = None
    batch: Annotated[int | None, _count(1, 1 << 16, "Rows in a step.")] = None
    epochs: Annotated[int | None, _count(1, 1000, "Passes in a round.")] = None
    rounds: Annotated[int | None, _count(1, 10_000, "Largest number of rounds.")] = None
    patience: Annotated[
        int | None, _count(0, 10_000, "Stop after N rounds that are not better. 0: never.")
    ] = None
    protection: Annotated[
        str | None, WishFlag("HOW", "Of rows: none, default, clip=4,noise=0.5 or epsilon=8.")
    ] = None
    aggregation: Annotated[str | None, _word("RULE", RULES)] = None
    budget: Annotated[str | None, WishFlag("AIOS", "For all contributors and rounds.")] = None
    kinds: Annotated[
        Mapping[str, str], WishFlag("COLUMN=KIND", f"{', '.join(FEATURE_KINDS)}. Repeat it.")
    ] = field(default_factory=dict)
    identifiers: Sequence[str] = ()
    """Columns that are known to identify rows. They are left out."""
    missing: Sequence[str] = ()
    """Further values that mean the same as an empty cell."""
    category_rows: Annotated[
        int | None, _count(1, 1 << 32, "List no category with fewer rows. Default: 5.")
    ] = None
    groups: Annotated[
        Sequence[str],
        WishFlag("COLUMN", "Sensitive: sex, race=White,Black or age:30,50. Repeat it."),
    ] = ()
    """They are no inputs, unless they are in `kinds`."""
    positive: Annotated[
        str | None, WishFlag("CLASS", "The class to find: for F1, --threshold, --group.")
    ] = None
    """For a regression with `groups`: from this number on."""
    mitigation: Annotated[
        str | None, WishFlag("HOW", "Of the gaps: reweighing, penalty or penalty=20.")
    ] = None
    base: Annotated[
        str | None, WishFlag("MODEL", "Fine-tune this: a folder, or OWNER/NAME of Hugging Face.")
    ] = None
    text: str | None = None
    """The column that an encoder reads. Default: the only one with text, besides the label."""
    max_tokens: Annotated[int | None, _count(8, 8192, "With --base: longer texts are cut.")] = None
    lora_layers: Annotated[
        int | None, _count(0, 256, "With --base: adapt so many of its last layers.")
    ] = None
    """With 0, an encoder gets only a head."""
    lora_rank: Annotated[int | None, _count(1, 256, "With --base: of LoRA.")] = None
    per: Annotated[str | None, WishFlag("COLUMN", "For a recommendation: the users.")] = None
    """With it, the model recommends the items in the label's column."""
    epsilon: Annotated[
        float | None, WishFlag("X", "Differential privacy for each row, such as 1. Needs --test.")
    ] = None
    delta: Annotated[float | None, WishFlag("X", "With --epsilon. Default: 1e-6.")] = None
    masked: Annotated[
        bool, WishFlag("", "Secure aggregation: show only sums of updates. Needs --test.")
    ] = False
    mask_groups: Annotated[int | None, _count(1, 85, "With --masked: number of groups.")] = None
    colluders: Annotated[
        int | None, _count(1, 62, "With --masked: so many of a group may collude.")
    ] = None
    dropouts: Annotated[
        int | None, _count(0, 61, "With --masked: so many of a group may leave.")
    ] = None
    person: Annotated[
        str | None, WishFlag("COLUMN", "Column with a person's id. No split parts their rows.")
    ] = None
    threshold: Annotated[
        float | None, WishFlag("X", "Predict --positive from this probability on.")
    ] = None
    accept: Annotated[
        Sequence[str] | None,
        WishFlag("A,B,…", "Go on although these columns differ at a site. Or: repeated-ids."),
    ] = None
    """A list of names, or one name as text."""
    is_legacy: bool = False
    """Whether to plan as AIOS 0.13.1 did, in order to repeat one of its training jobs."""
    reads_types: bool = True
    """False: as AIOS 0.14.0 did, which learned the stored integers of durations and periods."""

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

    @cached_property
    def privacy(self) -> ProtectionWish:
        """`protection`, `epsilon` and `delta` as one value. All later steps read only this."""
        stated = self.stated_protection
        return ProtectionWish() if stated == "default" else parse_protection(stated)

    @cached_property
    def fairness(self) -> MitigationWish:
        return parse_mitigation(self.mitigation or "none")

    def layers_for(self, is_chat: bool) -> int | None:
        """With shared noise, an encoder gets only a head: more would learn mostly noise."""
        is_head = self.lora_layers is None and self.shares_noise and not is_chat
        return 0 if is_head else self.lora_layers

    @property
    def accepted(self) -> Sequence[str]:
        """The names of `accept`."""
        return [self.accept] if isinstance(self.accept, str) else self.accept or ()

    @property
    def accepts_repeats(self) -> bool:
        """Whether the user says that rows are independent although an identifier repeats."""
        return "repeated-ids" in self.accepted

    @property
    def has_guarantee(self) -> bool:
        return self.privacy.guarantee is not None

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
        self._check_private()
        _ = self.privacy, self.fairness  # Malformed ones are refused now.

    def _check_values(self) -> None:
        for name, flag in FLAGS.items():
            if (value := getattr(self, name)) is None:
                continue
            if flag.words and value not in flag.words:
                words = flag.words + (further_names() if name == "model" else ())
                if value not in words:
                    raise wrong_wish(name, f"must be one of {', '.join(words)}")
            if flag.bounds and not _is_within(value, *flag.bounds, flag.metavar == "N"):
                what = "a whole number" if flag.metavar == "N" else "a number"
                raise wrong_wish(name, "must be {} from {:,} to {:,}".format(what, *flag.bounds))
        threshold = self.threshold
        if threshold is not None and not (isinstance(threshold, float) and 0 < threshold < 1):
            raise wrong_wish("threshold", "takes a probability above 0 and below 1, such as 0.2")
        if self.hidden is not None and not (
            isinstance(self.hidden, Sequence)
            and 0 < len(self.hidden) <= HIDDEN_LAYERS_MAX
            and all(_is_within(width, 1, 1 << 20, True) for width in self.hidden)
        ):
            raise wrong_wish("hidden", f"takes 1 to {HIDDEN_LAYERS_MAX} widths, such as 128,64")
        names = self.accepted
        if not (isinstance(names, Sequence) and all(n and isinstance(n, str) for n in names)):
            raise wrong_wish("accept", "takes names of columns, or repeated-ids")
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


FLAGS: Final = {
    wish.name: part
    for wish in fields(TaskWishes)
    for part in get_args(wish.type)
    if isinstance(part, WishFlag)
}


def wrong_wish(name: str, why: str) -> Invalid:
    return Invalid("wish_malformed", f"--{name.replace('_', '-')} {why}")


def _is_within(value: object, least: float, most: float, is_count: bool) -> bool:
    if isinstance(value, bool) or not isinstance(value, int if is_count else int | float):
        return False
    return least <= value <= most
