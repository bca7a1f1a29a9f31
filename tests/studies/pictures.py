"""Sites with folders of invented images, whose class shows in their tint."""

from dataclasses import replace

import numpy as np
from PIL import Image

from compute.studies.frozen.embedding import embed_cells
from compute.studies.frozen.usable import read_cells
from compute.studies.kinds.train_head.algorithm import ALGORITHM
from compute.studies.settings import read_settings
from p2p_aios.types.pretrained import AllowedBases
from tests.studies.snapshots import snap

TINTS = {"blue": (0, 0, 24), "green": (0, 24, 0), "red": (24, 0, 0)}


def picture(tint, seed):
    blocks = np.random.default_rng(seed).integers(40, 200, (4, 4, 3)) + TINTS[tint]
    return Image.fromarray(blocks.astype(np.uint8)).resize((48, 40))


def write_farms(root, count=24, site_of=lambda tint, _: tint):
    """By default, each site has one class."""
    for place, tint in enumerate(TINTS):
        for number in range(count):
            (folder := root / site_of(tint, number) / tint).mkdir(parents=True, exist_ok=True)
            picture(tint, 1000 * place + number).save(folder / f"{number}.png")
    return sorted(path for path in root.iterdir() if path.is_dir())


def site_rows(path, order, **more):
    """As a contributor gives them to an algorithm."""
    rows = snap(path, needs=order.needs).rows()
    return replace(rows, **{"bases": AllowedBases(order.bases), "home": path.parent} | more)


def settings_of(order):
    return read_settings(ALGORITHM.settings, order.settings)


def embed(path, order, tell=lambda _: None, **more):
    rows, settings = site_rows(path, order, **more), settings_of(order)
    return embed_cells(settings.encoder, read_cells(settings.encoder, rows)[1], rows, tell)
