"""Makes options of commands from the fields of `TaskWishes`, which define them.

@app.command()
@spread
def new(task: TaskOptions, reading: TableReading) -> None:
    label, wishes = task.parse(label, reading)
"""

import re
from dataclasses import asdict, dataclass, make_dataclass
from typing import Annotated, Any, Final, get_type_hints

import typer

from compute.planning.api import FLAGS, TaskWishes, wrong_wish
from p2p_aios.cli.shell.arguments import split_names
from p2p_aios.cli.shell.table_options import TableReading

_WIDTHS: Final = re.compile(r"[0-9]{1,8}(, ?[0-9]{1,8})*")
_REPEATED: Final = {"kinds": "kind", "groups": "group", "accept": "accept"}
"""The options that can be repeated, by the names of their fields."""
_USUAL: Final = "The task (chosen for you, unless you say it)"
_HEADINGS: Final = {
    "The model": "model hidden module function base max_tokens lora_layers lora_rank",
    "The training": "optimizer rate momentum weight_decay schedule batch epochs rounds patience",
    "Privacy": "protection epsilon delta masked mask_groups colluders dropouts",
}


def _option(name: str, metavar: str, text: str) -> Any:
    flag = "--" + _REPEATED.get(name, name).replace("_", "-")
    panel = next((title for title, names in _HEADINGS.items() if name in names.split()), _USUAL)
    return typer.Option(flag, metavar=metavar, help=text, show_default=False, rich_help_panel=panel)


def declare_wishes(*names: str) -> Any:
    """A dataclass for `spread`, with these wishes as a command line writes them."""
    kinds = get_type_hints(TaskWishes) | dict.fromkeys(_REPEATED, list[str] | None)
    kinds["hidden"] = str | None
    hints = {name: Annotated[kinds[name], _option(name, *FLAGS[name][:2])] for name in names}
    options = [(name, hints[name], False if kinds[name] is bool else None) for name in names]
    return make_dataclass("Options", options, frozen=True)


GoalOption = Annotated[str | None, _option("goal", *FLAGS["goal"][:2])]
PurposeOption = Annotated[str, _option("purpose", "TEXT", "Why you ask, for those who approve.")]
SiteTableOption = Annotated[str, _option("table", "NAME", "Of each site. Default: its first.")]
_ALL: Any = declare_wishes(*FLAGS)
_OF_FEATURES: Any = declare_wishes(
    "goal", "kinds", "category_rows", "groups", "positive", "per", "person", "threshold"
)


class FeatureOptions(_OF_FEATURES):  # type: ignore[misc]
    """Those that decide the features of a table."""


@dataclass(frozen=True)
class TaskOptions(_ALL):  # type: ignore[misc]
    recommend: Annotated[
        str | None,
        _option("recommend", "COLUMN", "In place of --label: rank these items. Needs --per."),
    ] = None

    def parse(self, label: str | None, reading: TableReading) -> tuple[str | None, TaskWishes]:
        """The column to learn, and the wishes. label: of `--label`. Raises as `TaskWishes`."""
        values = asdict(self)
        if values.pop("recommend") is not None and (label is not None or self.per is None):
            raise wrong_wish("recommend", "needs the column of the users as --per, and no --label")
        label = self.recommend or label
        texts = reading.texts_besides(label or "") if self.base else []
        if len(texts) > 1:
            raise wrong_wish("text", "names the one column that a pretrained model reads")
        return label, parse_wishes(
            **values, text=texts[0] if texts else None, missing=tuple(reading.missing or ())
        )


def parse_wishes(**values: Any) -> TaskWishes:
    """From the values of these options. Raises Invalid as `TaskWishes`."""
    for name, flag in FLAGS.items():
        if flag.words and values.get(name):
            values[name] = values[name].strip().lower()
    values["hidden"] = parse_widths(values.get("hidden"))
    pairs = [text.rpartition("=") for text in values.get("kinds") or ()]
    values["kinds"] = {name: kind.strip().lower() if name else "" for name, _, kind in pairs}
    values["groups"] = tuple(values.get("groups") or ())
    values["accept"] = tuple(split_names(values.get("accept") or ())) or None
    return TaskWishes(**values)


def parse_widths(hidden: str | None) -> tuple[int, ...] | None:
    """Of `--hidden`. Raises Invalid(`wish_malformed`)."""
    if hidden is not None and not _WIDTHS.fullmatch(hidden):
        raise wrong_wish("hidden", "takes widths such as 128,64")
    return None if hidden is None else tuple(map(int, hidden.split(",")))
