"""Finds a user's module that hides one of our packages, such as a `compute.py` beside a script."""

import os
import sys
import warnings
from importlib.machinery import PathFinder

PACKAGES = ("compute", "testnet")


def find_clash(folders: list[str] | None = None) -> str | None:
    """What to tell the user, or None. It runs no module. folders: in place of `sys.path`."""
    for name in PACKAGES:
        loaded = getattr(sys.modules.get(name), "__spec__", None) if folders is None else None
        spec = loaded or PathFinder.find_spec(name, folders)
        if spec is None or spec.origin is None:  # a folder without __init__.py hides nothing
            continue
        place = os.path.dirname(spec.origin) if spec.submodule_search_locations else spec.origin
        if not os.path.isfile(os.path.join(os.path.dirname(place), "p2p_aios", "__init__.py")):
            return f"{place!r} hides the package `{name}` of AIOS: give it another name"
    return None


def warn_of_clash() -> None:
    """Only a warning, because a program may not need the hidden package."""
    clash = find_clash()
    if clash:
        warnings.warn(f"name_clash: {clash}", RuntimeWarning, stacklevel=3)


def refuse_clash() -> None:
    """Raises Invalid(`name_clash`)."""
    from p2p_aios.errors import Invalid

    clash = find_clash()
    if clash:
        raise Invalid("name_clash", clash)
