"""`aios testnet train`."""

from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Annotated, Any

import typer

from p2p_aios.cli.learn.options import TaskOptions
from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.bases import LABEL_HELP, choose_label
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.progress import print_progress
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.system.process import ending_as_interrupt
from testnet.trials.request import TrainingRequest


def _option(flag: str, text: str, **settings: Any) -> Any:
    return typer.Option(flag, help=text, show_default=False, **settings)


@dataclass(frozen=True, slots=True)
class TrainOptions:
    """The values of these options. They have the names of the fields of `TrainingRequest`."""

    test: Annotated[
        Path | None,
        _option(
            "--test", "Rows that score each round. Default: some are held back.", metavar="TABLE"
        ),
    ] = None
    test_share: Annotated[
        float | None, _option("--test-share", "Share to hold back. Default: 0.2.", metavar="X")
    ] = None
    contributors: Annotated[
        int | None, _option("--contributors", "Divide a single table among so many.", metavar="N")
    ] = None
    out: Annotated[Path, typer.Option("--out", "-o", metavar="FOLDER", help="Model folder.")] = (
        Path("model")
    )
    may_replace: Annotated[bool, _option("--force", "Replace a model in this folder.")] = False
    with_rounds: Annotated[
        bool, _option("--with-rounds", "Also save all updates, for `aios verify model`.")
    ] = False
    start_from: Annotated[
        Path | None,
        _option("--start-from", "Go on with the model of this folder.", metavar="FOLDER"),
    ] = None
    device: Annotated[
        str, _option("--device", "Where PyTorch trains, such as cuda.", metavar="NAME")
    ] = "cpu"
    validators: Annotated[
        int, _option("--validators", "Each checks every round. Default: 1.", metavar="N")
    ] = 1
    keep: Annotated[
        Path | None,
        _option("--keep", "Leave the network running, in this new folder.", metavar="FOLDER"),
    ] = None
    ray: Annotated[
        bool, _option("--ray", "Run the contributors on Ray, as --keep does. It starts slower.")
    ] = False


@spread
def train(
    tables: Annotated[
        list[Path],
        typer.Argument(metavar="TABLE...", help="CSV, Parquet, Excel and more: one a contributor."),
    ],
    options: TrainOptions,
    task: TaskOptions,
    reading: TableReading,
    label: Annotated[str | None, typer.Option(metavar="COLUMN", help=LABEL_HELP)] = None,
    _json: JsonOption = False,
) -> None:
    """Train a model from your own tables, on a network that runs only for that.

    It prints what it has chosen, and each round. Then it writes the model folder, and stops all its
    processes. After Ctrl-C, it saves the best model so far. The protection is none, unless you
    choose one.

    \b
    aios testnet train site-a.csv site-b.csv site-c.csv --label income --test test.csv -o model
    aios testnet train wine.csv --label quality --contributors 3
    aios testnet train site-*.csv --label income --test public.csv --masked --epsilon 1
    aios testnet train images.npz --label y --module nets:Net --rounds 5
    aios testnet train chats.jsonl --base HuggingFaceTB/SmolLM2-135M-Instruct -o assistant
    aios testnet train visits.csv --recommend item --per user --contributors 4
    """
    label, wishes = task.parse(label, reading)
    if label is None and options.start_from is not None:
        from compute.export.api import read_folder_features, read_manifest

        label = read_folder_features(
            options.start_from, read_manifest(options.start_from)
        ).label.name
    label = choose_label(label, wishes.base)
    request = TrainingRequest(
        tuple(tables), label, wishes, reading=reading.options(), **asdict(options)
    )
    from testnet.trials.training import train_blocking

    with ending_as_interrupt():
        train_blocking(request, lambda news: print_progress(news, is_aside=news.event == "note"))
