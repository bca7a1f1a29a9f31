"""The explorer finds a job that a node pays by the id that `job.run` has given."""

import pytest

from tests.explorer.test_dao_pages import see
from tests.explorer.visiting import browsing, needs_chromium, visit
from tests.jobs.conftest import net as net
from tests.jobs.conftest import node as node
from tests.jobs.conftest import worker as worker
from tests.jobs.test_job_commands import histories as histories

pytestmark = [pytest.mark.slow, needs_chromium, pytest.mark.usefixtures("worker")]


async def test_the_explorer_finds_the_id_of_job_run(net, node, tmp_path):
    done, failed = node.start(rows=["a fourth"]), node.start(rows=["a fifth"], max_cost="1")
    node.end(done)
    async with browsing(tmp_path) as browser:
        await browser.send("Page.navigate", url=net.plan.nodes[0].url)
        await browser.until("document.querySelector('.live.on')")
        for page, text in (
            (f"search/batch_{done}", "Parts paid"),
            (f"search/{failed}", "ordered nothing"),
            (f"batch/{done}", "Parts paid"),
        ):
            await visit(browser, page)
            await see(browser, text)
        assert browser.complaints == []
