"""A chapter of the ledger defines everything that the chain does for one subject.

    GREETINGS = Chapter(
        "greetings",
        version=1,
        rules=(Rule(Greet, greet, check=check_greeting),),
        events=(Greeted,),
        tables=(GREETING_TABLE,),
    )

Execution, admission, mempool, genesis, the audit of the supply, RPC and SDK use these definitions.
docs/developers/extending.md says how to add or change a chapter. All functions are deterministic.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Literal, NamedTuple, TypeVar

from p2p_aios.codec.versions import FIRST_SCHEMA
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.ledger.blobs import Keeper, Uploader
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.query import Query
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import Table
from p2p_aios.params import Params
from p2p_aios.types.action import Action
from p2p_aios.types.contracts import Preload, weigh_preloads
from p2p_aios.types.event import Event
from p2p_aios.types.genesis import Genesis
from p2p_aios.units import Address, Hash

A = TypeVar("A", bound=Action)


class Situation(NamedTuple):
    """The input of a check: the state before the next block."""

    state: State
    params: Params
    chain_id: Hash

    @property
    def next_height(self) -> int:
        return self.state.require(CHAIN).height + 1


RuleCheck = Callable[[Situation, Address, A], object]
"""Raises if the action may not be taken. Its result does not count."""
NeededMembers = Callable[[State, Address, A], Iterable[tuple[Address, Invalid]]]
"""Who must be a member of a closed network for an action, each with the error if it is none."""
SenderKind = Literal["validator", "site", "researcher", "auditor", "owner", "seat", "anybody"]
"""Beside the roles of members, `owner` is the owner of an active validator. `seat` is a key that is
or was a validator: a quorum may need it after its removal, so the rule must check its seat."""


def _nothing_to_check(_: Situation, __: Address, ___: Any) -> None:
    pass


def _spends_nothing(_: Situation, __: Address, ___: Any) -> int:
    return 0


def stores_nothing(_: Params, __: Any) -> int:
    return 0


def _preloads_nothing(_: Any) -> tuple[Preload, ...]:
    return ()


def _weighs_nothing(_: Any) -> int:
    return 0


@dataclass(frozen=True, slots=True, eq=False)
class Rule[A: Action]:
    """What the chain does with one kind of action."""

    action: type[A]
    apply: Callable[[Environment, Address, A], None]
    """Changes the state for a sender. If it raises Invalid or Unavailable, the changes are undone,
    but the fee is not returned. The receipt contains the code."""
    check: RuleCheck[A] = _nothing_to_check
    """Called before the transaction enters the mempool. Raises Invalid if the action would
    certainly fail, and Unavailable if it is only too early."""
    spends: Callable[[Situation, Address, A], int] = _spends_nothing
    """Most units that the action takes from the sender's account, without the fee."""
    stores: Callable[[Params, A], int] = stores_nothing
    """Bytes that the action adds to the state. The minimum fee includes a price for them."""
    weight: Callable[[A], int] = _weighs_nothing
    """The most work that the action can cause, also if it fails: as many bytes as plain transfers
    with the same work would have. Block limit and fee count them like bytes of the transaction."""
    is_free: Callable[[Situation, Address, A], bool] | None = None
    """Whether the action needs no fee, because the chain itself needs it. Raises Invalid if the
    action would have no effect. Such a transaction may not be in a block, because nobody pays for
    its space."""
    priority: int = 1
    """How many times its fee counts when transactions compete for space in a block. More than 1
    for work that is lost if it is included too late."""
    began: Callable[[State, A], int | None] | None = None
    """For an action that continues something, such as a task: the version of the chapter under
    which this began, or None if it does not exist. The rule of that version then decides, except
    for `stores`, `weight`, `preloads` and `priority`."""
    preloads: Callable[[A], Sequence[Preload]] = _preloads_nothing
    """Work that transactions share. Each pays the fee for its weight, but a block counts equal
    ones once."""
    members: NeededMembers[A] | None = None
    """Checked before all else, while the chain follows a chapter with `Chapter.admits`."""
    is_lasting: bool = False
    """Whether a node that drops old blocks keeps those with this action."""
    is_prepaid: bool = False
    """Whether it is free because an earlier fee has paid for its weight. It then competes by that
    price, and takes none of the places that mempool and blocks keep for free transactions."""
    senders: tuple[SenderKind, ...] = ()
    """Who may send it on a private network. Without any, `membership.roles.SENDERS` decides."""

    def paid_bytes(self, params: Params, action: A) -> int:
        """What the fee pays for, besides the bytes of the transaction."""
        shared = weigh_preloads(self.preloads(action))
        return self.weight(action) + self.stores(params, action) + shared


@dataclass(frozen=True, slots=True, eq=False)
class Guard[A: Action]:
    """A condition that a chapter sets for the action of another chapter."""

    action: type[A]
    check: Callable[[State, Address, A], None]
    """Raises Invalid if the sender may not take the action."""

    def around(self, rule: Rule[A]) -> Rule[A]:
        """The rule with this condition before its own ones, in the mempool and in a block."""

        def check(here: Situation, sender: Address, action: A) -> None:
            self.check(here.state, sender, action)
            rule.check(here, sender, action)

        def apply(env: Environment, sender: Address, action: A) -> None:
            self.check(env.state, sender, action)
            rule.apply(env, sender, action)

        return replace(rule, check=check, apply=apply)


