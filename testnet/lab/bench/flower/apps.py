"""Makes an app of a module of `peers`, and starts the sites of a study that have it."""

import json
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

import testnet.lab.bench.peers
from compute.contributor.config_file import read_site_config
from compute.flower.child import InstalledApp
from compute.sdk.studies import StudyOrder
from p2p_aios.progress import ignore_progress
from p2p_aios.types.studies import StudySite
from testnet.folder.layout import SITE_FILE, Layout, Plan
from testnet.folder.sites import write_site
from testnet.network import NetworkSpec, addresses_of, open_local_network
from testnet.trials.flower import name_app_sites
from testnet.trials.study import StudyNetwork
from testnet.trials.study_network import LocalSites, create_sites

_PROJECT: Final = """
[project]
name = "bench"
version = "1.0.0"
[tool.flwr.app]
publisher = "aios"
components = { serverapp = "bench_app:server", clientapp = "bench_app:client" }
[tool.flwr.app.config]
"""


def write_app(folder: Path, module: str, config: Mapping[str, object], more: str = "") -> Path:
    """more: code that follows that of the module."""
    folder.mkdir()
    code = (Path(*testnet.lab.bench.peers.__path__) / f"{module}.py").read_text()
    (folder / "bench_app.py").write_text(code + more)
    lines = [f"{name} = {json.dumps(value)}\n" for name, value in config.items()]
    (folder / "pyproject.toml").write_text(_PROJECT + "".join(lines))
    return folder


@asynccontextmanager
async def open_app_sites(
    apps: Sequence[InstalledApp], order: StudyOrder, route: Callable[[int], int] | None = None
) -> AsyncIterator[StudyNetwork]:
    """Unlike `open_sites`, it lets processes end any number of times.

    route: gets the node's port, and gives the one that a site uses in its place.
    """
    sites = LocalSites(name_app_sites(apps), has_processes=True)

    def create(layout: Layout) -> Plan:
        plan = create_sites(sites, apps, [order], layout)
        for worker in plan.workers:
            if route is not None:
                config = read_site_config(layout.worker(worker.name) / SITE_FILE)
                host, _, port = config.nodes[0].rpartition(":")
                write_site(layout, replace(config, nodes=(f"{host}:{route(int(port))}",)))
        return plan

    async with open_local_network(NetworkSpec(create, purpose="bench")) as network:
        layout, plan = network.layout, network.plan
        named = tuple(map(StudySite, addresses_of(layout, plan), sites.tables))
        yield StudyNetwork(layout, plan, network.client, named, ignore_progress)
