"""For the owner of a site: `aios worker app`, and the options that approve a Flower app."""

import shlex
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from typer import Option

from compute.studies.api import KINDS
from p2p_aios.cli.shell.display import emit_json
from p2p_aios.cli.shell.session import current
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say

if TYPE_CHECKING:
    from compute.contributor.api import SiteConfig

AppArgument = Annotated[Path, typer.Argument(metavar="APP", help="Has the app's pyproject.toml.")]


@dataclass(frozen=True, slots=True)
class AppOptions:
    HEADING = "If you run a Flower app"

    app: Annotated[
        Path | None,
        Option(metavar="FOLDER", help="Studies may run this app. Its code has your rights."),
    ] = None
    app_hash: Annotated[
        str | None, Option(metavar="HASH", help="Approve these files; see `aios worker app`.")
    ] = None
    app_python: Annotated[
        Path | None, Option(metavar="PATH", help="Its environment or Python. Default: its .venv.")
    ] = None
    app_threads: Annotated[int | None, Option(min=1, help="Default: one for each core.")] = None
    node_config: Annotated[
        list[str] | None,
        Option(metavar="PAIRS", help="""As in Flower: 'path="/data/a.csv" n=2', or FILE.toml."""),
    ] = None

    def add_to(self, config: "SiteConfig") -> "SiteConfig":
        """Raises Invalid(`flower_app_not_approved`), and as the checks of `InstalledApp`."""
        from compute.contributor.api import StudyConsent
        from compute.flower.child import InstalledApp
        from compute.flower.project import find_python, parse_config, read_project

        site = config.studies or StudyConsent()
        of_apps = frozenset(kind.name for kind in KINDS if kind.runs_app)
        if self == AppOptions() and not of_apps & site.kinds:
            return config
        is_allowed = site.kinds & {*of_apps, "all"} and site.rules.allows_averaging
        if not (self.app and self.app_hash and is_allowed):
            why = "a Flower app needs --allow-study flower, --allow-averaging, --app and --app-hash"
            raise Invalid("flower_app_not_approved", f"{why}; `aios worker app APP` prints them")
        if config.consent.epsilon_max not in (None, float("inf")):
            raise refuse_epsilon()
        folder = read_project(self.app).folder
        python, pairs = find_python(folder, self.app_python), parse_config(self.node_config or ())
        installed = InstalledApp(folder, self.app_hash.lower(), python, pairs, self.app_threads)
        installed.read()
        installed.check_environment()
        kinds = site.kinds if config.data.tables else of_apps
        return replace(config, studies=replace(site, app=installed, kinds=kinds))


def refuse_epsilon() -> Invalid:
    why = "an ε for each row (--epsilon) cannot hold for a Flower app, which reads the rows itself"
    return Invalid("flower_unsupported", why)


def show_app(folder: AppArgument) -> None:
    """Show the hash of a Flower app, and the files that it covers. Nothing of the app runs.

    Read these files before you approve them: their code runs with your rights.

    \b
    aios worker app ./my-app
    """
    from compute.flower.project import read_project

    project = read_project(folder)
    if current().is_json:
        return emit_json({"hash": project.hash, "files": list(map(str, project.files))})
    options = ["--allow-study=flower", "--allow-averaging", f"--app={project.folder}"]
    return say(
        *(f"  {name}" for name in project.files),
        f"hash {project.hash}",
        "This code runs with your rights. To approve it, add to `aios worker join`:",
        f"  {shlex.join(options)} --app-hash={project.hash}",
    )
