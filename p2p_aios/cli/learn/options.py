"""Options for each wish about a task, for every command that plans one.

@app.command()
@spread
def new(task: TaskOptions, reading: TableReading) -> None:
    wishes = task.wishes(missing=reading.missing or ())
"""

import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

if TYPE_CHECKING:
    from compute.planning.wishes import TaskWishes

_WIDTHS: Final = re.compile(r"[0-9]{1,8}(, ?[0-9]{1,8})*")
_WORDS: Final = ("goal", "model", "optimizer", "schedule", "aggregation")


def _option(flag: str, metavar: str, text: str) -> Any:
    panel = "The task (chosen for you, unless you say it)"
    return typer.Option(flag, metavar=metavar, help=text, show_default=False, rich_help_panel=panel)


GoalOption = Annotated[str | None, _option("--goal", "GOAL", "classification or regression.")]
KindsOption = Annotated[
    list[str] | None,
    _option("--kind", "COLUMN=KIND", "number, category, date, text or ignore. Repeat it for more."),
]
CategoryRowsOption = Annotated[
    int | None, _option("--category-rows", "N", "List no category with fewer rows. Default: 5.")
]
GroupsOption = Annotated[
    list[str] | None,
    _option("--group", "COLUMN", "Sensitive: sex, race=White,Black or age:30,50. Repeat it."),
]
PositiveOption = Annotated[
    str | None, _option("--positive", "CLASS", "The class to find: for F1, --threshold, --group.")
]
ThresholdOption = Annotated[
    float | None, _option("--threshold", "X", "Predict --positive from this probability on.")
]
PersonOption = Annotated[
    str | None, _option("--person", "COLUMN", "Whose row it is. A person's rows stay together.")
]
PerOption = Annotated[
    str | None, _option("--per", "COLUMN", "For a recommendation: the column of the users.")
]
BaseOption = Annotated[
    str | None,
    _option("--base", "MODEL", "Fine-tune this: a folder, or OWNER/NAME of Hugging Face."),
]


@dataclass(frozen=True, slots=True)
class TaskOptions:
    """The values of these options."""

    name: Annotated[str | None, _option("--name", "NAME", "Of the task and its model.")] = None
    goal: GoalOption = None
    kinds: KindsOption = None
    category_rows: CategoryRowsOption = None
    model: Annotated[str | None, _option("--model", "KIND", "mlp, linear or logistic.")] = None
    hidden: Annotated[str | None, _option("--hidden", "N,N,…", "Hidden layers of an mlp.")] = None
    module: Annotated[
        str | None, _option("--module", "PATH", "A PyTorch module, such as nets.small:Net.")
    ] = None
    function: Annotated[
        str | None, _option("--function", "PATH", "Your own function that trains the module.")
    ] = None
    optimizer: Annotated[str | None, _option("--optimizer", "NAME", "adam or sgd.")] = None
    rate: Annotated[float | None, _option("--rate", "X", "Learning rate.")] = None
    momentum: Annotated[float | None, _option("--momentum", "X", "Of sgd, such as 0.9.")] = None
    weight_decay: Annotated[float | None, _option("--weight-decay", "X", "Such as 0.01.")] = None
    schedule: Annotated[
        str | None, _option("--schedule", "NAME", "Of the rate: constant, linear or cosine.")
    ] = None
    batch: Annotated[int | None, _option("--batch", "N", "Rows in a step.")] = None
    epochs: Annotated[int | None, _option("--epochs", "N", "Passes in a round.")] = None
    rounds: Annotated[int | None, _option("--rounds", "N", "Largest number of rounds.")] = None
    patience: Annotated[
        int | None, _option("--patience", "N", "Stop after N rounds that are not better. 0: never.")
    ] = None
    protection: Annotated[
        str | None,
        _option("--protection", "HOW", "Of rows: none, default, clip=4,noise=0.5 or epsilon=8."),
    ] = None
    epsilon: Annotated[
        float | None, _option("--epsilon", "X", "Guarantee for each row, such as 1. Needs --test.")
    ] = None
    delta: Annotated[float | None, _option("--delta", "X", "With --epsilon. Default: 1e-6.")] = None
    masked: Annotated[
        bool, _option("--masked", "", "Show only sums of updates, never one. Needs --test.")
    ] = False
    mask_groups: Annotated[
        int | None, _option("--mask-groups", "N", "With --masked: number of groups, and of sums.")
    ] = None
    colluders: Annotated[
        int | None, _option("--colluders", "N", "With --masked: so many of a group may collude.")
    ] = None
    dropouts: Annotated[
        int | None, _option("--dropouts", "N", "With --masked: so many of a group may leave.")
    ] = None
    aggregation: Annotated[
        str | None,
        _option("--aggregation", "RULE", "centered_clipping, weighted_mean, median and others."),
    ] = None
    budget: Annotated[str | None, _option("--budget", "AIOS", "For all contributors.")] = None
    groups: GroupsOption = None
    positive: PositiveOption = None
    mitigation: Annotated[
        str | None,
        _option("--mitigation", "HOW", "Of the gaps: reweighing, penalty or penalty=20."),
    ] = None
    base: BaseOption = None
    max_tokens: Annotated[
        int | None, _option("--max-tokens", "N", "With --base: longer texts are cut.")
    ] = None
    lora_layers: Annotated[
        int | None, _option("--lora-layers", "N", "With --base: adapt so many of its last layers.")
    ] = None
    lora_rank: Annotated[int | None, _option("--lora-rank", "N", "With --base: of LoRA.")] = None

    recommend: Annotated[
        str | None,
        _option("--recommend", "COLUMN", "In place of --label: rank these items. Needs --per."),
    ] = None
    per: PerOption = None
    person: PersonOption = None
    threshold: ThresholdOption = None

    def label_of(self, label: str | None) -> str | None:
        """label: the value of `--label`."""
        if self.recommend is not None and (label is not None or self.per is None):
            from compute.planning.wishes import wrong_wish

            raise wrong_wish("recommend", "needs the column of the users as --per, and no --label")
        return self.recommend or label

    def wishes(self, missing: Sequence[str] = (), texts: Sequence[str] = ()) -> "TaskWishes":
        """missing, texts: the values of `--missing`, and of `--text` without the label.

        Raises Invalid as `TaskWishes`."""
        from compute.planning.wishes import TaskWishes, wrong_wish

        values = asdict(self)
        del values["recommend"]
        values |= {name: values[name].strip().lower() for name in _WORDS if values[name]}
        if self.hidden is not None:
            if not _WIDTHS.fullmatch(self.hidden):
                raise wrong_wish("hidden", "takes widths such as 128,64")
            values["hidden"] = tuple(map(int, self.hidden.split(",")))
        pairs = [text.rpartition("=") for text in self.kinds or ()]
        values["kinds"] = {name: kind.strip().lower() if name else "" for name, _, kind in pairs}
        values["groups"] = tuple(self.groups or ())
        if self.base and len(texts) > 1:
            raise wrong_wish("text", "names the one column that a pretrained model reads")
        values["text"] = texts[0] if self.base and texts else None
        return TaskWishes(**values, missing=tuple(missing))
