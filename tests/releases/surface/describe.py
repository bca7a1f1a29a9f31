"""Prints the lock of the program that this interpreter imports: see `just lock-release`."""

import gc
from collections.abc import Collection

from tests.releases.surface import versions
from tests.releases.surface.encodings import Shapes, describe_encodings
from tests.releases.surface.interfaces import describe_interfaces
from tests.releases.surface.lock import Surface, format_lock
from tests.releases.surface.names import describe_names, public_names

HEAD = "# The public surface of a release. `just lock-release` wrote it: never edit it by hand.\n"


def describe_surface(locked: Collection[str] = ()) -> Surface:
    """locked: headings of earlier locks. What they name is also looked for outside of its place."""
    shapes = Shapes()
    sections = describe_encodings(shapes, locked) | describe_interfaces(shapes)
    sections |= describe_names(public_names(locked))
    return Surface(versions.SCHEMA, sections | shapes.sections)


if __name__ == "__main__":
    gc.disable()  # syntax trees are no garbage, but make the collector run again and again
    print(HEAD + format_lock(describe_surface()), end="")
