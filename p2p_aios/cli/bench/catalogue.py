"""Each benchmark with its options. They stand here so that the help imports no benchmark."""

from collections.abc import Callable, Mapping
from inspect import Parameter
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from testnet.lab.bench.api import (
    BatchBenchPart,
    FitPart,
    FlowerPart,
    ImagesPart,
    PrivatePart,
    StudyPart,
    TrainWork,
    TransformerPart,
    TreesPart,
)


class Bench:
    """A module of `testnet.lab.bench`. Its function `measure` takes the options by their names.

    check: refuses options that do not go together.
    """

    def __init__(
        self,
        module: str,
        measures: str,
        *options: Parameter,
        check: Callable[[Mapping[str, Any]], None] = lambda _: None,
    ) -> None:
        self.module, self.measures, self.options, self.check = module, measures, options, check


def _option(name: str, kind: Any, help: str, default: Any = None, **settings: Any) -> Parameter:
    """Declare an option. With the default None, that of the benchmark holds."""
    option = typer.Option("--" + name.replace("_", "-"), help=help, **settings)
    annotation = Annotated[kind | None, option]
    return Parameter(name, Parameter.KEYWORD_ONLY, default=default, annotation=annotation)


def _only(name: str, kind: Any) -> Parameter:
    return _option(name, list[kind], f"Run only this {name}. Repeat it for several.")


def _data(help: str, *folders: str) -> Parameter:
    return _option("data", Path, help, Parameter.empty, callback=_having("--data", *folders))


def _beside(help: str) -> Parameter:
    return _option("beside", Path, help, metavar="FOLDER", callback=_having("--beside", "p2p_aios"))


def _having(flag: str, *folders: str) -> Callable[[Path | None], Path | None]:
    def check(given: Path | None) -> Path | None:
        for folder in folders:
            if given is not None and not (given / folder).is_dir():
                raise typer.BadParameter(f"{given} has no folder {folder}", param_hint=flag)
        return given

    return check


def _check_plot(plot: Path | None) -> Path | None:
    if plot is not None and not plot.parent.is_dir():
        raise typer.BadParameter(f"there is no folder {plot.parent}", param_hint="--plot")
    return plot


def _check_further(given: Mapping[str, Any]) -> None:
    if TreesPart.FURTHER in given.get("part", ()) and "further" not in given:
        raise typer.BadParameter("the part `further` needs --further", param_hint="--part")


def _check_transformer(given: Mapping[str, Any]) -> None:
    if "part" not in given or TransformerPart.SAFETENSORS in given["part"]:
        if "data" not in given:
            raise typer.BadParameter("the part `safetensors` needs it", param_hint="--data")
    elif models := sorted(given.keys() & {"encoder", "decoder"}):
        raise typer.BadParameter(
            "only the part `safetensors` takes it", param_hint=f"--{models[0]}"
        )


def _check_batch_data(given: Mapping[str, Any]) -> None:
    if set(given.get("part", ())) != {BatchBenchPart.SCALE} and "data" not in given:
        raise typer.BadParameter("only `--part scale` runs without it", param_hint="--data")
    if BatchBenchPart.ONNX in given.get("part", ()):
        _having("--data", "onnx")(given["data"])


def _check_flower_data(given: Mapping[str, Any]) -> None:
    needs = {
        FlowerPart.DIGITS: ("mnist",),
        FlowerPart.POOLED: ("mnist", "sites", "adult", "wine-quality", "penguins"),
    }
    for part in given.get("part", [FlowerPart.DIGITS]):
        if part in needs and "data" not in given:
            raise typer.BadParameter(f"the part `{part}` needs it", param_hint="--data")
        _having("--data", *needs.get(part, ()))(given.get("data"))


_SECONDS: Final = _option("seconds", float, "Length of the measurement.", min=1)
_LARGEST: Final = _option("largest", int, "Largest size to measure.", min=1)
_MEGABYTES: Final = _option("megabytes", int, "Size of the file.", min=1)
_BESIDE: Final = _beside("Also measure this source of another version.")
_ENCODER: Final = _option("encoder", str, "Default: all-MiniLM-L6-v2.", metavar="MODEL")
_ENVIRONMENTS: Final = _option(
    "environments",
    Path,
    "Folder in which the other programs are installed, for the next time. "
    "Default: a temporary one.",
)

