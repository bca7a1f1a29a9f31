"""Prints the lock of the program that this interpreter imports: see `just freeze-release`."""

import gc

from compute.studies.registry import KINDS, find_algorithm
from p2p_aios.codec.versions import SCHEMA_VERSION
from tests.releases.formats.encodings import Shapes, describe_encodings
from tests.releases.formats.lock import Entry, Formats, Section, format_lock, parse_lock
from tests.releases.formats.rules import describe_rules
from tests.releases.formats.settings import describe_files
from tests.releases.formats.task_files import describe_task_files
from tests.releases.last import LOCK

HEAD = "# The formats of a release. `just freeze-release` wrote this: never edit it by hand.\n"


def describe_formats(lock: Formats) -> Formats:
    """The records of `lock` are also looked for where no call of the codec names them."""
    shapes = Shapes()
    sections = describe_encodings(shapes, lock.sections) | describe_rules(shapes)
    sections |= describe_files(shapes) | describe_task_files()
    sections["stored algorithms of studies"] = _describe_studies(shapes)
    return Formats(SCHEMA_VERSION, sections | shapes.sections)


def _describe_studies(shapes: Shapes) -> Section:
    """Each version with the settings that its orders have."""
    versions = (version for kind in KINDS for version in kind.versions)
    return {
        f"{kind.name} {kind.version}": Entry(shapes.name(find_algorithm(kind).settings))
        for kind in sorted(versions, key=lambda kind: (kind.name, kind.version))
    }


if __name__ == "__main__":
    gc.disable()  # syntax trees are no garbage, but make the collector run again and again
    print(HEAD + format_lock(describe_formats(parse_lock(LOCK.read_text()))), end="")
