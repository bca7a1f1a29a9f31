"""Four sites that train in rounds, on the real ledger and a real round store, in this process."""

import json
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import numpy as np
import pandas as pd
import safetensors.numpy
import trio

from compute.contributor.studies.journal import StudyJournal
from compute.sdk.contributing import Consent, DisclosureRules, StudyConsent, contribute
from compute.sdk.last_round import collect_study
from compute.sdk.studies import order_study, submit_study
from compute.studies.sealing import open_reason, result_secret
from p2p_aios.crypto.keys import KeyPair, address_of
from p2p_aios.errors import AiosError
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import AGREEMENTS, SITE_OFFERS, STUDIES
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.types.studies import StudySite
from p2p_aios.units import AIOS, Amount
from tests.compute.contributor.test_standalone import open_rig
from tests.rpc.world import ALICE, GENESIS

KEYS = [KeyPair.from_secret(bytes([0x61 + site]) * 32) for site in range(4)]
SITES = [StudySite(key.address, f"site-{site}") for site, key in enumerate(KEYS)]
CONSENT = Consent(frozenset({ALICE.address}), partners=frozenset(key.address for key in KEYS))
RULES = DisclosureRules(absences_max=1)
EVERYONE = (0, 1, 2, 3)
VALUES = 5000
LARGE = 300_000
"""More values than a chunk has."""
PATIENCE = 10


@asynccontextmanager
async def open_walkers(walk, folder):
    params = replace(GENESIS.params, epoch_blocks=5000)
    async with (
        open_rig(folder, params=params) as rig,
        Client(rig.urls[0]) as client,
        trio.open_nursery() as nursery,
    ):
        sites = Walkers(walk, rig, nursery, client)
        for site, key in enumerate(KEYS):
            await rig.solo.act((ALICE, Transfer(key.address, Amount(50 * AIOS))))
            pd.DataFrame({"x": np.arange(30) + 100 * site}).to_csv(sites.files[site], index=False)
            await sites.start(site)
        yield sites
        nursery.cancel_scope.cancel()


class Walkers:
    def __init__(self, walk, rig, nursery, client):
        self.walk, self.rig, self.nursery, self.client = walk, rig, nursery, client
        self.files = [rig.folder / f"{site.name}.csv" for site in SITES]
        self.folders = [rig.folder / site.name for site in SITES]
        self.running, self.told, self.out = {}, [], rig.folder / "result"
        self.turns = []
        """The site and the number of each turn that was begun."""
        self.silent, self.returning, self._id = set(), set(), None
        """Running sites that no step need wait for, and those that will say that they are back."""
        self.holds = lambda: False
        """No block is made while it is true."""
        self._finalize, rig.solo.finalize = rig.solo.finalize, self._finalize_patiently
        walk.HOOKS.append(lambda *turn: self.turns.append(turn))

    async def _finalize_patiently(self):
        """Patience is counted in blocks. So no block is made in vain while a site is only slow."""
        study = self._id and self.read(STUDIES, self._id)
        if study and study.status.is_open and study.quorum:
            noted = {site for site, note in enumerate(study.notes) if note}
            senders = {address_of(it.body.sender) for it in self.rig.solo.waiting}
            self.returning -= {site for site in EVERYONE if KEYS[site].address in senders}
            awaited = self.running.keys() - self.silent - ({*study.absent} - noted)
            is_slow = study.closes and any(study.messages[site] is None for site in awaited)
            if (is_slow and not senders) or self.returning & {*study.absent}:
                return None
        return None if self.holds() else await self._finalize()

    async def start(self, site, rules=RULES, **changes):
        await self.stop(site)
        scope, ended = self.running[site] = trio.CancelScope(), trio.Event()
        bonds, own = [], (KEYS[site], self.files[site], self.folders[site])
        allowed = StudyConsent(frozenset({"walk"}), rules, not changes.get("needs_approval"))
        options = {"consent": CONSENT, "studies": allowed, "registered": bonds.append} | changes

        async def run():
            with scope:
                await contribute(self.rig.urls[:1], *own, **options)
            ended.set()

        self.nursery.start_soon(run)
        await self.rig.until(lambda: bonds and self.read(SITE_OFFERS, KEYS[site].address))

    async def stop(self, site):
        if site in self.running:
            scope, ended = self.running.pop(site)
            scope.cancel()
            await ended.wait()

    def read(self, table, key):
        return self.rig.read(lambda state, key: State(state).get(table, key), key)

    async def beside_blocks(self, call):
        """Returns its result, or its error."""
        returned = []

        async def run():
            try:
                returned.append(await call())
            except AiosError as fault:
                returned.append(fault)

        self.nursery.start_soon(run)
        return (await self.rig.until(lambda: returned))[0]

    async def submit(self, rounds=3, values=VALUES, **terms):
        order = order_study("walk", rounds=rounds, values=values)
        submit = partial(submit_study, self.client, ALICE, order, SITES, **terms)
        id = await self.beside_blocks(submit)
        self._id = id if isinstance(id, bytes) else None
        return id

    async def submit_with_quorum(self, rounds=3, **terms):
        wait_s = PATIENCE * GENESIS.params.block_interval_ms / 1000
        return await self.submit(rounds, quorum=3, wait_s=wait_s, **terms)

    async def until(self, id, condition):
        await self.rig.until(lambda: condition(self.read(STUDIES, id)))

    async def until_round_ends(self, id):
        """Of a study with a quorum. The next roll call is then open."""
        await self.until(id, lambda study: study.kept_from and study.step == study.kept_from + 4)

    async def bring_back(self, site):
        """No block is made before the site has said that it is back."""
        self.returning.add(site)
        await self.start(site)

    async def until_turn(self, number):
        """All that are running have begun this turn."""
        await self.rig.until(lambda: all((site, number) in self.turns for site in self.running))

    async def collect(self, id):
        collect = partial(collect_study, self.client, id, ALICE, self.out, self.told.append)
        return await self.beside_blocks(collect)

    async def stop_of(self, id):
        """The cause and the code."""
        await self.until(id, lambda study: not study.status.is_open)
        stop, spec = self.read(STUDIES, id).stop, self.read(AGREEMENTS, id).spec
        return stop.cause, open_reason(stop.reason, result_secret(ALICE, spec))[0]

    def place_of(self, site, id):
        return StudyJournal(self.folders[site], id).place / "rounds"

    def rosters(self, saved, rounds):
        absent = {tuple(row) for row in saved.result.tables["absences"].rows}
        return [
            tuple(place for place in EVERYONE if (number, SITES[place].name) not in absent)
            for number in range(1, rounds + 1)
        ]

    def last_round(self):
        return json.loads((self.out / "last-round.json").read_text())

    def check_weights(self, rosters, folder=None, values=VALUES):
        found = safetensors.numpy.load_file((folder or self.out) / "model.safetensors")
        for name, expected in self.walk.expect(values, rosters).items():
            np.testing.assert_allclose(found[name], expected, rtol=1e-5, atol=1e-7)
