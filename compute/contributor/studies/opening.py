"""Makes a contributor a site. One that has nothing to do with studies never loads their code."""

from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

import trio

from compute.contributor.agent import Policy
from compute.contributor.cluster_state import ClusterState
from compute.contributor.data.origin import DataOrigin
from compute.contributor.standalone.errands import NodeVisit
from compute.contributor.standalone.own_cluster import open_runner
from compute.contributor.studies.journal import list_journals
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.studies.records import SITE_OFFERS

if TYPE_CHECKING:
    from compute.contributor.studies.site import OfferedSite


@dataclass
class SiteOpening:
    key: KeyPair = field(repr=False)
    policy: Policy
    origins: tuple[DataOrigin, ...]
    folder: Path
    cluster: ClusterState | None
    offered: Callable[[], None]
    _checked: trio.Event = field(default_factory=trio.Event)

    @asynccontextmanager
    async def open(self) -> AsyncIterator[None]:
        """Raises as `SiteHoldings.check_data` and `open_runner`."""
        async with AsyncExitStack() as stack:
            if self.policy.studies.kinds:
                holdings = self._site.holdings
                stack.push_async_callback(holdings.stop)
                await holdings.in_turn(holdings.check_data)
                if self.cluster is not None:
                    runner = open_runner(self.cluster, "cpu")
                    holdings.runner = await stack.enter_async_context(runner)
            self._checked.set()
            yield

    async def attend(self, visit: NodeVisit) -> None:
        """Without consent, it withdraws an earlier offer and declines what is open."""
        await self._checked.wait()
        if self.policy.kinds and not self.policy.studies.kinds and not list_journals(self.folder):
            listed = (await visit.watch.prove(SITE_OFFERS, self.key.address)).record
            if listed is None or not (listed.offer.kinds or listed.open):
                return
        await self._site.attend(visit)

    async def close_all(self) -> None:
        await self._site.holdings.in_turn(self._site.holdings.close_all)

    @cached_property
    def _site(self) -> "OfferedSite":
        from compute.contributor.studies.holdings import SiteHoldings
        from compute.contributor.studies.site import OfferedSite

        holdings = SiteHoldings(self.key, self.policy, self.origins, self.folder)
        return OfferedSite(holdings, self.offered)
