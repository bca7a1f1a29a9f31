"""What a site with approvals keeps from one start to the next, and from a lost key to a new one."""

import logging
import shutil
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from compute.contributor.data.origin import DataOrigin
from compute.studies.rules import PERMISSIONS, DisclosureRules, strictest
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.system.files import replace_file
from p2p_aios.tables.dataset import DataTexts
from p2p_aios.tables.names import column_key, quoted

LIMITS: Final = "limits"
MEMBER: Final = "member"
"""Files in the contributor's folder."""
USED: Final = Path("studies", "used")

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class SiteLimits:
    options: DataTexts
    """In words: the columns that are left out, and the tables that are mapped."""
    rules: DisclosureRules

    def keep(self, folder: Path) -> None:
        path, data = folder / LIMITS, schema.encode(self)
        if not path.exists() or path.read_bytes() != data:
            replace_file(path, data)


def check_limits(folder: Path, origins: Sequence[DataOrigin], rules: DisclosureRules) -> SiteLimits:
    """A forgotten option must not offer more. Raises Invalid(`site_limits_looser`), OSError."""
    hidden = (name for it in origins for name in it.use.mapping.own(*it.use.left_out))
    options = {f"--leave-out {quoted(column_key(name))}" for name in hidden}
    options |= {f"a mapping of {it.name}" for it in origins if it.use.mapping.columns}
    # These are looser only if the owner says so.
    rules = replace(rules, **dict.fromkeys(PERMISSIONS, False), absences_max=0)
    if (path := folder / LIMITS).exists():
        try:
            last = schema.decode(SiteLimits, path.read_bytes())
        except Invalid:
            last = SiteLimits(("limits that are no longer readable",), rules)
        lost = [option for option in last.options if option not in options]
        if strictest([last.rules, rules]) != strictest([rules]):
            lost.append("stricter disclosure rules, such as --min-cell")
        if lost:
            why = f"the last start had {', '.join(lost)}. Give the same again, or delete {path}"
            raise Invalid("site_limits_looser", why)
    return SiteLimits(tuple(sorted(options)), rules)


def inherit_folder(folder: Path, member: str) -> None:
    """Take limits and used rows from the member's last folder beside this one. Rules and partners
    stay behind, because a thief of the old key may have changed them. Raises OSError."""
    if (folder / MEMBER).exists():
        return
    marks = (it for it in folder.parent.glob(f"*/{MEMBER}") if it.read_bytes() == member.encode())
    if mark := max(marks, key=lambda it: it.stat().st_mtime_ns, default=None):
        if (mark.parent / USED).exists():
            shutil.copytree(mark.parent / USED, folder / USED, dirs_exist_ok=True)
        if (mark.parent / LIMITS).exists():
            shutil.copy(mark.parent / LIMITS, folder)
        log.warning(
            "this new key remembers the used rows and the limits of your earlier one, but not its "
            "standing rules and partners. For the earlier log: `aios worker log --folder %s`",
            mark.parent,
        )
    replace_file(folder / MEMBER, member.encode())
