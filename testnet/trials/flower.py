"""A study of a Flower app, on a network whose sites all run it from the user's own folder."""

import os
from collections.abc import Sequence
from pathlib import Path

from compute.flower.child import InstalledApp
from compute.flower.project import AppConfig, find_python, read_project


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


def name_app_sites(apps: Sequence[InstalledApp]) -> dict[str, InstalledApp]:
    return {f"site-{number}": app for number, app in enumerate(apps)}
