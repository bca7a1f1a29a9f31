"""What clients can read from a state. The node, its RPC and the SDK use the same definition.

    @dataclass(frozen=True, slots=True)
    class GetTask:
        id: TaskId

    @query("learn.get", GetTask, TaskView, absent=no_task)
    def get_task(state: State, _: Params, asked: GetTask) -> TaskView | None:
        \"\"\"A learning task and where it stands.\"\"\"

This defines the RPC method `learn.get` with its description. The method also takes a `height`. The
SDK calls it with `client.read(get_task, GetTask(id))`. A client that checks answers runs the same
function on records with proofs, so it gets the same answer as the node.
"""

from bisect import bisect_right
from collections.abc import Callable, Sequence
from typing import Any, Protocol, TypeVar

from p2p_aios.errors import Invalid, Trait, require
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.params import Params
from p2p_aios.units import Height

V = TypeVar("V")
Key_co = TypeVar("Key_co", bound=bytes, covariant=True)


@dataclass(frozen=True, slots=True, eq=False)
class Query[P, V]:
    """Reads something from the state after one block. `query` makes it."""

    name: str
    """Name of the RPC method."""
    parameters: type[P]
    """A frozen dataclass. Clients may leave out a field that has a default."""
    view: Any
    """Type annotation of the answer, for `codec.schema`."""
    project: Callable[[State, Params, P], V | None]
    """Calculates the answer from the state alone. Returns None if the thing does not exist."""
    summary: str
    """One line for the description of the RPC."""
    absent: Callable[[P], Invalid] | None
    """Makes the error if the thing does not exist. Its message begins with "no"."""
    known_until: Callable[[Params, P], Height | None] | None
    """For records that are removed from the state after some time: the last height at which the
    state still has this one."""
    is_slow: bool = False
    """Whether the one who asks decides how long it takes. A node then answers in a thread."""

    def answer(self, reader: StateReader, params: Params, asked: P) -> V | None:
        """Call `project` with the state of `reader`."""
        return self.project(State(reader), params, asked)

    def last_known(self, params: Params, asked: P, tip: Height) -> Height | None:
        """The height at which to look if the state at `tip` has no answer. None: there is none."""
        last = None if self.known_until is None else self.known_until(params, asked)
        return last if last is not None and last < tip else None

    def require(self, found: V | None, asked: P) -> V:
        """Return `found`. If it is None, raises the Invalid of this query."""
        if found is not None:
            return found
        fault = require(self.absent, f"{self.name} always has an answer")(asked)
        raise Invalid(fault.code, fault.message, Trait.ABSENT, *fault.traits)


def query[P](
    name: str,
    parameters: type[P],
    view: Any,
    *,
    absent: Callable[[P], Invalid] | None = None,
    known_until: Callable[[Params, P], Height | None] | None = None,
    is_slow: bool = False,
) -> Callable[[Callable[[State, Params, P], V | None]], Query[P, V]]:
    """Make a query from a function. The first line of its docstring is the summary."""

    def build(project: Callable[[State, Params, P], V | None]) -> Query[P, V]:
        summary = (project.__doc__ or "").partition("\n")[0]
        return Query(name, parameters, view, project, summary, absent, known_until, is_slow)

    return build


@dataclass(frozen=True, slots=True)
class NoParameters:
    pass


class Paged(Protocol[Key_co]):
    """Parameters of a list that is returned in pages."""

    @property
    def after(self) -> Key_co | None:
        """Last key of the previous page. None for the first page."""

    @property
    def limit(self) -> int:
        """Largest number of entries in the answer."""


def page[Key: bytes](ascending: Sequence[Key], asked: Paged[Key]) -> Sequence[Key]:
    """The keys of one page."""
    first = 0 if asked.after is None else bisect_right(ascending, asked.after)
    return ascending[first : first + asked.limit]


class Numbered(Protocol):
    """Parameters of a list of records that have numbers."""

    @property
    def before(self) -> int | None:
        """Last number of the previous page. None for the first page."""

    @property
    def limit(self) -> int: ...


def newest_first(count: int, asked: Numbered) -> range:
    """The numbers of one page, of the records from 1 to `count`."""
    newest = count if asked.before is None else min(count, asked.before - 1)
    return range(newest, max(0, newest - asked.limit), -1)
