"""What a submitter asks of a neural network. The options are those of a learning task."""

import os
from dataclasses import dataclass, fields, replace
from typing import Annotated, Any, Final

from compute.features.cells import is_number, tidy, value_key
from compute.features.document import FeatureText
from compute.models.pytorch.state import is_import_path
from compute.models.registry import load_part
from compute.studies.kinds.fedavg.options import NetworkOptions
from compute.studies.rounds import training
from compute.studies.rows import RowNeeds
from compute.studies.sealing import ATTACHMENT_BYTES_MAX
from compute.studies.training import settings as tables
from compute.studies.training.options import as_table_training
from compute.studies.training.settings import TrainSettings, TrainTexts
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.types.model import ModulePath
from p2p_aios.types.pretrained import PretrainedBase, check_pretrained

ROUNDS_MAX: Final = 100
"""Up to version 3."""
SCAFFOLD: Final = "scaffold"
SCAFFOLD_ROUNDS_MIN: Final = 20
"""In fewer, the joint momentum has no time to settle, so SCAFFOLD is not the default."""
JOINT_MOMENTUM: Final = 0.8
"""With SCAFFOLD."""
TOKENS: Final = 256
PLANNING: Final = "compute.planning.study_network"
"""It stands above the studies, as the planners of the families do."""
_PLAIN: Final = (
    *("module", "function", "lora_layers", "lora_rank", "rounds", "patience"),
    *("optimizer", "schedule", "batch", "epochs"),
)
"""Options, settings and `TaskWishes` have these in one form. Settings have `_DECIMALS` as text."""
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
        if self.text:
            asked["columns"] = (self.text,)
        return TrainSettings(**asked)

    @property
    def modules(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.module, self.function)))

    @property
    def wishes(self) -> dict[str, Any]:
        """For `TaskWishes`."""
        asked = {name: getattr(self, name) for name in ("hidden", *_PLAIN)}
        asked |= {name: float(text) for name in _DECIMALS if (text := getattr(self, name))}
        asked["base"] = self.base and self.base.title
        if self.patience is None and float(self.server_momentum or 0):
            asked["patience"] = 0  # With momentum, the loss goes up and down for a while.
        return {name: value for name, value in asked.items() if value not in (None, "", ())}


@dataclass(frozen=True, slots=True)
class NetworkSettingsV4(NetworkSettings):
    rounds: Annotated[int, Range(1, training.ROUNDS_MAX)] | None = None
    start_bytes: Annotated[int, Range(0, ATTACHMENT_BYTES_MAX)] = 0
    """The size of the attachment, which has the first weights. 0: they are new."""

    @property
    def is_corrected(self) -> bool:
        """Whether the sites use SCAFFOLD.

        It is the default for an MLP and a module, unless an option would change its meaning.
        """
        if self.optimizer:
            return self.optimizer == SCAFFOLD
        own = (self.rate, self.momentum, self.weight_decay, self.epochs, self.server_momentum)
        has_rounds = self.rounds is None or self.rounds >= SCAFFOLD_ROUNDS_MIN
        is_usual = not (self.base or self.function)
        return is_usual and has_rounds and all(value is None for value in own)

    @property
    def joint_momentum(self) -> float:
        if self.server_momentum is None:
            return JOINT_MOMENTUM if self.is_corrected else 0.0
        return float(self.server_momentum)


_SHARED: Final = ({f.name for f in fields(TrainSettings)} - {"model"}) & {
    f.name for f in fields(NetworkSettings)
}


def make_settings(options: NetworkOptions) -> NetworkSettingsV4:
    """Without the first weights. Raises Invalid: `wish_malformed`; as `needs` and `open_base`."""
    rounds, optimizer = options.rounds, options.optimizer
    is_round_count = type(rounds) is int and 1 <= rounds <= training.ROUNDS_MAX
    _refuse(
        (rounds is not None and not is_round_count, f"--rounds takes 1 to {training.ROUNDS_MAX:,}"),
        (
            optimizer not in (None, "sgd", "adam", SCAFFOLD),
            "--optimizer takes sgd, adam or scaffold",
        ),
    )
    # The checks of a learning task know neither so many rounds nor SCAFFOLD.
    options = replace(options, rounds=None, optimizer="sgd" if optimizer == SCAFFOLD else optimizer)
    given = {name: value for name, value in vars(options).items() if value is not None}
    base = None if options.base is None else os.fspath(options.base)
    _check_choice(options.model, options.module, base, options.label, options.text)
    wishes = {
        name: given.get(name) for name in (*_PLAIN, *_DECIMALS, "hidden", "text", "max_tokens")
    }
    load_part(f"{PLANNING}:check_wishes")(**wishes, base=base)
    table = tables.make_settings(replace(as_table_training(options), label=str(options.label)))
    stored = {name: getattr(table, name) for name in _SHARED}
    stored |= {name: given[name] for name in _PLAIN if name in given}
    stored |= {name: str(given[name]) for name in (*_DECIMALS, "server_momentum") if name in given}
    model = "module" if options.module else options.model or "mlp"
    stored |= {"rounds": rounds, "optimizer": optimizer}
    settings = NetworkSettingsV4(model=model, hidden=tuple(options.hidden or ()), **stored)
    if base and options.text:
        settings = _with_base(replace(settings, text=tidy(options.text)), base, options.max_tokens)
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
    if isinstance(settings, NetworkSettingsV4) and settings.is_corrected:
        _refuse(
            (float(settings.momentum or 0), "--momentum is only for --optimizer sgd"),
            (settings.function, "--function trains in its own way, so not by --optimizer scaffold"),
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


def _with_base(settings: NetworkSettingsV4, name: str, max_tokens: int | None) -> NetworkSettingsV4:
    from compute.pretrained.api import Pretrained, check_trainable, open_base

    def check(base: Pretrained) -> None:
        check_trainable(base)
        _refuse((base.takes_images, "--model lora needs a --base for texts, not for images"))
        why = "--base must be an encoder: a study learns no chats; a task does"
        _refuse((base.architecture.is_decoder, why))

    pretrained = open_base(name, check=check)
    sizes = pretrained.architecture
    _refuse(
        ((max_tokens or 0) > sizes.context, f"--max-tokens can be at most {sizes.context} here"),
        ((settings.lora_layers or 0) > sizes.layers, f"--lora-layers must be 0 to {sizes.layers}"),
    )
    length = max_tokens or min(TOKENS, sizes.context)
    return replace(settings, base=pretrained.base, max_tokens=length)


def _refuse(*cases: tuple[object, str]) -> None:
    for is_wrong, why in cases:
        if is_wrong:
            raise Invalid("wish_malformed", why)