BENCHES: Final = {
    "finality": Bench(
        "network.finality",
        "time between blocks, and until a transfer is final (four validators)",
        _SECONDS,
    ),
    "tx": Bench(
        "network.tx",
        "transfers per second, in steps up to saturation (four validators)",
        _SECONDS,
        _BESIDE,
    ),
    "execute": Bench(
        "ledger.execute", "time for the parts of a block: signatures, execution, trie and disk"
    ),
    "contracts": Bench(
        "ledger.contracts", "calls of a token per second, and full blocks of the worst contracts"
    ),
    "node": Bench(
        "network.node",
        "memory and processor time of idle nodes (four validators)",
        _SECONDS,
        _BESIDE,
    ),
    "start": Bench(
        "start",
        "wall and processor time of a training and of the demo's start",
        _option(
            "data",
            Path,
            "Folder with adult/adult.data and adult/adult.test. Default: an invented census.",
            callback=_having("--data", "adult"),
        ),
        _beside("Source of another version of AIOS. Default: 0.15.0, if this is a clone."),
        _option("runs", int, "Runs of each command. Default: 3.", min=1),
        _option(
            "idle_s",
            int,
            "Measure instead the memory and processor time of the default testnet, when it is "
            "ready, and so long after the README's jobs. Only --beside gives it a peer.",
            min=1,
        ),
    ),
    "join": Bench(
        "network.join",
        "time for a new node to join an old chain with a snapshot",
        _option("accounts", int, "Size of the state.", min=1),
    ),
    "unpaid": Bench(
        "network.unpaid",
        "effect of 12,000 transactions that cannot be included (four validators)",
        _SECONDS,
    ),
    "rpc": Bench(
        "network.rpc",
        "requests per second, and the cost of 200 subscribers (one validator)",
        _SECONDS,
    ),
    "explorer": Bench(
        "network.explorer",
        "cost of 50 open web pages for a node, and times of a page in a browser",
        _SECONDS,
    ),
    "hostile": Bench(
        "network.hostile",
        "effect of attacks on the RPC on blocks and on other clients",
        _only("attack", str),
        _option("seconds", float, "Length of each attack.", min=1),
    ),
    "learning": Bench(
        "learning.rounds",
        "rounds of federated learning, beside Flower and pfl",
        _ENVIRONMENTS,
        _option("report", Path, "Also write the figures to this file, as Markdown."),
    ),
    "contributors": Bench(
        "learning.contributors",
        "rounds with 50 contributors without Ray, and their bytes and seconds (four validators)",
        _option("count", int, "Number of contributors.", 50, min=2, max=256),
    ),
    "train": Bench(
        "learning.train",
        "models from published tables, beside a training in one place",
        _data("Has the folders adult, wine-quality, penguins, mnist and sites."),
        _only("work", TrainWork),
    ),
    "study": Bench(
        "study",
        "studies, beside statsmodels and lifelines on the pooled rows",
        _data("Has the folders sites and statistics.", "sites", "statistics"),
        _only("part", StudyPart),
        _BESIDE,
    ),
    "trees": Bench(
        "trees.parts",
        "models from sums, beside XGBoost on the pooled rows",
        _data("Has the folders sites and adult.", "sites", "adult"),
        _option("further", Path, "Has five tables of Rdatasets, for the part `further`."),
        _only("part", TreesPart),
        check=_check_further,
    ),
    "images": Bench(
        "images.parts",
        "image models from sums, beside PyTorch on the pooled images",
        _data("Has the folders beans and eurosat.", "beans", "eurosat"),
        _only("part", ImagesPart),
    ),
    "flower": Bench(
        "flower.parts",
        "a Flower app in a study, beside Flower's own deployment",
        _option("data", Path, "Has mnist for `digits`; for `pooled` also the tables of `train`."),
        _option("part", list[FlowerPart], "Default: digits. Repeat it for several."),
        _option("small", bool, "Tiny sizes for the parts without data, to try them out.", False),
        _ENVIRONMENTS,
        check=_check_flower_data,
    ),
    "membership": Bench(
        "network.membership",
        "a private network beside an open one: finality, studies",
        _data("Has the folder sites/heart."),
        _option("pairs", int, "Turns of each network.", 10, min=2),
    ),
    "fairness": Bench(
        "learning.fairness",
        "gap between women and men, with and without mitigation",
        _data("Has the folder adult."),
        _option(
            "protection", str, "Of the rows: none, default or epsilon=8.", "none", metavar="HOW"
        ),
    ),
    "private": Bench(
        "private.parts",
        "cost of masks beside Flower, accuracy by ε, hostile members, and an audit of ε",
        _option(
            "data", Path, "Has the folders adult, sites and mnist. Default: an invented census."
        ),
        _only("part", PrivatePart),
        _option("seeds", int, "Trainings for each accuracy. Default: 3.", min=1),
        _option("small", bool, "Tiny sizes, to try it out.", False),
        _option(
            "plot",
            Path,
            "Draw the accuracy by ε, as PNG.",
            metavar="FILE",
            dir_okay=False,
            callback=_check_plot,
        ),
        _ENVIRONMENTS,
    ),
    "transformer": Bench(
        "learning.transformer_parts",
        "the exact pass of pretrained models, beside PyTorch or llama.cpp",
        _option("data", Path, "Has the folder banking77. The parts for GGUF need none."),
        _option("part", list[TransformerPart], "Default: safetensors. Repeat it for several."),
        _ENCODER,
        _option("decoder", str, "Default: SmolLM2-135M-Instruct.", metavar="MODEL"),
        check=_check_transformer,
    ),
    "batch": Bench(
        "batch.parts",
        "embeddings and predictions by workers, beside local runs; 1,000 simulated workers; ONNX",
        _option("data", Path, "Has the folders banking77, adult and onnx. `scale` needs none."),
        _only("part", BatchBenchPart),
        _ENCODER,
        _option("texts", int, "Texts to embed.", 10_000, min=1000),
        _option("rows", int, "Table rows to predict; for memory, ten times that.", 300_000, min=1),
        _option("validators", int, "Validators in the parts `texts` and `scale`.", 4, min=1, max=7),
        check=_check_batch_data,
    ),
    "fit": Bench(
        "fit.parts",
        "training jobs, beside PyTorch and on a network",
        _data("Has the folders mnist and banking77.", "mnist", "banking77"),
        _only("part", FitPart),
        _option("small", bool, "Tiny sizes, to try it out.", False),
    ),
    "tuning": Bench(
        "learning.tuning",
        "a small fine-tuning, beside a head on the frozen encoder",
        _data("Has the folder sms-spam."),
        _ENCODER,
    ),
    "aggregate": Bench(
        "learning.aggregate", "time to combine 100 updates with a million parameters, for each rule"
    ),
    "hub": Bench(
        "hub.answers",
        "answers of agents with receipts, and a hub under overload",
        _option("seconds", float, "Length of each load.", min=1),
        _option(
            "chat", Path, "Also chat with this fine-tuned or pretrained model.", metavar="MODEL"
        ),
        _option("only_chat", bool, "Only chat, without a testnet. Default: SmolLM2-135M.", False),
        _option(
            "recommend",
            Path,
            "Also train a recommendation: has train.csv and test.csv with `user` and `item`.",
            metavar="FOLDER",
        ),
    ),
    "scan": Bench("data.scan", "reading the files of Bitcoin Core, to find dormant bitcoin"),
    "pump": Bench(
        "data.pump",
        "reading tables of PostgreSQL and SQLite into a dataset, beside other programs",
        _option("rows", int, "Size of the table.", min=1000),
        _ENVIRONMENTS,
    ),
    "storage": Bench(
        "data.storage",
        "encrypting, storing and reading objects, also after losses, and the memory",
        _MEGABYTES,
    ),
    "repair": Bench(
        "data.repair",
        "time to replace the lost part of a large file (five storage providers)",
        _MEGABYTES,
    ),
    "trie": Bench("ledger.trie", "updates, proofs and reads of the state trie"),
    "pash": Bench("ledger.pash", "updates, proofs and draws with a million participants"),
    "settle": Bench("ledger.settle", "time to pay the rewards of an epoch to 100,000 contributors"),
    "state": Bench(
        "ledger.state",
        "cost of a block with 5,000 updates as the number of accounts grows",
        _LARGEST,
    ),
    "chain": Bench(
        "ledger.chain", "cost of a block with 20 transfers as the chain grows", _LARGEST
    ),
    "history": Bench(
        "ledger.history", "cost of the index of accounts as the chain grows", _LARGEST
    ),
    "committee": Bench(
        "ledger.committee", "cost of a block for each validator as the committee grows", _LARGEST
    ),
}
