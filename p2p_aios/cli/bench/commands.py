"""`aios bench NAME`: one benchmark, as a table for people or one line of JSON for programs."""

from collections.abc import Callable
from functools import partial
from importlib import import_module
from inspect import signature
from pathlib import Path
from types import ModuleType
from typing import Annotated, Any, Final

import typer

from p2p_aios.cli.bench.bucketing import bucketing
from p2p_aios.cli.bench.catalogue import BENCHES
from p2p_aios.cli.shell.arguments import JsonOption
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import current
from testnet.lab.bench import ImagesPart, StudyPart, TrainWork, TreesPart
from testnet.lab.bench.private import PrivatePart

EncoderOption = Annotated[
    str | None, typer.Option(metavar="MODEL", help="Default: all-MiniLM-L6-v2.")
]
Environments = Annotated[
    Path | None,
    typer.Option(
        help="Folder in which the other programs are installed, for the next time. "
        "Default: a temporary one."
    ),
]

app = new_group("Measure AIOS on this machine, and compare it with others.")


def load_bench(name: str) -> ModuleType:
    """Import a benchmark when it is needed, because it uses large libraries."""
    return import_module(f"testnet.lab.bench.{BENCHES[name].module}")


def run_bench(
    name: str,
    is_json: bool,
    page: Path | None = None,
    **options: float | str | list[str] | Path | None,
) -> None:
    """Run a benchmark and print the result. For options that are None, it uses its defaults.

    page: a file for the result as Markdown.
    """
    # Imported here: `aios bench --help` loads this file.
    from p2p_aios.cli.bench.table import attack_line, attacks_table, figures_table, growth_table
    from p2p_aios.cli.shell.console import TextConsole
    from testnet.lab.bench.machine import describe_machine

    bench = load_bench(name)
    chosen: dict[str, Any] = {name: value for name, value in options.items() if value is not None}
    progress = TextConsole(stderr=True)
    if BENCHES[name].takes == "attack":
        chosen["report"] = lambda *known: progress.print(attack_line(*known), highlight=False)
    elif "report" in signature(bench.measure).parameters:
        chosen["report"] = partial(progress.print, highlight=False, markup=False)
    with progress.status(f"{name}: {BENCHES[name].measures}"):
        figures, peers = bench.measure(**chosen)
    machine = describe_machine()
    if page is not None:
        page.write_text(bench.write_page(figures, peers, machine))
    console = TextConsole(stderr=is_json)
    console.print(f"{name} on {machine['cpu']}, {machine['cores']} cores")
    match BENCHES[name].takes:
        case "largest":
            console.print(growth_table(figures))
        case "attack":
            console.print(attacks_table(figures))
        case _:
            console.print(figures_table(figures, peers))
    if is_json:
        emit_json({"bench": name, "figures": figures, "peers": peers, "machine": machine})


