"""What a submitter asks of a neural network. The options are those of a learning task."""

import os
from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from typing import Annotated, Any, Final

from compute.features.cells import is_number, tidy, value_key
from compute.features.document import FeatureText
from compute.models.pytorch.state import is_import_path
from compute.models.registry import load_part
from compute.studies.rows import RowNeeds
from compute.studies.training import settings as tables
from compute.studies.training.settings import Several, TrainSettings, TrainTexts
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.types.model import ModulePath
from p2p_aios.types.pretrained import PretrainedBase, check_pretrained

ROUNDS_MAX: Final = 100
TOKENS: Final = 256
PLANNING: Final = "compute.planning.study_network"
"""It stands above the studies, as the planners of the families do."""
_DECIMALS: Final = ("rate", "momentum", "weight_decay")
_OTHER_MODEL: Final = "--model is not the one that the other options give"
_Word = Annotated[str, Size(1, 32)]
_Count = Annotated[int, Range(0, 1 << 20)]


@dataclass(frozen=True, slots=True)
class NetworkSettings:
    """The fields are those of `TrainSettings` and `TaskWishes`. The sites plan what is None."""

    label: FeatureText
    model: _Word = "mlp"
    """`mlp`, `module` or `lora`."""
    hidden: Annotated[tuple[_Count, ...], Size(0, 14)] = ()
    module: ModulePath = ""
    function: ModulePath = ""
    base: PretrainedBase | None = None
    text: FeatureText | None = None
    max_tokens: Annotated[int, Range(8, 8192)] | None = None
    lora_layers: _Count | None = None
    lora_rank: _Count | None = None
    rounds: Annotated[int, Range(1, ROUNDS_MAX)] | None = None
    patience: _Count | None = None
    server_momentum: _Word | None = None
    optimizer: _Word | None = None
    rate: _Word | None = None
    momentum: _Word | None = None
    weight_decay: _Word | None = None
    schedule: _Word | None = None
    batch: _Count | None = None
    epochs: _Count | None = None
    goal: FeatureText | None = None
    columns: TrainTexts = ()
    ignore: TrainTexts = ()
    categorical: TrainTexts = ()
    person: FeatureText | None = None
    time: FeatureText | None = None
    seed: Annotated[int, Range(0, 2**32 - 1)] = 0
    positive: FeatureText | None = None
    threshold: FeatureText | None = None
    groups: TrainTexts = ()
    publishes: bool = False

    @property
    def table(self) -> TrainSettings:
        asked = {name: getattr(self, name) for name in _SHARED}
        return TrainSettings(**asked | ({"columns": (self.text,)} if self.text else {}))

    @property
    def modules(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.module, self.function)))

    @property
    def wishes(self) -> dict[str, Any]:
        """For `TaskWishes`."""
        names = ("hidden", "module", "function", "lora_layers", "lora_rank", "rounds", "patience")
        asked = {name: getattr(self, name) for name in (*names, "optimizer", "schedule")}
        asked |= {name: float(text) for name in _DECIMALS if (text := getattr(self, name))}
        asked |= {"batch": self.batch, "epochs": self.epochs, "base": self.base and self.base.title}
        if self.patience is None and float(self.server_momentum or 0):
            asked["patience"] = 0  # With momentum, the loss goes up and down for a while.
        return {name: value for name, value in asked.items() if value not in (None, "", ())}


_SHARED: Final = ({f.name for f in fields(TrainSettings)} - {"model"}) & {
    f.name for f in fields(NetworkSettings)
}


