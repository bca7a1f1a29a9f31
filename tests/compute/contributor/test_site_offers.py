"""A site offers the versions with rounds as soon as its chain has the rules for them."""

from dataclasses import replace

from compute.contributor.studies import site
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.studies.records import NAME, SITE_OFFERS
from p2p_aios.types.activation import AdoptChapter, Edition
from p2p_aios.types.studies import StudyKind
from tests.compute.contributor.test_study_site import ALL, KEYS, open_consortium
from tests.compute.contributor.test_study_site import hurry as hurry
from tests.rpc.world import GENESIS, VALIDATOR


async def test_the_offer_grows_with_the_upgrade_and_needs_no_restart(tmp_path, monkeypatch):
    newest = StudyKind("fedavg", 4)
    monkeypatch.setattr(site, "has_rounds", lambda kind: kind == newest)
    editions = (replace(it, version=1) if it.chapter == NAME else it for it in FIRST_EDITIONS)
    async with open_consortium(tmp_path, chapters=tuple(editions)) as sites:

        def lacking():
            return {*ALL.offered} - {*sites.read(SITE_OFFERS, KEYS[0].address).offer.kinds}

        assert lacking() == {newest}
        epoch = (await sites.client.status()).height // GENESIS.params.epoch_blocks + 3
        await sites.rig.solo.act((VALIDATOR, AdoptChapter(Edition(NAME, 2), epoch)))
        await sites.rig.until(lambda: not lacking())
