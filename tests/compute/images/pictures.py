"""Image files, also of kinds that Pillow cannot write, and a tiny model that tells colours."""

import struct
import zlib
from dataclasses import replace
from io import BytesIO

import numpy as np
from PIL import Image

from compute.exact.quantize import ONE, quantize
from compute.export.folder import model_files
from compute.export.manifest import BASE_FILE, read_manifest
from compute.export.model import AllowedFamily, TrainedModel, load_model
from compute.features.document import ClassLabel, FeaturesDocument, ImageFeature
from compute.features.encoding import stamp_features
from compute.hub.served import ServedModel
from compute.models.recipe import encode_recipe
from compute.models.vision.family import embed_pixels, plan_recipe
from compute.pretrained.bases import open_base
from compute.studies.model_folder import describe_model
from p2p_aios.codec.cid import cid_of
from tests.compute.pretrained.tiny import DINOV2, write_image_model

COLOURS = {"blue": (20, 30, 230), "grün": (30, 220, 20), "red": (230, 20, 30)}


def saved(image, form="PNG", **options):
    image = Image.fromarray(image) if isinstance(image, np.ndarray) else image
    image.save(file := BytesIO(), form, **options)
    return file.getvalue()


def heic(values, **options):
    import pillow_heif

    pillow_heif.from_pillow(Image.fromarray(values)).save(file := BytesIO(), quality=95, **options)
    return file.getvalue()


def noise(*shape, seed=0, most=256, dtype=np.uint8):
    return np.random.default_rng(seed).integers(0, most, shape).astype(dtype)


def coloured(name, seed=0, size=(24, 40)):
    return (noise(*size, 3, seed=seed, most=20) + COLOURS[name]).astype(np.uint8)


def png(width, height, bits, kind, rows=b""):
    chunks = {b"IHDR": struct.pack(">IIBBBBB", width, height, bits, kind, 0, 0, 0)}
    chunks |= {b"IDAT": zlib.compress(rows), b"IEND": b""}
    return b"\x89PNG\r\n\x1a\n" + b"".join(
        len(data).to_bytes(4) + name + data + zlib.crc32(name + data).to_bytes(4)
        for name, data in chunks.items()
    )


def deep_png(values):
    """values: (height, width, 1 to 4 channels)."""
    height, width, channels = values.shape
    rows = b"".join(b"\0" + row.astype(">u2").tobytes() for row in values)
    return png(width, height, 16, (0, 4, 2, 6)[channels - 1], rows)


def tiff(values, order="<", is_packed=False, tags=()):
    """values: (height, width, channels), of any type."""
    height, width, channels = values.shape
    data = values.astype(values.dtype.newbyteorder(order)).tobytes()
    data = zlib.compress(data) if is_packed else data
    fields = {256: width, 257: height, 258: 8 * values.itemsize, 259: 8 if is_packed else 1}
    fields |= {262: 1 + (channels > 1), 273: 8, 277: channels, 278: height, 279: len(data)}
    fields |= {339: " uif".index(values.dtype.kind)} | dict(tags)
    entries = [struct.pack(f"{order}HHIHH", tag, 3, 1, fields[tag], 0) for tag in sorted(fields)]
    data += bytes(len(data) % 2)
    head = (b"II" if order == "<" else b"MM") + struct.pack(f"{order}HI", 42, 8 + len(data))
    return head + data + struct.pack(f"{order}H", len(entries)) + b"".join(entries) + bytes(4)


def colour_model(base_folder, side=16, window=None):
    """Its head picks the nearest of the embeddings of COLOURS."""
    large = {"patch_size": 28, "image_size": 56} if side > 100 else {}
    base = open_base(str(write_image_model(base_folder, DINOV2 | large)))
    recipe = replace(plan_recipe(base, side), outputs=len(COLOURS))
    centres = embed_pixels(base, np.stack([coloured(c, 0, (side, side)) for c in COLOURS])) / ONE
    head = np.concatenate([centres.ravel(), -(centres**2).sum(axis=1) / 2])
    feature, document = ImageFeature("image", base.base, side, window), encode_recipe(recipe)
    features = FeaturesDocument(1, ClassLabel("colour", tuple(COLOURS)), (feature,), (), 8)
    family = AllowedFamily(recipe.describe(cid_of(document)), documents=(document,))
    return TrainedModel(stamp_features(features), family, quantize(head))


def write_model(folder, **options):
    model = colour_model(base := folder.with_name("base"), **options)
    folder.mkdir()
    for name, content in model_files(describe_model(model, bytes(32), bytes(32)), model).items():
        (folder / name).write_bytes(content)
    (folder / BASE_FILE).write_text(str(base))
    return folder


def served_colours(folder):
    """No sites have signed the folder, so a hub would not open it."""
    return ServedModel(load_model(folder), read_manifest(folder), None, 0)


def write_photos(folder, each=2):
    """A folder for each colour. Returns the names, in order."""
    names = [f"{colour}/{n}.png" for colour in COLOURS for n in range(each)]
    for seed, name in enumerate(names):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(saved(coloured(name.partition("/")[0], seed)))
    return names
