"""A site serves only the newest versions, and a new study needs the newest rules of its chain."""

from dataclasses import replace

import pytest

from compute.sdk.studies import _draft, follow_study, order_study, submit_study
from compute.studies.sealing import box_key, result_secret
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.studies.records import NAME, SITE_OFFERS
from p2p_aios.sdk import Client
from p2p_aios.types.studies import StopCause, StudyKind
from p2p_aios.units import AIOS
from tests.compute.contributor.test_standalone import open_rig
from tests.compute.contributor.test_study_site import ALL, KEYS, SITES
from tests.compute.contributor.test_study_site import hurry as hurry
from tests.compute.contributor.test_study_site import sites as sites
from tests.rpc.world import ALICE

ORDER = order_study("regress", formula="y ~ x")


async def test_an_upgraded_site_ends_a_superseded_study_and_its_budget_returns(sites):
    offers = [sites.read(SITE_OFFERS, key.address).offer for key in KEYS]
    assert offers[0].kinds == ALL.offered
    fourth = StudyKind("regress", 4)
    for site, key in enumerate(KEYS):
        await sites.stop(site)
        await sites.rig.solo.act((key, replace(offers[site], kinds=(fourth,))))
    spec = replace(_draft(ORDER, SITES, 999, 2 * AIOS), kind=fourth)
    spec = replace(spec, result_key=box_key(result_secret(ALICE, spec)))
    (id,) = await sites.rig.solo.act((ALICE, spec))
    before = (await sites.client.account(ALICE.address)).balance
    await sites.start(0)
    assert (await sites.ending(id))[:2] == (StopCause.DECLINED, "kind_not_allowed")
    why = "has stopped the study: it serves only version 5 of regress, and the study has version 4"
    with pytest.raises(Invalid, match=f"{why}; submit it again"):
        await follow_study(sites.client, id, ALICE)
    assert (await sites.client.account(ALICE.address)).balance == before + 2 * AIOS
    assert sites.read(SITE_OFFERS, KEYS[0].address).offer.kinds == ALL.offered
    assert not sites.cost()


async def test_a_chain_with_earlier_rules_is_refused_before_anything_is_paid(tmp_path):
    editions = (replace(it, version=1) if it.chapter == NAME else it for it in FIRST_EDITIONS)
    async with open_rig(tmp_path, chapters=tuple(editions)) as rig, Client(rig.urls[1]) as client:
        with pytest.raises(Invalid, match=r"version 2 of studies.*aios chapter upgrade"):
            await submit_study(client, ALICE, ORDER, SITES)
        assert not rig.solo.waiting