def make_settings(
    label: str | None = None,
    *,
    model: str | None = None,
    hidden: Sequence[int] | None = None,
    module: str | None = None,
    function: str | None = None,
    base: str | os.PathLike[str] | None = None,
    text: str | None = None,
    max_tokens: int | None = None,
    lora_layers: int | None = None,
    lora_rank: int | None = None,
    rounds: int | None = None,
    patience: int | None = None,
    server_momentum: float | None = None,
    optimizer: str | None = None,
    rate: float | None = None,
    momentum: float | None = None,
    weight_decay: float | None = None,
    schedule: str | None = None,
    batch: int | None = None,
    epochs: int | None = None,
    goal: str | None = None,
    columns: Several = (),
    ignore: Several = (),
    categorical: Several = (),
    person: str | None = None,
    time: str | None = None,
    seed: int = 0,
    positive: str | int | None = None,
    threshold: float | str | None = None,
    group: Several = (),
    publish: bool = False,
) -> NetworkSettings:
    """Raises Invalid: `wish_malformed`, and as `needs` and `open_base`."""
    counts: dict[str, Any] = {"lora_layers": lora_layers, "lora_rank": lora_rank, "batch": batch}
    counts |= {"rounds": rounds, "patience": patience, "epochs": epochs}
    counts |= {"optimizer": optimizer, "schedule": schedule}
    numbers: dict[str, Any] = {"rate": rate, "momentum": momentum, "weight_decay": weight_decay}
    base = None if base is None else os.fspath(base)
    _check_choice(model, module, base, label, text)
    _refuse((rounds not in (None, *range(1, ROUNDS_MAX + 1)), f"--rounds takes 1 to {ROUNDS_MAX}"))
    code = {"hidden": hidden, "module": module, "function": function, "base": base, "text": text}
    load_part(f"{PLANNING}:check_wishes")(**counts, **numbers, **code, max_tokens=max_tokens)
    table = tables.make_settings(
        str(label), goal=goal, columns=columns, ignore=ignore, categorical=categorical,
        person=person, time=time, seed=seed, positive=positive, threshold=threshold, group=group,
        publish=publish,
    )  # fmt: skip
    numbers["server_momentum"] = server_momentum
    counts |= {name: str(value) for name, value in numbers.items() if value is not None}
    settings = NetworkSettings(
        model="module" if module else model or "mlp",
        hidden=tuple(hidden or ()),
        module=module or "",
        function=function or "",
        **counts,
        **{name: getattr(table, name) for name in _SHARED},
    )
    if base and text:
        settings = _with_base(replace(settings, text=tidy(text)), base, max_tokens)
    needs(settings)
    return settings


def needs(settings: NetworkSettings) -> RowNeeds:
    """Raises Invalid: `wish_malformed`, and as that of a training on tables."""
    texts = [getattr(settings, name) or "0" for name in (*_DECIMALS, "server_momentum")]
    are_numbers, base = all(is_number(value_key(text)) for text in texts), settings.base
    of_columns = ("columns", "ignore", "categorical", "time", "groups")
    unfit = next((name.replace("ps", "p") for name in of_columns if getattr(settings, name)), "")
    _refuse(
        (not (are_numbers and 0 <= float(texts[-1]) < 1), "--server-momentum takes 0 to below 1"),
        (settings.goal == "poisson", "--goal poisson cannot be combined with a neural network"),
        (not all(map(is_import_path, settings.modules)), "--module takes package.file:Name"),
        (base and unfit, f"--{unfit} cannot be combined with --model lora, which reads one text"),
        (len({not base, not settings.text, not settings.max_tokens}) > 1, "--base needs --text"),
        (
            settings.model != ("lora" if base else "module" if settings.module else "mlp"),
            _OTHER_MODEL,
        ),
    )
    if base:
        check_pretrained(base)
    return replace(tables.needs(settings.table), modules=settings.modules, base=base)


def _check_choice(
    model: str | None, module: str | None, base: str | None, label: str | None, text: str | None
) -> None:
    _refuse(
        (model == "lora" and not base, "--model lora needs --base, a pretrained encoder"),
        (base and model != "lora", "--base takes the options of a network only with --model lora"),
        (module and model, "--module is the model, so leave out --model"),
        (model not in (None, "mlp", "lora"), "a neural network is --model mlp, lora, or --module"),
        (
            base and not (label and text),
            "--model lora needs --text and --label; it learns no chats",
        ),
        (not label, "give --label"),
    )


def _with_base(settings: NetworkSettings, name: str, max_tokens: int | None) -> NetworkSettings:
    from compute.pretrained.api import open_base

    pretrained = open_base(name)
    _refuse((pretrained.takes_images, "--model lora needs a --base for texts, not for images"))
    sizes = pretrained.architecture
    _refuse(
        (sizes.is_decoder, "--base must be an encoder: a study learns no chats; a task does"),
        ((max_tokens or 0) > sizes.context, f"--max-tokens can be at most {sizes.context} here"),
        ((settings.lora_layers or 0) > sizes.layers, f"--lora-layers must be 0 to {sizes.layers}"),
    )
    length = max_tokens or min(TOKENS, sizes.context)
    return replace(settings, base=pretrained.base, max_tokens=length)


def _refuse(*cases: tuple[object, str]) -> None:
    for is_wrong, why in cases:
        if is_wrong:
            raise Invalid("wish_malformed", why)
