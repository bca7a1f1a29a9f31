"""The folder of a real training, with a chain in memory and without processes."""

from dataclasses import replace

import numpy as np
import pandas as pd
import trio

from compute.sdk.studies import order_study
from compute.sdk.study_folder import save_study
from compute.studies.protocol import join_study, message_bytes_needed, steps_needed
from compute.studies.registry import find_algorithm
from compute.studies.rounds.course import run_locally
from compute.studies.rows import SiteRows
from compute.studies.sealing import box_key, result_secret
from p2p_aios.crypto.hashing import sha256
from p2p_aios.ledger.studies.records import StudyAgreement
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.types.studies import SignResult
from p2p_aios.units import AIOS
from tests.ledger.studies.sites import OFFER
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, PEER, WORKER
from tests.studies.local import OPEN, rows_of
from tests.studies.test_protocol import members_of, request

SITES = (BOB, PEER, WORKER)
WILLING = replace(OPEN, allows_trees=True, allows_wide_models=True, allows_publishing=True)


def patients(rows=200, seed=0):
    """The young and the old are ill, which only trees can learn."""
    chance = np.random.default_rng(seed)
    age, dose = chance.integers(20, 81, rows), chance.normal(size=rows).round(1)
    is_ill = abs(age - 50) / 4 + dose + chance.logistic(size=rows) > 4
    sex, ill = chance.choice(["f", "m"], rows), np.where(is_ill, "yes", "no")
    return pd.DataFrame({"age": age, "dose": dose, "sex": sex, "ill": ill})


PATIENTS = [patients(seed=seed) for seed in range(3)]


async def conduct_training(
    solo, client, folder, frames=PATIENTS, kind="train", rules=WILLING, with_steps=None, **options
):
    """ALICE submits it to three sites. Returns the `SavedStudy` and the study's key.

    Rounds run beside the chain.
    """
    usual = {} if kind == "train-head" else {"label": "ill", "rounds": 4}
    order = order_study(kind, **usual | options)
    await solo.act(*((ALICE, Transfer(site.address, AIOS)) for site in SITES))
    offer = replace(OFFER, kinds=(order.kind,), submitters=(ALICE.address,))
    await solo.act(*((site, offer) for site in SITES))
    chain, steps = (await client.chain())[0], steps_needed(find_algorithm(order.kind))
    spec = replace(request(ALICE, SITES), kind=order.kind, settings=order.settings, steps_max=steps)
    spec = replace(spec, message_bytes_max=message_bytes_needed(find_algorithm(order.kind)))
    spec = replace(spec, result_key=box_key(result_secret(ALICE, spec)))
    (study,) = await solo.act((ALICE, spec))
    actions = tuple(join_study(chain, study, key, sha256(key.secret), rules) for key in SITES)
    members = members_of(StudyAgreement(spec, actions), chain, study, SITES)
    rows = [own if isinstance(own, SiteRows) else rows_of(own, order.needs) for own in frames]
    rows = [replace(own, attachment=order.attachment) for own in rows]
    await solo.act(*zip(SITES, actions, strict=True))
    while not isinstance(actions[0], SignResult):
        if members[0].opened and (due := members[0].opened.course.rounds):
            outcome = run_locally(due.training, rows, folder.with_name(f"{folder.name}-rounds"))
            for member in members:
                member.opened.course.resume(outcome, b"")
        answers = (member.answer(own) for member, own in zip(members, rows, strict=True))
        actions, messages = zip(*answers, strict=True)
        for member, message in zip(members, messages, strict=True):
            solo.blobs.put(message)
            if not isinstance(actions[0], SignResult):
                member.absorb(messages)
        await solo.act(*zip(SITES, actions, strict=True))
    saved = await save_study(client, study, ALICE, folder, with_steps=with_steps)
    return saved, members[0].opened.key


def save_training(folder, frames=PATIENTS, **options):
    """As `conduct_training`, on a chain of its own."""

    async def run():
        async with serving() as served, Client(served.url) as client:
            return await conduct_training(served.backend, client, folder, frames, **options)

    return trio.run(run)
