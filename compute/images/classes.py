"""Notices folders that would become classes by mistake, such as splits, and lost classes."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from compute.images.folders import ImageListing, readable
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed

_SPLITS: Final = {"train", "training", "test", "testing", "val", "valid", "validation"}
_SPLIT_WORD: Final = re.compile(
    r"(?<![a-z])(train|test|val|dev|eval|holdout)(?:ing|id|idation|uation)?(?:set|data)?(?![a-z])"
)
_CONTAINER: Final = re.compile(r"images?|imgs?|photos?|pictures?|data|raw|jpe?g|png|tiff?|dcim")
"""Names that say nothing about what a folder's images show."""
_REMEDY: Final = "give the folder that directly holds the classes, or a table of paths and labels"


def check_classes(listing: ImageListing) -> Iterator[str]:
    """Warn of what is doubtful. Raises Invalid(`image_folder_unfit`) if the folders are splits.

    Their shape alone proves nothing: `a/cat` with `b/cat` looks like `ill/left` with `well/left`.
    """
    labels = sorted({label for label in listing.labels if label})
    splits, inner = find_splits(labels), _find_inner_classes(listing)
    is_nested = any(name.count("/") > 1 for name in listing.files)
    if (splits and inner) or (is_nested and {*map(str.lower, labels)} <= _SPLITS):
        why = f"this folder has splits such as train and test ({listed(splits or labels)})"
        raise Invalid("image_folder_unfit", f"{why} in place of classes; {_REMEDY}")
    if splits:
        yield f"{listed(splits)} count as classes, but look like splits. If they are, {_REMEDY}"
    elif inner:
        yield (
            f"the classes are the top folders ({listed(labels)}), not the folders in them "
            f"({listed(inner)}). If you mean those, {_REMEDY}"
        )
    with_strays = {readable(name.partition("/")[0]) for name in listing.strays if "/" in name}
    if lost := sorted(with_strays - {*labels}):
        yield f"these folders have no image that AIOS reads, so they are no classes: {listed(lost)}"


def find_splits(names: Iterable[str]) -> list[str]:
    """The names such as `seg_train` and `TestSet`. One kind alone may be a class, as trains are."""
    words = {
        name: word[1]
        for name in names
        if (word := _SPLIT_WORD.search(re.sub("(?<=[a-z])(?=[A-Z])", " ", name).lower()))
    }
    return [*words] if len({*words.values()}) > 1 else []


def _find_inner_classes(listing: ImageListing) -> list[str]:
    """The names of subfolders that recur in several top folders, or that divide the only one."""
    folders = {tuple(readable(name).lower().split("/")[:-1]) for name in listing.files} - {()}
    parents = defaultdict[str, set[str]](set)
    for top, *inner in folders:
        for name in inner:
            if name != top and not _CONTAINER.fullmatch(name) and not _SPLIT_WORD.fullmatch(name):
                parents[name].add(top)
    if len({folder[0] for folder in folders}) == 1:
        return sorted(parents) if len(parents) > 1 else []
    shared = {name for name, tops in parents.items() if len(tops) > 1}
    # A few patients may well have images of two classes.
    nested = [folder for folder in folders if len(folder) > 1]
    sharing = sum(not shared.isdisjoint(folder[1:]) for folder in nested)
    return sorted(shared) if 2 * sharing >= len(nested) else []
