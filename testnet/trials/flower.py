"""A study of a Flower app, on a network whose sites all run it from the user's own folder."""

import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import trio

from compute.flower.child import InstalledApp
from compute.flower.project import AppConfig, find_python, read_project
from compute.sdk.studies import StudyOrder
from compute.sdk.study_folder import SavedStudy
from p2p_aios.progress import ProgressEvent, ProgressListener
from p2p_aios.system.background import run_blocking
from testnet.trials.study import CONSENT_TEXT, LocalSites, SiteOptions, check_places, open_sites

APP_CONSENT: Final = (
    "the app is your own, so these sites approve it and allow averaging; it runs with your rights"
)


def install_apps(
    folder: Path, python: Path | None, configs: Sequence[AppConfig]
) -> list[InstalledApp]:
    """One for each node_config, with the keys of Flower's simulation.

    Raises as `read_project`, `find_python` and `InstalledApp.check_environment`.
    """
    project, threads = read_project(folder), max(1, len(os.sched_getaffinity(0)) // len(configs))
    same = project.folder, project.hash, find_python(project.folder, python)
    apps = [
        InstalledApp(*same, {"partition-id": n, "num-partitions": len(configs), **config}, threads)
        for n, config in enumerate(configs)
    ]
    apps[0].check_environment()
    return apps


def name_app_sites(apps: Sequence[InstalledApp]) -> Mapping[str, SiteOptions]:
    return {f"site-{number}": _as_options(app) for number, app in enumerate(apps)}


def study_apps(
    apps: Sequence[InstalledApp],
    order: StudyOrder,
    out: Path,
    tell: ProgressListener,
    key_file: Path | None = None,
    keep: Path | None = None,
) -> SavedStudy:
    """Raises as `study_tables`. These sites are the user's, so an app's error is given whole."""
    sites = LocalSites(name_app_sites(apps), keep=keep)
    check_places(keep, out, key_file)

    def retell(news: ProgressEvent) -> None:
        tell(ProgressEvent("note", APP_CONSENT) if news.text == CONSENT_TEXT else news)

    async def work(interruption: trio.CancelScope) -> SavedStudy | None:
        with interruption:
            async with open_sites(sites, [order], retell) as network:
                return await network.run(order, out, key_file)
        return None

    return run_blocking(work)


def _as_options(app: InstalledApp) -> SiteOptions:
    words = ["--allow-averaging", f"--app={app.folder}", f"--app-hash={app.hash}"]
    words += [f"--app-python={app.python}", f"--app-threads={app.threads}"]
    for key, value in app.node_config.items():
        text = repr(value) if isinstance(value, float) else json.dumps(value, ensure_ascii=False)
        if isinstance(value, str):  # In Flower's spelling, any quote ends a text.
            text = '"{}"'.format(text[1:-1].replace('\\"', "\\u0022"))
        words.append(f"--node-config={key}={text}")
    return SiteOptions(tuple(words))
