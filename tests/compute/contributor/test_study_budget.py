"""Studies with an ε at sites that have a privacy budget."""

from dataclasses import replace

import pytest

from compute.contributor.agent import Policy
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.signatures import SignedOrder
from compute.contributor.studies.holdings import SiteHoldings
from compute.contributor.studies.journal import StudyJournal
from compute.contributor.studies.part import KeptAnswer, SitePart, StudyStopped
from compute.sdk.studies import order_study, submit_study
from compute.sdk.study_folder import save_study
from compute.studies.sealing import box_key, open_reason
from p2p_aios.ledger.studies.records import AGREEMENTS, STUDIES
from p2p_aios.types.studies import StopCause, StudySite, StudyStatus
from p2p_aios.units import ZERO_HASH
from tests.compute.contributor.test_study_site import (  # noqa: F401
    ALL,
    CONSENT,
    KEYS,
    SITES,
    hurry,
    sites,
)
from tests.ledger.studies.sites import request
from tests.rpc.world import ALICE
from tests.sdk.test_learning import beside


async def test_a_budget_is_charged_once_and_a_lost_answer_keeps_its_noise(sites):  # noqa: F811
    consent, schema = replace(CONSENT, epsilon_max=1.2), {"x": [1, 2], "y": [1, 2]}
    order = order_study("train-private", "x < 3", label="x", epsilon=1, schema=schema, rounds=1)
    await sites.stop(1)
    await sites.start(0, consent=consent)
    async with beside(sites.rig.solo.run):
        id = await submit_study(sites.client, ALICE, order, SITES)
    await sites.rig.until(lambda: sites.read(AGREEMENTS, id).joins[0])
    assert sites.cost() == 0
    await sites.start(1)
    await sites.halt(id, 2)
    assert sites.cost() == order.needs.privacy.cost

    journals = [StudyJournal(folder, id) for folder in sites.folders]
    sent = [[own.read(f"answer-{n}", KeptAnswer).message for own in journals] for n in range(3)]
    (journals[0].place / "answer-2").unlink()
    policy = Policy((await sites.client.status()).chain_id, 0, (), consent, ALL)
    origin, record = DataOrigin(sites.files[0], TableUse(), ""), sites.read(STUDIES, id)
    site = SiteHoldings(KEYS[0], policy, [origin], sites.folders[0])
    agreement = sites.read(AGREEMENTS, id)
    part = SitePart(site, SignedOrder(id, ALICE.address, agreement.spec))
    part.review(record, agreement)
    for messages in sent[:2]:
        part.absorb(messages)
    assert part.answer(is_trial=False).message == sent[2][0]

    await sites.start(0, consent=consent)
    assert await sites.ending(id) is StudyStatus.DONE
    saved = await save_study(sites.client, id, ALICE, sites.rig.folder / "model")
    assert saved.result.facts["epsilon"] == 1
    assert journals[0].kept_file("comparison.json").exists()
    assert not list(site.memory.folder.glob("*"))
    async with beside(sites.rig.solo.run):
        id = await submit_study(sites.client, ALICE, order, SITES)
    assert (await sites.ending(id))[:2] == (StopCause.DECLINED, "privacy_budget_spent")
    assert sites.cost() == order.needs.privacy.cost


def test_a_site_declines_noise_for_fewer_colluders_than_it_demands(tmp_path):
    (path := tmp_path / "site.csv").write_text("x,y\n1,2\n")
    order = order_study("train-private", label="x", epsilon=1, schema={"x": [1, 2], "y": [1]})
    named = (*SITES, StudySite(ALICE.address, "third"))
    spec = replace(request(), sites=named, kind=order.kind, settings=order.settings, cohort="")
    policy = Policy(ZERO_HASH, 0, (), replace(CONSENT, colluders=2), ALL)
    site = SiteHoldings(KEYS[0], policy, [DataOrigin(path, TableUse(), "")], tmp_path)
    spec = replace(spec, result_key=box_key(ZERO_HASH))
    part = SitePart(site, SignedOrder(ZERO_HASH, ALICE.address, spec))
    with pytest.raises(StudyStopped):
        part.agree(0)
    assert open_reason(part.stop.reason, ZERO_HASH)[0] == "colluders_too_few"
