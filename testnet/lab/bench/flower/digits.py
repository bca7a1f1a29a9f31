"""One Flower app with three uneven sites: in a study, and on a SuperLink with SuperNodes."""

import json
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import numpy as np
import safetensors.numpy
import trio

from compute.flower.child import InstalledApp
from compute.flower.project import AppConfig
from compute.sdk.studies import order_study
from compute.sdk.study_folder import SavedStudy
from compute.studies.kinds.flower.report import WEIGHTS_FILE
from p2p_aios.errors import invariant
from testnet.lab.bench import Measured
from testnet.lab.bench.flower.apps import open_app_sites, write_app
from testnet.lab.bench.flower.deployment import Deployment, open_deployment
from testnet.lab.mnist import load_mnist
from testnet.trials.flower import install_apps

SITE_ROWS: Final = (3000, 6000, 9000)
ROUNDS: Final = 5
MASKED_ROUNDS: Final = 3
"""Of SecAgg+. The first one is not timed, because it waits for the SuperNodes."""
_MASKED_CLIENT: Final = """
from flwr.client.mod import secaggplus_mod
client = ClientApp(client_fn=make_client, mods=[secaggplus_mod])
"""


def measure_digits(
    python: Path, scratch: Path, mnist: Path, report: Callable[[str], None]
) -> Measured:
    """Raises Unavailable(`peer_failed`), and as `load_mnist`."""
    configs: list[AppConfig] = [{"rows": str(path)} for path in _write_sites(mnist, scratch)]
    plain, masked = (_write_app(scratch / name, name == "masked") for name in ("plain", "masked"))
    apps = install_apps(plain, python, configs)
    first, last, round_s = trio.run(_study, apps, scratch)
    report(f"study: {round_s:.2f} s a round")
    with open_deployment(apps, scratch) as deployment:
        plain_s, accuracy = _run_deployed(deployment, plain)
        report(f"Flower: {plain_s:.2f} s a round")
        masked_s, _ = _run_deployed(deployment, masked)
        report(f"Flower with SecAgg+: {masked_s:.2f} s a round")
    own = safetensors.numpy.load_file(first.folder / WEIGHTS_FILE)
    exact, rounded = (_flatten(np.load(app / "first.npz")) for app in (plain, masked))
    own_error, masked_error = (float(np.abs(it - exact).max()) for it in (_flatten(own), rounded))
    rows = last.result.tables["metrics"].records()
    reached = [row["value"] for row in rows if row["metric"] == "accuracy"][-1]
    figures = {
        "weight_error_millionths": 1e6 * own_error,
        "accuracy_percent": 100 * float(reached or 0),
    }
    figures["accuracy_gap_points"] = abs(figures["accuracy_percent"] - 100 * accuracy)
    figures |= {"round_s": round_s, "round_ratio": round_s / masked_s}
    peers = {"flower_accuracy_percent": 100 * accuracy, "unmasked_flower_round_s": plain_s}
    peers |= {"flower_round_s": masked_s, "flower_weight_error_millionths": 1e6 * masked_error}
    return figures, peers


def _write_app(folder: Path, is_masked: bool) -> Path:
    config = {"masked": is_masked, "out": str(folder), "sites": len(SITE_ROWS), "lr": 0.05}
    config["num-server-rounds"] = MASKED_ROUNDS if is_masked else ROUNDS
    return write_app(folder, "flower_app", config, _MASKED_CLIENT if is_masked else "")


def _flatten(arrays: Any) -> Any:
    return np.concatenate([arrays[name].ravel() for name in sorted(arrays)])


def _write_sites(mnist: Path, scratch: Path) -> Iterator[Path]:
    train, test = load_mnist(mnist)
    for site, ends in enumerate(pairwise(np.cumsum([0, *SITE_ROWS]))):
        own, held = slice(*ends), slice(site, None, len(SITE_ROWS))
        path = scratch / f"site-{site}.npz"
        np.savez(path, x=train.x[own], y=train.y[own], test_x=test.x[held], test_y=test.y[held])
        yield path


async def _study(apps: Sequence[InstalledApp], out: Path) -> tuple[SavedStudy, SavedStudy, float]:
    """The time of a round includes its share of submitting, joining, signing and saving."""
    one, all_ = (order_study("flower", app=apps[0], rounds=count) for count in (1, ROUNDS))
    async with open_app_sites(apps, one) as network:
        first = await network.run(one, out / "one")
        began_s = time.monotonic()
        last = await network.run(all_, out / "all")
        return first, last, (time.monotonic() - began_s) / ROUNDS


def _run_deployed(deployment: Deployment, app: Path) -> tuple[float, float]:
    """Returns the median seconds of a round, and the last accuracy."""
    deployment.run(app)
    if not (app / "rounds.json").exists():
        raise deployment.explain_failure()
    accuracies, ends, replies = zip(*json.loads((app / "rounds.json").read_text()), strict=True)
    invariant(set(replies) == {len(SITE_ROWS)}, "all SuperNodes have taken part")
    return statistics.median(b - a for a, b in pairwise(ends)), accuracies[-1]
