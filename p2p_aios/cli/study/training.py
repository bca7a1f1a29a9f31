"""`aios study train`."""

from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Annotated, Any

from p2p_aios.cli.learn.options import declare_wishes, parse_widths
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.cli.study.running import (
    CategoricalOption,
    ColumnsOption,
    GroupsOption,
    StudyOptions,
    option,
    split_names,
)
from p2p_aios.cli.worker.studies import DisclosureOptions

_OF_TASKS: Any = declare_wishes(
    *("hidden", "module", "function", "optimizer", "rate", "momentum", "weight_decay", "schedule"),
    *("batch", "epochs", "patience", "lora_layers", "lora_rank"),
)


@dataclass(frozen=True)
class NetworkOptions(_OF_TASKS):  # type: ignore[misc]
    server_momentum: Annotated[
        float | None, option("X", "For a neural network: of the averaged updates, such as 0.9.")
    ] = None


@dataclass(frozen=True)
class PrivateOptions:
    epsilon: Annotated[
        float | None, option("NUMBER", "Differential privacy: a linear model from noisy sums.")
    ] = None
    delta: Annotated[float | None, option("NUMBER", "With --epsilon. Default: 1e-6.")] = None
    schema: Annotated[
        Path | None, option("FILE", "With --epsilon: the ranges and categories, as TOML.")
    ] = None
    public: Annotated[
        Path | None, option("TABLE", "With --epsilon: public rows, in place of --schema.")
    ] = None
    colluders: Annotated[
        int | None, option("N", "With --epsilon: it holds against so many sites. Default: 1.")
    ] = None


@dataclass(frozen=True)
class BaseOptions:
    base: Annotated[
        str | None, option("MODEL", "A pretrained encoder for images or --text: a name or folder.")
    ] = None
    image: Annotated[
        str | None, option("COLUMN", "With --base: the paths of the images. Default: file.")
    ] = None
    pixels: Annotated[
        int | None, option("N", "With --base: resize images to N × N. Default: by the base.")
    ] = None
    window: Annotated[
        str | None, option("LOW,HIGH", "With --base: black and white in 16-bit images.")
    ] = None
    max_tokens: Annotated[
        int | None, option("N", "With --base: cut longer texts. Default: 256 for a head.")
    ] = None


@spread
def train(
    private: PrivateOptions,
    based: BaseOptions,
    network: NetworkOptions,
    study: StudyOptions,
    rules: DisclosureOptions,
    reading: TableReading,
    label: Annotated[
        str | None, option("COLUMN", "What the model predicts. For images, by default: label.")
    ] = None,
    goal: Annotated[
        str | None, option("NAME", "classification, regression or poisson. Default: by the label.")
    ] = None,
    model: Annotated[
        str | None, option("NAME", "trees, linear, or auto: the better one. Also mlp, or lora.")
    ] = None,
    depth: Annotated[int | None, option("N", "Of the trees. Default: by the rows.")] = None,
    rounds: Annotated[
        int | None, option("N", "Most rounds of boosting or of averaging; or noisy steps.")
    ] = None,
    columns: ColumnsOption = None,
    ignore: Annotated[list[str] | None, option("A,B,…", "Do not learn from these.")] = None,
    categorical: CategoricalOption = None,
    person: Annotated[str | None, option("COLUMN", "Hold a person's rows back together.")] = None,
    time: Annotated[str | None, option("COLUMN", "Hold the latest rows back.")] = None,
    seed: Annotated[int | None, option("N", "Chooses the held-back rows. Default: 0.")] = None,
    positive: Annotated[str | None, option("VALUE", "The class that you look for.")] = None,
    threshold: Annotated[float | None, option("P", "Predict it from this probability on.")] = None,
    class_weight: Annotated[
        list[str] | None, option("WEIGHTS", "balanced, or CLASS=WEIGHT,…")
    ] = None,
    group: GroupsOption = None,
    reweigh: Annotated[
        bool, option("", "Weigh rows so that --group says nothing of the label.", "--reweigh")
    ] = False,
    publish: Annotated[
        bool, option("", "Ask the sites to agree to `aios model publish`.", "--publish")
    ] = False,
) -> None:
    """Train a joint model: gradient-boosted trees, a linear model, or a neural network.

    The exact histograms of trees show single rows, labels included, to the other sites.
    So can the averaged updates of a network, and without --epsilon the scores of any classifier.

    \b
    aios study train site-*.csv --label disease -o model
    aios study train site-*.csv --label disease --epsilon 1 --schema schema.toml
    aios study train site-*.csv --label disease --model mlp --hidden 64,32
    aios study train farm-a/ farm-b/ farm-c/ --base facebook/dinov2-small -o leaves
    """
    from compute.sdk.studies import choose_training

    lists = {"columns": columns, "ignore": ignore, "categorical": categorical}
    lists["class_weight"] = class_weight
    given: dict[str, object] = {name: split_names(texts) for name, texts in lists.items() if texts}
    given |= {"label": label, "goal": goal, "model": model, "depth": depth, "rounds": rounds}
    given |= {"person": person, "time": time, "seed": seed, "group": group, "reweigh": reweigh}
    given |= {"positive": positive, "threshold": threshold, "publish": publish}
    given |= {**asdict(private), **asdict(based), **asdict(network)}
    given["hidden"] = parse_widths(network.hidden)
    if based.base and (texts := reading.texts_besides(label or "")):
        given["text"] = texts[0]
        reading = replace(reading, text=None) if study.site else reading
    kind, asked = choose_training(given, reading.options())
    study.run(kind, rules, reading, **asked)
