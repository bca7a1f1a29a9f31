"""A contributor that was removed from a private network ends, but not on the word of one node."""

from pathlib import Path

import pytest
import trio

from compute.contributor.api import SiteConfig, SiteData, run_site
from compute.contributor.enrolment import settle_source
from compute.contributor.standalone.contact import NodeContact
from compute.contributor.studies.journal import StudyJournal
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.guests.readers import member_removed
from p2p_aios.types.studies import StudyId
from p2p_aios.units import ZERO_HASH
from tests.rpc.private_world import remove, serving_members
from tests.rpc.world import ALICE


async def test_a_removed_site_ends_and_erases_its_copies_of_rows(tmp_path: Path) -> None:
    (table := tmp_path / "rows.csv").write_text("age,ill\n30,0\n40,1\n")
    (journal := StudyJournal(tmp_path, StudyId(ZERO_HASH))).create()
    started = trio.Event()
    async with serving_members() as served, trio.open_nursery() as nursery:

        async def remove_later() -> None:
            await started.wait()
            assert journal.place.exists()
            await remove(served.backend, ALICE)

        nursery.start_soon(remove_later)
        config = SiteConfig(tmp_path, (served.url,), data=SiteData.of(table), kinds=())
        with pytest.raises(Invalid, match="member_removed"):
            await run_site(config, ALICE, lambda told: told.event == "registered" and started.set())
    assert not journal.place.exists()


@pytest.mark.parametrize("nodes", [2, 3])
async def test_only_a_majority_of_its_nodes_ends_it(nodes, tmp_path, autojump_clock):
    assert autojump_clock
    urls = [f"https://{number}.invalid" for number in range(nodes)]
    contact = NodeContact(await settle_source(tmp_path, urls, None, ZERO_HASH, None, None), ALICE)
    contact.is_established = True
    removed, off = member_removed(), Unavailable("node_unreachable", "it is off")
    for _ in range(3 * nodes + 1):
        await contact.leave(removed if contact.url == urls[0] else off)
    with pytest.raises(Invalid, match="member_removed"):
        await contact.leave(removed)
