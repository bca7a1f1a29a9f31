"""Subscriptions to new blocks, events, receipts and learning rounds.

If a node fails, subscriptions to blocks, events and receipts continue with another one (see
`sdk.subscription`). Notices are never proven, even if the client checks other answers.
"""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

from p2p_aios.crypto.keys import address_of
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.ledger.learning.queries import RoundView
from p2p_aios.sdk.answers import hex_of
from p2p_aios.sdk.calls import Calls
from p2p_aios.sdk.subscription import Notifications, SubscriptionTopic, open_subscription
from p2p_aios.types.notices import is_about, list_events, list_receipts, make_filter, parse_subject
from p2p_aios.types.receipt import BlockOutcome, receipts_root
from p2p_aios.types.views import BlockSummary, BlockView, EventNotice, ReceiptNotice
from p2p_aios.units import Hash

if TYPE_CHECKING:
    from p2p_aios.sdk.socket import NodeSocket

NOTHING_DONE = receipts_root((), ())
"""`receipts_root` of a block without transactions and events."""


class Subscriptions:
    """One method for each topic of `subscribe`.

    The iteration can raise Unavailable: `subscriber_slow` if the program is too slow,
    `node_unreachable` and `subscription_lost` if no node answers, `subscription_gap` after more
    than a day without a node.
    """

    def __init__(self, calls: Calls, token: str | None) -> None:
        self._calls = calls
        self._token = token

    def blocks(self) -> AbstractAsyncContextManager[Notifications[BlockSummary]]:
        """Each new finalized block, exactly once."""

        async def past(_: "NodeSocket", summary: BlockSummary) -> Sequence[BlockSummary]:
            return (summary,)

        topic = SubscriptionTopic(
            {"topic": "blocks"}, BlockSummary, lambda notice: notice.header.height, past
        )
        return open_subscription(self._calls, self._token, topic)

    def events(
        self, kinds: Sequence[str] = (), subject: str | None = None
    ) -> AbstractAsyncContextManager[Notifications[EventNotice]]:
        """Events of finalized blocks, each exactly once: all, or only of these `kinds`, or about
        this address or hex id."""

        async def past(socket: "NodeSocket", summary: BlockSummary) -> Sequence[EventNotice]:
            if summary.header.receipts_root == NOTHING_DONE:
                return ()
            wanted = make_filter(self._calls.vocabulary, kinds, subject)
            view, outcome = await self._read_block(socket, summary)
            return [n for n in list_events(view.header, outcome) if wanted.passes(n.event)]

        params = {"topic": "events", "kinds": list(kinds), "subject": subject}
        topic = SubscriptionTopic(params, EventNotice, lambda notice: notice.height, past)
        return open_subscription(self._calls, self._token, topic)

    def receipts(
        self, subject: str | None = None
    ) -> AbstractAsyncContextManager[Notifications[ReceiptNotice]]:
        """Receipts, each exactly once: all, or only those about this address or hex id."""

        async def past(socket: "NodeSocket", summary: BlockSummary) -> Sequence[ReceiptNotice]:
            if summary.transactions == 0:
                return ()
            wanted = None if subject is None else parse_subject(subject)
            view, outcome = await self._read_block(socket, summary)
            senders = [address_of(each.body.sender) for each in view.transactions or ()]
            notices = list_receipts(view.header, senders, outcome)
            return [n for n in notices if wanted is None or is_about(n, wanted)]

        params = {"topic": "receipts", "subject": subject}
        topic = SubscriptionTopic(params, ReceiptNotice, lambda notice: notice.height, past)
        return open_subscription(self._calls, self._token, topic)

    def rounds(
        self, task: Hash | None = None
    ) -> AbstractAsyncContextManager[Notifications[RoundView]]:
        """A learning round each time it changes: of all tasks, or only of this one.

        Blocks do not contain these notices, so missed ones cannot be read later. If the node fails,
        this raises Unavailable(`subscription_lost`). Then call `rounds` of the client, and
        subscribe again.
        """
        params = {"topic": "rounds", "subject": hex_of(task)}
        topic = SubscriptionTopic(params, RoundView, lambda notice: notice.opened, None)
        return open_subscription(self._calls, self._token, topic)

    async def _read_block(
        self, socket: "NodeSocket", summary: BlockSummary
    ) -> tuple[BlockView, BlockOutcome]:
        extent = {"height": summary.header.height, "transactions": True, "outcome": True}
        view: BlockView = self._calls.read(BlockView, await socket.call("block.get", extent))
        if view.outcome is None or view.transactions is None or view.hash != summary.hash:
            raise Unavailable(
                "answer_malformed",
                "the node sent another block",
                Trait.ELSEWHERE,
                Trait.UNDECIDED,
            )
        return view, view.outcome
