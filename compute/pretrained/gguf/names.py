"""The names of GGUF files: which one a TYPE chooses, and which ones form a split model."""

import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from compute.pretrained.gguf.header import MAGIC
from p2p_aios.types.pretrained import GGUF_TYPE, HUB_PART

SUFFIX: Final = ".gguf"
TYPED_NAME: Final = re.compile(rf"({HUB_PART}/{HUB_PART}):({GGUF_TYPE})(@.+|)", re.ASCII)
"""The repository, the type, and @REVISION or nothing."""
NAMES_SHOWN: Final = 40
_SPLIT: Final = re.compile(r"(.+)-(\d{5})-of-(\d{5})\.gguf", re.ASCII)
_TYPE: Final = re.compile(r"(?:^|[-./])(\w{1,32})(?:-\d{5}-of-\d{5})?\.gguf$", re.ASCII)
_WHOLE_TYPE: Final = re.compile(r"(UD-)?[A-Z]+\d", re.ASCII | re.IGNORECASE)
"""So begin Q4_K_M and BF16, but not their ends, such as K_M."""
_NO_MODEL: Final = re.compile(r"(imatrix|mmproj|mtp-|dflash-|eagle3-|dspark-)[^/]*$")
"""Statistics, encoders of images and draft models lie beside a model, with the same types."""


def is_gguf_name(name: str | Path) -> bool:
    """Whether it means a GGUF model: a file, which may be missing, or OWNER/NAME:TYPE."""
    if os.path.isdir(name):
        return False
    if str(name).lower().endswith(SUFFIX) or TYPED_NAME.fullmatch(str(name)):
        return True
    if not os.path.isfile(name) or not os.access(name, os.R_OK):
        return False
    with open(name, "rb") as file:
        return file.read(len(MAGIC)) == MAGIC


def first_files(files: Iterable[str]) -> list[str]:
    """Find the files with which a model begins, in the order of their names."""
    models = (file for file in files if file.endswith(SUFFIX) and not _NO_MODEL.search(file))
    return sorted(
        file for file in models if not (split := _SPLIT.fullmatch(file)) or int(split[2]) == 1
    )


def choose_file(files: Iterable[str], kind: str) -> str | None:
    """Choose as llama.cpp's `find_best_model`: the first that has the type as a whole word.

    If there is none, the type may follow an underscore, as it could in earlier versions of that.
    """
    models, starts = first_files(files), ["(^|[-./])"]
    if _WHOLE_TYPE.match(kind):
        starts.append("_")
    for start in starts:
        word = re.compile(rf"{start}{re.escape(kind)}[.-]", re.IGNORECASE)
        if chosen := next(filter(word.search, models), None):
            return chosen
    return None


def describe_types(files: Iterable[str]) -> str:
    """List the types that choose one of these files."""
    kinds = {named[1].upper() for named in map(_TYPE.search, first_files(files)) if named}
    return ", ".join(sorted(kinds)[:NAMES_SHOWN])


def split_names(first: str) -> list[str]:
    """Name all files of a model, as far as the name of its first one tells them."""
    if not (split := _SPLIT.fullmatch(first)) or int(split[2]) != 1:
        return [first]
    numbers = range(2, int(split[3]) + 1)
    return [first, *(f"{split[1]}-{number:05}-of-{split[3]}{SUFFIX}" for number in numbers)]
