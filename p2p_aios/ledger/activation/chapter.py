"""How a chain changes its own rules: validators adopt an edition of a chapter.

An edition is a version of a chapter, with values for its parameters. It becomes active in the first
block of an epoch, at least two epochs after its adoption. So operators have time to install a
program that contains it. Until then, blocks cannot include its actions, and nodes with and without
the new code agree. The vote does not depend on whether a node contains the edition, so that all
nodes get the same result.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import QUERIES
from p2p_aios.ledger.activation.records import ACTIVE, NOTICE_EPOCHS, VOTES
from p2p_aios.ledger.chapter import Chapter, Rule, Situation
from p2p_aios.ledger.environment import Environment, epoch_of
from p2p_aios.ledger.registry.records import CHAIN, COMMITTEES, epoch_key
from p2p_aios.ledger.state import State
from p2p_aios.params import Params
from p2p_aios.types.activation import (
    CHAPTERS_MAX,
    AdoptChapter,
    ChapterActivated,
    ChapterAdopted,
    ChapterDropped,
    ChapterSupported,
    DatedEdition,
    Edition,
)
from p2p_aios.types.committee import Committee, is_quorum
from p2p_aios.units import Address


def _committee(state: State, params: Params) -> Committee:
    epoch = epoch_of(state.require(CHAIN).height, params)
    return state.require(COMMITTEES, epoch_key(epoch))


def check_vote(here: Situation, sender: Address, vote: AdoptChapter) -> None:
    """Raises Invalid: `not_in_committee`, `activation_too_soon`, `already_active`,
    `version_passed`, `already_supported`, `too_many_chapters`."""
    committee = _committee(here.state, here.params)
    if all(member.address != sender for member in committee.members):
        raise Invalid("not_in_committee", "only members of the current committee can vote")
    if vote.epoch < committee.epoch + NOTICE_EPOCHS:
        raise Invalid(
            "activation_too_soon",
            f"choose epoch {committee.epoch + NOTICE_EPOCHS} or a later one, so that operators "
            "have time to prepare",
        )
    active = here.state.require(ACTIVE)
    # A vote for the active edition cancels an adopted change that is not active yet.
    is_changing = any(each.edition.chapter == vote.edition.chapter for each in active.coming)
    if vote in active.coming or (vote.edition in active.editions and not is_changing):
        raise Invalid("already_active", "this edition is already active or adopted")
    if any(
        each.chapter == vote.edition.chapter and each.version > vote.edition.version
        for each in active.editions
    ):
        raise Invalid(
            "version_passed",
            "the chain already uses a later version of this chapter, and cannot go back",
        )
    if here.state.get(VOTES, sender) == vote:
        raise Invalid("already_supported", "the sender has already voted for this")
    names = {each.chapter for each in active.editions}
    names |= {each.edition.chapter for each in active.coming}
    if vote.edition.chapter not in names and len(names) >= CHAPTERS_MAX:
        raise Invalid("too_many_chapters", f"a chain can have at most {CHAPTERS_MAX} chapters")


def vote_for_chapter(env: Environment, sender: Address, vote: AdoptChapter) -> None:
    """Count the sender's vote. More than 2/3 of the committee's weight adopt the edition.

    Raises Invalid as `check_vote`.
    """
    state = env.state
    check_vote(Situation(state, env.context.params, env.context.chain_id), sender, vote)
    state.put(VOTES, sender, vote)
    env.events.append(ChapterSupported(sender, vote.edition, vote.epoch))
    members = _committee(state, env.context.params).members
    agreeing = [member for member in members if state.get(VOTES, member.address) == vote]
    if not is_quorum(sum(m.weight for m in agreeing), sum(m.weight for m in members)):
        return
    for member in agreeing:
        state.put(VOTES, member.address, None)
    active = state.require(ACTIVE)
    others = [each for each in active.coming if each.edition.chapter != vote.edition.chapter]
    coming = tuple(sorted((*others, vote), key=lambda each: each.edition.chapter))
    state.put(ACTIVE, b"", replace(active, coming=coming))
    env.events.append(ChapterAdopted(vote.edition, vote.epoch))


def activate_due(
    env: Environment, complete: Callable[[Edition, Edition | None], Edition | None]
) -> list[tuple[Edition | None, Edition]]:
    """In the first block of an epoch, activate the editions that were adopted for it.

    Returns the previous and the new edition of each chapter that has changed.

    complete: gives an adopted edition its final parameters, after the previous edition. None if its
    chapter refuses them: then the edition is dropped. Every node that contains the chapter gets the
    same answer.
    """
    active = env.state.require(ACTIVE)
    due = [vote.edition for vote in active.coming if vote.epoch <= env.context.epoch]
    if not due:
        return []
    followed = {dated.edition.chapter: dated for dated in active.active}
    previous = {edition.chapter: edition for edition in active.editions}
    changes = []
    for adopted in due:
        before = previous.get(adopted.chapter)
        edition = complete(adopted, before)
        if edition is None:
            env.events.append(ChapterDropped(adopted))
            continue
        followed[edition.chapter] = DatedEdition(edition, env.context.epoch)
        changes.append((before, edition))
        env.events.append(ChapterActivated(edition))
    coming = tuple(vote for vote in active.coming if vote.epoch > env.context.epoch)
    ordered = tuple(followed[name] for name in sorted(followed))
    env.state.put(ACTIVE, b"", replace(active, active=ordered, coming=coming))
    return changes


def _is_free(here: Situation, sender: Address, vote: AdoptChapter) -> bool:
    """The first vote is free, because validator keys may hold no coins. So is a vote after one that
    is too late to count. Changing a vote that can still count costs a fee."""
    check_vote(here, sender, vote)
    former = here.state.get(VOTES, sender)
    earliest = _committee(here.state, here.params).epoch + NOTICE_EPOCHS
    return former is None or former.epoch < earliest


ACTIVATION: Final = Chapter(
    "activation",
    version=1,
    rules=(Rule(AdoptChapter, vote_for_chapter, check=check_vote, is_free=_is_free),),
    events=(ChapterSupported, ChapterAdopted, ChapterActivated, ChapterDropped),
    tables=(ACTIVE, VOTES),
    queries=QUERIES,
)