def _train(
    data: Annotated[
        Path, typer.Option(help="Has the folders adult, wine-quality, penguins, mnist and sites.")
    ],
    work: Annotated[
        list[TrainWork] | None, typer.Option(help="Run only this work. Repeat it for several.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    names = [chosen.value for chosen in work or ()]
    run_bench("train", as_json or current().is_json, data=data, work=names)


def _fairness(
    data: Annotated[Path, typer.Option(help="Has the folder adult.")],
    protection: Annotated[
        str, typer.Option(metavar="HOW", help="Of the rows: none, default or epsilon=8.")
    ] = "none",
    as_json: JsonOption = False,
) -> None:
    run_bench("fairness", as_json or current().is_json, data=data, protection=protection)


def _private(
    data: Annotated[
        Path | None,
        typer.Option(help="Has the folders adult, sites and mnist. Default: an invented census."),
    ] = None,
    part: Annotated[
        list[PrivatePart] | None, typer.Option(help="Run only this part. Repeat it for several.")
    ] = None,
    seeds: Annotated[
        int | None, typer.Option(help="Trainings for each accuracy. Default: 3.", min=1)
    ] = None,
    small: Annotated[bool, typer.Option("--small", help="Tiny sizes, to try it out.")] = False,
    plot: Annotated[
        Path | None,
        typer.Option(metavar="FILE", dir_okay=False, help="Draw the accuracy by ε, as PNG."),
    ] = None,
    environments: Environments = None,
    as_json: JsonOption = False,
) -> None:
    if plot is not None and not plot.parent.is_dir():
        raise typer.BadParameter(f"there is no folder {plot.parent}", param_hint="--plot")
    run_bench(
        "private",
        as_json or current().is_json,
        parts=[chosen.value for chosen in part or ()],
        adult=data and data / "adult",
        environments=environments,
        plot=plot,
        seeds=seeds,
        is_small=small,
    )


def _transformer(
    data: Annotated[Path, typer.Option(help="Has the folder banking77.")],
    encoder: EncoderOption = None,
    decoder: Annotated[
        str | None, typer.Option(metavar="MODEL", help="Default: SmolLM2-135M-Instruct.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    is_json = as_json or current().is_json
    run_bench("transformer", is_json, data=data, encoder=encoder, decoder=decoder)


def _tuning(
    data: Annotated[Path, typer.Option(help="Has the folder sms-spam.")],
    encoder: EncoderOption = None,
    as_json: JsonOption = False,
) -> None:
    run_bench("tuning", as_json or current().is_json, data=data, encoder=encoder)


def _batch(
    data: Annotated[Path, typer.Option(help="Has the folder banking77.")],
    encoder: EncoderOption = None,
    texts: Annotated[int, typer.Option(help="Rows of the file.", min=1000)] = 10_000,
    validators: Annotated[int, typer.Option(help="Nodes of the testnet.", min=1, max=7)] = 4,
    as_json: JsonOption = False,
) -> None:
    is_json = as_json or current().is_json
    run_bench("batch", is_json, data=data, encoder=encoder, texts=texts, validators=validators)


def _hub(
    seconds: Annotated[float | None, typer.Option(help="Length of each load.", min=1)] = None,
    chat: Annotated[
        Path | None,
        typer.Option(metavar="MODEL", help="Also chat with this fine-tuned or pretrained model."),
    ] = None,
    only_chat: Annotated[
        bool,
        typer.Option("--only-chat", help="Only chat, without a testnet. Default: SmolLM2-135M."),
    ] = False,
    recommend: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="Also train a recommendation: has train.csv and test.csv with `user` and `item`.",
        ),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    is_json = as_json or current().is_json
    run_bench("hub", is_json, seconds=seconds, chat=chat, recommend=recommend, only_chat=only_chat)


def _start(
    data: Annotated[
        Path | None,
        typer.Option(
            help="Folder with adult/adult.data and adult/adult.test. Default: an invented census."
        ),
    ] = None,
    beside: Annotated[
        Path | None,
        typer.Option(
            metavar="FOLDER",
            help="Source of another version of AIOS. Default: 0.12.0, if this is a clone.",
        ),
    ] = None,
    runs: Annotated[
        int | None, typer.Option(help="Runs of each command. Default: 3.", min=1)
    ] = None,
    as_json: JsonOption = False,
) -> None:
    if data is not None and not (data / "adult").is_dir():
        raise typer.BadParameter(f"{data} has no folder adult", param_hint="--data")
    _require_source(beside)
    run_bench("start", as_json or current().is_json, data=data, beside=beside, runs=runs)


def _study(
    data: Annotated[Path, typer.Option(help="Has the folders sites and statistics.")],
    part: Annotated[
        list[StudyPart] | None, typer.Option(help="Run only this part. Repeat it for several.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    if not all((data / name).is_dir() for name in ("sites", "statistics")):
        raise typer.BadParameter(f"{data} lacks sites or statistics", param_hint="--data")
    run_bench("study", as_json or current().is_json, data=data, part=[*(part or StudyPart)])


def _trees(
    data: Annotated[Path, typer.Option(help="Has the folders sites and adult.")],
    further: Annotated[
        Path | None, typer.Option(help="Has five tables of Rdatasets, for the part `further`.")
    ] = None,
    part: Annotated[
        list[TreesPart] | None, typer.Option(help="Run only this part. Repeat it for several.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    if not all((data / name).is_dir() for name in ("sites", "adult")):
        raise typer.BadParameter(f"{data} lacks sites or adult", param_hint="--data")
    if TreesPart.FURTHER in (part or ()) and further is None:
        raise typer.BadParameter("the part `further` needs --further", param_hint="--part")
    parts = [*(part or TreesPart)]
    run_bench("trees", as_json or current().is_json, data=data, further=further, part=parts)


def _images(
    data: Annotated[Path, typer.Option(help="Has the folders beans and eurosat.")],
    part: Annotated[
        list[ImagesPart] | None, typer.Option(help="Run only this part. Repeat it for several.")
    ] = None,
    as_json: JsonOption = False,
) -> None:
    if not all((data / name).is_dir() for name in ("beans", "eurosat")):
        raise typer.BadParameter(f"{data} lacks beans or eurosat", param_hint="--data")
    run_bench("images", as_json or current().is_json, data=data, part=[*(part or ImagesPart)])


def _flower(
    data: Annotated[Path, typer.Option(help="Has the folder mnist.")],
    environments: Environments = None,
    as_json: JsonOption = False,
) -> None:
    if not (mnist := data / "mnist").is_dir():
        raise typer.BadParameter(f"{data} has no folder mnist", param_hint="--data")
    run_bench("flower", as_json or current().is_json, mnist=mnist, environments=environments)


def _membership(
    data: Annotated[Path, typer.Option(help="Has the folder sites/heart.")],
    pairs: Annotated[int, typer.Option(help="Turns of each network.", min=2)] = 10,
    as_json: JsonOption = False,
) -> None:
    run_bench("membership", as_json or current().is_json, data=data, pairs=pairs)


def _join(
    accounts: Annotated[int | None, typer.Option(help="Size of the state.", min=1)] = None,
    as_json: JsonOption = False,
) -> None:
    run_bench("join", as_json or current().is_json, accounts=accounts)


def _contributors(
    count: Annotated[int, typer.Option(help="Number of contributors.", min=2, max=256)] = 50,
    as_json: JsonOption = False,
) -> None:
    run_bench("contributors", as_json or current().is_json, contributors=count)


def _require_source(beside: Path | None) -> None:
    if beside is not None and not (beside / "p2p_aios").is_dir():
        raise typer.BadParameter(f"{beside} has no folder p2p_aios", param_hint="--beside")


def _comparing(name: str) -> Callable[..., None]:
    def compared(
        seconds: Annotated[
            float | None, typer.Option(help="Length of the measurement.", min=1)
        ] = None,
        beside: Annotated[
            Path | None,
            typer.Option(metavar="FOLDER", help="Also measure this source of another version."),
        ] = None,
        as_json: JsonOption = False,
    ) -> None:
        _require_source(beside)
        run_bench(name, as_json or current().is_json, seconds=seconds, beside=beside)

    return compared


def _command_of(name: str) -> Callable[..., None]:
    """Create the command of a benchmark, with its options."""

    def plain(as_json: JsonOption = False) -> None:
        run_bench(name, as_json or current().is_json)

    def timed(
        seconds: Annotated[
            float | None, typer.Option(help="Length of the measurement.", min=1)
        ] = None,
        as_json: JsonOption = False,
    ) -> None:
        run_bench(name, as_json or current().is_json, seconds=seconds)

    def sized(
        largest: Annotated[int | None, typer.Option(help="Largest size to measure.", min=1)] = None,
        as_json: JsonOption = False,
    ) -> None:
        run_bench(name, as_json or current().is_json, largest=largest)

    def attacked(
        attack: Annotated[
            list[str] | None, typer.Option(help="Run only this attack. Repeat it for several.")
        ] = None,
        seconds: Annotated[float | None, typer.Option(help="Length of each attack.", min=1)] = None,
        as_json: JsonOption = False,
    ) -> None:
        run_bench(name, as_json or current().is_json, seconds=seconds, attack=attack)

    def accompanied(
        rows: Annotated[int | None, typer.Option(help="Size of the table.", min=1000)] = None,
        environments: Environments = None,
        as_json: JsonOption = False,
    ) -> None:
        run_bench(name, as_json or current().is_json, rows=rows, environments=environments)

    def described(
        environments: Environments = None,
        report: Annotated[
            Path | None, typer.Option(help="Also write the figures to this file, as Markdown.")
        ] = None,
        as_json: JsonOption = False,
    ) -> None:
        run_bench(name, as_json or current().is_json, report, environments=environments)

    def filled(
        megabytes: Annotated[int | None, typer.Option(help="Size of the file.", min=1)] = None,
        as_json: JsonOption = False,
    ) -> None:
        run_bench(name, as_json or current().is_json, megabytes=megabytes)

    commands: dict[str | None, Callable[..., None]]
    commands = {
        None: plain,
        "seconds": timed,
        "largest": sized,
        "attack": attacked,
        "rows": accompanied,
        "megabytes": filled,
        "data": _train,
        "protection": _fairness,
        "encoder": _tuning if name == "tuning" else _transformer,
    }
    return described if BENCHES[name].has_page else commands[BENCHES[name].takes]


_OWN: Final[dict[str, Callable[..., None]]] = {
    "batch": _batch,
    "hub": _hub,
    "node": _comparing("node"),
    "tx": _comparing("tx"),
    "start": _start,
    "study": _study,
    "trees": _trees,
    "images": _images,
    "flower": _flower,
    "membership": _membership,
    "join": _join,
    "contributors": _contributors,
    "private": _private,
}
app.command()(bucketing)
for _name, _bench in BENCHES.items():
    _help = f"{_bench.measures[0].upper()}{_bench.measures[1:]}."
    app.command(_name, help=_help)(_OWN.get(_name) or _command_of(_name))
