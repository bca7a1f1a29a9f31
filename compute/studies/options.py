"""What a user can ask of a kind of study, declared once for Python and for the command.

    @dataclass(frozen=True)
    class CountOptions:
        column: Annotated[str, Flag("COLUMN", "Its values are counted.")]
        above: Annotated[int, Flag("N", "Only larger ones. Default: 0.")] = 0

The docstring of such a class is the help of its command. Modules of options load no large library.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import MISSING, dataclass, fields
from types import UnionType
from typing import Annotated, Any, Final, NamedTuple, Union, get_args, get_origin

from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed


@dataclass(frozen=True, slots=True)
class Flag:
    """Makes a field an option of the command, which gives it the first type of its union."""

    metavar: str
    help: str
    heading: str | None = None
    name: str = ""
    """Such as `--allow-module`, if it does not follow from the field's."""
    has_commas: bool = False
    """Whether one use of a repeated option can list several values."""
    is_table: bool = False
    """Whether it names a file that is read with the user's options for tables."""
    is_of_tasks: bool = False
    """Whether learning tasks have this option. Then metavar and help are theirs."""
    least: int | None = None


@dataclass(frozen=True, slots=True)
class Variant:
    """When a kind takes the place of the one whose command it shares."""

    is_chosen: Callable[[Mapping[str, Any]], bool]
    title: str
    """Completes "--depth cannot be combined with"."""
    unless_chosen: str
    """Follows the name of an option that only this kind has."""


class DeclaredOption(NamedTuple):
    type: Any
    """The first of a union."""
    flag: Flag | None
    is_required: bool


COLUMNS: Final = "Columns"
Several = Sequence[str] | str | None
ByOption = Annotated[str | None, Flag("COLUMN", "Compare the groups of this column.")]
ColumnsOption = Annotated[
    Several, Flag("A,B,…", "Only these. Default: all.", COLUMNS, has_commas=True)
]
CategoricalOption = Annotated[
    Several, Flag("A,B,…", "Columns of numbers to count as categories.", COLUMNS, has_commas=True)
]
GroupsOption = Annotated[
    Several, Flag("COLUMN", "For the fairness report: sex, race=A,B or age:30,50.")
]


def list_options(options: Any) -> dict[str, DeclaredOption]:
    """The fields of a class of options."""
    declared = {}
    for field in fields(options):
        parts = get_args(field.type)
        flag = next((part for part in parts if isinstance(part, Flag)), None)
        first = parts[0] if flag else field.type
        while get_origin(first) in (UnionType, Union, Annotated):
            first = get_args(first)[0]
        declared[field.name] = DeclaredOption(first, flag, field.default is MISSING)
    return declared


def check_given(kind: str, options: type, given: Mapping[str, Any]) -> None:
    """Refuse unknown and missing options by name. Raises Invalid(`wish_malformed`)."""
    declared = list_options(options)
    if unknown := sorted(given.keys() - declared.keys()):
        raise Invalid("wish_malformed", f"{kind} has no option {listed(unknown)}")
    for name, option in declared.items():
        if option.is_required and name not in given:
            raise Invalid("wish_malformed", f"give {spell_flag(name)}")


def spell_flag(name: str) -> str:
    return f"--{name.replace('_', '-')}"


def as_tuple(texts: Several) -> tuple[str, ...]:
    if texts is None:
        return ()
    return (texts,) if isinstance(texts, str) else tuple(texts)
