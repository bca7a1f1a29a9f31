"""`python -m tests.toy.tallies NODE.toml`: a node with one more version of the chapter `learning`.

This version changes every part of a chapter. It counts the commits of its tasks in a new record,
has an action that resets the count, takes a lower fee for a task, and shows less of a task.
"""

import sys
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from p2p_aios.ledger.activation.chapter import ACTIVATION
from p2p_aios.ledger.chapter import Rule
from p2p_aios.ledger.chapters import CHAPTERS
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.queries import GetTask, TaskView, get_task
from p2p_aios.ledger.query import NoParameters, query
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import table
from p2p_aios.node.program import NodeProgram
from p2p_aios.node.run import run_node
from p2p_aios.node.serving.__main__ import main as serve
from p2p_aios.params import Params
from p2p_aios.types.action import Action
from p2p_aios.types.activation import Edition
from p2p_aios.types.learning import CommitUpdate, SubmitTask
from p2p_aios.units import Address, Amount

BEFORE: Final = [chapter for chapter in CHAPTERS if chapter.name == "learning"][-1]
_RULES: Final = {rule.action: rule for rule in BEFORE.rules}


@dataclass(frozen=True, slots=True)
class Tally:
    since: int
    """Height of the upgrade."""
    commits: int


@dataclass(frozen=True, slots=True)
class ResetTally(Action, tag=1100, since=2):
    pass


TALLY: Final = table(b"\xf8", Tally)


def first_records(state: State) -> None:
    BEFORE.first_records(state)
    state.put(TALLY, b"", Tally(0, 0))


def upgrade(env: Environment) -> None:
    env.state.put(TALLY, b"", Tally(env.context.height, 0))


def commit_and_count(env: Environment, sender: Address, action: CommitUpdate) -> None:
    _RULES[CommitUpdate].apply(env, sender, action)
    tally = env.state.require(TALLY)
    env.state.put(TALLY, b"", replace(tally, commits=tally.commits + 1))


def reset(env: Environment, _: Address, __: ResetTally) -> None:
    env.state.put(TALLY, b"", replace(env.state.require(TALLY), commits=0))


@query("learn.tally", NoParameters, Tally)
def get_tally(state: State, _: Params, __: NoParameters) -> Tally:
    """The commits of all tasks of this version."""
    return state.require(TALLY)


def hide_escrow(state: State, params: Params, asked: GetTask) -> TaskView | None:
    view = get_task.project(state, params, asked)
    return view and replace(view, remaining=Amount(0))


_CHANGED: Final = {
    CommitUpdate: replace(_RULES[CommitUpdate], apply=commit_and_count),
    SubmitTask: replace(_RULES[SubmitTask], stores=lambda _, __: 0),
    ResetTally: Rule(ResetTally, reset),
}
TALLYING: Final = replace(
    BEFORE,
    version=BEFORE.version + 1,
    schema=max(2, BEFORE.schema),
    rules=tuple((_RULES | _CHANGED).values()),
    tables=(*BEFORE.tables, TALLY),
    queries=(
        *(replace(get_task, project=hide_escrow) if q is get_task else q for q in BEFORE.queries),
        get_tally,
    ),
    first_records=first_records,
    upgrade=upgrade,
)
NEXT: Final = Edition("learning", TALLYING.version)
_PLACE: Final = CHAPTERS.index(BEFORE) + 1
TALLY_BOOK: Final = Rulebook(ACTIVATION, (*CHAPTERS[:_PLACE], TALLYING, *CHAPTERS[_PLACE:]))

if __name__ == "__main__":
    if sys.argv[1:]:
        run_node(Path(sys.argv[1]), NodeProgram(TALLY_BOOK, rpc_module="tests.toy.tallies"))
    else:
        serve(TALLY_BOOK)
