"""`aios bench images`: `aios study train` on folders of images, beside a head on the pooled ones.

Each command starts with an empty cache of embeddings. The scores are those on the folder `test`.
"""

import os
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import numpy as np

from compute.export.api import load_model
from compute.images.decoding import read_image
from compute.images.folders import list_images
from compute.models.pytorch.running import import_extra
from compute.pretrained.api import open_base
from p2p_aios.errors import Invalid
from p2p_aios.system.children import child_environment, python_command
from testnet.lab.bench import ImagesPart, Measured
from testnet.lab.bench.images import encoding
from testnet.lab.bench.usage import family_usage

UNEVEN_SITES: Final = (10, 5, 3, 1.5, 0.5)
"""Their sizes, relative to each other."""
SKEW: Final = 0.3
"""Of the Dirichlet distribution by which each class is divided among them."""
WATCH_S: Final = 0.25


def measure(
    data: Path,
    part: Sequence[str] = tuple(ImagesPart),
    report: Callable[[str], None] = lambda _: None,
) -> Measured:
    """Raises Invalid(`sklearn_missing`), OSError, and as `open_base`."""
    if not all(map(find_spec, ("sklearn", "transformers"))):
        why = "this benchmark needs AIOS with the extras `bench` and `transformers`"
        raise Invalid("sklearn_missing", why)
    import_extra("transformers", "transformers").logging.disable_progress_bar()
    open_base(encoding.BASE)
    bench = ImagesBench(data.absolute(), report)
    for name in part:
        with TemporaryDirectory(prefix="aios-bench-") as folder:
            getattr(bench, name)(Path(folder))
    return bench.figures, bench.peers


@dataclass(frozen=True, slots=True)
class ImagesBench:
    """Has a method for each `ImagesPart`."""

    data: Path
    report: Callable[[str], None]
    figures: dict[str, float] = field(default_factory=dict)
    peers: dict[str, float] = field(default_factory=dict)

    def beans(self, work: Path) -> None:
        """Each site has one class."""
        files, labels = self._list("beans", "train")
        self._compare("beans", work, files, labels, np.unique(labels, return_inverse=True)[1])

    def eurosat(self, work: Path) -> None:
        files, labels = self._list("eurosat", "train")
        chance, sites = np.random.default_rng(0), np.zeros(len(files), int)
        for label in np.unique(labels):
            shares = chance.dirichlet(SKEW * np.array(UNEVEN_SITES))
            sites[labels == label] = chance.choice(len(shares), sum(labels == label), p=shares)
        self.report(f"images at each site: {np.bincount(sites).tolist()}")
        self._compare("eurosat", work, files, labels, sites)

    def encoding(self, _work: Path) -> None:
        figures, peers = encoding.measure(self.data, report=self.report)
        self.figures.update(figures)
        self.peers.update(peers)

    def memory(self, work: Path) -> None:
        """Of each command with all its processes, for a tenth of the images and for all."""
        (files, labels), peaks = self._list("eurosat", "train"), []
        for step in (10, 1):
            self.report(f"memory with {len(files[::step]):,} images")
            sites = np.arange(len(files[::step])) % 3
            folders = _link_sites(own := work / str(step), files[::step], labels[::step], sites)
            trained = _run(own, "study", "train", *folders, "--base", encoding.BASE, "-o", "model")
            predicted = _run(own, "model", "predict", "model", "sites", "-o", "predictions.csv")
            peaks.append((trained[1], predicted[1]))
        for name, few, many in zip(("train", "predict"), *peaks, strict=True):
            self.figures[f"{name}_memory_mb"] = round(many)
            self.figures[f"{name}_memory_ratio"] = round(many / few, 2)

    def _list(self, name: str, half: str) -> tuple[list[Path], np.ndarray]:
        listing = list_images(folder := self.data / name / half)
        return [folder / file for file in listing.files], np.array(listing.labels)

    def _compare(
        self, name: str, work: Path, files: list[Path], labels: np.ndarray, sites: np.ndarray
    ) -> None:
        """The peer is scikit-learn's head on PyTorch's embeddings, with a penalty of its own."""
        from sklearn.linear_model import LogisticRegression
        from sklearn.model_selection import GridSearchCV

        self.report(f"{name}: training")
        folders, (unseen, truth) = _link_sites(work, files, labels, sites), self._list(name, "test")
        options = "--base", encoding.BASE, "--accept", "label"  # The sites have other classes.
        seconds, _ = _run(work, "study", "train", *folders, *options, "-o", "model")
        self.figures[f"{name}_command_s"] = round(seconds, 1)
        said = load_model(work / "model").predict(unseen)
        self.figures[f"{name}_accuracy_percent"] = _percent(said == truth)
        self.report(f"{name}: PyTorch on the pooled images")
        x, unseen_x = map(_embed_by_torch, (files, unseen))
        grid = {"C": np.logspace(-3, 0, 7)}
        pooled = GridSearchCV(LogisticRegression(max_iter=1000), grid, scoring="neg_log_loss")
        heads, largest = {"pooled": pooled.fit(x, labels)}, sites == np.bincount(sites).argmax()
        if len(np.unique(labels[largest])) > 1:
            alone = LogisticRegression(max_iter=1000, **pooled.best_params_)
            heads["alone"] = alone.fit(x[largest], labels[largest])
        for kind, head in heads.items():
            self.peers[f"{kind}_{name}_accuracy_percent"] = _percent(
                head.predict(unseen_x) == truth
            )
        commonest = max(np.unique(labels), key=[*labels].count)
        self.peers[f"constant_{name}_accuracy_percent"] = _percent(truth == commonest)


def _percent(hits: np.ndarray) -> float:
    return round(100 * float(hits.mean()), 1)


def _embed_by_torch(files: list[Path]) -> np.ndarray:
    base, step = open_base(encoding.BASE), encoding.TURN_IMAGES
    embed, side = encoding.open_peer(base), base.image_architecture.default_side
    batches = (files[start : start + step] for start in range(0, len(files), step))
    return np.vstack([embed(np.stack([read_image(own, side) for own in each])) for each in batches])


def _link_sites(work: Path, files: list[Path], labels: np.ndarray, sites: np.ndarray) -> list[Path]:
    for file, label, site in zip(files, labels, sites, strict=True):
        (folder := work / "sites" / f"site-{site}" / label).mkdir(parents=True, exist_ok=True)
        (folder / file.name).symlink_to(file)
    return sorted((work / "sites").iterdir())


def _run(work: Path, *words: object) -> tuple[float, float]:
    """Its seconds, and the most memory of all its processes together."""
    command = [*map(os.fspath, python_command("p2p_aios.cli.main")), *map(str, words)]
    variables, peak_mb = child_environment() | {"AIOS_HOME": str(work / "home")}, 0.0
    began_s, log = time.perf_counter(), work / "command.log"
    with (
        log.open("wb") as file,
        subprocess.Popen(command, cwd=work, env=variables, stdout=file, stderr=file) as process,
    ):
        while process.poll() is None:
            peak_mb = max(peak_mb, family_usage(process.pid).memory_mb)
            time.sleep(WATCH_S)
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, command, log.read_text())
    return time.perf_counter() - began_s, peak_mb
