"""Votes of a validator for chapters: for one, for privacy, or for all that the chain lacks.

The chain keeps one vote for each validator. So all vote for the chapters in the same order, and
each goes on to the next one when the chain has adopted the last.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Annotated, Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Outdated, Trait, Unavailable
from p2p_aios.ledger.activation.chapter import ACTIVATION
from p2p_aios.ledger.activation.queries import ChaptersView, ChapterVote, list_chapters
from p2p_aios.ledger.chapters import CHAPTERS, FIRST_EDITIONS, RULEBOOK
from p2p_aios.ledger.membership.chapter import MEMBERSHIP
from p2p_aios.ledger.query import NoParameters
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.types.activation import CHAPTERS_MAX, AdoptChapter, DatedEdition, Edition
from p2p_aios.types.membership import MembershipParameters
from p2p_aios.types.views import Natural
from p2p_aios.types.vote import SEATS_MAX
from p2p_aios.units import Address, Amount, Epoch

POLL_S: Final = 0.5
ATTEMPTS_MAX: Final = 6
"""A vote can get lost because the node of the validator uses the same nonce."""
RESEND_S: Final = 5
SILENCE_S_MAX: Final = 120
"""So long may the node be away, for example because it restarts."""
VOTING_MS: Final = 86_400_000
"""Time that the other validators get by default to join a vote for privacy."""


class ChapterState(IntEnum):
    ACTIVE = 0
    """The chain follows it."""
    COMING = 1
    """Adopted: the chain will follow it."""
    PROPOSED = 2
    """Some validators voted for it."""
    EXPIRED = 3
    """Some validators voted for it, but now it is too late to adopt it for their epoch."""


@dataclass(frozen=True, slots=True)
class ChapterRow:
    """One line of `aios chapter list`."""

    edition: Edition
    state: ChapterState
    epoch: Epoch
    """The first one that follows it."""
    votes: Natural | None
    """Number of validators that voted for it, until it is adopted."""
    is_known: bool
    """Whether this program has its rules."""


ChapterRows = Annotated[tuple[ChapterRow, ...], Size(0, 2 * CHAPTERS_MAX + SEATS_MAX)]


async def vote_for_newest(
    client: Client,
    key: KeyPair,
    epoch: Epoch,
    tell: Callable[[str], None],
    *,
    waits: bool = True,
) -> list[Edition]:
    """Vote until the chain has adopted all newer chapters. It can be repeated. Returns them.

    waits: if not, return as soon as a vote of `key` waits for those of others.
    Raises Invalid: `node_outdated`, `activation_too_soon`, and as `Client.send_and_wait`.
    """
    newest = {chapter.name: Edition(chapter.name, chapter.version) for chapter in CHAPTERS}
    editions = missing_editions(await read_chapters(client), list(newest.values()))
    status = await client.status()
    known = {edition.chapter: edition.version for edition in status.chapters}
    if any(known.get(edition.chapter, 0) < edition.version for edition in editions):
        raise Invalid(
            "node_outdated",
            f"the node runs AIOS {status.version}, which lacks the new rules; upgrade it first",
        )
    for edition in editions:
        if not await _vote(client, key, DatedEdition(edition, epoch), tell, waits):
            break
    return editions


async def _vote(
    client: Client, key: KeyPair, wanted: DatedEdition, tell: Callable[[str], None], waits: bool
) -> bool:
    """Returns whether the chain has adopted it.

    It watches the chain, not the transaction: a free vote that comes after the deciding one is
    dropped without an answer. Only the last attempt waits for one, to tell what is wrong.
    """
    called = f"{wanted.edition.chapter} {wanted.edition.version}"
    attempts, told, due_s = 0, 0, trio.current_time()
    while adopted_for(chapters := await _read_patiently(client), wanted.edition) is None:
        if wanted.epoch < chapters.epoch_min:
            raise Invalid(
                "activation_too_soon",
                f"it is too late to adopt {called} for epoch {wanted.epoch}; agree with the other "
                f"validators on one after {chapters.epoch_min}. What is adopted already stays",
            )
        vote = AdoptChapter(with_coming_parameters(chapters, wanted.edition), wanted.epoch)
        if ChapterVote(key.address, vote.edition, vote.epoch) not in chapters.votes:
            fee = Amount(0) if is_free_vote(chapters, key.address) else None
            if trio.current_time() < due_s:
                await trio.sleep(POLL_S)
            elif (attempts := attempts + 1) >= ATTEMPTS_MAX:
                await client.send_and_wait(key, vote, fee=fee)
            else:
                due_s = trio.current_time() + POLL_S
                with suppress(Invalid):  # also if the others have just adopted it
                    await client.send(key, vote, fee=fee)
                    due_s += RESEND_S
            continue
        votes = sum((v.edition, v.epoch) == (vote.edition, vote.epoch) for v in chapters.votes)
        if votes != told:
            tell(f"{called} from epoch {wanted.epoch} needs more votes: it has {(told := votes)}")
        if not waits:
            return False
        await trio.sleep(POLL_S)
    return True


async def _read_patiently(client: Client) -> ChaptersView:
    gives_up_s = trio.current_time() + SILENCE_S_MAX
    while True:
        try:
            return await read_chapters(client)
        except Unavailable as error:
            if Trait.AGAIN not in error.traits or trio.current_time() > gives_up_s:
                raise
        await trio.sleep(POLL_S)


async def read_chapters(client: Client) -> ChaptersView:
    return await client.read(list_chapters, NoParameters())


def missing_editions(chapters: ChaptersView, offered: Sequence[Edition]) -> list[Edition]:
    """Later versions of the chain's chapters, and chapters with which every new chain begins.

    So no upgrade closes a network, or starts the oracle.
    """
    reached = dict.fromkeys((edition.chapter for edition in FIRST_EDITIONS), 0)
    reached |= {ACTIVATION.name: ACTIVATION.version} | active_versions(chapters)
    return [
        edition
        for edition in offered
        if edition.version > reached.get(edition.chapter, edition.version)
    ]


def active_versions(chapters: ChaptersView) -> dict[str, int]:
    return {dated.edition.chapter: dated.edition.version for dated in chapters.active}


def adopted_for(chapters: ChaptersView, edition: Edition) -> Epoch | None:
    """The first epoch of this version, if it is adopted."""
    for dated in (*chapters.active, *chapters.coming):
        if (dated.edition.chapter, dated.edition.version) == (edition.chapter, edition.version):
            return dated.epoch
    return None


def with_coming_parameters(chapters: ChaptersView, edition: Edition) -> Edition:
    """A vote replaces what was adopted for its chapter, so it takes over those parameters."""
    coming = {dated.edition.chapter: dated.edition.parameters for dated in chapters.coming}
    return replace(edition, parameters=coming.get(edition.chapter, edition.parameters))


def is_free_vote(chapters: ChaptersView, validator: Address) -> bool:
    """Whether the chain waives the fee: the vote replaces none that can still count."""
    former = (vote for vote in chapters.votes if vote.validator == validator)
    return all(vote.epoch < chapters.epoch_min for vote in former)


def choose_epoch(chapters: ChaptersView, edition: Edition, wanted: int | None) -> Epoch:
    """The wanted epoch, else the earliest possible.

    Raises Invalid(`epoch_ambiguous`) if no epoch is wanted, and there are votes for a later one:
    votes for different epochs do not add up.
    """
    if wanted is not None:
        return Epoch(wanted)
    earliest = chapters.epoch_min
    votes = [vote for vote in chapters.votes if vote.edition == edition]
    named = {vote.epoch for vote in votes if vote.epoch >= earliest}
    if named and earliest not in named:
        raise Invalid(
            "epoch_ambiguous",
            f"there are votes for this from epoch {min(named)} on, and the earliest possible epoch "
            f"is {earliest}. Only votes for the same epoch add up: choose one with --epoch",
        )
    return earliest


def find_objection(edition: Edition, chapters: ChaptersView, params: Params) -> str | None:
    """Why the vote may be a mistake."""
    called = f"version {edition.version} of the chapter {edition.chapter!r}"
    if not is_known(edition):
        return (
            f"this program does not know {called}. A node that does not know it stops when the "
            "chain begins to follow it: install a version of AIOS that does"
        )
    active = {dated.edition.chapter: dated.edition for dated in chapters.active}
    if RULEBOOK.complete(edition, active.get(edition.chapter), params) is None:
        return f"{called} refuses these parameters. The chain will never follow it with them"
    return None


def is_known(edition: Edition) -> bool:
    try:
        RULEBOOK.chapter(edition)
    except Outdated:
        return False
    return True


def choose_private_vote(
    chapters: ChaptersView, params: Params, one_invites: bool, epoch: int | None = None
) -> AdoptChapter:
    """Only equal votes add up, so join that of most others. Raises Invalid(`founders_disagree`)."""
    active = next(
        it.edition for it in chapters.active if it.edition.chapter == MEMBERSHIP.name
    ).parameters
    terms = schema.decode(MembershipParameters, active) if active else MembershipParameters()
    wanted, other = (
        Edition(
            MEMBERSHIP.name, 2, schema.encode(replace(terms, is_private=True, one_invites=choice))
        )
        for choice in (one_invites, not one_invites)
    )
    if epoch is not None:
        return AdoptChapter(wanted, Epoch(epoch))
    votes = [(it.edition, it.epoch) for it in chapters.coming if it.edition in (wanted, other)]
    votes = votes or [(v.edition, v.epoch) for v in chapters.votes if v.epoch >= chapters.epoch_min]
    epochs = Counter(first for edition, first in votes if edition == wanted)
    if not epochs and other in dict(votes):
        why = f"there are votes {'without' if one_invites else 'with'} --one-invites"
        raise Invalid("founders_disagree", f"{why}; vote likewise, or begin anew with --epoch")
    later = Epoch(chapters.epoch_min + VOTING_MS // epoch_ms(params))
    return AdoptChapter(wanted, max(sorted(epochs), key=epochs.__getitem__, default=later))


def count_votes(chapters: ChaptersView, vote: AdoptChapter) -> tuple[str, list[ChapterVote]]:
    if any(AdoptChapter(it.edition, it.epoch) == vote for it in chapters.coming + chapters.active):
        return "adopted", []
    return "proposed", [it for it in chapters.votes if AdoptChapter(it.edition, it.epoch) == vote]


def epoch_ms(params: Params) -> int:
    return max(1, params.epoch_blocks * params.block_interval_ms)


def list_rows(chapters: ChaptersView) -> Iterator[ChapterRow]:
    """What the chain follows, then what is coming, then what has votes."""
    for dated in chapters.active:
        yield _row(dated, ChapterState.ACTIVE)
    for dated in chapters.coming:
        yield _row(dated, ChapterState.COMING)
    votes = Counter(DatedEdition(vote.edition, vote.epoch) for vote in chapters.votes)
    for dated in sorted(votes, key=lambda each: (each.edition.chapter, each.epoch)):
        is_open = dated.epoch >= chapters.epoch_min
        state = ChapterState.PROPOSED if is_open else ChapterState.EXPIRED
        yield _row(dated, state, votes[dated])


def _row(dated: DatedEdition, state: ChapterState, votes: int | None = None) -> ChapterRow:
    return ChapterRow(dated.edition, state, dated.epoch, votes, is_known(dated.edition))
