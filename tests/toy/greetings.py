"""A chapter that AIOS does not have: whoever posts a greeting is greeted back by a validator.

Nothing in `p2p_aios` knows it. docs/developers/extending.md walks through this file.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Annotated, Final

from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import read_parameters
from p2p_aios.ledger.blobs import Keeper, KeptBlobs, Uploader, cids_in
from p2p_aios.ledger.chapter import Chapter, Rule, Situation
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.membership.guards import only_members
from p2p_aios.ledger.money.accounts import credit, debit
from p2p_aios.ledger.query import query
from p2p_aios.ledger.registry.records import VALIDATORS
from p2p_aios.ledger.state import State
from p2p_aios.ledger.table import table
from p2p_aios.params import Params
from p2p_aios.types.action import Action
from p2p_aios.types.event import Event, Payment
from p2p_aios.units import Address, Amount, Cid

NAME: Final = "greetings"
OPEN_MAX: Final = 64
Words = Annotated[str, Size(1, 64)]


@dataclass(frozen=True, slots=True)
class GreetingParameters:
    deposit: Amount
    """Locked until a validator has answered."""


@dataclass(frozen=True, slots=True)
class Greet(Action, tag=1000):
    """Post a greeting. The deposit comes back with the answer."""

    words: Words
    picture: Cid | None = None


@dataclass(frozen=True, slots=True)
class AnswerGreeting(Action, tag=1001):
    """A validator greets back."""

    guest: Address


@dataclass(frozen=True, slots=True)
class Greeted(Event, tag=1000):
    sender: Address
    words: Words
    deposit: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.sender, -self.deposit),)


@dataclass(frozen=True, slots=True)
class GreetingAnswered(Event, tag=1001):
    guest: Address
    host: Address
    deposit: Amount

    def payments(self) -> Iterable[Payment]:
        return ((self.guest, self.deposit),)


@dataclass(frozen=True, slots=True)
class Greeting:
    guest: Address
    words: Words
    deposit: Amount
    host: Address | None
    """The validator that answered."""
    picture: Cid | None = None
    number: int = 1
    """How often the guest has greeted."""


@dataclass(frozen=True, slots=True)
class OpenGreetings:
    guests: Annotated[tuple[Address, ...], Size(0, OPEN_MAX)]
    """Those who wait for an answer, in the order they came."""


GREETINGS: Final = table(b"\xf0", Greeting, holds=lambda greeting: greeting.deposit)
"""By address of the guest."""
OPEN: Final = table(b"\xf1", OpenGreetings)


def deposit_of(state: State) -> Amount:
    return read_parameters(state, NAME, GreetingParameters).deposit


def check_greeting(here: Situation, sender: Address, _: Greet) -> None:
    guests = here.state.require(OPEN).guests
    if sender in guests or len(guests) == OPEN_MAX:
        raise Invalid("greeting_early", "wait until your last greeting, or others', are answered")


def greet(env: Environment, sender: Address, action: Greet) -> None:
    state, deposit = env.state, deposit_of(env.state)
    check_greeting(Situation(state, env.context.params, env.context.chain_id), sender, action)
    debit(state, sender, deposit)
    number = last.number + 1 if (last := state.get(GREETINGS, sender)) else 1
    greeting = Greeting(sender, action.words, deposit, None, action.picture, number)
    state.put(GREETINGS, sender, greeting)
    state.put(OPEN, b"", OpenGreetings((*state.require(OPEN).guests, sender)))
    env.events.append(Greeted(sender, action.words, deposit))


def check_answer(here: Situation, sender: Address, action: AnswerGreeting) -> None:
    if here.state.get(VALIDATORS, sender) is None:
        raise Invalid("not_a_validator", "only validators answer")
    if action.guest not in here.state.require(OPEN).guests:
        raise Invalid("greeting_answered", "nobody waits for this answer")


def answer(env: Environment, sender: Address, action: AnswerGreeting) -> None:
    state = env.state
    check_answer(Situation(state, env.context.params, env.context.chain_id), sender, action)
    greeting = state.require(GREETINGS, action.guest)
    credit(state, greeting.guest, greeting.deposit)
    state.put(GREETINGS, greeting.guest, replace(greeting, deposit=Amount(0), host=sender))
    waiting = tuple(each for each in state.require(OPEN).guests if each != action.guest)
    state.put(OPEN, b"", OpenGreetings(waiting))
    env.events.append(GreetingAnswered(action.guest, sender, greeting.deposit))


def answers_for_free(here: Situation, sender: Address, action: AnswerGreeting) -> bool:
    check_answer(here, sender, action)
    return True


@dataclass(frozen=True, slots=True)
class GetGreeting:
    guest: Address


@dataclass(frozen=True, slots=True)
class GreetingView:
    words: Words
    host: Address | None
    """The validator that answered; null until then."""


def no_greeting(_: GetGreeting) -> Invalid:
    return Invalid("unknown_greeting", "no greeting of this account")


@query("greeting.get", GetGreeting, GreetingView, absent=no_greeting)
def get_greeting(state: State, _: Params, asked: GetGreeting) -> GreetingView | None:
    """What an account posted, and who answered."""
    found = state.get(GREETINGS, asked.guest)
    return None if found is None else GreetingView(found.words, found.host)


def waiting_guests(state: State) -> tuple[Address, ...]:
    return state.require(OPEN).guests


def greeting_blobs(_: State, greeting: Greeting, __: int) -> KeptBlobs:
    """The record is never finished, because the guest may greet again."""
    return KeptBlobs(set(cids_in(greeting)), steps=greeting.number, is_finished=False)


def list_uploaders(state: State) -> Iterable[Uploader]:
    return ((guest, (GREETINGS.prefix, guest)) for guest in waiting_guests(state))


TOY: Final = Chapter(
    NAME,
    version=1,
    rules=(
        Rule(
            Greet,
            greet,
            check=check_greeting,
            spends=lambda here, _, __: deposit_of(here.state),
            members=only_members("greet"),
            is_lasting=True,
        ),
        Rule(AnswerGreeting, answer, check=check_answer, is_free=answers_for_free),
    ),
    events=(Greeted, GreetingAnswered),
    tables=(GREETINGS, OPEN),
    parameters=GreetingParameters,
    first_records=lambda state: state.put(OPEN, b"", OpenGreetings(())),
    queries=(get_greeting,),
    keepers=(Keeper(GREETINGS, greeting_blobs, waiting_guests),),
    uploaders=list_uploaders,
)