def on_state[A: Action](check: Callable[[State, Address, A], object]) -> RuleCheck[A]:
    """A check that needs only the state, as a rule takes it."""
    return lambda here, sender, action: check(here.state, sender, action)


def on_chain[A: Action](check: Callable[[State, Hash, Address, A], object]) -> RuleCheck[A]:
    """As `on_state`, for a check that also needs the chain id."""
    return lambda here, sender, action: check(here.state, here.chain_id, sender, action)


def in_next_block[A: Action](check: Callable[[State, Address, A, int], object]) -> RuleCheck[A]:
    """As `on_state`, for a check that also needs the height of the action's block."""
    return lambda here, sender, action: check(here.state, sender, action, here.next_height)


def free_if[A: Action](check: RuleCheck[A]) -> Callable[[Situation, Address, A], bool]:
    """`Rule.is_free` for an action that the chain needs whenever it passes `check`.

    The check must let each sender pass only once for each thing that the chain asks for.
    """

    def is_free(here: Situation, sender: Address, action: A) -> bool:
        check(here, sender, action)
        return True

    return is_free


def keep_state(_: Environment) -> None:
    """The `upgrade` of a version whose additions all have defaults."""


def _do_nothing(_: Any) -> None:
    pass


@dataclass(frozen=True, slots=True, eq=False)
class Chapter:
    """One version of the rules for one subject."""

    name: str
    version: int
    """A chain changes to a new version at the start of an epoch. Old versions stay in the code, so
    that nodes can execute old blocks again."""
    rules: tuple[Rule[Any], ...] = ()
    events: tuple[type[Event], ...] = ()
    tables: tuple[Table[Any], ...] = ()
    parameters: type | None = None
    """A dataclass of values that the chain can change without a new version. The values are in the
    state: see `activation.records.read_parameters`."""
    adjusts_genesis: bool = False
    """Whether the fields of `parameters` replace the genesis parameters of the same names. Rules
    find the result in `BlockContext.params`. An edition without parameters replaces nothing. Only
    fields in `params.ADJUSTABLE` can be replaced, and each of them by one chapter only."""
    has_defaults: bool = False
    """Whether an edition may leave out its parameters, because all of them have defaults."""
    first_records: Callable[[State], None] = _do_nothing
    """Writes all records that the rules expect, in a state without this chapter: at genesis, or in
    the first block after its adoption."""
    begin_block: Callable[[Environment], None] = _do_nothing
    """Called before the transactions of each block."""
    end_block: Callable[[Environment], None] = _do_nothing
    end_epoch: Callable[[Environment], None] = _do_nothing
    """Called in the last block of an epoch, after `end_block` of all chapters."""
    follow_block: Callable[[Environment], None] = _do_nothing
    """Called after `end_block` and `end_epoch` of all chapters, to follow what the block has
    changed in their records. It may write only records of its own."""
    queries: tuple[Query[Any, Any], ...] = ()
    """What clients can read from the state of this chapter."""
    upgrade: Callable[[Environment], None] | None = None
    """Turns a state of the previous version into one of this version, before `begin_block` of its
    first block. It must fit into one block, and cannot list records. Without it, the state stays as
    it is, unless this version has `first_records` of its own, which then run in its place."""
    schema: int = FIRST_SCHEMA
    """The newest schema version (`codec.versions`) that its actions and parameters may use."""
    guards: tuple[Guard[Any], ...] = ()
    """Conditions for the actions of other chapters, in all their versions."""
    admits: Callable[[State, Address], bool] | None = None
    """For a chapter that closes the network: whether an account is a member."""
    keepers: tuple[Keeper[Any], ...] = ()
    """Which blobs nodes keep beyond the challenge window."""
    uploaders: Callable[[State], Iterable[Uploader]] = lambda _: ()
    """Each has the upload quota of an account with a bond, and one more blob for each seat."""
    permits: Callable[[Rule[Any], State, Address, Any], None] | None = None
    """Given a rule of any chapter, the `Guard.check` that runs first."""
    at_genesis: Callable[[State, Genesis], None] = lambda _, __: None
    """Called after `first_records`, if the chain begins with this chapter."""

    def guards_of(self, rule: Rule[A]) -> list[Guard[A]]:
        """The conditions that this chapter sets for a rule."""
        guards = [guard for guard in self.guards if guard.action is rule.action]
        admits, members = self.admits, rule.members
        outermost = [Guard(rule.action, partial(self.permits, rule))] if self.permits else []
        if admits is None or members is None:
            return guards + outermost

        def check(state: State, sender: Address, action: A) -> None:
            for account, refusal in members(state, sender, action):
                if not admits(state, account):
                    raise refusal

        return [*guards, Guard(rule.action, check), *outermost]
