"""Describes the algorithms of studies. `test_stored_studies` holds what they calculate."""

import inspect

from tests.releases.surface import source
from tests.releases.surface.encodings import Shapes
from tests.releases.surface.lock import Entry, Section, listing


def describe_studies(shapes: Shapes) -> dict[str, Section]:
    """Each version with the settings that its orders have, and the options that programs give."""
    if "compute.studies.registry" in source.modules():
        from compute.studies.registry import KINDS, find_algorithm

        kinds = [version for kind in KINDS for version in kind.versions]
    elif "compute.studies.algorithms" in source.modules():  # In release 0.13.0.
        from compute.studies.algorithms import MODULES, find_algorithm

        kinds = list(MODULES)
    else:
        return {}

    versions, sections = {}, {}
    for kind in sorted(kinds, key=lambda kind: (kind.name, kind.version)):
        algorithm = find_algorithm(kind)
        versions[f"{kind.name} {kind.version}"] = Entry(shapes.name(algorithm.settings))
        given = inspect.signature(getattr(algorithm, "options", algorithm.make)).parameters.values()
        names = sorted(option.name for option in given if option.kind is not option.VAR_KEYWORD)
        sections[f"python options of the study {kind.name}"] = listing(names)
    return sections | {"stored algorithms of studies": versions}
