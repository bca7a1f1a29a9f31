"""The part of the story in which sites approve a task, and studies end in each way.

The chain can read no message of a study, so these are made up. `studied` has real ones.
"""

from dataclasses import replace

from p2p_aios.ledger.learning.models import get_model
from p2p_aios.ledger.studies.records import STUDIES
from p2p_aios.types.learning import DecideTask, SeatRefusal
from p2p_aios.types.sites import DescribeSite, OfferedTable, ReportPresence
from p2p_aios.types.studies import CancelStudy, StudyEnded, StudyStatus
from p2p_aios.units import ZERO_HASH
from tests.ledger.studies import sites
from tests.releases.freezing.learning import ALICE
from tests.releases.freezing.models import MEMBERS, plan
from tests.releases.freezing.rounds import play_to_the_end
from tests.releases.freezing.stage import Stage

SITES = MEMBERS[:3]


async def approve_task(stage: Stage) -> None:
    """It waits for all three sites, and goes on without the one that rejects it."""
    description = DescribeSite((OfferedTable("loans", ("income", "approved")),), True)
    await stage.do(*((site, description) for site in SITES))
    await stage.do((SITES[0], ReportPresence()))
    spec, rows = plan(stage, "approved", name="approved")
    task = await stage.submit(ALICE, replace(spec, updates_min=2, purpose="A test", table="loans"))
    await stage.wait(4)
    refusals = (None, None, SeatRefusal("rejected", "not with our rows", is_final=True))
    await stage.do(*zip(SITES, (DecideTask(task, refusal) for refusal in refusals), strict=True))
    await play_to_the_end(stage, task, rows)
    await stage.do((SITES[2], DescribeSite((), False)))


async def run_studies(stage: Stage, model: int) -> None:
    """model: its weights stand in for those that a study has trained."""
    offer = replace(sites.OFFER, submitters=(ALICE.address,))
    await stage.do(*((site, offer) for site in SITES))
    await _publish(stage, await _begin(stage), model)
    await stage.do((SITES[0], sites.stop(await _begin(stage))), fee=0)
    answer = _answer(stage, await _begin(stage), SITES[0])
    await stage.do((SITES[0], answer), (SITES[1], replace(answer, commitment=ZERO_HASH)), fee=0)
    await stage.do((ALICE, CancelStudy(await _begin(stage))))
    late = await _begin(stage, blocks=2)
    await stage.until(lambda: stage.seen(StudyEnded)[-1].study == late)
    endings = [status for status in StudyStatus if not status.is_open]
    assert [ended.status for ended in stage.seen(StudyEnded)] == endings


async def _begin(stage: Stage, **changes) -> bytes:
    id = await stage.submit(ALICE, sites.request(SITES, **changes))
    await stage.do(*((site, sites.join(id)) for site in SITES), fee=0)
    return id


def _answer(stage: Stage, id: bytes, site):
    return replace(sites.answer(id, 0, site), message=stage.blobs.put(id + site.address))


async def _publish(stage: Stage, id: bytes, model: int) -> None:
    record, action = stage.ask(get_model, model), sites.publishing(id)
    trained = {"model": record.model, "weights": record.best, "features": record.features}
    statement = replace(action.statement, **trained)
    await stage.do(*((site, _answer(stage, id, site)) for site in SITES), fee=0)
    study = stage.state.require(STUDIES, id)
    result = {"message": stage.blobs.put(b"result"), "statement": statement.commitment}
    for site in SITES:
        signed = sites.sign(stage.chain.chain_id, study, site)
        await stage.do((site, replace(signed, **result)), fee=0)
    await stage.do((ALICE, replace(action, statement=statement)))
