"""`aios network make-private`: a vote for the edition of `membership` that closes both ports."""

from collections import Counter
from dataclasses import replace
from typing import Annotated, Final

import typer

from p2p_aios.cli.network.members import read_closed
from p2p_aios.cli.shell.arguments import is_confirmed
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask
from p2p_aios.cli.shell.signing import Signing, send
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.queries import ChaptersView, ChapterVote
from p2p_aios.ledger.membership.records import NAME
from p2p_aios.params import Params
from p2p_aios.system.terminal import warn
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.membership import MembershipParameters
from p2p_aios.units import Epoch

VOTING_MS: Final = 86_400_000


@spread
def make_private(
    signing: Signing,
    epoch: Annotated[
        int | None,
        typer.Option(
            metavar="E",
            min=0,
            max=2**63,
            help="First private epoch. Default: that of the open vote, or else in a day.",
        ),
    ] = None,
    one_invites: Annotated[
        bool, typer.Option("--one-invites", help="Let one validator invite all but validators.")
    ] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask.")] = False,
) -> None:
    """Vote that only members may read this closed network, with the key of a validator.

    It takes more than 2/3 of the weight, and cannot be undone. Repeat it to see the votes.

    \b
    aios network make-private --key mynode/validator.pem
    """
    from p2p_aios.sdk.adoption import is_free_vote, read_chapters

    key, view = signing.unlock(), read_closed()
    if view.is_private:
        return emit_fields({"state": "private"})
    if not any(it.chapter == NAME and it.version > 1 for it in ask(lambda c: c.status()).chapters):
        raise Invalid("node_outdated", "this node cannot be private; upgrade all nodes first")
    chapters, params = ask(read_chapters), ask(lambda client: client.params())
    vote = choose_vote(chapters, params, one_invites, epoch)
    state, voters = _count(chapters, vote)
    if state != "adopted" and all(voter.validator != key.address for voter in voters):
        minutes = (vote.epoch - chapters.epoch_min + 2) * _epoch_ms(params) // 60_000
        warn(
            f"From epoch {vote.epoch} on, in about {minutes:,} minutes, only members (now "
            f"{len(view.members)}), their nodes and the owners of validators can read or send.",
            "This cuts off researchers who were never admitted, nodes that no member has claimed, "
            "and programs of AIOS 0.12.0 or older. Admit and upgrade them first.",
            "It recalls nothing: whoever has copied blocks, models or rows keeps them.",
        )
        if not yes and not is_confirmed():
            raise Invalid("privacy_unconfirmed", "nothing was sent; --yes agrees to this")
        is_free = signing.fee is None and is_free_vote(chapters, key.address)
        send(replace(signing, fee=0) if is_free else signing, vote)
        state, voters = _count(ask(read_chapters), vote)
    return emit_fields({"state": state, "epoch": vote.epoch, "open_votes": len(voters)})


def choose_vote(
    chapters: ChaptersView, params: Params, one_invites: bool, epoch: int | None = None
) -> AdoptChapter:
    """Only equal votes add up, so join that of most others. Raises Invalid(`founders_disagree`)."""
    active = next(it.edition for it in chapters.active if it.edition.chapter == NAME).parameters
    terms = schema.decode(MembershipParameters, active) if active else MembershipParameters()
    wanted, other = (
        Edition(NAME, 2, schema.encode(replace(terms, is_private=True, one_invites=choice)))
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
    later = Epoch(chapters.epoch_min + VOTING_MS // _epoch_ms(params))
    return AdoptChapter(wanted, max(sorted(epochs), key=epochs.__getitem__, default=later))


def _count(chapters: ChaptersView, vote: AdoptChapter) -> tuple[str, list[ChapterVote]]:
    if any(AdoptChapter(it.edition, it.epoch) == vote for it in chapters.coming + chapters.active):
        return "adopted", []
    return "proposed", [it for it in chapters.votes if AdoptChapter(it.edition, it.epoch) == vote]


def _epoch_ms(params: Params) -> int:
    return max(1, params.epoch_blocks * params.block_interval_ms)
