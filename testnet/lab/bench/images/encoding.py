"""Measure the exact pass of an image encoder, and beside it transformers with float32.

Both take turns on one thread, with the same resized pixels. Times are processor seconds, and the
ratio is the median of the ratios of the turns. To compare predictions, a logistic regression is
fitted to PyTorch's embeddings of half of the images, and predicts the other half from both.
"""

import hashlib
import statistics
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import numpy as np

from compute.exact.compiling import using_threads
from compute.exact.pixels import Pixels
from compute.exact.quantize import ONE, Float64s
from compute.exact.transformer import VERSION
from compute.exact.transformer.sampling import canonical
from compute.images.decoding import read_image
from compute.images.folders import list_images
from compute.models.pytorch.running import import_extra
from compute.models.vision.family import embed_pixels
from compute.pretrained.api import Pretrained, open_pretrained
from p2p_aios.system.terminal import say
from testnet.lab.bench import Measured
from testnet.lab.bench.learning.transformer import (
    SETTINGS,
    fingerprint_with,
    load_peer,
    median_ratio,
    name_instructions,
    two_threads_speedup,
)

BASE: Final = "facebook/dinov2-small"
SETS: Final = ("beans", "eurosat")
IMAGES: Final = 750
"""Of each set."""
TURN_IMAGES: Final = 16
_Embed = Callable[[Pixels], Float64s]


def measure(
    data: Path, base: str = BASE, report: Callable[[str], None] = lambda _: None
) -> Measured:
    """Returns (figures, peers). data: has the folders beans and eurosat."""
    import_extra("transformers", "transformers").logging.disable_progress_bar()
    import_extra().set_num_threads(1)
    import_extra("sklearn", "bench")
    report("getting the model")
    pretrained = open_pretrained(base)
    side = pretrained.image_architecture.default_side
    embedders = (lambda pixels: embed_pixels(pretrained, pixels) / ONE, open_peer(pretrained))
    times: tuple[list[float], ...] = ([], [])
    agreed, gaps = [], []
    for name in SETS:
        report(f"embedding {name}")
        pixels, labels = _read_sample(data / name / "train", side)
        with using_threads(1):
            ours, theirs = _take_turns(embedders, pixels, times)
        agreed += _compare_predictions(ours, theirs, labels)
        gaps += [*np.linalg.norm(ours - theirs, axis=1) / np.linalg.norm(theirs, axis=1)]
    report("comparing hashes")
    hashes = [fingerprint(pretrained), fingerprint(pretrained, is_alone=True)]
    hashes += [fingerprint_with(setting, __name__, pretrained) for setting in SETTINGS]
    speed, torch_speed = (round(1 / statistics.median(seconds), 1) for seconds in times)
    figures, peers = name_instructions()
    figures |= {
        "encode_images_per_s": speed,
        "encode_ratio": median_ratio(*times),
        "encode_two_threads_speedup": two_threads_speedup(
            lambda: embedders[0](pixels[:TURN_IMAGES])
        ),
        "compared_images": len(agreed),
        "agreement_percent": round(100 * statistics.mean(agreed), 2),
        "embedding_gap_ppm": round(1e6 * float(max(gaps))),
        "hash_settings": len(hashes),
        "distinct_hashes": len(set(hashes)),
    }
    return figures, peers | {"torch_encode_images_per_s": torch_speed}


def fingerprint(pretrained: Pretrained, is_alone: bool = False) -> str:
    """A hash of all bits of five embeddings. is_alone: one image at a time."""
    side = pretrained.image_architecture.default_side
    noise = hashlib.shake_128(b"pixels").digest(5 * side * side * 3)
    pixels = np.frombuffer(noise, np.uint8).reshape(5, side, side, 3)
    encoder = pretrained.load_image_encoder(VERSION)
    groups = np.split(pixels, len(pixels) if is_alone else 1)
    return hashlib.sha256(canonical(np.vstack([*map(encoder.embed, groups)]))).hexdigest()


def open_peer(pretrained: Pretrained) -> _Embed:
    """The embeddings of transformers, at the default side."""
    torch, sizes = import_extra(), pretrained.image_architecture
    peer = load_peer("AutoModel", pretrained)
    mean, deviation = torch.tensor(sizes.mean), torch.tensor(sizes.deviation)

    def embed(pixels: Pixels) -> Float64s:
        with torch.inference_mode():
            x = (torch.from_numpy(pixels) * sizes.rescale - mean) / deviation
            states = peer(x.permute(0, 3, 1, 2)).last_hidden_state
            pooled = torch.cat([states[:, 0], states[:, 1:].mean(1)], 1)
            return np.asarray(pooled[:, : sizes.embedding_width].double())

    return embed


def _read_sample(folder: Path, side: int) -> tuple[Pixels, list[str]]:
    listing = list_images(folder)
    chosen = np.unique(np.linspace(0, len(listing.files) - 1, IMAGES, dtype=int))
    pixels = np.stack([read_image(folder / listing.files[n], side) for n in chosen])
    return pixels, [str(listing.labels[n]) for n in chosen]


def _take_turns(
    embedders: tuple[_Embed, ...], pixels: Pixels, times: tuple[list[float], ...]
) -> list[Float64s]:
    """The embeddings of each. Its seconds for an image, in each turn, are added to `times`."""
    results: list[list[Float64s]] = [[] for _ in embedders]
    for turn in np.split(pixels, range(TURN_IMAGES, len(pixels), TURN_IMAGES)):
        for embed, seconds, embedded in zip(embedders, times, results, strict=True):
            start = time.process_time()
            embedded.append(embed(turn))
            seconds.append((time.process_time() - start) / len(turn))
    return [*map(np.vstack, results)]


def _compare_predictions(ours: Float64s, theirs: Float64s, labels: list[str]) -> list[bool]:
    from sklearn.linear_model import LogisticRegression
    from sklearn.pipeline import make_pipeline
    from sklearn.preprocessing import StandardScaler

    agreed: list[bool] = []
    for fitted, held in ((np.s_[::2], np.s_[1::2]), (np.s_[1::2], np.s_[::2])):
        head = make_pipeline(StandardScaler(), LogisticRegression(C=0.1, max_iter=1000))
        head.fit(theirs[fitted], labels[fitted])
        agreed += (head.predict(ours[held]) == head.predict(theirs[held])).tolist()
    return agreed


if __name__ == "__main__":
    say(fingerprint(open_pretrained(sys.argv[1])))
