"""The proofs of a study with a quorum show who has signed, and bind each step."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from compute.export.record_proofs import ModelProofs
from compute.studies import evidence
from compute.studies.evidence import check_study, prove_study
from compute.studies.folder import _signers
from compute.studies.protocol import join_study
from compute.studies.rules import DisclosureRules
from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.studies.queries import GetStudy, get_study
from p2p_aios.ledger.studies.records import AGREEMENTS, STUDIES
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from p2p_aios.types.studies import RoundTerms, StepRole
from p2p_aios.units import AIOS, ZERO_HASH
from tests.ledger.studies.sites import answer, sign, submit
from tests.rpc.serving import serving
from tests.rpc.world import ALICE, BOB, WORKER

SITES = ALICE, BOB, WORKER
STEPS = 260
ALLOWING = DisclosureRules(allows_two_sites=True, absences_max=1)


async def conduct_with_quorum(solo, steps, rules=ALLOWING):
    """The first site answers only the first step. Returns the id of the study, which is done."""
    await solo.act(*((ALICE, Transfer(site.address, AIOS)) for site in SITES[1:]))
    id = await submit(solo, SITES, steps_max=steps, blocks=999, rounds=RoundTerms(1, 2, 1))
    await solo.act(
        *((site, join_study(solo.chain_id, id, site, bytes(32), rules)) for site in SITES)
    )
    for step in range(steps):
        present = SITES[1:] if step else SITES
        role = StepRole.ROLL_CALL
        await solo.act(*((site, replace(answer(id, step, site), role=role)) for site in present))
        if step == 1:
            await solo.finalize()
    study = (await solo.read(get_study, GetStudy(id))).record
    await solo.act(*((site, sign(solo.chain_id, study, site)) for site in SITES[1:]))
    return id


@pytest.fixture(scope="module")
def proved():
    async def run():
        async with serving() as served, Client(served.url) as client:
            id = await conduct_with_quorum(served.backend, STEPS)
            return schema.decode(ModelProofs, schema.encode(await prove_study(client, id))), id

    return trio.run(run)


def test_an_absent_site_is_no_signer(proved):
    proven = check_study(*proved)
    assert (len(proven.steps), len(proved[0].records)) == (STEPS, 2)
    assert [site.name for site in proven.signers] == ["site-1", "site-2"]
    table = _signers(proven)
    assert [name for name, _ in table.rows] == ["site-1", "site-2"]
    assert "site-0" in table.note.partition("without a signature")[2]


async def test_a_result_without_a_site_needs_the_signed_consent_of_all():
    async with serving() as served, Client(served.url) as client:
        id = await conduct_with_quorum(served.backend, 3, replace(ALLOWING, absences_max=0))
        with pytest.raises(Invalid, match="not all of them had allowed that"):
            check_study(await prove_study(client, id), id)


@pytest.mark.parametrize(
    "change",
    [
        lambda _: (),
        lambda step: (step, step),
        lambda step: (replace(step, commitment=ZERO_HASH),),
        lambda step: (replace(step, absent=(1,)),),
        lambda step: (replace(step, absent=(9,)),),
        lambda step: (replace(step, absent=()),),
        lambda step: (replace(step, absent=(), messages=(bytes(36), *step.messages)),),
    ],
)
def test_a_changed_step_shows(proved, change):
    proofs, id = proved
    with pytest.raises(Invalid, match="study_unproven"):
        check_study(replace(proofs, steps=(*proofs.steps[:-1], *change(proofs.steps[-1]))), id)


@pytest.mark.parametrize(
    ("quorum", "signatures", "why"),
    [(0, 3, "not all of them had allowed that"), (2, 2, "site-2. has not signed")],
)
def test_not_even_the_validators_can_leave_a_site_out(proved, monkeypatch, quorum, signatures, why):
    proven = check_study(*proved)
    spec = replace(proven.agreement.spec, rounds=RoundTerms(1, quorum, 1))
    records = {
        STUDIES: replace(proven.record, signatures=proven.record.signatures[:signatures]),
        AGREEMENTS: replace(proven.agreement, spec=spec),
    }
    block = replace(proven.block, state=SimpleNamespace(get=lambda table, _: records[table]))
    monkeypatch.setattr(evidence, "check_records", lambda _: block)
    with pytest.raises(Invalid, match=why):
        check_study(*proved)
