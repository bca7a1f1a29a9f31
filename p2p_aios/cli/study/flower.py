"""`aios study flower`."""

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, ClassVar

import typer

from compute.studies.api import DisclosureRules, Kind
from p2p_aios.cli.shell.display import print_table
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.study.running import StudyOptions, option, print_saved, showing_whole_error, tell
from p2p_aios.cli.worker.app import AppArgument, refuse_epsilon
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.system.process import ending_as_interrupt
from p2p_aios.system.terminal import json_line, say, warn

if TYPE_CHECKING:
    from compute.sdk.studies import StudyOrder


@dataclass(frozen=True)
class AppStudyOptions(StudyOptions):
    """An app reads its own data, and no key can repeat its rounds, so those options are absent."""

    tables: ClassVar[None] = None  # type: ignore[misc]
    table: ClassVar[str] = ""  # type: ignore[misc]
    where: ClassVar[None] = None  # type: ignore[misc]
    derive: ClassVar[None] = None  # type: ignore[misc]
    accept: ClassVar[None] = None  # type: ignore[misc]
    rename: ClassVar[None] = None  # type: ignore[misc]
    recode: ClassVar[None] = None  # type: ignore[misc]
    save_key: ClassVar[None] = None  # type: ignore[misc]


@dataclass(frozen=True)
class AppSites:
    folder: AppArgument
    contributors: Annotated[
        int | None, typer.Option(min=2, max=64, help="Sites on this machine. Default: 3.")
    ] = None
    run_config: Annotated[
        list[str] | None,
        option("PAIRS", "As in Flower: 'lr=0.1 epochs=2', or FILE.toml.", "--run-config", "-c"),
    ] = None
    node_config: Annotated[
        list[str] | None, option("PAIRS", "Once for all sites on this machine, or once for each.")
    ] = None
    python: Annotated[
        Path | None, option("PATH", "The app's environment or Python. Default: its .venv.")
    ] = None
    epsilon: Annotated[float | None, typer.Option(hidden=True)] = None


def run_app(kind: Kind, own: dict[str, Any], local: AppSites, study: AppStudyOptions) -> None:
    """Run a kind of study whose sites have an app. own: the options that the kind declares."""
    from compute.flower.project import parse_config
    from compute.sdk.studies import order_study
    from compute.sdk.study_folder import check_study_place
    from testnet.trials.api import LocalSites, install_apps, name_app_sites, study_tables

    if local.epsilon is not None:
        raise refuse_epsilon()
    if study.site and (local.contributors or study.keep):
        raise typer.BadParameter("--contributors and --keep do not go with --site")
    if not study.site and (study.budget or study.deadline or study.detach):
        raise typer.BadParameter("--budget, --deadline and --detach need --site")
    study.check_quorum()
    configs, out = (
        [parse_config([text]) for text in local.node_config or [""]],
        study.out or Path("study"),
    )
    sites = len(study.site or ()) or local.contributors or (len(configs) if configs[1:] else 3)
    if len(configs) not in (1, sites):
        raise typer.BadParameter(f"give --node-config once, or for each of the {sites} sites")
    asked: dict[str, Any] = {
        **own,
        "run_config": parse_config(local.run_config or ()),
        "sites": sites,
    }
    apps = install_apps(local.folder, local.python, configs * (sites // len(configs)))
    if not study.detach:
        check_study_place(out)
    try:
        with ending_as_interrupt(), showing_whole_error():
            order = order_study(kind.name, purpose=study.purpose, app=apps[0], **asked)
            for text in order.asked.explain_skipped():  # The result may take days.
                warn(text)
            if not study.site:
                # A trial must also run an app that reports one example, as Flower's quickstart.
                rules = DisclosureRules(cell_min=1, cohort_min=1)
                here = LocalSites(name_app_sites(apps), rules=rules, keep=study.keep)
                saved = study_tables(here, order, out, None, tell)
                if int(saved.result.facts["rows"] or 0) < (least := DisclosureRules().cohort_min):
                    warn(f"by default, real sites refuse an app with fewer than {least} examples")
                print_saved(saved)
                return _evaluate(kind, order, saved.folder)
    except Invalid as fault:
        if fault.details.get("whole", "").rpartition("\n")[2].startswith("ModuleNotFoundError"):
            warn(f"install the app's libraries: {apps[0].python} -m pip install -e {local.folder}")
        raise
    if collected := study.submit(order, out):
        _evaluate(kind, order, collected.folder)
    return None


def _evaluate(kind: Kind, order: "StudyOrder", folder: Path) -> None:
    """Show what the app's `evaluate_fn` says of a saved result. The folder stays as it is."""
    evaluate = kind.load("plan").evaluate_result
    try:
        with ending_as_interrupt(), showing_whole_error():
            metrics = evaluate(order.options["app"], order.asked, folder, order.options["sites"])
    except (AiosError, OSError) as fault:
        why = fault.message if isinstance(fault, AiosError) else fault.strerror
        warn(f"warning: evaluate_fn could not score the result: {why}. The result is saved")
        return
    if metrics and current().is_json:  # The result must stay the last line of the output.
        event = {"event": "own_evaluation", "is_signed": False, "metrics": metrics}
        say(json_line(event), is_aside=True)
    elif metrics:
        say("", "Your own evaluate_fn on the final weights. The sites have not signed this")
        rows = [
            (name, f"{it:.6g}" if type(it) is float else str(it)) for name, it in metrics.items()
        ]
        print_table(("Metric", "Value"), rows, has_fields=False)
