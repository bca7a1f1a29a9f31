"""Prints the lock of the program that this interpreter imports: see `just lock-release`."""

import gc
from collections import defaultdict
from collections.abc import Iterable

from tests.releases.surface import versions
from tests.releases.surface.encodings import Shapes, describe_encodings
from tests.releases.surface.interfaces import describe_interfaces
from tests.releases.surface.lock import Surface, format_lock
from tests.releases.surface.names import describe_python
from tests.releases.surface.owner_files import describe_owner_files
from tests.releases.surface.plain_json import describe_plain_json
from tests.releases.surface.rules import describe_rules
from tests.releases.surface.studies import describe_studies
from tests.releases.surface.task_files import describe_task_files

HEAD = "# The public surface of a release. `just lock-release` wrote it: never edit it by hand.\n"


def describe_surface(locks: Iterable[Surface] = ()) -> Surface:
    """What `locks` name is also looked for outside of its place, and if the manual omits it."""
    locked = defaultdict(set)
    for lock in locks:
        for heading, section in lock.sections.items():
            locked[heading].update(section)
    shapes = Shapes()
    sections = describe_encodings(shapes, locked) | describe_rules(shapes)
    sections |= describe_interfaces(shapes, locked) | describe_task_files()
    sections |= describe_python(locked) | describe_studies(shapes)
    sections |= describe_plain_json(locked) | describe_owner_files(shapes)
    return Surface(versions.SCHEMA, sections | shapes.sections)


if __name__ == "__main__":
    gc.disable()  # syntax trees are no garbage, but make the collector run again and again
    print(HEAD + format_lock(describe_surface()), end="")
